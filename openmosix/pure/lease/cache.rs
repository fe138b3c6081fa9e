// SPDX-License-Identifier: GPL-2.0-only

//! The holder's side of a lease on one file.
//!
//! ```text
//! accept ─▶ Held ─ recall ─▶ Recalled ─ stop ─▶ Stopped ─ begin_return ─▶ Returning ─▶ end_return
//! ```
//!
//! The cache may be used while the lease is held or recalled and the [`Term`] is running. Between
//! `begin_return` and `end_return` the caller writes dirty data back and invalidates the cache.
//! Only then may it release the lease at the server.

use super::{
    LeaseId,
    LeaseMode,
    Term, //
};

/// A lease as its holder sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeldLease {
    pub id: LeaseId,
    pub mode: LeaseMode,
    /// The session in which the server granted it.
    pub generation: u32,
}

/// See the module documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HoldStage {
    Held,
    /// The server wants the lease back. Local users get a short time to finish.
    Recalled,
    /// No new user may start.
    Stopped,
    /// One task is returning the lease.
    Returning,
}

/// Orders the replies of a server: the session, and the ticket of the reply.
///
/// The server draws the ticket after the operation and before it reads attributes. The attributes
/// with the highest version therefore reflect every operation that has been answered.
pub type ReplyVersion = (u32, u64);

/// See the module documentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CacheState {
    lease: Option<(HeldLease, HoldStage)>,
    /// Operations that must complete before the lease is returned.
    pins: u32,
    /// Changes by killed tasks that the server may still execute.
    abandoned: u32,
    /// Those of them that were sent under the lease.
    abandoned_io: u32,
    /// The version of the cached attributes.
    version: ReplyVersion,
    /// The version of this node's last change to the file.
    changed: ReplyVersion,
}

impl CacheState {
    /// Returns the lease in any stage.
    pub fn lease(&self) -> Option<(HeldLease, HoldStage)> {
        self.lease
    }

    /// Returns the lease if it permits using the cache for `mode`.
    pub fn usable(&self, mode: LeaseMode, term: Term, now: u64) -> Option<LeaseId> {
        let (lease, stage) = self.lease?;
        let in_term = lease.generation == term.generation && term.is_running(now);
        (in_term && stage <= HoldStage::Recalled && lease.mode >= mode).then_some(lease.id)
    }

    /// Returns the write lease in any stage. Size and times are kept locally while there is one.
    pub fn write_lease(&self) -> Option<LeaseId> {
        let (lease, _) = self.lease?;
        (lease.mode == LeaseMode::Write).then_some(lease.id)
    }

    /// Takes a granted lease. If this returns false, the caller must release the lease.
    pub fn accept(&mut self, lease: HeldLease) -> bool {
        // An abandoned write could overwrite later writes that this lease would allow.
        let accepted = self.lease.is_none() && self.abandoned == 0;
        if accepted {
            self.lease = Some((lease, HoldStage::Held));
        }
        accepted
    }

    fn advance(&mut self, id: LeaseId, to: HoldStage) -> bool {
        match &mut self.lease {
            Some((lease, stage)) if lease.id == id && *stage < to => {
                *stage = to;
                true
            }
            _ => false,
        }
    }

    /// Records a recall. Returns false for a repeated recall and for an unknown lease.
    pub fn recall(&mut self, id: LeaseId) -> bool {
        self.advance(id, HoldStage::Recalled)
    }

    /// Ends the use of a lease. Returns true if the caller has to arrange for its return.
    pub fn stop(&mut self, id: LeaseId) -> bool {
        self.advance(id, HoldStage::Stopped)
    }

    /// Like [`Self::usable`] for writing, but also delays the return until [`Self::unpin`].
    pub fn pin(&mut self, term: Term, now: u64) -> Option<LeaseId> {
        self.usable(LeaseMode::Write, term, now)
            .inspect(|_| self.pins += 1)
    }

    /// Undoes a successful [`Self::pin`].
    pub fn unpin(&mut self) {
        self.pins -= 1;
    }

    /// Claims the return of a stopped lease. Fails while an operation under it is unfinished.
    pub fn begin_return(&mut self) -> Option<HeldLease> {
        let (lease, stage) = self.lease?;
        let is_idle = stage == HoldStage::Stopped && self.pins == 0 && self.abandoned_io == 0;
        (is_idle && self.advance(lease.id, HoldStage::Returning)).then_some(lease)
    }

    /// Leaves an unfinished return to another task.
    pub fn abort_return(&mut self) {
        if let Some((_, stage)) = &mut self.lease {
            *stage = HoldStage::Stopped;
        }
    }

    /// Forgets the lease. The cache must be clean, and must not be used any more.
    pub fn end_return(&mut self) {
        self.lease = None;
    }

    /// Records a change whose reply will not be applied to the cache. Returns as [`Self::stop`].
    pub fn abandon(&mut self, under_lease: bool) -> bool {
        self.abandoned += 1;
        self.abandoned_io += u32::from(under_lease);
        self.lease.is_some_and(|(lease, _)| self.stop(lease.id))
    }

    /// Records that the server has executed or discarded an abandoned change.
    pub fn settle(&mut self, under_lease: bool) {
        self.abandoned -= 1;
        self.abandoned_io -= u32::from(under_lease);
    }

    /// Returns whether a change can be sent without overtaking an abandoned one.
    ///
    /// Writeback waits only for I/O under the lease: other changes may be waiting for the writeback.
    pub fn may_change(&self, under_lease: bool) -> bool {
        if under_lease {
            self.abandoned_io == 0
        } else {
            self.abandoned == 0
        }
    }

    /// Returns whether attributes of `version` replace the cached ones.
    pub fn observe(&mut self, version: ReplyVersion) -> bool {
        self.version = self.version.max(version);
        self.version == version
    }

    /// Records that this node has changed the file.
    pub fn note_change(&mut self, version: ReplyVersion) {
        self.changed = self.changed.max(version);
    }

    /// Returns whether the cached attributes reflect all changes by this node.
    pub fn has_current_attributes(&self) -> bool {
        self.version >= self.changed
    }
}
