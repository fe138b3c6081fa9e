// SPDX-License-Identifier: GPL-2.0-only
//! The logind lock that keeps a node awake while it has guests or its processes are away.

use std::process::{Child, Command, Stdio};

use crate::error::{Error, Result};
use crate::system::System;

/// A running `systemd-inhibit`. It ends when its standard input is closed, so the lock cannot
/// outlive this process.
pub struct Inhibitor(Child);

impl Inhibitor {
    /// Takes the lock. Returns `None` on a machine without systemd.
    pub fn take(system: &System) -> Result<Option<Self>> {
        if !system.has_systemd() {
            return Ok(None);
        }
        let child = Command::new(system.path("usr/bin/systemd-inhibit"))
            .args(["--what=sleep", "--mode=block", "--who=openMosix"])
            .args(["--why=Processes have migrated; run 'openmosix drain' first", "cat"])
            .stdin(Stdio::piped())
            .spawn();
        let failed = |source| Error::Exec { command: "systemd-inhibit".into(), source };
        child.map(|child| Some(Self(child))).map_err(failed)
    }

    /// Returns whether `systemd-inhibit` is still running.
    pub fn is_held(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Inhibitor {
    fn drop(&mut self) {
        // Waiting closes the pipe first.
        let _ = self.0.wait();
    }
}
