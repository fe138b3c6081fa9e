// SPDX-License-Identifier: GPL-2.0-only

//! openMosix: transparent process migration for clusters.
//!
//! The modules, from the entry points for C down to the wire format:
//!
//! ```text
//! hooks        entry points for C
//! procfs       the files in /proc/hpc and /proc/PID
//! placement    the balancer's loop: samples, decisions, evictions
//! quiesce_test quiesces processes repeatedly, for tests
//! migrate      the transaction that migrates a process
//! checkpoint   /proc/PID/image, through which tools save and restart processes
//! task_state   the state and the role of each task
//! guest        the remote side of a migrated process
//! deputy       the home side of a migrated process
//! recorder     /proc/PID/changes, through which tools record the changes of saved jobs to files
//! omfs         the client and server of the cluster file system
//! image        the state that a migration transfers
//! process      per-process state: migration requests, rules, history
//! room         the memory that processes can still get on this node
//! cluster      membership, load information and settings
//! link         connections between nodes
//! grants       the leases that this node has granted
//! event_log    migrations and membership changes, for /proc/hpc/events
//! retry        retries of operations that fail for a while
//! fault_inject fault injection for tests
//! error        kernel adapters for the errors and buffers of pure code
//! sys          safe wrappers for C
//!
//! balance      gossip, load metrics and placement decisions
//! node_map     the addresses of nodes, as the administrator writes them
//! barrier      the agreement of threads and processes that migrate together
//! events       the lines of /proc/hpc/events
//! queries      the calls that a frozen process makes for a tool
//! files        the rules of oMFS for exports, users, locks and retransmissions
//! dialogue     the order of calls, signals, pauses and recalls between a deputy and its guest
//! access       the instructions of a guest whose memory operand is at home
//! local        the descriptors that a guest uses without a round trip
//! names        the cache of path lookups
//! lease        the right of a node to cache a file
//! syscall      the system call table and argument marshalling
//! wire         messages
//! backoff      exponential backoff
//! limits       timeouts that depend on each other
//! ```
//!
//! A module uses only the modules below it in this list, which `make check` reads. Those below the
//! empty line are in [`pure`]: they use only `core`, and the host builds them as a library.
//! `macros/` is a separate crate, which provides `#[derive(Wire)]`.
//!
//! See Documentation/openmosix/internals/architecture.rst.

// Many layers have items that only oMFS uses. The full configuration reports the unused ones.
#![cfg_attr(not(CONFIG_OPENMOSIX_MFS), allow(dead_code, unused_imports))]

mod checkpoint;
mod cluster;
mod deputy;
mod error;
mod event_log;
mod fault_inject;
mod grants;
mod guest;
mod hooks;
mod image;
mod link;
mod migrate;
#[cfg_attr(not(CONFIG_OPENMOSIX_MFS), path = "no_omfs.rs")]
mod omfs;
mod placement;
mod process;
mod procfs;
#[allow(unreachable_pub, reason = "the host builds this module as a library")]
#[path = "pure/lib.rs"]
mod pure;
#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
mod quiesce_test;
mod recorder;
mod retry;
mod room;
mod sys;
mod task_state;

use kernel::prelude::*;
use pure::*;

module! {
    type: OpenMosix,
    name: "openMosix",
    authors: ["The openMosix developers"],
    description: "A network of machines as one",
    license: "GPL",
}

struct OpenMosix;

impl kernel::Module for OpenMosix {
    fn init(_module: &'static ThisModule) -> Result<Self> {
        start().inspect_err(|error| {
            pr_err!(
                "initialization failed: {:?}; this node cannot join a cluster\n",
                error
            )
        })?;
        pr_info!("initialized, protocol version {}\n", wire::VERSION);
        Ok(Self)
    }
}

/// Initializes the modules in dependency order. Until the last step has succeeded, openMosix cannot
/// be enabled and all hooks stay off.
fn start() -> Result {
    task_state::start()?;
    cluster::isa::start();
    sys::guest::start()?;
    sys::fsnotify::start()?;
    sys::workqueue::start()?;
    event_log::start()?;
    grants::start()?;
    cluster::start()?;
    link::start()?;
    process::clock::start()?;
    image::loan::start()?;
    migrate::arrive::leader::start()?;
    migrate::depart::family::start()?;
    deputy::table::start()?;
    deputy::local::start()?;
    deputy::pipeline::start(placement::follow);
    guest::table::start()?;
    guest::local::start()?;
    cluster::sleep::start(guest::stop_clocks)?;
    placement::start()?;
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    omfs::start()?;
    process::subscription::start()?;
    recorder::start()?;
    sys::workqueue::spawn_service(dispatch_connection)?;
    procfs::start()?;
    checkpoint::load::start();
    Ok(())
}

/// Waits for a connection from another node, and passes it to the module that serves its purpose.
fn dispatch_connection() {
    let Ok(connection) = link::listener::next() else {
        return;
    };
    let (purpose, from) = (connection.purpose(), connection.peer());
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    if purpose == link::Purpose::Files {
        return omfs::incoming(connection, from);
    }
    migrate::incoming(connection, purpose, from);
}
