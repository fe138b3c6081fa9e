// SPDX-License-Identifier: GPL-2.0-only

//! Non-blocking leases, which cover the answers that other nodes have cached for their guests.
//!
//! A change does not wait for such a lease. It ends the lease and appends a numbered *notice* to a
//! log, and every reply to a guest carries the notices that the guest's node has not seen. The
//! leases have no holders: a file has at most one, on which any number of nodes may rely.

use super::{
    table::{
        FileKey,
        MapFamily,
        OrderedMap, //
    },
    LeaseId, //
};
use crate::wire::{
    call::MAX_NOTICES,
    Full, //
};

/// See the module documentation.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct NonBlockingLeases<M: MapFamily> {
    /// By file and zero.
    leases: M::Map<LeaseId>,
    count: u64,
    /// The broken leases, by zero and the number of the notice.
    notices: M::Map<LeaseId>,
    /// The log holds the notices after `dropped`, up to and including `latest`.
    dropped: u64,
    latest: u64,
}

impl<M: MapFamily> NonBlockingLeases<M> {
    /// Numbers the notices from `origin` on. A random origin makes nodes discard what they have
    /// cached before a reboot.
    pub fn start_at(&mut self, origin: u64) {
        (self.dropped, self.latest) = (origin, origin);
    }

    /// Returns the number of leases.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of the latest notice.
    pub fn latest(&self) -> u64 {
        self.latest
    }

    /// Returns the lease on `file`.
    pub fn find(&mut self, file: FileKey) -> Option<LeaseId> {
        self.leases.get_mut((file, 0)).copied()
    }

    /// Adds a lease on a file that has none. No change of the file may be in progress.
    pub fn grant(&mut self, file: FileKey, id: LeaseId) -> Result<(), Full> {
        self.leases.insert((file, 0), id)?;
        self.count += 1;
        Ok(())
    }

    /// Ends the lease on `file`, if it has one. Must precede each change of the file.
    pub fn break_lease(&mut self, file: FileKey) {
        let Some(id) = self.leases.remove((file, 0)) else {
            return;
        };
        self.count -= 1;
        self.latest += 1;
        match self.notices.insert((0, self.latest), id) {
            Ok(()) => self.drop_through(self.latest.saturating_sub(MAX_NOTICES as u64)),
            Err(Full) => self.drop_through(self.latest),
        }
    }

    /// Makes every node discard all its answers, for a change that no lease covers.
    pub fn invalidate_all(&mut self) {
        self.latest += 1;
        self.drop_through(self.latest);
    }

    fn drop_through(&mut self, number: u64) {
        while self.dropped < number {
            self.dropped += 1;
            self.notices.remove((0, self.dropped));
        }
    }

    /// Returns the leases that have ended after notice `seen`, or `None` if the log does not reach
    /// back that far. The node must then discard all its answers.
    pub fn notices_after(&self, seen: u64) -> Option<impl Iterator<Item = LeaseId> + '_> {
        let first = self.notices.next_in(0, seen);
        let notices = core::iter::successors(first, |last| self.notices.next_in(0, last.0));
        (self.dropped..=self.latest)
            .contains(&seen)
            .then(|| notices.map(|(_, id)| id))
    }
}
