// SPDX-License-Identifier: GPL-2.0-only
//! The processor count that `openmosix nproc` prints and `mosrun --wide` passes on.

use mosix::{System, processors};
use serde::Serialize;

use crate::output::say;

/// The processors that a job started by the caller can use.
#[derive(Serialize)]
pub struct Nproc {
    /// Number of processors in total.
    pub cpus: u32,
    /// Number of processors on this node.
    local: u32,
    /// Number of processors on other nodes.
    remote: u32,
}

impl Nproc {
    /// Counts the processors. Never fails, because `make -j$(openmosix nproc)` without a number
    /// would start unlimited jobs; after an error, `program` warns and counts only this node.
    pub fn count(system: &System, program: &str) -> Self {
        let local = processors::local();
        let remote = system.remote_processors().unwrap_or_else(|error| {
            say(program, format_args!("{error}; counting only the processors of this node"));
            0
        });
        Self { cpus: local + remote, local, remote }
    }
}
