// SPDX-License-Identifier: GPL-2.0-only

//! Watches how often a process at home accesses its [small](SharedSize::Small) shared objects.
//!
//! A watch is a worker that samples the accessed bits a few dozen times. Its verdict holds until
//! that of a later watch, or until an access has forced the process home.
//!
//! Locks: the worker takes the balancer's mutex and `mmap_lock`, one at a time.

use crate::{
    access::rate::{
        AccessFrequency,
        GapWatch, //
    },
    backoff::Backoff,
    cluster,
    sys::{
        atomic::fetch_max,
        family,
        machine::now_ms,
        mm::{
            AddressSpace,
            SharedSize,
            SharedUse, //
        },
        process_scan,
        wait::{
            poll,
            Deadline, //
        },
        workqueue, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        aref::ARef,
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
    task::Task, //
};

/// Milliseconds after which a watch ends without a verdict, and after which the next may begin.
const WATCH_MS: u32 = 8_000;

/// The samples in a row without CPU time after which a watch ends without a verdict.
const IDLE_SAMPLES: u32 = 64;

/// The time without a watch after an access has forced the process home: 1 to 64 minutes.
const BACKOFF_MS: Backoff = Backoff::new(60_000, 64 * 60_000);

/// The findings of the watches of a process.
struct WatchResults {
    is_rare: Atomic<bool>,
    /// The strongest [`SharedUse`] whose accessed bit a watch has cleared since the latest sample.
    cleared: Atomic<u64>,
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct SmallObjects {
    results: Option<Arc<WatchResults>>,
    next_watch_ms: u64,
    returns: u32,
}

impl SmallObjects {
    /// Returns whether the process accesses them so rarely that it may depart alone.
    pub(super) fn are_rarely_used(&self) -> bool {
        (self.results.as_ref()).is_some_and(|it| it.is_rare.load(Relaxed))
    }

    /// Like [`AddressSpace::uses_shared`], including the accesses that a watch has seen first.
    pub(super) fn take_sample(&self, mm: &AddressSpace) -> Option<SharedUse> {
        let usage = mm.uses_shared(SharedSize::Small)?;
        let cleared = (self.results.as_ref()).map_or(0, |it| it.cleared.xchg(0, Relaxed));
        let uses = [SharedUse::FamilyOnly, SharedUse::NonFamily];
        Some(usage).max(uses.into_iter().find(|it| *it as u64 == cleared))
    }

    /// Starts a watch of the process of `task`, if one is due.
    pub(super) fn watch(&mut self, task: &Task) -> Result {
        if now_ms() < self.next_watch_ms {
            return Ok(());
        }
        let empty = WatchResults {
            is_rare: Atomic::new(false),
            cleared: Atomic::new(0),
        };
        let results = match &self.results {
            Some(it) => it.clone(),
            None => Arc::new(empty, GFP_KERNEL)?,
        };
        self.results = Some(results.clone());
        self.next_watch_ms = now_ms() + u64::from(WATCH_MS);
        let task = ARef::from(task);
        workqueue::spawn_background(move || {
            if let Ok(frequency) = measure(&task, &results.cleared) {
                (results.is_rare).store(frequency == AccessFrequency::Rare, Relaxed);
            }
        })
    }

    /// Records that an access has forced the process home.
    pub(super) fn record_return(&mut self) {
        self.results = None;
        self.next_watch_ms = BACKOFF_MS.until(now_ms(), self.returns);
        self.returns = self.returns.saturating_add(1);
    }
}

/// Samples the process of `task`. Fails if it sleeps or exits before a verdict.
fn measure(task: &Task, cleared: &Atomic<u64>) -> Result<AccessFrequency> {
    let call_us = cluster::with(|balancer| balancer.nearest_call_us());
    let mut watch = GapWatch::new(call_us.flatten().ok_or(ENODEV)?);
    let interval_ms = u32::try_from(watch.interval_us().div_ceil(1_000))?;
    let (mut sampled_us, mut idle) = (None, 0);
    poll(Deadline::ms(WATCH_MS), interval_ms, |_| {
        let cpu_us = process_scan::sample(task).cpu_ns / 1_000;
        if sampled_us == Some(cpu_us) {
            idle += 1;
            return (idle < IDLE_SAMPLES).then_some(None).ok_or(ETIMEDOUT);
        }
        idle = 0;
        // A family that has departed accesses its objects on another node.
        let mm = AddressSpace::of(task).filter(|mm| !mm.range_has(0, u64::MAX, family::KINDS));
        let usage = mm.and_then(|mm| mm.uses_shared(SharedSize::Small));
        let usage = usage.ok_or(ESRCH)?;
        fetch_max(cleared, usage as u64);
        let before_us = sampled_us.replace(cpu_us).unwrap_or(cpu_us);
        Ok(watch.add(
            cpu_us.saturating_sub(before_us),
            usage != SharedUse::Nothing,
        ))
    })
}
