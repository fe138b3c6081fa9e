// SPDX-License-Identifier: GPL-2.0-only

//! Logs migrations. When a migration ends, the home node appends an event to `/proc/hpc/events` and
//! writes one line to the kernel log.
//!
//! The lines have the debug level, which consoles do not show. The kill of a process is a warning.

use super::{
    error::MigrationError,
    record::Record, //
};
use crate::{
    event_log,
    events::line::{
        EventKind,
        LoggedProcess,
        MigrationEvent, //
    },
    sys::{
        self,
        machine, //
    },
    wire::id::NodeId, //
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

// Users can cause each kind of line in a loop, which must neither flood the log nor suppress the
// other kinds. The kills of the largest job fit their limit.
static MIGRATIONS: LineLimit = LineLimit::new("migration", 1000);
static KILLS: LineLimit = LineLimit::new("kill", 5000);
static RESTARTS: LineLimit = LineLimit::new("restart", 100);
static NEEDS: LineLimit = LineLimit::new("shortage", 100);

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

/// The source or destination of a migration: a node id, or 0 for home.
struct Location(u16);

impl kernel::fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("home"),
            node => write!(f, "node {node}"),
        }
    }
}

fn identify(task: &Task) -> LoggedProcess {
    LoggedProcess {
        pid: task.tgid(),
        uid: task.uid().into_raw().val,
        comm: sys::task::comm(task),
    }
}

/// Appends to the event log that `execve()` has ended the guest on `node`. Does not sleep.
pub(super) fn exec(task: &Task, node: NodeId) {
    event_log::record(EventKind::Exec(identify(task), node.get()));
}

/// Appends the outcome of a migration, or of a request that never began, to the event log. Does not
/// sleep.
pub(super) fn event(task: &Task, record: &Record) {
    event_log::record(EventKind::Migration(MigrationEvent {
        process: identify(task),
        from: record.from,
        to: record.to,
        bytes: record.bytes(),
        freeze_us: record.freeze_us(),
        total_us: record.total_us(),
        failure: record.reason.map(MigrationError::as_str),
    }));
}

/// Writes the outcome of a migration to the kernel log.
pub(super) fn migration(task: &Task, record: &Record) {
    if !MIGRATIONS.has_room() {
        return;
    }
    let (pid, name) = (task.tgid(), Name(sys::task::comm(task)));
    let (from, to) = (Location(record.from), Location(record.to));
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

/// Warns of the `effect` on a process that needs its home node, and cannot return.
pub(super) fn unmet_need(task: &Task, effect: fmt::Arguments<'_>) {
    if NEEDS.has_room() {
        let (pid, name) = (task.tgid(), Name(sys::task::comm(task)));
        pr_warn!("process {pid} ({name}) cannot return home, so its {effect}\n");
    }
}

/// Warns that a process has outgrown its home node, and waits for one with `declared` bytes.
pub(super) fn awaits_room(task: &Task, declared: u64) {
    if NEEDS.has_room() {
        let (pid, name, mib) = (task.tgid(), Name(sys::task::comm(task)), declared >> 20);
        pr_warn!("process {pid} ({name}) waits for a node with the {mib} MiB of its job\n");
    }
}

/// Kills the process of `task` on its home node, and logs the cause.
pub(crate) fn kill(task: &Task, cause: fmt::Arguments<'_>) {
    kill_within(&KILLS, task, cause);
}

/// Like [`kill`], for the current process.
pub(crate) fn kill_current(cause: fmt::Arguments<'_>) {
    kill(kernel::current!().group_leader(), cause);
}

/// Like [`kill`], for a held process whose tool has left it.
pub(super) fn kill_held(task: &Task) {
    kill_within(&RESTARTS, task, fmt!("its restart was not completed"));
}

fn kill_within(limit: &LineLimit, task: &Task, cause: fmt::Arguments<'_>) {
    if limit.has_room() {
        let name = Name(sys::task::comm(task));
        pr_warn!("process {} ({name}) killed: {cause}\n", task.tgid());
    }
    sys::signal::kill(task);
}

/// The rate limit of one kind of line.
struct LineLimit {
    kind: &'static str,
    /// The maximum number of lines in a minute.
    max: u32,
    /// The start of the current minute, and the lines since then.
    since_ns: Atomic<i64>,
    lines: Atomic<u32>,
}

impl LineLimit {
    const fn new(kind: &'static str, max: u32) -> Self {
        Self {
            kind,
            max,
            since_ns: Atomic::new(0),
            lines: Atomic::new(0),
        }
    }

    /// Returns whether the limit allows another line. At the start of an interval, reports how many
    /// lines were suppressed in the previous one.
    fn has_room(&self) -> bool {
        let (now, since) = (machine::now_ns(), self.since_ns.load(Relaxed));
        if now - since >= MINUTE_NS && self.since_ns.cmpxchg(since, now, Relaxed).is_ok() {
            let suppressed = self.lines.xchg(0, Relaxed).saturating_sub(self.max);
            if suppressed > 0 {
                pr_info!("{suppressed} {} messages suppressed\n", self.kind);
            }
        }
        self.lines.fetch_add(1, Relaxed) < self.max
    }
}
