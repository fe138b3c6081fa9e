// SPDX-License-Identifier: GPL-2.0-only

//! A mutex with killable waits and timeouts.
//!
//! This lock may be held across network I/O, unlike [`kernel::sync::Mutex`], whose waiters can be
//! neither killed nor timed out. Lockdep checks it like any mutex.
//! Documentation/openmosix/internals/locking.rst lists the users.

use super::{
    lockdep::{
        LockdepGuard,
        LockdepMap, //
    },
    wait::{
        Deadline,
        Wait,
        WaitQueue, //
    },
};
use core::{
    cell::UnsafeCell,
    ops::{
        Deref,
        DerefMut, //
    },
};
use kernel::{
    prelude::*,
    static_lock_class,
    sync::atomic::{
        Acquire,
        Atomic,
        Release, //
    },
    task::might_sleep, //
};

/// A mutex whose waiters can be killed or time out.
///
/// # Invariants
///
/// `held` is true if and only if a [`KillableMutexGuard`] exists.
#[pin_data]
pub(crate) struct KillableMutex<T> {
    held: Atomic<bool>,
    #[pin]
    queue: WaitQueue,
    #[pin]
    lockdep: LockdepMap,
    content: UnsafeCell<T>,
}

// SAFETY: Sending the mutex sends the content, which is `Send`.
unsafe impl<T: Send> Send for KillableMutex<T> {}
// SAFETY: Only the holder of the single guard can access the content.
unsafe impl<T: Send> Sync for KillableMutex<T> {}

impl<T> KillableMutex<T> {
    /// Creates an unlocked mutex that protects `content`.
    pub(crate) fn new(content: T, lockdep: impl PinInit<LockdepMap>) -> impl PinInit<Self> {
        pin_init!(Self {
            held: Atomic::new(false),
            queue <- WaitQueue::new(c"KillableMutex::queue", static_lock_class!()),
            lockdep <- lockdep,
            content: UnsafeCell::new(content),
        })
    }

    /// Acquires the mutex, waiting as `wait` and `deadline` allow. [`Wait::Poll`] is a trylock.
    #[inline]
    #[track_caller]
    pub(crate) fn enter(
        &self,
        wait: Wait,
        deadline: Deadline,
    ) -> Result<KillableMutexGuard<'_, T>> {
        let is_trylock = wait == Wait::Poll;
        if !is_trylock {
            might_sleep();
        }
        let lockdep = self.lockdep.acquire(is_trylock);
        // Lockdep counts the mutex as held during the wait, which the freezer must tolerate.
        self.queue.wait_exclusive(wait.under_lock(), deadline, || {
            self.held.cmpxchg(false, true, Acquire).is_ok()
        })?;
        // INVARIANT: We set `held`, which was clear.
        Ok(KillableMutexGuard {
            mutex: self,
            lockdep: Some(lockdep),
        })
    }
}

/// Creates a [`KillableMutex`] initializer with the given name and a new lock class.
macro_rules! new_killable_mutex {
    ($content:expr, $name:literal) => {
        $crate::sys::killable_mutex::KillableMutex::new(
            $content,
            $crate::sys::lockdep::new_lockdep_map!($name),
        )
    };
}
pub(crate) use new_killable_mutex;

/// Grants access to the content of a [`KillableMutex`], and unlocks the mutex on drop.
#[must_use = "the mutex unlocks immediately when the guard is unused"]
pub(crate) struct KillableMutexGuard<'a, T> {
    mutex: &'a KillableMutex<T>,
    /// Also makes the guard neither `Send` nor `Sync`. `None` only during the drop.
    lockdep: Option<LockdepGuard<'a>>,
}

impl<T> Deref for KillableMutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: By the invariant of the mutex, no other guard exists.
        unsafe { &*self.mutex.content.get() }
    }
}

impl<T> DerefMut for KillableMutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: By the invariant of the mutex, no other guard exists.
        unsafe { &mut *self.mutex.content.get() }
    }
}

