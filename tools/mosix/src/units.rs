// SPDX-License-Identifier: GPL-2.0-only
//! The systemd units that keep a node in its cluster.

use std::process::Command;

use crate::system::System;

/// The units that `init` and `join` enable. The first pulls in the remaining units of openMosix.
const UNITS: [&str; 2] = ["openmosix.service", "omdiscd.service"];

impl System {
    /// Makes the node join its cluster at every boot. The error includes the remedy.
    pub fn enable(&self) -> Result<(), String> {
        const BY_HAND: &str = "run 'mosctl apply', 'omdiscd --configured' and 'openmosix \
            maintain' after each boot";

        if !self.has_systemd() {
            return Err(format!("systemd is not running; {BY_HAND}"));
        }
        self.run("systemctl", &[&["enable", "--quiet"][..], &UNITS].concat())
            .and_then(|()| self.run("systemctl", &[&["start"][..], &UNITS].concat()))
            .map_err(|why| format!("cannot enable or start openmosix.service ({why}); {BY_HAND}"))
    }

    /// Undoes [`System::enable`].
    pub(crate) fn disable(&self) -> Result<(), String> {
        if !self.has_systemd() {
            return Ok(());
        }
        self.run("systemctl", &[&["disable", "--quiet"][..], &UNITS].concat())
            .and_then(|()| self.run("systemctl", &[&["stop", "omd.service"][..], &UNITS].concat()))
            .map_err(|why| format!("cannot disable or stop openmosix.service ({why})"))
    }

    pub(crate) fn has_systemd(&self) -> bool {
        self.path("run/systemd/system").is_dir()
    }

    /// Runs a program of `/usr/bin`. The error is its message.
    pub(crate) fn run(&self, program: &str, args: &[&str]) -> Result<(), String> {
        self.output(program, args).map(drop)
    }

    /// Runs a program of `/usr/bin`, and returns its trimmed output. The error is its message.
    pub(crate) fn output(&self, program: &str, args: &[&str]) -> Result<String, String> {
        let done = Command::new(self.path("usr/bin").join(program)).args(args).output();
        let done = done.map_err(|error| format!("{program}: {error}"))?;
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_string();
        if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
    }
}
