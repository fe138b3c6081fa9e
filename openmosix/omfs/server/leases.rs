// SPDX-License-Identifier: GPL-2.0-only

//! The blocking leases that this node grants to oMFS clients, in the [table](crate::grants).

use super::{
    session::FileSession,
    shutdown, //
};
use crate::{
    grants::{
        locked,
        wait_for,
        wake_waiters,
        LeaseState, //
    },
    lease::{
        contention::{
            Contention,
            WaiterId, //
        },
        table::{
            FileAccess,
            HolderId,
            LeaseClaim,
            WritebackStall, //
        },
        LeaseId,
        LeaseMode, //
    },
    sys::{
        machine::now_ms,
        mfs::{
            task::Exemption,
            vfs::{
                self,
                VfsFile,
                VfsInode,
                VfsPath, //
            },
            ACCESS_COUNTED,
            ACCESS_METADATA, //
        },
        vfs::LeaseMarks,
        wait::{
            poll_until,
            Deadline,
            Wait, //
        },
    }, //
};
use kernel::prelude::*;

/// The interval at which a queued lease checks its timers.
const QUEUE_MS: u32 = 10;

/// How long a draining lease blocks new accesses before it is queued again, and how often.
const DRAIN_MS: u32 = 50;
const DRAIN_ATTEMPTS: u32 = 20;

/// How long pinned pages may delay a lease. Direct I/O unpins them soon; io_uring never does.
const PINNED_MS: u32 = 5_000;

pub(super) fn add_holder(holder: HolderId) -> Result {
    locked(|state, now| state.table.add_holder(holder, now).ok()).ok_or(ENOMEM)
}

pub(super) fn remove_holder(holder: HolderId) {
    locked(|state, _| state.table.remove_holder(holder));
}

/// Records a request of `holder`. Returns whether its term was renewed, if `renew` asks for that.
pub(super) fn hear(holder: HolderId, renew: bool) -> bool {
    locked(|state, now| {
        state.table.hear(holder, now);
        renew && state.table.renew(holder, now)
    })
}

pub(super) fn heard_at(holder: HolderId) -> u64 {
    locked(|state, _| state.table.heard_at(holder)).unwrap_or(0)
}

pub(super) fn renewed_at(holder: HolderId) -> u64 {
    locked(|state, _| state.table.renewed_at(holder)).unwrap_or(0)
}

/// Returns whether it pays to wait for `holder`, which was asked to finish its writes at `since`.
pub(super) fn is_awaited(holder: HolderId, since: u64) -> bool {
    locked(|state, now| now < state.table.awaited_until(holder, since))
}

/// Waits up to `ms` for recalls to send to `holder`, and returns their number.
pub(super) fn wait_for_recalls(
    holder: HolderId,
    ms: u32,
    due: &mut [LeaseId],
    cancelled: impl Fn() -> bool,
) -> usize {
    let end = now_ms() + u64::from(ms);
    let (mut count, mut next) = (0, end);
    loop {
        let until = next.min(end);
        wait_for(
            Wait::Interruptible,
            until.saturating_sub(now_ms()) as u32,
            |state, now| {
                (count, next) = state.table.due_recalls(holder, now, due);
                count > 0 || next < until || cancelled()
            },
        );
        if count > 0 || cancelled() || now_ms() >= end {
            return count;
        }
    }
}

/// Records the outcome of a writeback: the file's `size` on the holder if the data waits for space.
pub(super) fn set_stalled(holder: HolderId, id: LeaseId, size: Option<i64>) {
    locked(|state, now| state.table.set_stalled(holder, id, size, now));
}

/// Returns whether writeback to `inode` waits for space.
pub(super) fn is_stalled(inode: &VfsInode) -> bool {
    locked(|state, _| state.table.stall(inode.key()).is_some())
}

/// Changes the time before which no stalled lease is revoked.
pub(super) fn update_stalled_term(update: impl FnOnce(u64) -> u64) {
    locked(|state, _| state.table.keeps_stalled_until = update(state.table.keeps_stalled_until));
}

