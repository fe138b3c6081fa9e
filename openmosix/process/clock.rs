// SPDX-License-Identifier: GPL-2.0-only

//! Measures the offset between the clocks of two nodes.
//!
//! A migrated process keeps the clocks of its home node. The source of a migration samples the
//! target's clocks several times, and uses the sample with the shortest round trip, assuming
//! symmetric delays. The error is thus less than the latency of a message, so a program that reads
//! a clock remotely and then at home never sees time go backwards. A measurement is reused for a
//! period in which the drift stays below that error, and each reuse is [checked](Measurement::check).

use super::error::MigrationError;
use crate::{
    link::stream::{
        Frame,
        Stream, //
    },
    sys::{
        self,
        clocks::ClockOffsets, //
    },
    wire::{
        id::NodeId,
        prepare::{
            Clock,
            ClockRequest,
            Ready, //
        },
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
    time::{
        Instant,
        Monotonic, //
    }, //
};

/// A measurement of one node's clocks.
#[derive(Clone, Copy)]
pub(crate) struct Measurement {
    node: NodeId,
    /// The incarnation of the node.
    life: u32,
    since: Instant<Monotonic>,
    /// The measurement was made for an earlier migration.
    is_reused: bool,
    /// The shortest round trip in nanoseconds.
    round_trip_ns: i64,
    pub(crate) ahead: ClockOffsets,
    pub(crate) base: ClockBase,
}

/// The offsets between this node's own clocks, which a measurement presupposes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockBase {
    /// See [`sys::clocks::boot_time_ns`].
    pub(crate) boot_time_ns: i64,
    /// See [`sys::clocks::slept_ns`].
    pub(crate) slept_ns: i64,
}

impl ClockBase {
    /// Returns the current offsets.
    pub(crate) fn now() -> Self {
        Self {
            boot_time_ns: sys::clocks::boot_time_ns(),
            slept_ns: sys::clocks::slept_ns(),
        }
    }
}

/// Adds the offsets of the current process's time namespace to those of this node.
pub(crate) fn for_process(ahead: ClockOffsets) -> ClockOffsets {
    let (monotonic, boottime) = sys::checkpoint::time_offsets();
    ClockOffsets {
        monotonic: ahead.monotonic.saturating_add(monotonic),
        boottime: ahead.boottime.saturating_add(boottime),
        ..ahead
    }
}

impl Measurement {
    /// Returns whether the drift since the measurement is below half a round trip.
    fn is_recent(&self) -> bool {
        let valid_ns = (self.round_trip_ns / 2).saturating_mul(1_000_000 / MAX_DRIFT_PPM);
        self.since.elapsed().as_nanos() < valid_ns.min(MAX_VALID_NS)
    }

    /// Checks the offsets against the clocks in `ready`, which the peer has read after `before`.
    /// Fails and forgets the measurement if a clock has been set or suspended since.
    pub(super) fn check(&self, before: &Clock, ready: &Ready) -> Result<(), MigrationError> {
        let (after, ahead, error) = (now(), &self.ahead, self.round_trip_ns);
        let fits = |read: fn(&Clock) -> i64, ahead: i64| {
            let received = read(&ready.clock).wrapping_add(ahead);
            let sent = received.wrapping_add(ready.delay_ns);
            received.wrapping_sub(read(before)) >= -error
                && read(&after).wrapping_sub(sent) >= -error
        };
        let holds = fits(|it| it.monotonic, ahead.monotonic)
            && fits(|it| it.boottime, ahead.boottime)
            && fits(|it| it.realtime, ahead.realtime);
        if holds || !self.is_reused {
            return Ok(());
        }
        if let Some(list) = LATEST.as_ref() {
            list.lock().retain(|cached| cached.node != self.node);
        }
        Err(MigrationError::ClockSet)
    }
}

/// Runs `attempt`, and once more if it has relied on an outdated measurement.
pub(crate) fn retry_if_set<T>(
    mut attempt: impl FnMut() -> Result<T, MigrationError>,
) -> Result<T, MigrationError> {
    match attempt() {
        Err(MigrationError::ClockSet) => attempt(),
        result => result,
    }
}

