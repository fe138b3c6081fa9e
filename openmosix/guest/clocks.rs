// SPDX-License-Identifier: GPL-2.0-only

//! Clocks of home that a guest goes on with by itself, so that asking them costs no trip.

use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// Nanoseconds of a second.
pub(super) const SECOND: u64 = kernel::time::NSEC_PER_SEC as u64;

/// Nanoseconds before the end of a second of home from which on home is asked: its ticks may be ten milliseconds apart,
/// and two clocks do not run at the same pace.
const MARGIN: u64 = 20_000_000;

/// See the module. One task uses the second of the day.
pub(super) struct HomeClocks {
    /// One more than the nanoseconds by which the CPU time of the process, as home has it, is ahead of that of the guest; 0
    /// until home has told it. Home lacks the time that threads have used since they called it last.
    cpu_ahead: Atomic<u64>,
    /// The second of the day that it is at home, and until when it certainly is, by the monotonic clock of this node.
    second: Atomic<u64>,
    second_ends: Atomic<u64>,
}

impl HomeClocks {
    /// Nothing is known yet.
    pub(super) const fn new() -> Self {
        Self {
            cpu_ahead: Atomic::new(0),
            second: Atomic::new(0),
            second_ends: Atomic::new(0),
        }
    }

    /// Home has told the CPU time of the process, in an answer to a call that was made at `here`.
    pub(super) fn told_cpu(&self, here: u64, home: u64) {
        crate::sys::atomic::fetch_max(&self.cpu_ahead, home.saturating_sub(here) + 1);
    }

    /// The CPU time of the process, if that of the guest is `here`.
    pub(super) fn cpu(&self, here: u64) -> Option<u64> {
        let ahead = self.cpu_ahead.load(Relaxed);
        ahead.checked_sub(1).map(|ahead| here.saturating_add(ahead))
    }

    /// Home was asked for the time of day at `asked`, and has told it after that.
    pub(super) fn told_day(&self, asked: u64, second: u64, nanoseconds: u64) {
        let left = SECOND.saturating_sub(nanoseconds).saturating_sub(MARGIN);
        self.second.store(second, Relaxed);
        self.second_ends.store(asked.saturating_add(left), Relaxed);
    }

    /// The second of the day at home, if that is certain.
    pub(super) fn second(&self, now: u64) -> Option<u64> {
        let certain = now < self.second_ends.load(Relaxed);
        certain.then(|| self.second.load(Relaxed))
    }
}
