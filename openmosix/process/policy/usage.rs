// SPDX-License-Identifier: GPL-2.0-only

//! Samples the resource usage of a process.

use crate::{
    balance::load::process::{
        Counters,
        Decay,
        Statistics, //
    },
    sys::process_scan::Uses, //
};

/// The maximum age in milliseconds at which the first sample covers the whole life of a process.
const FRESH_MS: u64 = 8_000;

/// Nanoseconds per millisecond.
pub(super) const MS: u64 = 1_000_000;

/// The number of threads of a process, and how many of them are runnable.
#[derive(Clone, Copy)]
pub(super) struct ThreadWidth {
    pub(super) threads: u32,
    pub(super) running: u32,
}

/// The counters of a process at its last sample.
#[derive(Clone, Copy)]
pub(super) struct UsageWatch {
    at_ms: u64,
    cpu_ns: u64,
    /// The calls and bytes counted at home, and those forwarded by the guest.
    home: (u64, u64),
    traffic: (u64, u64),
    counters: Counters,
    pub(super) statistics: Statistics,
}

impl UsageWatch {
    /// Takes the first sample, which covers the whole life of a young process.
    pub(super) fn begin(now_ms: u64, age_ms: u64, uses: &Uses, traffic: (u64, u64)) -> Self {
        let known_ms = if age_ms <= FRESH_MS { age_ms } else { 0 };
        let cpu_ms = uses.cpu_ns / MS;
        let counters = Counters {
            wanted_ms: match uses.running {
                0 => cpu_ms,
                running => known_ms.saturating_mul(running.into()),
            },
            cpu_ms,
            calls: uses.calls,
            bytes: uses.bytes,
        };
        let mut statistics = if known_ms > 0 {
            let begin_ms = now_ms.saturating_sub(known_ms);
            Statistics::new(begin_ms, Counters::default(), Decay::NONE)
        } else {
            Statistics::new(now_ms, counters, Decay::NONE)
        };
        statistics.add(now_ms, counters);
        Self {
            at_ms: now_ms,
            cpu_ns: uses.cpu_ns,
            home: (uses.calls, uses.bytes),
            traffic,
            counters,
            statistics,
        }
    }

    /// Takes another sample.
    pub(super) fn update(
        mut self,
        now_ms: u64,
        uses: &Uses,
        traffic: (u64, u64),
        away: bool,
        width: ThreadWidth,
    ) -> Self {
        let elapsed_ms = now_ms.saturating_sub(self.at_ms);
        let used_ms = uses.cpu_ns.saturating_sub(self.cpu_ns) / MS;
        let (then, now) = if away {
            (self.traffic, traffic)
        } else {
            (self.home, (uses.calls, uses.bytes))
        };
        let wanted_ms = match width.running {
            0 => used_ms.min(elapsed_ms.saturating_mul(width.threads.into())),
            running => elapsed_ms.saturating_mul(running.into()),
        };
        let counters = &mut self.counters;
        counters.wanted_ms = counters.wanted_ms.saturating_add(wanted_ms);
        counters.cpu_ms = counters.cpu_ms.saturating_add(used_ms);
        counters.calls = counters.calls.saturating_add(now.0.saturating_sub(then.0));
        counters.bytes = counters.bytes.saturating_add(now.1.saturating_sub(then.1));
        self.statistics.add(now_ms, *counters);
        Self {
            at_ms: now_ms,
            cpu_ns: uses.cpu_ns,
            home: (uses.calls, uses.bytes),
            traffic,
            ..self
        }
    }
}
