// SPDX-License-Identifier: GPL-2.0-only

//! The measured cost of starting a program on another node, and the thresholds that follow from it.

use super::view::Path;

/// The round trips of a migration, beside the transfer of its memory.
const ROUND_TRIPS: u64 = 8;

/// A program or process is worth a migration from this multiple of a start's CPU time.
const WORTH: u64 = 4;

/// The first measurements may raise the estimate quickly. Later ones count as at most twice the
/// estimate, because a start may have to open connections, and a virtual machine may stall.
const FIRST_STARTS: u8 = 3;
const FIRST_RISE: u64 = 16;

/// The periods in which an estimate that no start confirms falls to about a third.
const FADE_PERIODS: u64 = 1_024;

/// The CPU time that a migration without memory takes on the home node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartCost {
    home_us: u64,
    starts: u8,
}

impl StartCost {
    /// The cost on a fast PC. Only starts correct the estimate, so it must not begin too high.
    pub const ASSUMED: Self = Self {
        home_us: 500,
        starts: 0,
    };

    /// Records the CPU time of a start. The estimate falls faster than it rises.
    pub fn add(&mut self, home_us: u64) {
        let rise = if self.starts < FIRST_STARTS {
            FIRST_RISE
        } else {
            2
        };
        let counted = home_us.clamp(1, (rise * self.home_us).min(u32::MAX.into()));
        self.home_us = if counted < self.home_us {
            (self.home_us + counted) / 2
        } else {
            (3 * self.home_us + counted).div_ceil(4)
        };
        self.starts = self.starts.saturating_add(1);
    }

    /// Begins a period. An estimate that is too high prevents the starts that would correct it.
    pub(super) fn tick(&mut self) {
        self.home_us -= self.home_us / FADE_PERIODS;
    }

    /// Returns the microseconds of CPU time on both nodes. The target creates a process and its
    /// mappings, which is about three times the work of the home node.
    pub const fn cpu_us(self) -> u64 {
        4 * self.home_us
    }

    /// Returns the CPU time below which a program or a process is not worth a migration.
    pub const fn worth_us(self) -> u64 {
        WORTH * self.cpu_us()
    }

    /// Returns the microseconds for which a migration of `resident` bytes stops a process.
    pub fn travel_us(self, resident: u64, path: Path) -> u64 {
        let sending = resident.saturating_mul(1_000) / (path.rate / 1_000).max(1);
        let asking = path.round_trip_us.saturating_mul(ROUND_TRIPS);
        self.cpu_us().saturating_add(asking).saturating_add(sending)
    }
}
