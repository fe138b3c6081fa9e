// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether a process accesses its small shared objects rarely enough to run away from them.
//!
//! At home an access leaves only an accessed bit, so [`GapWatch`] looks for long gaps between them.
//! A guest sees each access, and [`AccessRate`] compares their duration with that of the gaps.

/// The round trips that a gap must outlast. A task of Python's `Pool` makes about a dozen.
const GAP_ROUND_TRIPS: u64 = 48;

/// The shortest gap. The CPU time of a running task is known only to a tick.
const MIN_GAP_US: u64 = 4_000;

/// The CPU time, in gaps, that a verdict needs: inside long gaps, and outside them.
const RARE_GAPS: u64 = 2;
const FREQUENT_GAPS: u64 = 4;

/// The accesses that a high rate must last. Fewer may be the creation of a pool, or a small copy.
pub const BURST: u32 = 256;

/// The outcome of a [`GapWatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessFrequency {
    /// The process computes for long between its accesses.
    Rare,
    /// It does not.
    Frequent,
}

/// Divides the CPU time of a process at home into long gaps without accesses, and the rest.
#[derive(Clone, Copy, Debug)]
pub struct GapWatch {
    /// The length from which a gap is long.
    gap_us: u64,
    /// The CPU time since the latest access, in earlier long gaps, and elsewhere.
    current_us: u64,
    long_us: u64,
    busy_us: u64,
}

impl GapWatch {
    /// Begins to watch a process whose accesses would take `round_trip_us` each.
    pub fn new(round_trip_us: u64) -> Self {
        Self {
            gap_us: (round_trip_us.saturating_mul(GAP_ROUND_TRIPS)).max(MIN_GAP_US),
            current_us: 0,
            long_us: 0,
            busy_us: 0,
        }
    }

    /// Returns the time between two samples.
    pub fn interval_us(&self) -> u64 {
        self.gap_us / 4
    }

    /// Adds a sample, in which the process has used `cpu_us`. Returns the verdict once it is known.
    pub fn add(&mut self, cpu_us: u64, has_accessed: bool) -> Option<AccessFrequency> {
        if has_accessed {
            let gap_us = core::mem::take(&mut self.current_us);
            let long_us = self.if_long(gap_us);
            self.long_us = self.long_us.saturating_add(long_us);
            self.busy_us = (self.busy_us.saturating_add(gap_us - long_us)).saturating_add(cpu_us);
        } else {
            self.current_us = self.current_us.saturating_add(cpu_us);
        }
        if self.long_us.saturating_add(self.if_long(self.current_us)) / RARE_GAPS >= self.gap_us {
            return Some(AccessFrequency::Rare);
        }
        (self.busy_us / FREQUENT_GAPS >= self.gap_us).then_some(AccessFrequency::Frequent)
    }

    fn if_long(&self, gap_us: u64) -> u64 {
        if gap_us >= self.gap_us {
            gap_us
        } else {
            0
        }
    }
}

/// The time that a guest's thread spends in accesses, against the time between them.
#[derive(Clone, Copy, Debug, Default)]
pub struct AccessRate {
    /// The latest beginning or end of an access.
    at_ns: u64,
    /// The excess of the accesses over the gaps, and the accesses since there has been none.
    excess_ns: u64,
    count: u32,
}

impl AccessRate {
    /// Records the beginning of an access. Returns `true` after each [`BURST`] of accesses that
    /// have taken more time than the gaps between them.
    pub fn begin(&mut self, now_ns: u64) -> bool {
        self.excess_ns = self.excess_ns.saturating_sub(self.advance(now_ns));
        self.count = if self.excess_ns == 0 {
            0
        } else {
            self.count + 1
        };
        let is_high = self.count >= BURST;
        if is_high {
            (self.excess_ns, self.count) = (0, 0);
        }
        is_high
    }

    /// Records the end of the access.
    pub fn end(&mut self, now_ns: u64) {
        self.excess_ns = self.excess_ns.saturating_add(self.advance(now_ns));
    }

    fn advance(&mut self, now_ns: u64) -> u64 {
        now_ns.saturating_sub(core::mem::replace(&mut self.at_ns, now_ns))
    }
}
