// SPDX-License-Identifier: GPL-2.0-only

//! Delays the unlocks at one server while an abandoned change, which a lock may protect, can run.
//!
//! A single worker executes the delayed unlocks, in order. With one worker each, they could fill
//! the work queue, which also runs the work that they wait for.
//!
//! A lock request waits for all earlier unlocks at the server, because the client cannot tell which
//! concern the same file: that file may have several inodes here, one for each mount at the server.

use crate::{
    link::{
        Deadline,
        Wait, //
    },
    omfs::monitor::Monitor,
    sys::workqueue, //
};
use kernel::{
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::Mutex, //
};

/// Lock owners are hashed to this many bits.
const OWNER_BITS: u32 = 5;

#[derive(Default)]
struct UnlockCounts {
    barriers: u32,
    /// The number of delayed unlocks so far, and how many of them have taken effect.
    delayed: u64,
    completed: u64,
    /// The number of delayed unlocks so far, for each hash of an owner.
    by_owner: [u32; 1 << OWNER_BITS],
}

#[derive(Default)]
struct UnlockQueue {
    jobs: KVVec<KBox<dyn FnMut() + Send>>,
    has_worker: bool,
}

/// See the module documentation.
#[pin_data]
pub(super) struct DelayedUnlocks {
    #[pin]
    counts: Monitor<UnlockCounts>,
    #[pin]
    queue: Mutex<UnlockQueue>,
}

/// Delays the release of locks until it is dropped.
pub(super) struct UnlockBarrier(&'static DelayedUnlocks);

impl Drop for UnlockBarrier {
    fn drop(&mut self) {
        self.0.counts.update(|counts| counts.barriers -= 1);
    }
}

fn hash(owner: u64) -> usize {
    const GOLDEN_RATIO: u64 = 0x61c8_8646_80b5_83eb;

    (owner.wrapping_mul(GOLDEN_RATIO) >> (u64::BITS - OWNER_BITS)) as usize
}

impl DelayedUnlocks {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            counts <- Monitor::new(new_spinlock!(UnlockCounts::default(), "DelayedUnlocks::counts")),
            queue <- new_mutex!(UnlockQueue::default(), "DelayedUnlocks::queue"),
        })
    }

    pub(super) fn barrier(&'static self) -> UnlockBarrier {
        self.counts.lock().barriers += 1;
        UnlockBarrier(self)
    }

    pub(super) fn has_barrier(&self) -> bool {
        self.counts.lock().barriers > 0
    }

    /// Waits until no [`UnlockBarrier`] is left.
    pub(super) fn wait_for_barriers(&self, wait: Wait) -> Result {
        self.counts
            .wait_until(wait, Deadline::NEVER, |counts| counts.barriers == 0)
    }

    pub(super) fn linger_for_barriers(&self) {
        self.counts.linger(|counts| counts.barriers == 0);
    }

    /// Returns a condition that holds once the unlocks delayed so far have taken effect.
    fn have_completed(&self) -> impl Fn(&mut UnlockCounts) -> bool {
        let delayed = self.counts.lock().delayed;
        move |counts| counts.completed >= delayed
    }

    /// Waits until the unlocks delayed so far have taken effect.
    pub(super) fn wait_for_delayed(&self, wait: Wait) -> Result {
        self.counts
            .wait_until(wait, Deadline::NEVER, self.have_completed())
    }

    pub(super) fn linger_for_delayed(&self) {
        self.counts.linger(self.have_completed());
    }

    /// Returns a number that changes with each delayed unlock of `owner`, and of some others.
    pub(super) fn counted(&self, owner: u64) -> u32 {
        self.counts.lock().by_owner[hash(owner)]
    }

    /// Has the worker call and drop `job`, once the current barriers are gone. The job releases
    /// locks of `owner`, or those of a closed file, for which no request can be running.
    pub(super) fn delay(
        &'static self,
        owner: Option<u64>,
        job: impl FnMut() + Send + 'static,
    ) -> Result {
        let job = KBox::new(job, GFP_KERNEL)?;
        let mut queue = self.queue.lock();
        if !queue.has_worker {
            workqueue::spawn(|| self.run())?;
            queue.has_worker = true;
        }
        queue.jobs.push(job, GFP_KERNEL)?;
        let mut counts = self.counts.lock();
        counts.delayed += 1;
        if let Some(owner) = owner {
            let count = &mut counts.by_owner[hash(owner)];
            *count = count.wrapping_add(1);
        }
        Ok(())
    }

    fn run(&self) {
        loop {
            let mut queue = self.queue.lock();
            if queue.jobs.is_empty() {
                queue.has_worker = false;
                return;
            }
            let jobs = core::mem::take(&mut queue.jobs);
            drop(queue);
            // A worker cannot be killed.
            let _ = self.wait_for_barriers(Wait::Killable);
            for mut job in jobs {
                job();
                self.counts.update(|counts| counts.completed += 1);
            }
        }
    }
}
