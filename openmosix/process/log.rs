// SPDX-License-Identifier: GPL-2.0-only

//! Moves in the kernel's log, and so in the journal: the home of a process writes a line when a move has ended.
//!
//! The lines have the level "debug", which consoles do not show.

use super::record::Record;
use crate::sys::{
    self,
    machine, //
};
use core::fmt;
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Relaxed, //
    },
    task::Task,
    time::NSEC_PER_SEC, //
};

/// Maximum number of lines in a minute.
///
/// Users can move their processes in a loop, and must not wash everything else out of the log by that.
const MAX_LINES: u32 = 1000;
const MINUTE_NS: i64 = 60 * NSEC_PER_SEC;

/// Prints a line. `pr_debug!` does so only in kernels built for debugging.
macro_rules! log {
    ($($arg:tt)*) => {
        kernel::print_macro!(kernel::print::format_strings::DEBUG, false, $($arg)*)
    };
}

/// A task's name.
pub(crate) struct Name(pub(crate) [u8; 16]);

impl kernel::fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.0.split(|byte| *byte == 0).next().unwrap_or(&[]);
        f.write_str(core::str::from_utf8(name).unwrap_or("?"))
    }
}

/// Where a move begins or ends: a node, 0 is home.
struct Site(u16);

impl kernel::fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("home"),
            node => write!(f, "node {node}"),
        }
    }
}

/// Writes how a move of a process ended.
pub(super) fn tell(task: &Task, record: &Record) {
    if !has_room() {
        return;
    }
    let (pid, name) = (task.pid(), Name(sys::task::comm(task)));
    let (from, to) = (Site(record.from), Site(record.to));
    match record.reason {
        Some(reason) => log!(
            "process {pid} ({name}) did not move from {from} to {to}: {}\n",
            reason.as_str()
        ),
        None => log!(
            "process {pid} ({name}) moved from {from} to {to}: {} KiB in {} ms\n",
            record.bytes() / 1024,
            record.total_ms()
        ),
    }
}

/// Returns whether another line fits into this minute. The first line of a minute comes after the number of lines that
/// were left out in the one before.
fn has_room() -> bool {
    static SINCE_NS: Atomic<i64> = Atomic::new(0);
    static LINES: Atomic<u32> = Atomic::new(0);

    let (now, since) = (machine::now_ns(), SINCE_NS.load(Relaxed));
    if now - since >= MINUTE_NS && SINCE_NS.cmpxchg(since, now, Relaxed).is_ok() {
        let left_out = LINES.xchg(0, Relaxed).saturating_sub(MAX_LINES);
        if left_out > 0 {
            pr_info!("{left_out} more moves than are logged in a minute\n");
        }
    }
    LINES.fetch_add(1, Relaxed) < MAX_LINES
}
