// SPDX-License-Identifier: GPL-2.0-only

//! Local extrapolation of the home node's clocks, which saves a round trip per reading.

use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// Nanoseconds per second.
pub(super) const SECOND: u64 = kernel::time::NSEC_PER_SEC as u64;

/// Nanoseconds before the end of home's current second at which the cached value expires. Home's
/// ticks may be ten milliseconds apart, and the two clocks drift.
const MARGIN: u64 = 20_000_000;

/// The CPU clock of the process.
pub(super) struct HomeCpuClock {
    /// One plus the nanoseconds by which home's CPU time for the process is ahead of the guest's; 0
    /// until home has reported it. Home's value lacks the time that threads have used since their
    /// last forwarded call.
    cpu_ahead: Atomic<u64>,
}

impl HomeCpuClock {
    /// Creates a clock whose offset is not known yet.
    pub(super) const fn new() -> Self {
        Self {
            cpu_ahead: Atomic::new(0),
        }
    }

    /// Records the CPU time that home reported for a call made at the local CPU time `here`.
    pub(super) fn record_cpu(&self, here: u64, home: u64) {
        crate::sys::atomic::fetch_max(&self.cpu_ahead, home.saturating_sub(here) + 1);
    }

    /// Returns the CPU time of the process for the local CPU time `here`, if the offset is known.
    pub(super) fn cpu(&self, here: u64) -> Option<u64> {
        let ahead = self.cpu_ahead.load(Relaxed);
        ahead.checked_sub(1).map(|ahead| here.saturating_add(ahead))
    }
}

/// Home's time of day in seconds, as one task has cached it.
#[derive(Clone, Copy, Default)]
pub(super) struct HomeSecond {
    second: u64,
    /// The expiry on this node's monotonic clock.
    expires: u64,
}

impl HomeSecond {
    /// Caches the time of day that home reported for a request sent at `sent`.
    pub(super) fn new(sent: u64, second: u64, nanoseconds: u64) -> Self {
        let left = SECOND.saturating_sub(nanoseconds).saturating_sub(MARGIN);
        let expires = sent.saturating_add(left);
        Self { second, expires }
    }

    /// Returns the cached second, unless it has expired.
    pub(super) fn get(self, now: u64) -> Option<u64> {
        (now < self.expires).then_some(self.second)
    }
}