/// Returns whether stalled leases are exempt from revocation now.
pub(super) fn keeps_stalled() -> bool {
    locked(|state, now| now < state.table.keeps_stalled_until)
}

/// Recalls the leases that conflict with an access by the current task, and waits up to `ms`.
/// Returns the result of `mfs_admit()`.
pub(crate) fn admit(inode: &VfsInode, mode: LeaseMode, kind: u32, ms: u32) -> Result<i64> {
    let Exemption {
        all,
        is_open,
        fails_after,
        holder,
        leases,
        ..
    } = Exemption::current();
    if all {
        return Ok(0);
    }
    let fails_after = fails_after.filter(|_| kind != ACCESS_COUNTED);
    let access = FileAccess {
        file: inode.key(),
        mode,
        counted: kind == ACCESS_COUNTED,
        holder,
        exempt: &leases,
    };
    let waiter = current!().pid() as WaiterId;
    let (mut has_waited, mut result) = (false, Err(EAGAIN));
    wait_for(Wait::Killable, ms, |state, now| {
        let is_own = |stall: WritebackStall| stall.holder == holder;
        // The holder has to open a file to empty it.
        let is_own_open = is_open && state.table.stall(access.file).is_some_and(is_own);
        let admitted = match kind == ACCESS_METADATA || is_own_open {
            true => state.table.admit_metadata(&access, now),
            false => state.table.admit(&access, now),
        };
        let mut contention = Contention(&mut state.backoffs);
        if !admitted {
            let directory = vfs::is_directory(inode).then_some(waiter);
            contention.note(inode.fingerprint(), directory, now);
            contention.extend(waiter, now, now + u64::from(ms));
        } else if has_waited {
            contention.extend(waiter, now, now);
        }
        has_waited = true;
        // The writeback itself needs the size on the disk. Other mounts of its node need the cached one.
        let stall = (state.table.stall(access.file))
            .filter(|it| !(is_own(*it) && leases.contains(&it.lease)));
        result = match (stall, fails_after) {
            _ if admitted => Ok(stall.map_or(0, |it| it.size)),
            (Some(stall), Some(time)) if stall.refused_at > time => Err(ENOSPC),
            _ => return false,
        };
        true
    });
    result
}

/// Runs I/O under a lease. Fails with `ENOLINK` if the lease has ended.
pub(super) fn under_lease(
    holder: HolderId,
    id: LeaseId,
    mode: LeaseMode,
    io: impl FnOnce() -> Result<i64>,
) -> Result<i64> {
    if !locked(|state, _| state.table.begin_use(holder, id, mode)) {
        return Err(ENOLINK);
    }
    let result = io();
    locked(|state, now| state.table.end_use(holder, id, now));
    result
}

/// Returns whether an optional lease on `path` is worth trying.
pub(super) fn may_offer(session: &FileSession, path: &VfsPath, mode: LeaseMode) -> bool {
    !locked(|state, now| Contention(&mut state.backoffs).is_paused(path.inode().fingerprint(), now))
        && !(mode == LeaseMode::Write && shutdown::has_begun())
        && vfs::is_leasable(path, mode == LeaseMode::Write, false)
        && (mode != LeaseMode::Write || !session.is_hard() || vfs::has_headroom(path))
}

/// Makes local accesses to `inode` consult the table. Must precede the checks for a grant.
fn mark(state: &mut LeaseState, inode: &VfsInode) {
    inode.set_marks(LeaseMarks {
        blocking: true,
        ..state.marks(inode)
    });
}

/// An entry of the table. Dropping it releases the lease.
pub(super) struct LeaseGuard {
    claim: LeaseClaim,
    /// Keeps the inode, and with it the table's key, alive.
    path: VfsPath,
    /// The holder cannot do without it, and would ask for it again after a recall.
    pub(super) is_required: bool,
}

impl LeaseGuard {
    /// The mode of the lease is that of the open file.
    fn new(holder: HolderId, id: LeaseId, file: &VfsFile, is_required: bool) -> Self {
        let mode = LeaseMode::new(vfs::permits(file, true));
        let claim = LeaseClaim {
            file: file.path().inode().key(),
            holder,
            id,
            mode,
        };
        Self {
            claim,
            path: file.path().clone(),
            is_required,
        }
    }