/// The highest rate at which NTP moves two clocks apart, in parts per million.
const MAX_DRIFT_PPM: i64 = 1_000;

/// The longest time for which a measurement is valid, in nanoseconds.
const MAX_VALID_NS: i64 = 10_000_000_000;

/// The number of nodes whose measurements are cached.
const MAX_CACHED: usize = 128;

/// The latest measurements. The lock is a leaf.
static LATEST: SetOnce<Pin<KBox<Mutex<KVec<Measurement>>>>> = SetOnce::new();

/// Creates the empty cache.
pub(crate) fn start() -> Result {
    let latest = KVec::with_capacity(MAX_CACHED, GFP_KERNEL)?;
    let latest = new_mutex!(latest, "process::clock::LATEST");
    LATEST.populate(KBox::pin_init(latest, GFP_KERNEL)?);
    Ok(())
}

/// Returns a recent measurement of the peer's clocks, or takes a new one.
pub(super) fn of(stream: &Stream) -> Result<Measurement> {
    let (node, life) = (stream.connection().peer(), stream.connection().life());
    let list = LATEST.as_ref().ok_or(ENODEV)?;
    let cached = {
        let latest = list.lock();
        latest.iter().find(|cached| cached.node == node).copied()
    };
    // The clock may have been set since the measurement.
    let is_valid = |cached: &Measurement| {
        cached.life == life && cached.is_recent() && cached.base == ClockBase::now()
    };
    if let Some(cached) = cached.filter(is_valid) {
        return Ok(Measurement {
            is_reused: true,
            ..cached
        });
    }
    let since = Instant::now();
    let base = ClockBase::now();
    // Accept a round trip that is close to the previous best.
    let enough = cached.map_or(0, |cached| cached.round_trip_ns / 4 * 5);
    let ask = |seq| {
        stream
            .request(seq, &ClockRequest {}, SAMPLE_TIMEOUT_MS)?
            .read()
    };
    let (round_trip_ns, ahead) = measure(ask, enough)?;
    let measurement = Measurement {
        node,
        life,
        since,
        is_reused: false,
        round_trip_ns,
        ahead,
        base,
    };
    let mut latest = list.lock();
    latest.retain(|cached| cached.node != node);
    if latest.len() == MAX_CACHED {
        let _ = latest.remove(0);
    }
    let _ = latest.push_within_capacity(measurement);
    Ok(measurement)
}

/// The maximum number of samples in a measurement.
pub(crate) const MAX_SAMPLES: u64 = 8;

/// The timeout for a sample in milliseconds.
const SAMPLE_TIMEOUT_MS: u32 = 10_000;

/// Samples the peer's clocks with `ask` until a round trip takes at most `enough` nanoseconds. Returns the
/// shortest round trip and its offsets.
pub(crate) fn measure(
    ask: impl Fn(u64) -> Result<Clock>,
    enough: i64,
) -> Result<(i64, ClockOffsets)> {
    let mut best = (i64::MAX, ClockOffsets::default());
    for seq in 1..=MAX_SAMPLES {
        let asked = sys::task::clocks();
        let clock = ask(seq)?;
        let now = sys::task::clocks();
        let round_trip_ns = now.monotonic.wrapping_sub(asked.monotonic);
        let between = |before: i64, after: i64| before.wrapping_add(after.wrapping_sub(before) / 2);
        if round_trip_ns < best.0 {
            best = (
                round_trip_ns,
                ClockOffsets {
                    monotonic: between(asked.monotonic, now.monotonic)
                        .wrapping_sub(clock.monotonic),
                    boottime: between(asked.boottime, now.boottime).wrapping_sub(clock.boottime),
                    realtime: between(asked.realtime, now.realtime).wrapping_sub(clock.realtime),
                },
            );
        }
        if round_trip_ns <= enough {
            break;
        }
    }
    Ok(best)
}

/// Reads the clocks of this node.
pub(crate) fn now() -> Clock {
    let now = sys::task::clocks();
    Clock {
        monotonic: now.monotonic,
        boottime: now.boottime,
        realtime: now.realtime,
    }
}

/// Replies to a `ClockRequest`.
pub(crate) fn answer(stream: &Stream, asked: &Frame) -> Result {
    stream.send(asked.seq(), &now())
}
