// SPDX-License-Identifier: GPL-2.0-only

//! openMosix: a network of machines as one.
//!
//! The modules, from what C calls down to the messages on the wire:
//!
//! ```text
//! hooks        what C calls
//! procfs       the files of /proc/hpc and /proc/PID
//! omfs         files of other nodes, and of this one for them
//! placement    the loop that runs while openMosix is on: samples, decisions, evictions
//! halt_often   processes that stand still again and again, in tests
//! migrate      the transaction that moves a process
//! guest        the half of a process that computes, away from its home
//! deputy       the half of a process that stays at home
//! image        what travels when a process moves
//! process      what is known of a process: orders, rules, history
//! cluster      which nodes there are, how loaded they are, and what they are told
//! balance      [pure] gossip and decisions, and the load that they are made with
//! link         connections between nodes
//! retry        what is tried again while memory is short
//! fault_inject faults that tests inject
//! limits       time limits that depend on each other
//! error        errors and buffers of pure code in the kernel
//! sys          safe wrappers of C
//! lease        [pure] the right of a node to cache a file
//! syscall      [pure] the table of system calls, and how their arguments travel
//! wire         [pure] messages
//! ```
//!
//! A module uses only those below it in this list; `make check` holds it to that.
//!
//! See Documentation/openmosix/internals/architecture.rst.

mod balance;
mod cluster;
mod deputy;
mod error;
mod fault_inject;
mod guest;
#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
mod halt_often;
mod hooks;
mod image;
#[cfg(CONFIG_OPENMOSIX_MFS)]
mod lease;
mod limits;
mod link;
mod migrate;
#[cfg(CONFIG_OPENMOSIX_MFS)]
mod omfs;
mod placement;
mod process;
mod procfs;
mod retry;
mod sys;
mod syscall;
mod wire;

use kernel::{
    prelude::*,
    sync::Arc, //
};
use link::{
    Connection,
    Purpose, //
};
use wire::id::NodeId;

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
                "cannot start: {:?}; this node stays out of any cluster\n",
                error
            )
        })?;
        pr_info!("up; protocol {}\n", wire::VERSION);
        Ok(Self)
    }
}

/// Each step needs those before it. Without the last one nobody can turn openMosix on, and all hooks stay off.
fn start() -> Result {
    hooks::start();
    sys::guest::start()?;
    sys::fsnotify::start()?;
    sys::workqueue::start()?;
    cluster::start(procfs::nodes_changed)?;
    link::start(cluster::DIRECTORY, incoming)?;
    process::clock::start()?;
    migrate::arrive::leader::start(hooks::first_steps::start_guest)?;
    migrate::depart::family::start(hooks::know_all, hooks::find_or_make)?;
    deputy::table::start(hooks::call_home)?;
    deputy::clone::start(hooks::first_steps::bear);
    guest::table::start()?;
    placement::start(hooks::find_or_make)?;
    #[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
    halt_often::start(hooks::know_all);
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    omfs::start(hooks::whereabouts)?;
    procfs::start()
}

/// Takes a connection of another node.
fn incoming(connection: Arc<Connection>, purpose: Purpose, from: NodeId) {
    #[cfg(CONFIG_OPENMOSIX_MFS)]
    if purpose == Purpose::Files {
        return omfs::incoming(connection, from);
    }
    migrate::incoming(connection, purpose, from);
}
