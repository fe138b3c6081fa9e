// SPDX-License-Identifier: GPL-2.0-only

//! State under a spinlock, with killable waits for conditions on it.

use crate::sys::{
    machine::now_ms,
    task,
    wait::{
        fatal_signal_pending,
        Deadline,
        Wait,
        WaitQueue, //
    },
};
use kernel::{
    prelude::*,
    static_lock_class,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SpinLock,
        SpinLockGuard, //
    },
};

/// How long a dying task waits for its cleanup, so that its parent normally finds it complete.
const GRACE_MS: u32 = 500;

/// How long no task gets a grace period after one has run out. A task may have many files to close.
const NO_GRACE_MS: u64 = 2_000;

static NO_GRACE_UNTIL: Atomic<u64> = Atomic::new(0);

/// Returns whether the current task has been killed or is exiting.
pub(super) fn is_dying() -> bool {
    fatal_signal_pending() || task::is_ending(current!())
}

/// Returns the limit for a killable wait. An exiting task cannot be killed, so it gets a short one.
pub(super) fn exit_deadline() -> Deadline {
    if task::is_ending(current!()) {
        Deadline::ms(GRACE_MS)
    } else {
        Deadline::NEVER
    }
}

/// See the module documentation. Closures run under the lock and must not sleep.
#[pin_data]
pub(super) struct Monitor<T> {
    #[pin]
    state: SpinLock<T>,
    #[pin]
    changed: WaitQueue,
}

impl<T> Monitor<T> {
    pub(super) fn new(state: impl PinInit<SpinLock<T>>) -> impl PinInit<Self> {
        pin_init!(Self {
            state <- state,
            changed <- WaitQueue::new(c"Monitor::changed", static_lock_class!()),
        })
    }

    /// Locks the state for a change that no task waits for.
    pub(super) fn lock(&self) -> SpinLockGuard<'_, T> {
        self.state.lock()
    }
}

impl<T: Unpin> Monitor<T> {
    /// Changes the state and wakes all waiters.
    pub(super) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.changed.wake_all();
        result
    }

    /// Waits until `done` is true.
    pub(super) fn wait_until(
        &self,
        wait: Wait,
        deadline: Deadline,
        mut done: impl FnMut(&mut T) -> bool,
    ) -> Result {
        self.changed.wait(wait, deadline, || done(&mut self.lock()))
    }

    /// Waits until `done` is true. Fails with `EINTR` if the task is dying.
    pub(super) fn wait(&self, done: impl FnMut(&mut T) -> bool) -> Result {
        self.wait_until(Wait::Killable, exit_deadline(), done)
            .map_err(|_| EINTR)
    }

    /// Lets a dying task wait briefly for work that continues without it.
    pub(super) fn linger(&self, done: impl FnMut(&mut T) -> bool) {
        if now_ms() >= NO_GRACE_UNTIL.load(Relaxed)
            && self
                .wait_until(Wait::Uninterruptible, Deadline::ms(GRACE_MS), done)
                .is_err()
        {
            NO_GRACE_UNTIL.store(now_ms() + NO_GRACE_MS, Relaxed);
        }
    }
}
