// SPDX-License-Identifier: GPL-2.0-only
//! The logind locks that keep a node from sleeping or shutting down while jobs depend on it.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::system::System;

/// The minimum time between two attempts to take a lock.
const RETRY: Duration = Duration::from_secs(60);

/// A lock that is taken and released on demand.
pub struct Inhibitor {
    /// The operation that the lock blocks, and the reason that logind shows.
    what: &'static str,
    why: &'static str,
    holder: Option<Holder>,
    due: Instant,
}

impl Inhibitor {
    /// Creates the lock for logind's operation `what`, without taking it.
    pub fn new(what: &'static str, why: &'static str) -> Self {
        Self { what, why, holder: None, due: Instant::now() }
    }

    /// Takes or releases the lock. Does nothing on a machine without systemd.
    pub fn set(&mut self, system: &System, is_wanted: bool) -> Result<()> {
        if !is_wanted || !system.has_systemd() {
            (self.holder, self.due) = (None, Instant::now());
        } else if !self.holder.as_mut().is_some_and(Holder::is_running)
            && Instant::now() >= self.due
        {
            self.due = Instant::now() + RETRY;
            let child = Command::new(system.path("usr/bin/systemd-inhibit"))
                .args([&format!("--what={}", self.what), "--mode=block", "--who=openMosix"])
                .args([&format!("--why={}", self.why), "cat"])
                .stdin(Stdio::piped())
                .spawn();
            let failed = |source| Error::Exec { command: "systemd-inhibit".into(), source };
            self.holder = Some(Holder(child.map_err(failed)?));
        }
        Ok(())
    }
}

/// A running `systemd-inhibit`. It ends when its standard input is closed, so the lock cannot
/// outlive this process.
struct Holder(Child);

impl Holder {
    fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // Waiting closes the pipe first.
        let _ = self.0.wait();
    }
}
