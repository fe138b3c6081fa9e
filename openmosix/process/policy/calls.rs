// SPDX-License-Identifier: GPL-2.0-only

//! Counters of the system calls that processes have made as guests. They are kept at home.

use crate::{
    balance::gain::MEASURE_CALLS,
    sys::names::CacheObstacle,
    wire::call::CallTotals, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// The sums over all processes of this node since boot.
pub(crate) static NODE_CALLS: CallCounters = CallCounters::new();

/// The values of [`CallCounters`].
#[derive(Clone, Copy, Default)]
pub(crate) struct CallCounts {
    /// The calls that needed no round trip.
    pub(crate) local: u64,
    /// The calls that a deputy has executed, and the bytes that they carried.
    pub(crate) forwarded: u64,
    pub(crate) bytes: u64,
    /// The time of all round trips, without the time spent at home.
    pub(crate) overhead_us: u64,
    /// The calls and page fetches whose results the guest's node caches.
    pub(super) fills: u64,
}

/// See the module documentation.
pub(crate) struct CallCounters {
    local: Atomic<u64>,
    forwarded: Atomic<u64>,
    bytes: Atomic<u64>,
    overhead_ns: Atomic<u64>,
    fills: Atomic<u64>,
    /// The forwarded calls that were accesses to memory at home.
    accesses: Atomic<u64>,
    /// The value of `forwarded` at the deputy's last measurement.
    measured: Atomic<u64>,
    obstacle: Atomic<u32>,
}

impl CallCounters {
    pub(in crate::process) const fn new() -> Self {
        Self {
            local: Atomic::new(0),
            forwarded: Atomic::new(0),
            bytes: Atomic::new(0),
            overhead_ns: Atomic::new(0),
            fills: Atomic::new(0),
            accesses: Atomic::new(0),
            measured: Atomic::new(0),
            obstacle: Atomic::new(0),
        }
    }

    /// Counts a forwarded call that has carried `bytes`, for a process and for the node.
    pub(crate) fn add_forwarded(&self, bytes: usize) {
        for counters in [self, &NODE_CALLS] {
            counters.forwarded.add(1, Relaxed);
            counters.bytes.add(bytes as u64, Relaxed);
        }
    }

    /// Like [`Self::add_forwarded`], for an access to memory at home.
    pub(crate) fn add_access(&self, bytes: usize) {
        self.add_forwarded(bytes);
        self.accesses.add(1, Relaxed);
    }

    /// Returns the number of such accesses.
    pub(crate) fn accesses(&self) -> u64 {
        self.accesses.load(Relaxed)
    }

    /// Counts a call or a page fetch whose result the guest's node caches.
    pub(crate) fn add_fill(&self) {
        self.fills.add(1, Relaxed);
    }

    /// Adds the figures that only the guest can measure, for a process and for the node.
    pub(crate) fn add_reported(&self, increase: CallTotals) {
        for counters in [self, &NODE_CALLS] {
            counters.local.add(increase.local_calls, Relaxed);
            counters.overhead_ns.add(increase.overhead_ns, Relaxed);
        }
    }

    /// Returns `true` once for every [`MEASURE_CALLS`] forwarded calls.
    pub(crate) fn take_measure_due(&self) -> bool {
        let forwarded = self.forwarded.load(Relaxed);
        let is_due = forwarded.wrapping_sub(self.measured.load(Relaxed)) >= MEASURE_CALLS;
        if is_due {
            self.measured.store(forwarded, Relaxed);
        }
        is_due
    }

    /// Records what has kept the latest call from using the name cache.
    pub(crate) fn set_obstacle(&self, obstacle: CacheObstacle) {
        self.obstacle.store(obstacle.0, Relaxed);
    }

    /// Returns what [`Self::set_obstacle`] has recorded.
    pub(crate) fn obstacle(&self) -> CacheObstacle {
        CacheObstacle(self.obstacle.load(Relaxed))
    }

    /// Returns the current values.
    pub(crate) fn read(&self) -> CallCounts {
        CallCounts {
            local: self.local.load(Relaxed),
            forwarded: self.forwarded.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
            overhead_us: self.overhead_ns.load(Relaxed) / 1_000,
            fills: self.fills.load(Relaxed),
        }
    }
}
