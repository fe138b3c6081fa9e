// SPDX-License-Identifier: GPL-2.0-only

//! The time after a reboot, in which clients restore their changes and their locks.
//!
//! The server stores nothing about its clients. The first hard client that knew an earlier boot
//! starts the *grace period*, during which the other accesses of clients wait. Then clients take new
//! leases for their dirty data, before any other client can read or change a file without it. Local
//! programs do not wait, so [`reclaim`](super::reclaim) checks each lock.
//!
//! An unmount ends sessions too while this node is off. The grace period then starts when it is on.
//! It also starts when a disk is mounted that a recovery waits for.

use super::missing_disks;
use crate::{
    cluster,
    sys::{
        crypto,
        machine::now_ms,
        wait::{
            poll,
            Deadline, //
        }, //
    },
    wire::{
        file_ops::{
            FileOp,
            HandleOp,
            OpCode,
            F_UNLCK, //
        },
        files::{
            FileOption,
            FileRequest,
            OperationParts, //
        }, //
    }, //
};
use kernel::sync::atomic::{
    Atomic,
    Full,
    Relaxed, //
};

/// The length of the grace period. A client that can reach the server tries every few seconds.
pub(super) const GRACE_MS: u64 = 15_000;

/// The grace period lasts this long after the last restoring request, up to [`RESTART_MS`]. Late
/// writeback then has this head start.
const RESTORING_MS: u64 = 2_000;

/// How long after the start of the grace period a request waits for a disk to be mounted.
const RESTART_MS: u64 = 120_000;

const POLL_MS: u32 = 100;

static BOOT: Atomic<u64> = Atomic::new(0);

/// The start and the end of the grace period, or zero.
static GRACE_START: Atomic<u64> = Atomic::new(0);
static GRACE_END: Atomic<u64> = Atomic::new(0);

/// The end of a grace period that begins when this node is switched on.
const PENDING: u64 = u64::MAX / 2;

/// Identifies this boot by a positive number that is valid as an offset.
pub(in crate::omfs) fn boot() -> u64 {
    let new = u64::from_le_bytes(crypto::random()) >> 1 | 1;
    BOOT.cmpxchg(0, new, Relaxed)
        .map_or_else(|old| old, |_| new)
}

/// Starts the grace period if a hard client knew an earlier boot, unless it has been started before.
pub(super) fn greet(known_boot: u64) {
    let now = now_ms();
    if ![0, boot()].contains(&known_boot) && GRACE_START.cmpxchg(0, now, Relaxed).is_ok() {
        GRACE_END.store(now + GRACE_MS, Relaxed);
    }
}

/// Schedules a grace period, for a hard session that has ended while this node is off.
pub(super) fn schedule_grace() {
    GRACE_END.xchg(PENDING, Full);
    // This node may be on by now.
    follow_configuration();
}

/// Starts the scheduled grace period if this node is on.
pub(super) fn follow_configuration() {
    let now = now_ms();
    if cluster::id_self().is_some() && GRACE_END.cmpxchg(PENDING, now + GRACE_MS, Full).is_ok() {
        GRACE_START.store(now, Relaxed);
    }
}

/// Returns whether a disk that is not mounted may still be about to return.
pub(super) fn awaits_disks() -> bool {
    let start = GRACE_START.load(Relaxed);
    start != 0 && now_ms() < start + RESTART_MS
}

/// Returns whether the grace period runs, or has ended less than `more_ms` ago.
fn runs_for(more_ms: u64) -> bool {
    let end = GRACE_END.load(Relaxed);
    end != 0 && now_ms() < end + more_ms
}

fn extend_grace(until: u64) {
    let mut end = GRACE_END.load(Relaxed);
    while let Err(found) = GRACE_END.cmpxchg(end, end.max(until), Relaxed) {
        end = found;
    }
}

/// Starts a grace period if a missing disk is back.
fn follow_disks() {
    missing_disks::check(|| {
        let now = now_ms();
        GRACE_START.store(now, Relaxed);
        extend_grace(now + GRACE_MS);
    });
}

/// Returns whether requests have to pass [`await_grace`].
pub(super) fn may_delay() -> bool {
    !missing_disks::is_empty() || runs_for(RESTORING_MS)
}

/// Delays a request that could overtake a change, a lock or dirty data that is yet to be restored.
pub(super) fn await_grace(
    request: &FileRequest,
    parts: &OperationParts<'_>,
    cancelled: impl Fn() -> bool,
) {
    let is_access = match request.parse(parts) {
        _ if request.wants(FileOption::Restore) => true,
        // The return of a lease or of a lock must not wait.
        Ok(FileOp::Handle(HandleOp::Lock { lock, .. })) => lock.kind != F_UNLCK,
        Ok(FileOp::Handle(HandleOp::Revoke { .. })) => false,
        _ if request.wants(FileOption::UnderLease) => false,
        Ok(FileOp::Object(_) | FileOp::Entry(..) | FileOp::Handle(_) | FileOp::Shared(..)) => true,
        _ => false,
    };
    if is_access {
        order_access(request, cancelled);
    }
}

/// Like [`await_grace`], for a request that is known to access a file.
#[inline(never)]
pub(super) fn order_access(request: &FileRequest, cancelled: impl Fn() -> bool) {
    follow_disks();
    if request.wants(FileOption::Restore) {
        if runs_for(0) && awaits_disks() {
            extend_grace(now_ms() + RESTORING_MS);
        }
        return;
    }
    // The client itself sets `REOPEN`: for late writeback, or to examine a request in doubt.
    let more_ms = match request.wants(FileOption::Reopen) {
        true if request.needs_write_access() => 0,
        true if !request.is(OpCode::Lock) => return,
        _ => RESTORING_MS,
    };
    let _ = poll(Deadline::NEVER, POLL_MS, |retries| {
        if retries > 0 {
            follow_disks();
        }
        Ok((!runs_for(more_ms) || cancelled()).then_some(()))
    });
}
