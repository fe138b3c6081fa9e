// SPDX-License-Identifier: GPL-2.0-only

//! A mutex with killable waits and timeouts.
//!
//! This lock may be held across network I/O, unlike [`kernel::sync::Mutex`], whose waiters can be
//! neither killed nor timed out. Documentation/openmosix/internals/locking.rst lists the users.

use core::{
    cell::UnsafeCell,
    marker::PhantomData,
    ops::{
        Deref,
        DerefMut, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Release, //
        },
        LockClassKey, //
    },
};

use super::wait::{
    Deadline,
    Wait,
    WaitQueue, //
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
    content: UnsafeCell<T>,
}

// SAFETY: Sending the mutex sends the content, which is `Send`.
unsafe impl<T: Send> Send for KillableMutex<T> {}
// SAFETY: Only the holder of the single guard can access the content.
unsafe impl<T: Send> Sync for KillableMutex<T> {}

impl<T> KillableMutex<T> {
    /// Creates an unlocked mutex that protects `content`.
    pub(crate) fn new(
        content: T,
        name: &'static CStr,
        key: Pin<&'static LockClassKey>,
    ) -> impl PinInit<Self> {
        pin_init!(Self {
            held: Atomic::new(false),
            queue <- WaitQueue::new(name, key),
            content: UnsafeCell::new(content),
        })
    }

    /// Acquires the mutex, waiting as `wait` and `deadline` allow.
    pub(crate) fn enter(
        &self,
        wait: Wait,
        deadline: Deadline,
    ) -> Result<KillableMutexGuard<'_, T>> {
        self.queue.wait_exclusive(wait, deadline, || {
            self.held.cmpxchg(false, true, Acquire).is_ok()
        })?;
        // INVARIANT: We set `held`, which was clear.
        Ok(KillableMutexGuard {
            mutex: self,
            _content: PhantomData,
        })
    }
}

/// Creates a [`KillableMutex`] initializer with the given name and a new lock class.
macro_rules! new_killable_mutex {
    ($content:expr, $name:literal) => {
        $crate::sys::killable_mutex::KillableMutex::new(
            $content,
            ::kernel::c_str!($name),
            ::kernel::static_lock_class!(),
        )
    };
}
pub(crate) use new_killable_mutex;

/// Grants access to the content of a [`KillableMutex`], and unlocks the mutex on drop.
#[must_use = "the mutex unlocks immediately when the guard is unused"]
pub(crate) struct KillableMutexGuard<'a, T> {
    mutex: &'a KillableMutex<T>,
    /// Makes the guard `Sync` only if a mutable reference to the content is.
    _content: PhantomData<&'a mut T>,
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
        self.mutex.held.store(false, Release);
        self.mutex.queue.wake_one();
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_killable_mutex)]
mod tests {
    use super::*;

    #[test]
    fn excludes_second_locker() -> Result {
        let mutex = KBox::pin_init(new_killable_mutex!(1, "test"), GFP_KERNEL)?;
        let mut guard = mutex.enter(Wait::Killable, Deadline::NEVER)?;
        *guard += 1;
        let second = |wait, ms| mutex.enter(wait, Deadline::ms(ms)).map(|_| ());
        assert_eq!(second(Wait::Poll, 600_000), Err(EAGAIN));
        assert_eq!(second(Wait::Killable, 20), Err(ETIMEDOUT));
        drop(guard);
        assert_eq!(second(Wait::Poll, 0), Ok(()));
        assert_eq!(*mutex.enter(Wait::Poll, Deadline::NEVER)?, 2);
        Ok(())
    }
}
