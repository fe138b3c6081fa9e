// SPDX-License-Identifier: GPL-2.0-only

//! How far the clocks of two nodes are apart.
//!
//! The clocks of a process go on from those of its home wherever it is. The source of a move asks the target a few times
//! and believes the quickest answer, of which it takes both ways to be equally long. So the clocks of a guest are off by
//! less than a message needs: a program that reads them there and then at home sees time go on. One
//! comparison serves all moves to that node for a moment, in which the clocks drift apart by less than that.

use crate::{
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Deadline, //
    },
    sys,
    wire::{
        id::NodeId,
        prepare::{
            Clock,
            ClockRequest, //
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

/// How far the clocks of this node are ahead of those of the peer, in nanoseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Ahead {
    /// `CLOCK_MONOTONIC`.
    pub(crate) monotonic: i64,
    /// `CLOCK_BOOTTIME`.
    pub(crate) boottime: i64,
    /// `CLOCK_REALTIME`.
    pub(crate) realtime: i64,
}

/// The clocks of a node.
#[derive(Clone, Copy)]
pub(crate) struct Compared {
    node: NodeId,
    since: Instant<Monotonic>,
    /// Nanoseconds that the best answer took.
    took: i64,
    pub(crate) ahead: Ahead,
    /// [`sys::task::realtime_offset_ns`] when they were compared.
    pub(crate) realtime_offset_ns: i64,
}

/// Milliseconds for which a comparison counts.
const VALID_MS: i64 = 100;

/// The findings for so many nodes are kept.
const KEPT: usize = 8;

/// The latest comparisons. The lock is a leaf.
static LATEST: SetOnce<Pin<KBox<Mutex<KVec<Compared>>>>> = SetOnce::new();

/// Nothing is compared yet.
pub(crate) fn start() -> Result {
    let latest = KVec::with_capacity(KEPT, GFP_KERNEL)?;
    let latest = new_mutex!(latest, "process::clock::LATEST");
    LATEST.populate(KBox::pin_init(latest, GFP_KERNEL)?);
    Ok(())
}

/// The clocks of the node at the other end, compared lately or now.
pub(super) fn of(stream: &Stream) -> Result<Compared> {
    let node = stream.connection().peer();
    let list = LATEST.as_ref().ok_or(ENODEV)?;
    let known = {
        let latest = list.lock();
        latest.iter().find(|known| known.node == node).copied()
    };
    // Somebody may have set the clock since.
    let holds = |known: &Compared| {
        known.since.elapsed().as_millis() < VALID_MS
            && known.realtime_offset_ns == sys::task::realtime_offset_ns()
    };
    if let Some(known) = known.filter(holds) {
        return Ok(known);
    }
    let since = Instant::now();
    let realtime_offset_ns = sys::task::realtime_offset_ns();
    // An answer that is about as quick as the best one of the last time is as good.
    let (took, ahead) = compare(stream, known.map_or(0, |known| known.took / 4 * 5))?;
    let compared = Compared {
        node,
        since,
        took,
        ahead,
        realtime_offset_ns,
    };
    let mut latest = list.lock();
    latest.retain(|known| known.node != node);
    if latest.len() == KEPT {
        let _ = latest.remove(0);
    }
    let _ = latest.push_within_capacity(compared);
    Ok(compared)
}

/// How often the source asks at most.
pub(crate) const ASKS: u64 = 8;

/// Milliseconds until an answer is late.
const ANSWER_MS: u32 = 10_000;

/// Compares the clocks, until an answer takes `enough` nanoseconds or less; says how long the best one took.
fn compare(stream: &Stream, enough: i64) -> Result<(i64, Ahead)> {
    let mut best = (i64::MAX, Ahead::default());
    for seq in 1..=ASKS {
        let asked = sys::task::clocks();
        stream.send(seq, &ClockRequest {})?;
        let clock = stream.recv_message(Deadline::ms(ANSWER_MS), |clock: Clock| Ok(clock))?;
        let now = sys::task::clocks();
        let took = now.monotonic.wrapping_sub(asked.monotonic);
        let between = |before: i64, after: i64| before.wrapping_add(after.wrapping_sub(before) / 2);
        if took < best.0 {
            best = (
                took,
                Ahead {
                    monotonic: between(asked.monotonic, now.monotonic)
                        .wrapping_sub(clock.monotonic),
                    boottime: between(asked.boottime, now.boottime).wrapping_sub(clock.boottime),
                    realtime: between(asked.realtime, now.realtime).wrapping_sub(clock.realtime),
                },
            );
        }
        if took <= enough {
            break;
        }
    }
    Ok(best)
}

/// Answers a source that compares.
pub(crate) fn answer(stream: &Stream, asked: &Frame) -> Result {
    let now = sys::task::clocks();
    stream.send(
        asked.seq(),
        &Clock {
            monotonic: now.monotonic,
            boottime: now.boottime,
            realtime: now.realtime,
        },
    )
}
