// SPDX-License-Identifier: GPL-2.0-only

//! The measured cost of starting a program on another node, and the thresholds that follow from it.

use super::{
    cost::travel,
    load::process::Rates,
    view::Path, //
};

/// The round trips of a migration beside the transfer of its memory, and those of a start together
/// with the first lookups and the exit of its program.
const ROUND_TRIPS: u64 = 5;

/// The forwarded calls, and the bytes in them, that take as much of home's CPU time as a start.
const CALLS_PER_START: u64 = 12;
const BYTES_PER_START: u64 = 100_000;

/// A program or process is worth a migration from this multiple of a start's CPU time.
const WORTH: u64 = 4;

/// The first measurements may raise the estimate quickly. Later ones count as at most twice the
/// estimate, because a start may have to open connections, and a virtual machine may stall.
const FIRST_STARTS: u8 = 3;
const FIRST_RISE: u64 = 16;

/// The periods in which the excess of an estimate over the assumption falls to about a third.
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
        let excess_us = self.home_us.saturating_sub(Self::ASSUMED.home_us);
        self.home_us -= excess_us.div_ceil(FADE_PERIODS);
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

    /// Returns the CPU time below which a program is not even worth a start on an idle processor.
    pub const fn least_us(self) -> u64 {
        self.cpu_us() * 3 / 2
    }

    /// Returns the microseconds of CPU time on the home node.
    pub const fn home_us(self) -> u64 {
        self.home_us
    }

    /// Returns the percentage of a program's CPU time, `cpu_us`, that its start and its calls take
    /// on the home node.
    pub fn burden(self, usage: &Rates, cpu_us: u64) -> u64 {
        let starts_per_second =
            (usage.calls / CALLS_PER_START).saturating_add(usage.bytes / BYTES_PER_START);
        travel(self.home_us, cpu_us)
            .saturating_add(starts_per_second.saturating_mul(self.home_us) / 10_000)
    }

    /// Returns the microseconds for which a migration of `resident` bytes stops a process.
    pub fn travel_us(self, resident: u64, path: Path) -> u64 {
        let sending = resident.saturating_mul(1_000) / (path.rate / 1_000).max(1);
        let asking = path.round_trip_us.saturating_mul(ROUND_TRIPS);
        self.cpu_us().saturating_add(asking).saturating_add(sending)
    }
}
