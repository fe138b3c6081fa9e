// SPDX-License-Identifier: GPL-2.0-only

//! Unlocks that take effect after their call has returned.
//!
//! A dying task cannot wait for the server. And while an abandoned change can still run, the locks
//! that were held when it was abandoned must stay, because they may protect it. Each kind has one
//! worker. With one worker for each unlock, they could fill the work queue, which also runs the work
//! that they wait for.

use crate::{
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        monitor::Monitor,
        workqueue, //
    },
};
use kernel::{
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::Mutex, //
};

#[derive(Default)]
struct UnlockCounts {
    /// The number of barriers so far, and how many of them exist.
    raised: u64,
    barriers: u32,
    /// For each queue, the number of unlocks so far, and how many of them have taken effect.
    delayed: [u64; 2],
    completed: [u64; 2],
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
    /// The second queue waits for the barriers.
    #[pin]
    queues: Mutex<[UnlockQueue; 2]>,
}

/// Delays the release of the locks that are held at its creation, until it is dropped.
pub(super) struct UnlockBarrier(&'static DelayedUnlocks);

impl Drop for UnlockBarrier {
    fn drop(&mut self) {
        self.0.counts.update(|counts| counts.barriers -= 1);
    }
}

impl DelayedUnlocks {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            counts <- Monitor::new(new_spinlock!(UnlockCounts::default(), "DelayedUnlocks::counts")),
            queues <- new_mutex!(<[UnlockQueue; 2]>::default(), "DelayedUnlocks::queues"),
        })
    }

    pub(super) fn barrier(&'static self) -> UnlockBarrier {
        let mut counts = self.counts.lock();
        counts.raised += 1;
        counts.barriers += 1;
        UnlockBarrier(self)
    }

    /// Returns the number of barriers so far.
    pub(super) fn clock(&self) -> u64 {
        self.counts.lock().raised
    }

    /// Returns whether a barrier protects a lock that was requested at `clock`.
    pub(super) fn guards(&self, clock: u64) -> bool {
        let counts = self.counts.lock();
        counts.barriers > 0 && clock < counts.raised
    }

    /// Waits until no [`UnlockBarrier`] is left.
    pub(super) fn wait_for_barriers(&self, wait: Wait) -> Result {
        self.counts
            .wait_until(wait, Deadline::NEVER, |counts| counts.barriers == 0)
    }

    pub(super) fn linger_for_barriers(&self) {
        self.counts.linger(|counts| counts.barriers == 0);
    }

    /// Has a worker call and drop `job`: once the barriers are gone if it `is_guarded`, and otherwise
    /// at once. Waits briefly for that.
    pub(super) fn delay(
        &'static self,
        is_guarded: bool,
        job: impl FnMut() + Send + 'static,
    ) -> Result {
        let (job, index) = (KBox::new(job, GFP_KERNEL)?, usize::from(is_guarded));
        let mut queues = self.queues.lock();
        let queue = &mut queues[index];
        if !queue.has_worker {
            workqueue::spawn(move || self.run(is_guarded))?;
            queue.has_worker = true;
        }
        queue.jobs.push(job, GFP_KERNEL)?;
        let mut counts = self.counts.lock();
        counts.delayed[index] += 1;
        let delayed = counts.delayed[index];
        drop((counts, queues));
        self.counts
            .linger(|counts| counts.completed[index] >= delayed);
        Ok(())
    }

    fn run(&self, is_guarded: bool) {
        let index = usize::from(is_guarded);
        loop {
            let mut queues = self.queues.lock();
            let jobs = core::mem::take(&mut queues[index].jobs);
            queues[index].has_worker = !jobs.is_empty();
            drop(queues);
            if jobs.is_empty() {
                return;
            }
            if is_guarded {
                // A worker cannot be killed.
                let _ = self.wait_for_barriers(Wait::Killable);
            }
            for mut job in jobs {
                job();
                drop(job);
                self.counts.update(|counts| counts.completed[index] += 1);
            }
        }
    }
}
