// SPDX-License-Identifier: GPL-2.0-only

//! The use that a process has made of its node lately, and how fast that is forgotten.
//!
//! As in openMosix, statistics decay: at the end of each interval a part of them is kept. The use and the time in which
//! it was made decay together, so that their quotient is the rate of the time that is remembered.

use super::Average;
use crate::wire::id::NodeId;

/// How fast statistics are forgotten (`/proc/hpc/admin/decay-interval`, `slow-decay`, `fast-decay`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decay {
    /// Milliseconds of an interval.
    pub interval_ms: u32,
    /// Per mille that each interval keeps.
    pub keep: u16,
}

impl Decay {
    /// openMosix's slow decay.
    pub const SLOW: Self = Self::new(975);
    /// openMosix's fast decay.
    pub const FAST: Self = Self::new(926);
    /// No decay: the whole life counts.
    pub const NONE: Self = Self::new(1_000);
    /// Seconds of the longest interval that a process may have of its own.
    const LONGEST: u32 = 3_600;

    const fn new(keep: u16) -> Self {
        Self {
            interval_ms: 1_000,
            keep,
        }
    }

    /// One of a process's own (`/proc/hpc/decay/own`): seconds of an interval, and per mille that it keeps; if that
    /// makes sense.
    pub fn own(seconds: u32, keep: u32) -> Option<Self> {
        let keep = u16::try_from(keep).ok().filter(|keep| *keep <= 1_000)?;
        (1..=Self::LONGEST).contains(&seconds).then(|| Self {
            interval_ms: seconds * 1_000,
            keep,
        })
    }
}

/// Counters of a process, which only ever rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Milliseconds in which it ran or waited for a processor, counted for each of its threads.
    pub wanted_ms: u64,
    /// Milliseconds in which it ran.
    pub cpu_ms: u64,
    /// Its system calls that its home has to do, wherever it runs.
    pub calls: u64,
    /// Bytes which these calls read and wrote.
    pub bytes: u64,
    /// Bytes of oMFS files that cross the network unless it runs on their node.
    pub data_bytes: u64,
}

/// The rates at which a process uses its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Per mille of the time in which it wants a processor; more than 1000 if it wants several.
    pub share: u32,
    /// Per mille of a processor that it has had lately, averaged like the load of a node.
    pub recent_cpu: u32,
    /// The number of its threads.
    pub threads: u32,
    /// Calls for home in each second of CPU time.
    pub calls: u64,
    /// Bytes of these calls in each second of CPU time.
    pub bytes: u64,
    /// Bytes of oMFS files in each second of CPU time, and the node that has these files.
    pub data_bytes: u64,
    pub data_node: Option<NodeId>,
}

impl Rates {
    /// Those of two processes that are taken for one.
    pub fn with(self, other: Self) -> Self {
        let share = self.share.saturating_add(other.share);
        let mean = |its: u64, others: u64| {
            let sum = its
                .saturating_mul(self.share.into())
                .saturating_add(others.saturating_mul(other.share.into()));
            sum / u64::from(share.max(1))
        };
        let busier = if other.data_bytes > self.data_bytes {
            other
        } else {
            self
        };
        let data = |it: Self| {
            if it.data_node == busier.data_node {
                it.data_bytes
            } else {
                0
            }
        };
        Self {
            share,
            recent_cpu: self.recent_cpu.saturating_add(other.recent_cpu),
            threads: self.threads.saturating_add(other.threads),
            calls: mean(self.calls, other.calls),
            bytes: mean(self.bytes, other.bytes),
            data_bytes: mean(data(self), data(other)),
            data_node: busier.data_node,
        }
    }
}

/// The statistics of a process.
#[derive(Clone, Copy, Debug)]
pub struct Statistics {
    decay: Decay,
    last_ms: u64,
    /// Milliseconds of the present interval that are over.
    begun_ms: u64,
    last: Counters,
    kept: Counters,
    kept_ms: u64,
    recent_cpu: Average,
}

impl Statistics {
    /// Begins to count.
    pub const fn new(now_ms: u64, counters: Counters, decay: Decay) -> Self {
        Self {
            decay,
            last_ms: now_ms,
            begun_ms: 0,
            last: counters,
            kept: Counters {
                wanted_ms: 0,
                cpu_ms: 0,
                calls: 0,
                bytes: 0,
                data_bytes: 0,
            },
            kept_ms: 0,
            recent_cpu: Average::LOAD,
        }
    }

    /// Forgets at another pace from now on.
    pub fn set_decay(&mut self, decay: Decay) {
        self.decay = decay;
    }

    /// Forgets everything (`/proc/hpc/decay/clear`).
    pub fn clear(&mut self) {
        *self = Self::new(self.last_ms, self.last, self.decay);
    }

    /// Takes what the counters say now.
    pub fn add(&mut self, now_ms: u64, now: Counters) {
        let elapsed = now_ms.saturating_sub(self.last_ms);
        self.last_ms = now_ms;
        let used_ms = now.cpu_ms.saturating_sub(self.last.cpu_ms);
        if let Some(cpu) = used_ms.saturating_mul(1_000).checked_div(elapsed) {
            self.recent_cpu
                .add(now_ms, u32::try_from(cpu).unwrap_or(u32::MAX));
        }
        self.begun_ms = self.begun_ms.saturating_add(elapsed);
        // Far more intervals than it takes to forget all are as good as these.
        let intervals = self.begun_ms / u64::from(self.decay.interval_ms.max(1));
        self.begun_ms %= u64::from(self.decay.interval_ms.max(1));
        for _ in 0..intervals.min(10_000) {
            self.forget();
        }
        let grow = |kept: &mut u64, now: u64, last: u64| {
            *kept = kept.saturating_add(now.saturating_sub(last));
        };
        grow(&mut self.kept.wanted_ms, now.wanted_ms, self.last.wanted_ms);
        grow(&mut self.kept.cpu_ms, now.cpu_ms, self.last.cpu_ms);
        grow(&mut self.kept.calls, now.calls, self.last.calls);
        grow(&mut self.kept.bytes, now.bytes, self.last.bytes);
        grow(
            &mut self.kept.data_bytes,
            now.data_bytes,
            self.last.data_bytes,
        );
        self.kept_ms = self.kept_ms.saturating_add(elapsed);
        self.last = now;
    }

    fn forget(&mut self) {
        let keep = u64::from(self.decay.keep.min(1_000));
        let Counters {
            wanted_ms,
            cpu_ms,
            calls,
            bytes,
            data_bytes,
        } = &mut self.kept;
        for kept in [
            wanted_ms,
            cpu_ms,
            calls,
            bytes,
            data_bytes,
            &mut self.kept_ms,
        ] {
            *kept = *kept / 1_000 * keep + *kept % 1_000 * keep / 1_000;
        }
    }

    /// Returns the rates, as far as is remembered.
    pub fn usage(&self) -> Rates {
        let cpu_ms = self.kept.cpu_ms.max(1);
        let per_second = |count: u64| count.saturating_mul(1_000) / cpu_ms;
        let share = self.kept.wanted_ms.saturating_mul(1_000) / self.kept_ms.max(1);
        Rates {
            share: u32::try_from(share).unwrap_or(u32::MAX),
            recent_cpu: self.recent_cpu.get(),
            calls: per_second(self.kept.calls),
            bytes: per_second(self.kept.bytes),
            data_bytes: per_second(self.kept.data_bytes),
            ..Rates::default()
        }
    }
}
