// SPDX-License-Identifier: GPL-2.0-only

//! Exclusive leases, under which a guest uses a [private file](crate::local::private).
//!
//! Such a lease is *in use* only while the guest has a permit. During each of the guest's calls and
//! pauses the file is up to date, so a deputy that waits for one lease blocks no other.

use super::LeaseMode;

/// How long readers wait for a guest's writes. No other process can know of these, so a reader that
/// proceeds sees the file of a guest that runs more slowly.
pub const READER_WAIT_MS: u64 = 2_000;

/// How long the guest's writes are forwarded after a reader has waited for them.
const YIELD_MS: u64 = 100;

/// One exclusive lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExclusiveLease {
    /// The guest reads from its cache, or also defers writes.
    usage: Option<LeaseMode>,
    /// Another task may have changed the file.
    is_broken: bool,
    /// The guest's latest call may have changed the file.
    is_changed: bool,
    /// See [`Self::stall`].
    is_stalled: bool,
    awaited_since: Option<u64>,
    yields_until: u64,
}

impl ExclusiveLease {
    /// Records an access by the guest's own deputy.
    pub fn note_own(&mut self, mode: LeaseMode) {
        self.is_changed |= mode == LeaseMode::Write && self.usage.is_none();
    }

    /// Returns whether an access by another task may proceed. If not, the guest has to be paused.
    pub fn admit(&mut self, mode: LeaseMode, now: u64) -> bool {
        self.is_broken |= mode == LeaseMode::Write;
        match (self.usage, mode) {
            (None, _) | (Some(LeaseMode::Read), LeaseMode::Read) => true,
            (Some(_), LeaseMode::Write) => self.is_stalled,
            (Some(LeaseMode::Write), LeaseMode::Read) => {
                now >= *self.awaited_since.get_or_insert(now) + READER_WAIT_MS
            }
        }
    }

    /// Lets writers pass until the end of this use, because the deputy waits for the space that a
    /// truncation may free. The guest must not be able to read the file.
    pub fn stall(&mut self) {
        self.is_stalled = self.usage.is_some();
    }

    /// Returns whether the guest's call may have changed the file, and clears that indication.
    pub fn take_changed(&mut self) -> bool {
        core::mem::take(&mut self.is_changed)
    }

    /// Begins a use in at most the mode `wanted`, unless the lease is broken.
    pub fn begin(&mut self, wanted: LeaseMode, now: u64) -> Option<LeaseMode> {
        let most = LeaseMode::new(now >= self.yields_until);
        self.usage = (!self.is_broken).then_some(wanted.min(most));
        self.usage
    }

    /// Ends the use. Returns whether a task may be waiting for that.
    pub fn end(&mut self, now: u64) -> bool {
        (self.usage, self.is_stalled) = (None, false);
        let is_awaited = self.awaited_since.take().is_some();
        if is_awaited {
            self.yields_until = now + YIELD_MS;
        }
        is_awaited || self.is_broken
    }
}
