// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the stages of a pipeline together, so that their pipes [work on one node](crate::local::pipes).
//!
//! The balancer moves a stage for its CPU time. If home then relays much of its data, the light
//! stage at the other end of the pipe follows it, and may in turn attract the next one.

use core::ops::DerefMut;

use super::{
    decision::{
        Decision,
        ProcessView,
        Why, //
    },
    rules::JobKind,
    view::Member,
    Balancer, //
};
use crate::wire::id::NodeId;

/// Relaying matters to a guest that computes for less than this many round trips between two calls.
const BOUND_TRIPS: u64 = 16;

/// A stage is light if it computes for less than this many round trips between two calls. Any other
/// stage gains more from a processor of its own.
const LIGHT_TRIPS: u64 = 4;

/// The relayed calls, and their bytes, after which a neighbour is asked to follow.
const RELAYED: (u64, u64) = (8, 16 << 10);

/// The reads and writes of a process, and its CPU time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StagePace {
    pub calls: u64,
    pub cpu_us: u64,
}

impl StagePace {
    fn is_below(self, trips: u64, round_trip_us: u64) -> bool {
        self.cpu_us < (self.calls.saturating_mul(trips)).saturating_mul(round_trip_us)
    }
}

/// Counts the reads and writes that a deputy makes on one descriptor for its guest.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelayMeter {
    calls: u64,
    bytes: u64,
    /// The CPU time at the first of them.
    since_us: u64,
}

impl RelayMeter {
    /// Counts a call of `len` bytes. At intervals, returns the pace of the calls if they carry bulk
    /// data. `cpu_us` returns the CPU time of the process.
    pub fn add(&mut self, len: u64, cpu_us: impl Fn() -> u64) -> Option<StagePace> {
        if self.calls == 0 {
            self.since_us = cpu_us();
        }
        (self.calls, self.bytes) = (self.calls + 1, self.bytes.saturating_add(len));
        let Self {
            calls,
            bytes,
            since_us,
        } = (self.calls >= RELAYED.0).then(|| core::mem::take(self))?;
        (bytes >= RELAYED.1).then(|| StagePace {
            calls,
            cpu_us: cpu_us().saturating_sub(since_us),
        })
    }
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Decides whether `process`, which has `pace`, follows its neighbour to `node`, where that has
    /// the pace `relayed`. The caller then moves it, as after [`Self::choose`].
    pub fn choose_follower(
        &mut self,
        now_ms: u64,
        (process, pace): (&ProcessView<'_>, StagePace),
        (node, relayed): (NodeId, StagePace),
    ) -> Option<Decision> {
        let slot = self.view.get(node)?;
        let round_trip_us = slot.call_path().round_trip_us;
        let is_free = process.at == self.own.node
            && !self.own.bring
            && self.forbidden(process).is_none()
            && !process.rules.stays
            && !process.loses
            && process.rules.kind != JobKind::Io;
        let fits = slot.is_open(now_ms, self.own.platform)
            && self.may_go(process, slot)
            && !slot.keeps_out(process.usage.share / 10)
            && slot.all_memory(|it| it.has_room(process.resident.max(process.peak)));
        let pays = relayed.is_below(BOUND_TRIPS, round_trip_us)
            && pace.is_below(LIGHT_TRIPS, round_trip_us)
            && self.travelling_us(process, node) <= self.start.worth_us();
        (is_free && fits && pays).then(|| {
            self.commit(now_ms, process, node);
            Decision {
                to: Some(node),
                ..Decision::stay(Why::Pipeline)
            }
        })
    }
}
