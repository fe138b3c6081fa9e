// SPDX-License-Identifier: GPL-2.0-only

//! Local extrapolation of the home node's clocks, which saves a round trip per reading, and its
//! interruption while that node [sleeps](crate::cluster::sleep).

use super::{
    table,
    Guest, //
};
use crate::{
    cluster::sleep,
    sys::{
        clocks::{
            self,
            ClockOffsets, //
        },
        task, //
    },
    wire::pages::SetClocks, //
};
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

/// Stops the clocks of all guests whose home node sleeps.
pub(crate) fn stop_clocks() {
    table::each(Guest::stop_clocks_if_asleep);
}

impl Guest {
    /// Makes the guest read its monotonic clocks at home, if that node sleeps. They stop there.
    pub(crate) fn stop_clocks_if_asleep(&self) {
        let is_asleep = sleep::is_asleep(sleep::epoch_of(self.origin.node));
        if let Some(thread) = is_asleep.then(|| task::live_thread(&self.task)).flatten() {
            clocks::stop(&thread);
        }
    }

    /// Lets the clocks continue after home has woken. Returns false if the message is outdated, or
    /// has overtaken the news of the wake-up.
    pub(super) fn restart_clocks(&self, SetClocks { ahead, epoch }: SetClocks) -> bool {
        let ahead = ClockOffsets {
            monotonic: ahead.monotonic,
            boottime: ahead.boottime,
            realtime: ahead.realtime,
        };
        let is_current = epoch == 0 || epoch == sleep::epoch_of(self.origin.node);
        let thread = task::live_thread(&self.task).filter(|_| is_current);
        let is_set = thread.is_some_and(|it| clocks::restart(&it, &ahead, epoch).is_ok());
        // Another sleep may have begun since the test.
        self.stop_clocks_if_asleep();
        is_set
    }
}
