// SPDX-License-Identifier: GPL-2.0-only

//! The loop that runs while openMosix is on.
//!
//! Some times a second it takes a [sample] of the machine. Once in each period it gossips, has guests leave
//! that cannot stay, and has another worker [decide] for the processes of this node: to look at them may
//! take longer than the loop has time.

use super::{decide, evict, sample};
use crate::{
    balance::PERIOD_MS,
    cluster::{
        self,
        stats::Working, //
    },
    deputy, guest, link, room,
    sys::{
        machine::now_ms,
        workqueue, //
    },
};
use kernel::{
    impl_has_delayed_work, impl_has_work, new_delayed_work, new_work,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
    workqueue::{
        DelayedWork,
        Work,
        WorkItem, //
    },
};

/// Milliseconds between two samples.
const SAMPLE_MS: u32 = 250;

/// The work items of the loop.
#[pin_data]
pub(super) struct Loop {
    /// When the last period began.
    period_ms: Atomic<u64>,
    #[pin]
    sample: DelayedWork<Loop, SAMPLE>,
    #[pin]
    decide: Work<Loop, DECIDE>,
}

/// Numbers that tell the two work items apart.
const SAMPLE: u64 = 0;
const DECIDE: u64 = 1;

impl_has_delayed_work! {
    impl HasDelayedWork<Self, SAMPLE> for Loop { self.sample }
}

impl_has_work! {
    impl HasWork<Self, DECIDE> for Loop { self.decide }
}

impl Loop {
    /// Returns a loop that does not run yet.
    pub(super) fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                period_ms: Atomic::new(0),
                sample <- new_delayed_work!("placement::Loop::sample"),
                decide <- new_work!("placement::Loop::decide"),
            }),
            GFP_KERNEL,
        )
    }

    /// Runs the loop, unless it runs already.
    pub(super) fn run(this: Arc<Self>) {
        workqueue::run_after_on::<_, SAMPLE>(&workqueue::CONTROL, this, 0);
    }
}

impl WorkItem<SAMPLE> for Loop {
    type Pointer = Arc<Loop>;

    fn run(this: Arc<Loop>) {
        let _working = Working::begin();
        let now_ms = now_ms();
        let sample = sample::take();
        if cluster::with(|balancer| balancer.own.sample(now_ms, &sample)).is_none() {
            // Openmosix is off; with the next configuration the loop runs again.
            return;
        }
        if now_ms + u64::from(SAMPLE_MS) / 2 >= this.period_ms.load(Relaxed) + PERIOD_MS {
            this.period_ms.store(now_ms, Relaxed);
            tick(now_ms);
            // If the last period is not over, this one is left out.
            workqueue::run::<_, DECIDE>(this.clone());
        }
        workqueue::run_after_on::<_, SAMPLE>(&workqueue::CONTROL, this, SAMPLE_MS);
    }
}

impl WorkItem<DECIDE> for Loop {
    type Pointer = Arc<Loop>;

    fn run(_: Arc<Loop>) {
        let _working = Working::begin();
        // Without memory nothing moves in this period.
        let _ = decide::decide_all();
        let _ = guest::binding::review();
        let _ = guest::shares::review();
    }
}

/// Once in each period. May sleep.
fn tick(now_ms: u64) {
    // Processors may have come or gone.
    let _ = cluster::set(|_| Ok(()));
    let quota = room::guest_quota();
    cluster::with(|balancer| balancer.own.quota = quota);
    if cfg!(CONFIG_OPENMOSIX_BALANCE) {
        cluster::gossip::rotate_address();
        let hosts = deputy::table::nodes().unwrap_or_default();
        cluster::gossip::tick(now_ms, &hosts);
    }
    evict::evict();
    link::pool::prune();
    link::review();
    link::dormancy::enforce_limit(cluster::settings().max_sleep_s);
    if cluster::settings().bring {
        deputy::table::recall_if(|_| true);
    }
}
