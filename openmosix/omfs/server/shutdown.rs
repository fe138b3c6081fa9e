// SPDX-License-Identifier: GPL-2.0-only

//! Switches the server off without losing a change, and without leaving one in doubt.
//!
//! The server first refuses new write leases and recalls the others. It then asks its clients to
//! hold back further changes, and waits until each has had all replies and has committed its log.
//!
//! Data that waits for space stays on its client. Its lease outlasts the time for which the server is
//! off, so that no program sees the file without it.

use super::{
    holders,
    leases,
    orphans,
    restart,
    session, //
};
use crate::{
    cluster, grants,
    sys::{
        machine::now_ms,
        wait::{
            poll_until,
            Deadline, //
        },
    },
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Full,
        Relaxed, //
    },
};

/// The interval at which the clients are checked.
const POLL_MS: u32 = 10;

/// The number of tasks that have begun the first and the second step.
static RECALLING: Atomic<u32> = Atomic::new(0);
static CLOSING: Atomic<u32> = Atomic::new(0);

/// Keeps the stalled leases for as long as this node is off, and until their holders can be back.
pub(crate) fn follow_configuration() {
    restart::follow_configuration();
    holders::schedule_retry(0);
    let is_off = cluster::id_self().is_none();
    leases::update_stalled_term(|end| match is_off {
        true => u64::MAX,
        false => end.min(now_ms() + restart::GRACE_MS),
    });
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
    let _ = poll_until(Deadline::NEVER, POLL_MS, || {
        session::all().all(|it| it.is_quiet() || !leases::is_awaited(it.holder, since))
    });
    session::all().for_each(|session| drop(orphans::keep_all(&session)));
    let result = off();
    for session in session::all().filter(|it| it.has_kept_lease()) {
        pr_warn!(
            "node {} has data that waits for space here: the disks that it uses stay busy until \
             this node is on again and has room, or the files are deleted\n",
            session.node
        );
    }
    CLOSING.fetch_sub(1, Full);
    RECALLING.fetch_sub(1, Full);
    result
}