impl<T> Drop for KillableMutexGuard<'_, T> {
    fn drop(&mut self) {
        drop(self.lockdep.take());
        self.mutex.held.store(false, Release);
        self.mutex.queue.wake_one();
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_killable_mutex)]
mod tests {
    use super::*;
    use crate::sys::{
        monitor::Monitor,
        workqueue, //
    };
    use kernel::{
        new_spinlock,
        sync::Arc, //
    };

    #[test]
    fn excludes_second_locker() -> Result {
        let mutex = Arc::pin_init(new_killable_mutex!(1, "test"), GFP_KERNEL)?;
        let mut guard = mutex.enter(Wait::Killable, Deadline::NEVER)?;
        *guard += 1;
        assert_eq!(enter_in_worker(&mutex, Wait::Poll, 600_000), Err(EAGAIN));
        assert_eq!(enter_in_worker(&mutex, Wait::Killable, 20), Err(ETIMEDOUT));
        drop(guard);
        assert_eq!(enter_in_worker(&mutex, Wait::Poll, 0), Ok(()));
        assert_eq!(*mutex.enter(Wait::Poll, Deadline::NEVER)?, 2);
        Ok(())
    }

    /// Locks and unlocks the mutex in another task.
    fn enter_in_worker(mutex: &Arc<KillableMutex<u32>>, wait: Wait, ms: u32) -> Result {
        let result = Monitor::new(new_spinlock!(None, "test result"));
        let result = Arc::pin_init(result, GFP_KERNEL)?;
        let (mutex, slot) = (mutex.clone(), result.clone());
        workqueue::spawn(move || {
            let entered = mutex.enter(wait, Deadline::ms(ms)).map(drop);
            slot.update(|slot| *slot = Some(entered));
        })?;
        result.wait_for(Wait::Killable, Deadline::ms(60_000), Option::take)?
    }
}

#[cfg(all(CONFIG_OPENMOSIX_KUNIT_TEST, CONFIG_LOCKDEP))]
#[kunit_tests(openmosix_lockdep)]
mod lockdep_tests {
    use super::*;

    #[test]
    fn lock_is_held_while_guard_lives() -> Result {
        let mutex = KBox::pin_init(new_killable_mutex!((), "test"), GFP_KERNEL)?;
        for wait in [Wait::Killable, Wait::Poll] {
            assert_eq!(mutex.lockdep.is_held(), Some(false));
            let guard = mutex.enter(wait, Deadline::NEVER)?;
            assert_eq!(mutex.lockdep.is_held(), Some(true));
            drop(guard);
        }
        assert_eq!(mutex.lockdep.is_held(), Some(false));
        Ok(())
    }

    #[test]
    fn failed_wait_leaves_lock_unheld() -> Result {
        let mutex = KBox::pin_init(new_killable_mutex!((), "test"), GFP_KERNEL)?;
        // Stand in for a holder in another task.
        mutex.held.store(true, Release);
        for (wait, error) in [(Wait::Poll, EAGAIN), (Wait::Killable, ETIMEDOUT)] {
            assert_eq!(mutex.enter(wait, Deadline::ms(1)).err(), Some(error));
            assert_eq!(mutex.lockdep.is_held(), Some(false));
        }
        Ok(())
    }

    #[test]
    fn each_declaration_has_its_own_class() -> Result {
        let outer = KBox::pin_init(new_killable_mutex!((), "outer"), GFP_KERNEL)?;
        let inner = KBox::pin_init(new_killable_mutex!((), "inner"), GFP_KERNEL)?;
        let _outer = outer.enter(Wait::Killable, Deadline::NEVER)?;
        let _inner = inner.enter(Wait::Killable, Deadline::NEVER)?;
        // With one class lockdep would report recursive locking, and switch itself off.
        assert_eq!(inner.lockdep.is_held(), Some(true));
        Ok(())
    }
}
