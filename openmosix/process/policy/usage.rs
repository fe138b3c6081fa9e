// SPDX-License-Identifier: GPL-2.0-only

//! Samples the resource usage of a process.

use super::calls::CallCounts;
use crate::{
    balance::{
        load::process::{
            Counters,
            Decay,
            Statistics, //
        },
        programs::{
            IoCounts,
            CHILD_CALLS, //
        }, //
    },
    cluster::caching::{
        self,
        CacheMode, //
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
    queued_ns: Option<u64>,
    /// The calls and bytes counted at home, and those forwarded by the guest.
    home: IoCounts,
    traffic: CallCounts,
    data_bytes: u64,
    reaped: u64,
    counters: Counters,
    pub(super) statistics: Statistics,
}

/// Returns the reads and writes of a process.
pub(crate) fn io_of(uses: &Uses) -> IoCounts {
    let io = IoCounts {
        calls: uses.calls,
        bytes: uses.bytes,
        reads_at_home: uses.reads_at_home,
        ..IoCounts::default()
    };
    match caching::mode() {
        CacheMode::Off => io,
        mode => IoCounts {
            writes_files: uses.writes_files && mode != CacheMode::WriteThrough,
            updates_files: uses.updates_files,
            ..io
        },
    }
}

/// Returns the time for which a process has waited for this node's processors, unless it has had
/// several threads.
pub(crate) fn queued_ns(uses: &Uses) -> Option<u64> {
    Some(uses.queued_ns).filter(|ns| *ns != u64::MAX)
}

/// Returns the calls that a guest would have forwarded for `io`, and the bytes that it would have
/// transferred with empty caches.
fn estimate(io: IoCounts) -> (u64, u64) {
    (
        io.forwarded_calls(),
        io.fetched_bytes().saturating_add(io.bytes[1]),
    )
}

/// Removes from calls and bytes the part that `data_bytes` of direct file access would take over.
fn without_data((calls, bytes): (u64, u64), data_bytes: u64) -> (u64, u64) {
    let rest = bytes.saturating_sub(data_bytes);
    let calls = calls
        .saturating_mul(rest)
        .checked_div(bytes)
        .unwrap_or(calls);
    (calls, rest)
}

impl UsageWatch {
    /// Takes the first sample, which covers the whole life of a young process.
    pub(super) fn begin(
        now_ms: u64,
        age_ms: u64,
        uses: &Uses,
        traffic: CallCounts,
        away: bool,
    ) -> Self {
        let known_ms = if age_ms <= FRESH_MS { age_ms } else { 0 };
        let cpu_ms = uses.cpu_ns / MS;
        let (calls, bytes) = without_data(estimate(io_of(uses)), uses.data_bytes);
        let counters = Counters {
            wanted_ms: match (queued_ns(uses).filter(|_| !away), uses.running) {
                (Some(queued_ns), _) => cpu_ms.saturating_add(queued_ns / MS),
                (None, 0) => cpu_ms,
                (None, running) => known_ms.saturating_mul(running.into()),
            },
            cpu_ms,
            calls: calls.saturating_add(u64::from(uses.reaped > 0) * CHILD_CALLS),
            bytes,
            data_bytes: uses.data_bytes,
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
            queued_ns: queued_ns(uses),
            home: io_of(uses),
            traffic,
            data_bytes: uses.data_bytes,
            reaped: uses.reaped,
            counters,
            statistics,
        }
    }

    /// Takes another sample.
    pub(super) fn update(
        mut self,
        now_ms: u64,
        uses: &Uses,
        traffic: CallCounts,
        away: bool,
        width: ThreadWidth,
    ) -> Self {
        let elapsed_ms = now_ms.saturating_sub(self.at_ms);
        let used_ms = uses.cpu_ns.saturating_sub(self.cpu_ns) / MS;
        let data_bytes = uses.data_bytes.saturating_sub(self.data_bytes);
        let (calls, bytes) = if away {
            (
                traffic.forwarded.saturating_sub(self.traffic.forwarded),
                traffic.bytes.saturating_sub(self.traffic.bytes),
            )
        } else {
            without_data(estimate(io_of(uses).since(&self.home)), data_bytes)
        };
        let queued = queued_ns(uses).zip(self.queued_ns).filter(|_| !away);
        let wanted_ms = match (queued, width.running) {
            (Some((now, then)), _) => elapsed_ms.min(used_ms + now.saturating_sub(then) / MS),
            (None, 0) => used_ms.min(elapsed_ms.saturating_mul(width.threads.into())),
            (None, running) => elapsed_ms.saturating_mul(running.into()),
        };
        let counters = &mut self.counters;
        counters.wanted_ms = counters.wanted_ms.saturating_add(wanted_ms);
        counters.cpu_ms = counters.cpu_ms.saturating_add(used_ms);
        counters.calls = counters.calls.saturating_add(calls);
        if uses.reaped != self.reaped {
            counters.calls = counters.calls.saturating_add(CHILD_CALLS);
        }
        counters.bytes = counters.bytes.saturating_add(bytes);
        counters.data_bytes = counters.data_bytes.saturating_add(data_bytes);
        self.statistics.add(now_ms, *counters);
        Self {
            at_ms: now_ms,
            cpu_ns: uses.cpu_ns,
            queued_ns: queued_ns(uses),
            home: io_of(uses),
            traffic,
            data_bytes: uses.data_bytes,
            reaped: uses.reaped,
            ..self
        }
    }
}
