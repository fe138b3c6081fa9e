// SPDX-License-Identifier: GPL-2.0-only

//! Switches the server off without losing a change, and without leaving one in doubt.
//!
//! The server first refuses new write leases and recalls the others. It then asks its clients to
//! hold back further changes, and waits until each has had all replies and has committed its log.
//!
//! Data that waits for space stays on its client. Its lease outlasts the time for which the server is
//! off, so that no program sees the file without it.

use super::{
    leases,
    orphans,
    restart,
    session, //
};
use crate::{
    cluster,
    grants,
    sys::{
        machine::now_ms,
        mfs::vfs::VfsFile,
        wait::sleep_ms, //
    },
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Full,
        Relaxed, //
    }, //
};

/// The interval at which the clients are checked.
const POLL_MS: u32 = 10;

/// The number of tasks that have begun the first and the second step.
static RECALLING: Atomic<u32> = Atomic::new(0);
static CLOSING: Atomic<u32> = Atomic::new(0);

static HAS_LEFT_DATA: Atomic<bool> = Atomic::new(false);

/// Returns whether this node is off, and a client had data for it that waited for space.
pub(super) fn has_left_data() -> bool {
    HAS_LEFT_DATA.load(Relaxed)
}

fn keep_stalled_leases() {
    let is_stalled = |file: &VfsFile| leases::is_stalled(file.path().inode());
    for session in session::all().filter(|it| it.handles.any(is_stalled)) {
        pr_warn!(
            "node {} has data that waits for space here: its files lack that data until this node \
             is on again and has room\n",
            session.node
        );
        leases::keep_stalled_until(u64::MAX);
        HAS_LEFT_DATA.store(true, Relaxed);
    }
}

/// Lets waiting data go first if this node is on again. An unmount may have ended its lease.
pub(crate) fn resume() {
    if cluster::id_self().is_some() && HAS_LEFT_DATA.xchg(false, Relaxed) {
        leases::keep_stalled_until(restart::prefer_late_writeback());
    }
}

/// Returns whether this node is being switched off, and refuses write leases.
pub(in crate::omfs) fn has_begun() -> bool {
    RECALLING.load(Relaxed) > 0
}

/// Returns whether the clients are asked to be quiet.
pub(super) fn is_closing() -> bool {
    CLOSING.load(Relaxed) > 0
}

/// Calls `off` once the clients are quiet or silent, or the task has been killed.
///
/// `flush` may wait for an unreachable node until the task is killed, so it follows the recall.
pub(crate) fn run<R>(flush: impl FnOnce(), off: impl FnOnce() -> R) -> R {
    RECALLING.fetch_add(1, Full);
    session::vacate(None, None);
    flush();
    CLOSING.fetch_add(1, Full);
    grants::wake_waiters();
    let since = now_ms();
    while session::all().any(|it| !it.is_quiet() && leases::is_awaited(it.holder, since))
        && sleep_ms(POLL_MS).is_ok()
    {}
    session::all().for_each(|session| drop(orphans::keep_all(&session)));
    let result = off();
    keep_stalled_leases();
    resume();
    CLOSING.fetch_sub(1, Full);
    RECALLING.fetch_sub(1, Full);
    result
}
