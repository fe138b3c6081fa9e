// SPDX-License-Identifier: GPL-2.0-only

//! The leases that a node has granted on its files.
//!
//! ```text
//! enqueue ─▶ Queued ── advance ─▶ Draining ── activate ─▶ Active ─▶ released by the holder,
//!               ▲                  │    ▲                           or revoked
//!               └──── requeue ─────┘  offer          └─ watch ─▶ Watching
//! ```
//!
//! # Invariants
//!
//! * No two draining or active leases on a file conflict.
//! * A lease is revoked only after its holder's term has ended, and the term is not renewed until
//!   the holder has released that lease. A holder therefore never uses a revoked lease, and keeps
//!   all other leases across an outage.
//! * No lease of a holder is revoked while writeback under any of its leases advances.
//!
//! A revocation loses no data by itself: see [`super::version`].

use super::{
    nonblocking::NonBlockingLeases,
    LeaseId,
    LeaseMode,
    REVOKE_MS,
    SESSION_MS, //
};
use crate::wire::Full;
use core::hash::Hash;

/// Identifies a file for as long as it has leases.
pub type FileKey = u64;

/// Identifies one session of a node. Zero stands for the programs of the file's own node.
pub type HolderId = u64;

/// How long a holder may write nothing back despite a recall before its term is no longer renewed.
/// Longer than the 45 seconds that the holder's own `F_SETLEASE` users get.
pub const OVERDUE_MS: u64 = 60_000;

/// How long a queued lease yields to accesses that waited for the previous lease.
const YIELD_MS: u64 = 10;

/// The shortest and the longest interval between two transmissions of a recall. Holders ignore a
/// recall that overtakes its grant.
const REPEAT_MS: (u64, u64) = (50, 1_000);

/// Leases per holder. Each pins an inode, so the oldest is recalled to make room.
const MAX_LEASES: u32 = 1 << 15;

/// The key of an [`OrderedMap`]: a group and a member.
pub type MapKey = (u64, u64);

/// An ordered map with fallible allocation.
pub trait OrderedMap<V>: Default {
    /// Adds an entry.
    fn insert(&mut self, key: MapKey, value: V) -> Result<(), Full>;
    /// Removes an entry.
    fn remove(&mut self, key: MapKey) -> Option<V>;
    /// Finds an entry.
    fn get_mut(&mut self, key: MapKey) -> Option<&mut V>;
    /// Returns the first entry whose key is at least `key`.
    fn lower_bound(&self, key: MapKey) -> Option<(MapKey, V)>;

    /// Returns the first member of `group` that is greater than `after`.
    fn next_in(&self, group: u64, after: u64) -> Option<(u64, V)> {
        let ((found, member), value) = self.lower_bound((group, after.checked_add(1)?))?;
        (found == group).then_some((member, value))
    }

    /// Iterates over the members of `group`.
    fn group(&self, group: u64) -> impl Iterator<Item = (u64, V)> {
        core::iter::successors(self.next_in(group, 0), move |last| {
            self.next_in(group, last.0)
        })
    }
}

/// Selects the map implementation.
pub trait MapFamily {
    /// A map with values of type `V`.
    type Map<V: Copy + Eq + Hash>: OrderedMap<V>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum GrantStage {
    /// Waits for conflicting leases. `yields` is set when an access waits for them too.
    Queued {
        yields: bool,
        not_before: u64,
    },
    /// Blocks new counted accesses until those in progress have finished.
    Draining,
    /// Not yet sent to the holder. A conflicting access cancels it instead of waiting.
    Tentative,
    Active,
    /// Has been returned, and delays nothing. The first write removes it.
    Watching,
}

/// One lease in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GrantedLease {
    holder: HolderId,
    mode: LeaseMode,
    stage: GrantStage,
    /// Reads and writes in progress under this lease. They prevent revocation.
    users: u32,
    /// A write has waited for it. If its task is killed, that write proceeds without admission.
    has_blocked_write: bool,
    stall: Option<WritebackStall>,
    /// No access revokes the lease before this time.
    kept_until: u64,
}

/// A writeback that waits for space on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WritebackStall {
    pub holder: HolderId,
    pub lease: LeaseId,
    /// The size of the file in bytes, including the data that waits.
    pub size: i64,
    /// The time of the latest attempt.
    pub refused_at: u64,
}

