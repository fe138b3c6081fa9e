// SPDX-License-Identifier: GPL-2.0-only
//! The state that all tasks of the daemon share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mosix::{Error, System};
use programs::output::say;

use crate::events::EventLog;
use crate::failure::{Failure, Result};
use crate::history::History;
use crate::metrics::Counters;
use crate::outcomes::Outcomes;
use crate::peer::Keyring;
use crate::processes::Sources;
use crate::quota::Quota;
use crate::session::Sessions;

/// The maximum number of actions, and of queries, that run at once for one user.
const MAX_ACTIONS: usize = 8;
/// The maximum number of event streams of one user.
const MAX_STREAMS: usize = 16;
/// The maximum number of either for all users together.
const MAX_TOTAL: usize = 256;

/// The destination of log messages.
#[derive(Clone, Copy)]
pub enum Log {
    Stderr,
    Syslog,
}

pub struct Daemon {
    pub system: System,
    /// The address of the page.
    pub page: SocketAddr,
    /// The port of the daemons on other nodes.
    pub peer_port: u16,
    /// The directory that contains the tools, and this program.
    pub tools: PathBuf,
    pub sessions: Mutex<Sessions>,
    pub history: Mutex<History>,
    pub events: EventLog,
    pub counters: Counters,
    pub sources: Sources,
    pub keyring: Keyring,
    pub outcomes: Outcomes,
    pub actions: Quota,
    /// Separate, because the page sends a query just before each drop.
    pub queries: Quota,
    pub streams: Quota,
    log: Log,
}

impl Daemon {
    pub fn new(
        system: System,
        page: SocketAddr,
        peer_port: u16,
        log: Log,
    ) -> mosix::Result<Arc<Self>> {
        let mut tools =
            std::env::current_exe().map_err(|error| Error::io("/proc/self/exe", error))?;
        tools.pop();
        Ok(Arc::new(Self {
            events: EventLog::new(&system),
            system,
            page,
            peer_port,
            tools,
            sessions: Mutex::default(),
            history: Mutex::default(),
            counters: Counters::default(),
            sources: Sources::default(),
            keyring: Keyring::default(),
            outcomes: Outcomes::default(),
            actions: Quota::new(MAX_ACTIONS, MAX_TOTAL),
            queries: Quota::new(MAX_ACTIONS, MAX_TOTAL),
            streams: Quota::new(MAX_STREAMS, MAX_TOTAL),
            log,
        }))
    }

    pub fn log(&self, text: &str) {
        match self.log {
            Log::Stderr => say("omd", text),
            Log::Syslog => mosix::daemon::log("omd", text),
        }
    }

    pub fn spawn_thread(self: &Arc<Self>, name: &str, work: fn(&Self)) -> mosix::Result<()> {
        let daemon = Arc::clone(self);
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || work(&daemon));
        spawned.map(drop).map_err(|error| Error::io("cannot start a thread", error))
    }

    /// Reads files of this node without blocking the event loop.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&System) -> mosix::Result<T> + Send + 'static,
    ) -> Result<T> {
        let system = self.system.clone();
        Ok(tokio::task::spawn_blocking(move || read(&system))
            .await
            .map_err(Failure::internal)??)
    }

    /// Returns the number of this node, or 0 while openMosix is off.
    pub fn me(&self) -> u16 {
        self.system.me().ok().flatten().unwrap_or(0)
    }
}

/// Locks a mutex. A panic in one request must not disable the others, so poisoning is ignored.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
