// SPDX-License-Identifier: GPL-2.0-only

//! Leases: the right of a node to cache a file of another node.
//!
//! The file's node keeps a [`table::LeaseTable`]. Each holder keeps one [`cache::CacheState`] per
//! file and one [`Term`] per server. Guests have [`nonblocking`] and [`exclusive`] leases.
//!
//! This module uses `core` only and never blocks. Callers provide locks, storage and the time, in
//! milliseconds. `tests/host/src/lease_tests/` searches the interleavings of this code.
//!
//! See Documentation/openmosix/internals/leases.rst.

pub mod cache;
pub mod contention;
pub mod exclusive;
pub mod nonblocking;
pub mod table;
pub mod version;

/// How long a holder may use its leases, counted from when it sent a successful renewal.
pub const TERM_MS: u64 = 10_000;

/// Time since the last renewal after which the server may revoke a lease. The margin covers clock
/// drift and the time that the holder needs to unmap pages.
pub const REVOKE_MS: u64 = TERM_MS + 2_000;

/// The silence after which a session ends, with all its leases.
pub const SESSION_MS: u64 = 120_000;

/// Identifies a lease. Identifiers increase, are never reused and are never zero.
pub type LeaseId = u64;

/// The access that a lease permits, or that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LeaseMode {
    /// Shared with other readers.
    Read,
    /// Exclusive. Includes reading.
    Write,
}

impl LeaseMode {
    /// Returns [`Self::Write`] if `write` is true, and [`Self::Read`] otherwise.
    pub fn new(write: bool) -> Self {
        if write {
            Self::Write
        } else {
            Self::Read
        }
    }

    fn conflicts_with(self, other: Self) -> bool {
        self == Self::Write || other == Self::Write
    }
}

/// The period in which a holder may use its leases from one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Term {
    /// Counts the holder's sessions with the server. Leases end with their session.
    pub generation: u32,
    /// The end of the term in seconds, rounded down.
    until_s: u32,
}

impl Term {
    /// Returns the term of a session that has not been renewed yet.
    pub const fn new(generation: u32) -> Self {
        Self {
            generation,
            until_s: 0,
        }
    }

    /// Applies a successful renewal that was sent in session `generation` at time `sent`.
    pub fn renew(&mut self, generation: u32, sent: u64) {
        if generation == self.generation {
            self.until_s = self.until_s.max(((sent + TERM_MS) / 1_000) as u32);
        }
    }

    /// Returns whether leases of the current session may be used.
    pub fn is_running(self, now: u64) -> bool {
        now / 1_000 < u64::from(self.until_s)
    }

    /// Packs the term for storage in an atomic.
    pub fn to_bits(self) -> u64 {
        u64::from(self.generation) << 32 | u64::from(self.until_s)
    }

    /// The inverse of [`Self::to_bits`].
    pub fn from_bits(bits: u64) -> Self {
        Self {
            generation: (bits >> 32) as u32,
            until_s: bits as u32,
        }
    }
}