/// A recall that the holder has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PendingRecall {
    /// The time of the recall, or of the holder's last I/O since then.
    progress_at: u64,
    send_at: u64,
    /// The lease is overdue or revoked.
    blocks_renewal: bool,
}

/// The liveness of a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HolderRecord {
    heard_at: u64,
    renewed_at: u64,
    /// The end of its last I/O under a write lease.
    written_at: u64,
    /// Recalls that block renewal.
    blockers: u32,
    leases: u32,
    /// The last lease that was recalled to stay within [`MAX_LEASES`].
    evicted: LeaseId,
}

/// Names a lease and its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseClaim {
    pub file: FileKey,
    pub holder: HolderId,
    pub id: LeaseId,
    pub mode: LeaseMode,
}

/// An operation on a file, by a local program or on behalf of a holder.
#[derive(Clone, Copy, Debug)]
pub struct FileAccess<'a> {
    pub file: FileKey,
    pub mode: LeaseMode,
    /// The access delays the activation of leases while it runs.
    pub counted: bool,
    pub holder: HolderId,
    /// Leases of `holder` that need no recall, because the holder updates its cache itself.
    pub exempt: &'a [LeaseId],
}

/// See the module documentation.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct LeaseTable<M: MapFamily> {
    /// By file and lease.
    leases: M::Map<GrantedLease>,
    /// By holder and lease. Includes revoked leases.
    held: M::Map<FileKey>,
    /// By holder and lease.
    recalls: M::Map<PendingRecall>,
    /// By holder and zero.
    holders: M::Map<HolderRecord>,
    has_news: bool,
    /// No access revokes a stalled lease before this time, since its holder cannot reach this node.
    pub keeps_stalled_until: u64,
    /// The leases for which no access waits. The methods below concern only the others.
    pub nonblocking: NonBlockingLeases<M>,
}

impl<M: MapFamily> LeaseTable<M> {
    /// Registers a holder.
    pub fn add_holder(&mut self, holder: HolderId, now: u64) -> Result<(), Full> {
        let record = HolderRecord {
            heard_at: now,
            renewed_at: now,
            written_at: 0,
            blockers: 0,
            leases: 0,
            evicted: 0,
        };
        self.holders.insert((holder, 0), record)
    }

    /// Removes a holder whose leases have all been released.
    pub fn remove_holder(&mut self, holder: HolderId) {
        self.holders.remove((holder, 0));
    }

    /// Records a request of `holder`. The leases of a reachable holder are recalled, not revoked.
    pub fn hear(&mut self, holder: HolderId, now: u64) {
        if let Some(record) = self.holders.get_mut((holder, 0)) {
            record.heard_at = now;
        }
    }

    /// Returns the time of the last request of `holder`.
    pub fn heard_at(&mut self, holder: HolderId) -> Option<u64> {
        Some(self.holders.get_mut((holder, 0))?.heard_at)
    }

    /// Returns until when it pays to wait for a recall that `holder` has had since `since`.
    pub fn awaited_until(&mut self, holder: HolderId, since: u64) -> u64 {
        self.holders.get_mut((holder, 0)).map_or(0, |record| {
            (record.heard_at + REVOKE_MS).min(since.max(record.written_at) + OVERDUE_MS)
        })
    }

    /// Returns the time at which the term of `holder` was last renewed.
    pub fn renewed_at(&mut self, holder: HolderId) -> Option<u64> {
        Some(self.holders.get_mut((holder, 0))?.renewed_at)
    }

    /// Renews the term of `holder`. Returns false while it has an overdue or revoked lease.
    pub fn renew(&mut self, holder: HolderId, now: u64) -> bool {
        match self.holders.get_mut((holder, 0)) {
            Some(record) if record.blockers == 0 => {
                record.renewed_at = now;
                true
            }
            _ => false,
        }
    }

