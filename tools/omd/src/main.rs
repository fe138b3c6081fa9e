// SPDX-License-Identifier: GPL-2.0-only
//! `omd`: the HTTP API, metrics and live page of an openMosix cluster.
//!
//! The daemon decides nothing. It reads `/proc` with the credentials of the user who asks, and runs
//! the ordinary tools as that user, so the kernel makes every permission check.
//!
//! ```text
//! server     listeners and connection limits
//! guard      checks of every HTTP request       session    one-time tokens and sessions
//! api        routes                             page       the page's files
//! processes  the process list of the cluster    scan       the process list of this node
//! stream     server-sent events                 events     the kernel's events on this node
//! action     runs the tools                     caller     a user's credentials
//! history    load and memory of 24 hours        metrics    /metrics
//! peer       requests between daemons           outcomes   results of slow actions
//! ```

mod action;
mod api;
mod caller;
mod events;
mod failure;
mod guard;
mod history;
mod metrics;
mod outcomes;
mod page;
mod peer;
mod processes;
mod quota;
mod scan;
mod server;
mod session;
mod state;
mod stream;

use std::net::SocketAddr;
use std::process::ExitCode;

use clap::Parser;
use mosix::{Error, Result, System};
use programs::cli::{self, Program};

use crate::server::Listeners;
use crate::state::{Daemon, Log};

/// Serve the cluster page, the HTTP API and Prometheus metrics
///
/// Run "openmosix web" for a link to the page. The cluster works the same without omd.
#[derive(Parser, Debug)]
#[command(name = "omd", version)]
struct Omd {
    /// Address of the page, the API and /metrics
    #[arg(short, long, value_name = "IP:PORT", default_value = "127.0.0.1:4680")]
    listen: SocketAddr,

    /// Also serve /metrics, and nothing else, at this address
    #[arg(short, long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,

    /// Address for the daemons of other nodes; all nodes must use the same port
    #[arg(short, long, value_name = "IP:PORT", default_value = "[::]:4661")]
    cluster: SocketAddr,

    /// Go into the background once the sockets are open, and log to syslog
    #[arg(short, long)]
    detach: bool,
}

impl Program for Omd {
    const SECTION: u8 = 8;

    fn run(self, system: &System) -> Result<()> {
        system.require_root()?;
        // A migrated daemon would depend on another node.
        let locked = system.lock_myself_at_home();
        let listeners = Listeners::bind(system, self.listen, self.metrics, self.cluster)?;
        if self.detach {
            mosix::daemon::detach()?;
        }
        let log = if self.detach { Log::Syslog } else { Log::Stderr };
        let daemon = Daemon::new(system.clone(), listeners.page, self.cluster.port(), log)?;
        if let (Err(error), Ok(Some(_))) = (locked, system.me()) {
            daemon.log(&format!("cannot lock itself to this node: {error}"));
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(16)
            .build()
            .map_err(|error| Error::io("cannot start the runtime", error))?;
        daemon.spawn_thread("events", events::read_forever)?;
        daemon.spawn_thread("history", history::sample_forever)?;
        let served = runtime.block_on(listeners.serve(daemon));
        served.map_err(|error| Error::io("cannot listen", error))
    }
}

fn main() -> ExitCode {
    cli::main::<Omd>()
}