    /// Grants a tentative lease if `file` and `via` are the only conflicting opens, or for reading,
    /// if the other writers are idle.
    pub(super) fn offer(
        holder: HolderId,
        id: LeaseId,
        file: &VfsFile,
        via: Option<&VfsFile>,
    ) -> Option<Self> {
        let (guard, inode) = (Self::new(holder, id, file, false), file.path().inode());
        let own = || [Some(file), via].into_iter().flatten();
        let writers = own().filter(|file| vfs::permits(file, true)).count() as u32;
        let readers = own().count() as u32 - writers;
        let granted = locked(|state, _| {
            mark(state, inode);
            let is_free = !vfs::has_other_opens(inode, guard.is_write(), readers, writers)
                || (!guard.is_write() && vfs::is_settled(inode));
            let granted = is_free && inode.is_idle() && state.table.offer(guard.claim);
            state.table.activate_tentatively(guard.claim);
            granted
        });
        granted.then_some(guard)
    }

    /// Grants a lease for a mapping, whatever other opens the file has.
    ///
    /// Fails with `EAGAIN` if the client should ask again, and with `EBUSY` if pinned pages prevent
    /// coherence.
    pub(super) fn require(
        holder: HolderId,
        id: LeaseId,
        file: &VfsFile,
        cancelled: impl Fn() -> bool,
    ) -> Result<Self> {
        let (guard, inode) = (Self::new(holder, id, file, true), file.path().inode());
        let claim = guard.claim;
        locked(|state, _| {
            mark(state, inode);
            state.table.enqueue(claim).ok()
        })
        .ok_or(EAGAIN)?;
        for _ in 0..DRAIN_ATTEMPTS {
            while !wait_for(Wait::Killable, QUEUE_MS, |state, now| {
                state.table.advance(claim, now)
            }) {
                if cancelled() {
                    return Err(EAGAIN);
                }
            }
            let activate = |state: &mut LeaseState, now| {
                inode.is_idle().then(|| state.table.activate(claim, now))
            };
            if poll_until(Deadline::ms(DRAIN_MS), 1, || locked(activate).is_some()).is_ok() {
                wake_waiters();
                let unmapped = poll_until(Deadline::ms(PINNED_MS), 1, || {
                    vfs::unmap(file, guard.is_write())
                });
                return unmapped.and(Ok(guard)).or(Err(EBUSY));
            }
            locked(|state, _| state.table.requeue(claim));
        }
        Err(EAGAIN)
    }

    pub(super) fn is_write(&self) -> bool {
        self.claim.mode == LeaseMode::Write
    }

    /// Makes the lease final. Returns false if a conflicting access has cancelled it.
    pub(super) fn confirm(&self) -> bool {
        locked(|state, now| state.table.confirm(self.claim, now))
    }

    /// Revokes the lease if its holder is silent. Returns whether it has ended.
    pub(super) fn revoke(&self) -> bool {
        locked(|state, now| state.table.reclaim(self.claim.holder, self.claim.id, now))
    }

    /// Keeps accesses from revoking the lease before `until`.
    pub(super) fn keep(&self, until: u64) {
        locked(|state, _| state.table.keep(self.claim.holder, self.claim.id, until));
    }

    /// Ends the lease, but notes the next write to the file.
    pub(super) fn watch(&self) {
        locked(|state, _| state.table.watch(self.claim));
    }

    /// Returns whether this is the lease `id`, and its file has not been written since it ended.
    pub(super) fn is_unwritten_since(&self, id: LeaseId) -> bool {
        id == self.claim.id && locked(|state, _| state.table.is_unwritten(self.claim.holder, id))
    }

    pub(super) fn recall(&self) {
        locked(|state, now| state.table.recall(self.claim.holder, self.claim.id, now));
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        locked(|state, _| {
            state.table.release(self.claim.holder, self.claim.id);
            let inode = self.path.inode();
            inode.set_marks(state.marks(inode));
        });
    }
}