    /// Returns whether waiters should check their conditions again, and clears that indication.
    pub fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.has_news)
    }

    /// Returns whether `file` has a lease in any stage.
    pub fn has_leases(&self, file: FileKey) -> bool {
        self.leases.next_in(file, 0).is_some()
    }

    fn insert(&mut self, claim: LeaseClaim, stage: GrantStage) -> Result<(), Full> {
        let LeaseClaim {
            file,
            holder,
            id,
            mode,
        } = claim;
        let record = self.holders.get_mut((holder, 0)).ok_or(Full)?;
        self.held.insert((holder, id), file)?;
        let lease = GrantedLease {
            holder,
            mode,
            stage,
            users: 0,
            has_blocked_write: false,
            stall: None,
            kept_until: 0,
        };
        self.leases.insert((file, id), lease).inspect_err(|_| {
            self.held.remove((holder, id));
        })?;
        record.leases += 1;
        Ok(())
    }

    /// Adds an optional lease as draining, unless the file is in demand elsewhere.
    pub fn offer(&mut self, claim: LeaseClaim) -> bool {
        let is_free = self.leases.group(claim.file).all(|(id, other)| {
            other.stage == GrantStage::Watching
                || !other.mode.conflicts_with(claim.mode)
                    && self.recalls.get_mut((other.holder, id)).is_none()
        });
        is_free && self.insert(claim, GrantStage::Draining).is_ok()
    }

    /// Queues a lease that the holder cannot do without. Call [`Self::advance`] until it succeeds.
    pub fn enqueue(&mut self, claim: LeaseClaim) -> Result<(), Full> {
        self.insert(
            claim,
            GrantStage::Queued {
                yields: false,
                not_before: 0,
            },
        )
    }

    fn set_stage(&mut self, file: FileKey, id: LeaseId, stage: GrantStage) {
        if let Some(lease) = self.leases.get_mut((file, id)) {
            lease.stage = stage;
        }
    }

    /// Recalls the leases that block a queued lease. Returns true when that lease is draining.
    pub fn advance(&mut self, claim: LeaseClaim, now: u64) -> bool {
        let (mut own, mut blocked, mut after) = (None, false, 0);
        while let Some((id, other)) = self.leases.next_in(claim.file, after) {
            after = id;
            if id == claim.id {
                own = Some(other.stage);
            } else if other.mode.conflicts_with(claim.mode) {
                blocked |= match other.stage {
                    GrantStage::Queued { .. } => id < claim.id,
                    GrantStage::Draining | GrantStage::Tentative => true,
                    GrantStage::Watching => false,
                    GrantStage::Active => !self.reclaim_for(claim.holder, other.holder, id, now),
                };
            }
        }
        let stage = match own {
            _ if blocked => return false,
            Some(GrantStage::Queued { yields: true, .. }) => GrantStage::Queued {
                yields: false,
                not_before: now + YIELD_MS,
            },
            Some(GrantStage::Queued { not_before, .. }) if now >= not_before => {
                GrantStage::Draining
            }
            _ => return false,
        };
        self.set_stage(claim.file, claim.id, stage);
        stage == GrantStage::Draining
    }

    /// Queues a draining lease again. An access in progress may depend on one that it blocks.
    pub fn requeue(&mut self, claim: LeaseClaim) {
        self.set_stage(
            claim.file,
            claim.id,
            GrantStage::Queued {
                yields: true,
                not_before: 0,
            },
        );
        self.has_news = true;
    }

    /// Like [`Self::activate`], for an operation that may still block before it replies. The holder
    /// could not answer a recall meanwhile.
    pub fn activate_tentatively(&mut self, claim: LeaseClaim) {
        self.set_stage(claim.file, claim.id, GrantStage::Tentative);
    }

    /// Activates a tentative lease. Returns false if it has been cancelled.
    pub fn confirm(&mut self, claim: LeaseClaim, now: u64) -> bool {
        self.activate(claim, now);
        self.find(claim.holder, claim.id).is_some()
    }

    /// Activates a draining lease. No counted access to the file may be in progress.
    pub fn activate(&mut self, claim: LeaseClaim, now: u64) {
        self.set_stage(claim.file, claim.id, GrantStage::Active);
        let Some(record) = self.holders.get_mut((claim.holder, 0)) else {
            return;
        };
        if record.leases > MAX_LEASES {
            let oldest = self.held.next_in(claim.holder, record.evicted);
            record.evicted = oldest.map_or(0, |(id, _)| id);
            if let Some((id, _)) = oldest {
                self.recall(claim.holder, id, now);
            }
        }
    }

    /// Recalls the leases that conflict with `access`. Returns true if none is left.
    pub fn admit(&mut self, access: &FileAccess<'_>, now: u64) -> bool {
        let (mut blocked, mut after) = (false, 0);
        while let Some((id, lease)) = self.leases.next_in(access.file, after) {
            after = id;
            let is_exempt = lease.holder == access.holder && access.exempt.contains(&id);
            if is_exempt || !lease.mode.conflicts_with(access.mode) {
                continue;
            }
            match lease.stage {
                GrantStage::Queued { not_before, .. } if blocked => {
                    self.set_stage(
                        access.file,
                        id,
                        GrantStage::Queued {
                            yields: true,
                            not_before,
                        },
                    );
                }
                GrantStage::Queued { .. } => {}
                GrantStage::Draining => blocked |= access.counted,
                GrantStage::Tentative | GrantStage::Watching => self.release(lease.holder, id),
                GrantStage::Active => {
                    if let Some(lease) = self.leases.get_mut((access.file, id)) {
                        lease.has_blocked_write |= access.mode == LeaseMode::Write;
                    }
                    blocked |= !self.reclaim_for(access.holder, lease.holder, id, now)
                }
            }
        }
        !blocked
    }

    /// Asks `holder` to release a lease. Has no effect if memory is short; waiters call it again.
    pub fn recall(&mut self, holder: HolderId, id: LeaseId, now: u64) {
        if self.held.get_mut((holder, id)).is_some() && self.recalls.get_mut((holder, id)).is_none()
        {
            let recall = PendingRecall {
                progress_at: now,
                send_at: now,
                blocks_renewal: false,
            };
            self.has_news |= self.recalls.insert((holder, id), recall).is_ok();
        }
    }

    /// Keeps accesses from revoking a lease before `until`.
    pub fn keep(&mut self, holder: HolderId, id: LeaseId, until: u64) {
        if let Some((_, lease)) = self.find(holder, id) {
            lease.kept_until = until;
        }
    }

    /// A holder's own request must not cost it a lease in an outage that its session survives.
    /// No request revokes a stalled lease before [`Self::keeps_stalled_until`].
    fn reclaim_for(&mut self, waiter: HolderId, holder: HolderId, id: LeaseId, now: u64) -> bool {
        let has_session = (self.heard_at(holder)).is_some_and(|heard| now < heard + SESSION_MS);
        let keeps_stalled = now < self.keeps_stalled_until;
        let is_kept = (self.find(holder, id))
            .is_some_and(|(_, it)| now < it.kept_until || keeps_stalled && it.stall.is_some());
        if waiter == holder && has_session || is_kept {
            self.recall(holder, id, now);
            return false;
        }
        self.reclaim(holder, id, now)
    }

    /// Recalls a lease, and revokes it if its holder does not respond. Returns true if it is gone.
    pub fn reclaim(&mut self, holder: HolderId, id: LeaseId, now: u64) -> bool {
        self.recall(holder, id, now);
        let Some((file, &mut lease)) = self.find(holder, id) else {
            return true;
        };
        let (Some(recall), Some(record)) = (
            self.recalls.get_mut((holder, id)),
            self.holders.get_mut((holder, 0)),
        ) else {
            return false;
        };
        let is_silent = now >= record.heard_at + REVOKE_MS;
        let is_overdue = now >= recall.progress_at.max(record.written_at) + OVERDUE_MS;
        if lease.stage != GrantStage::Active || lease.users > 0 || !(is_silent || is_overdue) {
            return false;
        }
        if !core::mem::replace(&mut recall.blocks_renewal, true) {
            record.blockers += 1;
        }
        if now < record.renewed_at + REVOKE_MS {
            return false;
        }
        self.leases.remove((file, id));
        self.has_news = true;
        true
    }

    fn find(&mut self, holder: HolderId, id: LeaseId) -> Option<(FileKey, &mut GrantedLease)> {
        let file = *self.held.get_mut((holder, id))?;
        Some((file, self.leases.get_mut((file, id))?))
    }

    /// Begins I/O under a lease. Returns false if the lease has ended or does not permit `mode`.
    pub fn begin_use(&mut self, holder: HolderId, id: LeaseId, mode: LeaseMode) -> bool {
        match self.find(holder, id) {
            Some((_, lease)) if lease.stage == GrantStage::Active && lease.mode >= mode => {
                lease.users += 1;
                true
            }
            _ => false,
        }
    }

    /// Records the outcome of a writeback: the file's `size` on the holder if the data has to wait.
    pub fn set_stalled(&mut self, holder: HolderId, id: LeaseId, size: Option<i64>, now: u64) {
        if let Some((_, lease)) = self.find(holder, id) {
            lease.stall = size.map(|size| WritebackStall {
                holder,
                lease: id,
                size,
                refused_at: now,
            });
            self.has_news |= size.is_some();
        }
    }

    /// Returns the writeback to `file` that waits for space.
    pub fn stall(&self, file: FileKey) -> Option<WritebackStall> {
        self.leases.group(file).find_map(|(_, lease)| lease.stall)
    }

    /// Like [`Self::admit`], for an access to the attributes or the name of a file. It passes a
    /// stalled lease, so that `du` and `rm` work on a full disk, unless the holder is silent.
    pub fn admit_metadata(&mut self, access: &FileAccess<'_>, now: u64) -> bool {
        let heard_at = (self.stall(access.file)).and_then(|it| self.heard_at(it.holder));
        let is_stalled =
            heard_at.is_some_and(|heard| now < self.keeps_stalled_until.max(heard + REVOKE_MS));
        // After a change, the holder must cease to trust its attributes.
        is_stalled && access.mode == LeaseMode::Read || self.admit(access, now) || is_stalled
    }

    /// Ends the I/O of a successful [`Self::begin_use`].
    pub fn end_use(&mut self, holder: HolderId, id: LeaseId, now: u64) {
        let has_written = self.find(holder, id).is_some_and(|(_, lease)| {
            lease.users = lease.users.saturating_sub(1);
            lease.mode == LeaseMode::Write && lease.stall.is_none()
        });
        if let (true, Some(record)) = (has_written, self.holders.get_mut((holder, 0))) {
            record.written_at = now;
        }
        if let Some(recall) = self.recalls.get_mut((holder, id)) {
            recall.progress_at = now;
        }
    }

    /// Removes a lease in any stage, or the record of its revocation. Idempotent.
    pub fn release(&mut self, holder: HolderId, id: LeaseId) {
        let Some(file) = self.held.remove((holder, id)) else {
            return;
        };
        self.leases.remove((file, id));
        let recall = self.recalls.remove((holder, id));
        if let Some(record) = self.holders.get_mut((holder, 0)) {
            record.leases -= 1;
            record.blockers -= u32::from(recall.is_some_and(|recall| recall.blocks_renewal));
        }
        self.has_news |= recall.is_some();
    }

    /// Releases a lease, and watches its file unless a write may have passed already.
    pub fn watch(&mut self, claim: LeaseClaim) {
        let lease = self.find(claim.holder, claim.id);
        let is_unwritten = lease.is_some_and(|(_, lease)| !lease.has_blocked_write);
        self.release(claim.holder, claim.id);
        if is_unwritten {
            let mode = LeaseMode::Read;
            // Without memory the file counts as written.
            let _ = self.insert(LeaseClaim { mode, ..claim }, GrantStage::Watching);
        }
    }

    /// Returns whether no write has been admitted since [`Self::watch`].
    pub fn is_unwritten(&mut self, holder: HolderId, id: LeaseId) -> bool {
        self.find(holder, id)
            .is_some_and(|(_, lease)| lease.stage == GrantStage::Watching)
    }

    /// Fills `due` with the recalls to send to `holder` now.
    ///
    /// Returns their number, and the time at which the next of the remaining ones is due.
    pub fn due_recalls(&mut self, holder: HolderId, now: u64, due: &mut [LeaseId]) -> (usize, u64) {
        let (mut count, mut next, mut after) = (0, u64::MAX, 0);
        while count < due.len() {
            let Some((id, _)) = self.recalls.next_in(holder, after) else {
                break;
            };
            after = id;
            match (self.recalls.get_mut((holder, id)), due.get_mut(count)) {
                (Some(recall), Some(slot)) if recall.send_at <= now => {
                    let age = now.saturating_sub(recall.progress_at);
                    recall.send_at = now + age.clamp(REPEAT_MS.0, REPEAT_MS.1);
                    *slot = id;
                    count += 1;
                }
                (Some(recall), _) => next = next.min(recall.send_at),
                _ => {}
            }
        }
        (count, next)
    }
}
