// SPDX-License-Identifier: GPL-2.0-only

//! State under a spinlock, with waits for conditions on it.

use super::wait::{
    Deadline,
    Wait,
    WaitQueue, //
};
use kernel::{
    prelude::*,
    static_lock_class,
    sync::{
        SpinLock,
        SpinLockGuard, //
    },
};

/// See the module documentation. Closures run under the lock and must not sleep.
#[pin_data]
pub(crate) struct Monitor<T> {
    #[pin]
    state: SpinLock<T>,
    #[pin]
    changed: WaitQueue,
}

impl<T> Monitor<T> {
    pub(crate) fn new(state: impl PinInit<SpinLock<T>>) -> impl PinInit<Self> {
        pin_init!(Self {
            state <- state,
            changed <- WaitQueue::new(c"Monitor::changed", static_lock_class!()),
        })
    }

    /// Locks the state for a change that no task waits for.
    pub(crate) fn lock(&self) -> SpinLockGuard<'_, T> {
        self.state.lock()
    }
}

impl<T: Unpin> Monitor<T> {
    /// Changes the state and wakes all waiters.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.changed.wake_all();
        result
    }

    /// Waits until `done` is true.
    pub(crate) fn wait_until(
        &self,
        wait: Wait,
        deadline: Deadline,
        mut done: impl FnMut(&mut T) -> bool,
    ) -> Result {
        self.changed.wait(wait, deadline, || done(&mut self.lock()))
    }

    /// Waits until `take` returns a value. Then wakes all waiters, because `take` may have changed
    /// the state. It must not change the state if it returns `None`.
    pub(crate) fn wait_for<R>(
        &self,
        wait: Wait,
        deadline: Deadline,
        mut take: impl FnMut(&mut T) -> Option<R>,
    ) -> Result<R> {
        let mut taken = None;
        self.wait_until(wait, deadline, |state| {
            taken = take(state);
            taken.is_some()
        })?;
        self.changed.wake_all();
        taken.ok_or(EINVAL)
    }
}
