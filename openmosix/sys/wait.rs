// SPDX-License-Identifier: GPL-2.0-only

//! Killable waits with deadlines.
//!
//! A task waits on a [`WaitQueue`] or a [monitor](super::monitor) for a condition that has a
//! wake-up, and [polls](poll) any other. There is no plain sleep.
//!
//! C header: [`include/linux/wait.h`](srctree/include/linux/wait.h)

use kernel::{
    bindings,
    ffi::{
        c_int,
        c_long,
        c_uint, //
    },
    prelude::*,
    sync::LockClassKey,
    task::{
        Task,
        MAX_SCHEDULE_TIMEOUT, //
    },
    time::{
        msecs_to_jiffies,
        Delta,
        Instant,
        Monotonic, //
    },
    types::Opaque, //
};

/// The events that end a wait early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Do not wait at all.
    Poll,
    /// Any signal, and a kick ([`super::task::kick`]).
    Interruptible,
    /// Only a fatal signal.
    Killable,
    /// Like `Killable`, but the task can be frozen while it waits (system suspend, cgroup v1
    /// freezer) and does not count toward the load average. For long waits. The task must hold no
    /// locks, because a task blocked on such a lock could not be frozen.
    Freezable,
    /// Like `Freezable`, for a task that holds a lock. A suspend fails if another task is blocked
    /// on that lock, unless that task's wait is freezable too.
    FreezableLocked,
    /// Uninterruptible. For short waits with a deadline.
    Uninterruptible,
}

impl Wait {
    /// Returns the same kind of wait for a task that holds a lock whose waiters are freezable.
    pub(crate) fn under_lock(self) -> Self {
        match self {
            Wait::Freezable => Wait::FreezableLocked,
            other => other,
        }
    }

    fn state(self) -> c_uint {
        match self {
            Wait::Poll => bindings::TASK_RUNNING,
            Wait::Interruptible => bindings::TASK_INTERRUPTIBLE,
            Wait::Killable => bindings::TASK_WAKEKILL | bindings::TASK_UNINTERRUPTIBLE,
            Wait::Freezable => {
                Wait::Killable.state() | bindings::TASK_FREEZABLE | bindings::TASK_NOLOAD
            }
            Wait::FreezableLocked => {
                Wait::Freezable.state() | bindings::openmosix_task_state_OPENMOSIX_FREEZABLE_UNSAFE
            }
            Wait::Uninterruptible => bindings::TASK_UNINTERRUPTIBLE,
        }
    }

    fn check(self) -> Result {
        match self {
            Wait::Poll => Err(EAGAIN),
            Wait::Interruptible if current!().signal_pending() => Err(ERESTARTSYS),
            Wait::Killable | Wait::Freezable | Wait::FreezableLocked if fatal_signal_pending() => {
                Err(EINTR)
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether the current task has a fatal signal pending.
pub(crate) fn fatal_signal_pending() -> bool {
    // SAFETY: `current` is valid.
    unsafe { bindings::fatal_signal_pending(Task::current_raw()) }
}

/// The time at which a wait times out.
#[derive(Clone, Copy)]
pub(crate) struct Deadline(Option<Instant<Monotonic>>);

impl Deadline {
    /// No timeout.
    pub(crate) const NEVER: Deadline = Deadline(None);

    /// Returns the deadline `ms` milliseconds from now.
    pub(crate) fn ms(ms: u32) -> Self {
        Self(Some(Instant::now() + Delta::from_millis(i64::from(ms))))
    }

    /// Returns the earlier of two deadlines.
    pub(crate) fn min(self, other: Self) -> Self {
        match (self.0, other.0) {
            (Some(a), Some(b)) => Self(Some(if (a - b).is_negative() { a } else { b })),
            (a, b) => Self(a.or(b)),
        }
    }

    /// Returns the later of two deadlines.
    pub(crate) fn max(self, other: Self) -> Self {
        let later = |(a, b): (Instant<Monotonic>, Instant<Monotonic>)| {
            if (a - b).is_negative() {
                b
            } else {
                a
            }
        };
        Self(self.0.zip(other.0).map(later))
    }

    /// Returns whether the deadline has passed.
    pub(crate) fn is_over(self) -> bool {
        self.left().is_err()
    }

    /// Returns the remaining jiffies, or `ETIMEDOUT` if the deadline has passed.
    fn left(self) -> Result<c_long> {
        let Some(end) = self.0 else {
            return Ok(MAX_SCHEDULE_TIMEOUT);
        };
        let ms = (end - Instant::now()).as_millis_ceil();
        if ms <= 0 {
            return Err(ETIMEDOUT);
        }
        let ms = c_uint::try_from(ms).unwrap_or(c_uint::MAX);
        Ok(c_long::try_from(msecs_to_jiffies(ms)).unwrap_or(MAX_SCHEDULE_TIMEOUT))
    }
}

/// Sleeps for `ms` milliseconds, or until the deadline. Fails with `ETIMEDOUT` if that has passed,
/// and with `EINTR` on a fatal signal.
fn sleep_ms(ms: u32, deadline: Deadline) -> Result {
    let jiffies = c_long::try_from(msecs_to_jiffies(ms)).unwrap_or(1);
    let jiffies = jiffies.min(deadline.left()?);
    // SAFETY: Called in process context; the timeout is not negative.
    unsafe { bindings::schedule_timeout_killable(jiffies) };
    Wait::Killable.check()
}

/// Calls `attempt` every `period_ms` until it returns a value, for a condition that has no wake-up.
/// `attempt` receives the number of earlier attempts. It is called at least once, and may sleep.
///
/// # Errors
///
/// `ETIMEDOUT` after the deadline, `EINTR` on a fatal signal, and the first error of `attempt`.
pub(crate) fn poll<T>(
    deadline: Deadline,
    period_ms: u32,
    attempt: impl FnMut(u32) -> Result<Option<T>>,
) -> Result<T> {
    poll_paced(deadline, || period_ms, attempt)
}

/// Like [`poll`], with a period that is determined before each sleep.
pub(crate) fn poll_paced<T>(
    deadline: Deadline,
    period_ms: impl Fn() -> u32,
    mut attempt: impl FnMut(u32) -> Result<Option<T>>,
) -> Result<T> {
    let mut retries = 0u32;
    loop {
        if let Some(value) = attempt(retries)? {
            return Ok(value);
        }
        sleep_ms(period_ms(), deadline)?;
        retries = retries.saturating_add(1);
    }
}

/// Like [`poll`], until `done` returns true.
pub(crate) fn poll_until(
    deadline: Deadline,
    period_ms: u32,
    mut done: impl FnMut() -> bool,
) -> Result {
    poll(deadline, period_ms, |_| Ok(done().then_some(())))
}

/// Turns the timeout of a wait into success.
pub(crate) fn ignore_timeout(waited: Result) -> Result {
    waited.or_else(|error| (error == ETIMEDOUT).then_some(()).ok_or(error))
}

/// Sleeps on `queue` until `done` returns true. `done` is called at least once and must not sleep.
///
/// # Errors
///
/// `EAGAIN` when polling, `ETIMEDOUT` after the deadline, `ERESTARTSYS` for a signal during an
/// interruptible wait, and `EINTR` for a fatal signal during a killable or freezable wait.
///
/// # Safety
///
/// `queue` must be initialized and remain valid during the call.
pub(super) unsafe fn wait_on(
    queue: *mut bindings::wait_queue_head,
    wait: Wait,
    deadline: Deadline,
    done: impl FnMut() -> bool,
) -> Result {
    // SAFETY: By the safety requirements.
    unsafe { sleep_on(queue, false, wait, deadline, done) }
}

/// Implements [`wait_on`]. A wake-up wakes only a limited number of `exclusive` waiters.
///
/// # Safety
///
/// Same as [`wait_on`].
unsafe fn sleep_on(
    queue: *mut bindings::wait_queue_head,
    exclusive: bool,
    wait: Wait,
    deadline: Deadline,
    mut done: impl FnMut() -> bool,
) -> Result {
    if done() {
        return Ok(());
    }
    if wait == Wait::Poll {
        return Err(EAGAIN);
    }
    let entry = Opaque::<bindings::wait_queue_entry>::uninit();
    // SAFETY: `entry` is valid memory, and stays where it is until `finish_wait()`.
    unsafe { bindings::init_wait(entry.get()) };
    let result = loop {
        // SAFETY: `entry` is initialised, and `queue` is by this function's contract.
        unsafe {
            if exclusive {
                bindings::prepare_to_wait_exclusive(queue, entry.get(), wait.state() as c_int);
            } else {
                bindings::prepare_to_wait(queue, entry.get(), wait.state() as c_int);
            }
        }
        if done() {
            break Ok(());
        }
        if let Err(error) = wait.check() {
            break Err(error);
        }
        match deadline.left() {
            // SAFETY: Called in process context; the timeout is positive.
            Ok(jiffies) => unsafe { bindings::schedule_timeout(jiffies) },
            Err(error) => break Err(error),
        };
    };
    // SAFETY: As for `prepare_to_wait()`.
    unsafe { bindings::finish_wait(queue, entry.get()) };
    result
}

/// Wakes all waiters on `queue`, interruptible or not.
///
/// # Safety
///
/// `queue` must be initialized.
pub(super) unsafe fn wake_all(queue: *mut bindings::wait_queue_head) {
    // SAFETY: By this function's contract.
    unsafe { bindings::__wake_up(queue, bindings::TASK_NORMAL, 0, core::ptr::null_mut()) };
}

/// A queue of sleeping tasks.
#[pin_data]
pub(crate) struct WaitQueue {
    #[pin]
    queue: Opaque<bindings::wait_queue_head>,
}

// SAFETY: A wait queue has its own lock.
unsafe impl Send for WaitQueue {}
// SAFETY: A wait queue has its own lock.
unsafe impl Sync for WaitQueue {}

impl WaitQueue {
    /// Creates an empty queue.
    pub(crate) fn new(name: &'static CStr, key: Pin<&'static LockClassKey>) -> impl PinInit<Self> {
        pin_init!(Self {
            queue <- Opaque::ffi_init(|slot| {
                // SAFETY: `slot` is valid for writes, and `name` and `key` are static.
                unsafe {
                    bindings::__init_waitqueue_head(slot, name.as_char_ptr(), key.as_ptr())
                }
            }),
        })
    }

    /// Sleeps until `done` returns true. `done` must not sleep. See [`Wait`] and [`Deadline`] for
    /// the conditions that end the wait early.
    pub(crate) fn wait(
        &self,
        wait: Wait,
        deadline: Deadline,
        done: impl FnMut() -> bool,
    ) -> Result {
        // SAFETY: Initialised by `new()`.
        unsafe { wait_on(self.queue.get(), wait, deadline, done) }
    }

    /// Like [`Self::wait`], for a resource that only one waiter can get: see [`Self::wake_one`].
    pub(super) fn wait_exclusive(
        &self,
        wait: Wait,
        deadline: Deadline,
        done: impl FnMut() -> bool,
    ) -> Result {
        // SAFETY: The queue is initialised, and pinned.
        let result = unsafe { sleep_on(self.queue.get(), true, wait, deadline, done) };
        // A waiter that gives up may have consumed a wake-up.
        result.inspect_err(|_| self.wake_one())
    }

    /// Returns the initialized C queue.
    pub(super) fn as_raw(&self) -> *mut bindings::wait_queue_head {
        self.queue.get()
    }

    /// Wakes the first exclusive waiter.
    pub(super) fn wake_one(&self) {
        // SAFETY: The queue is initialised, and pinned.
        unsafe {
            bindings::__wake_up(
                self.queue.get(),
                bindings::TASK_NORMAL,
                1,
                core::ptr::null_mut(),
            )
        };
    }

    /// Wakes all waiters, so that each rechecks its condition.
    pub(crate) fn wake_all(&self) {
        // SAFETY: Initialised by `new()`.
        unsafe { wake_all(self.queue.get()) };
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_wait)]
mod tests {
    use super::*;
    use kernel::static_lock_class;

    fn queue() -> Result<Pin<KBox<WaitQueue>>> {
        KBox::pin_init(WaitQueue::new(c"test", static_lock_class!()), GFP_KERNEL)
    }

    #[test]
    fn deadlines() {
        let (past, future) = (Deadline::ms(0), Deadline::ms(600_000));
        assert!(past.is_over());
        assert!(!future.is_over());
        assert!(!Deadline::NEVER.is_over());
        assert!(future.min(past).is_over());
        assert!(past.min(future).is_over());
        assert!(Deadline::NEVER.min(past).is_over());
        assert!(past.min(Deadline::NEVER).is_over());
        assert!(!Deadline::NEVER.min(future).is_over());
    }

    #[test]
    fn met_condition_returns_at_once() -> Result {
        let queue = queue()?;
        assert_eq!(queue.wait(Wait::Poll, Deadline::NEVER, || true), Ok(()));
        assert_eq!(queue.wait(Wait::Killable, Deadline::ms(0), || true), Ok(()));
        Ok(())
    }

    #[test]
    fn poll_ends_with_value_error_or_timeout() {
        let third = |retries| Ok((retries == 2).then_some(7));
        assert_eq!(poll(Deadline::NEVER, 1, third), Ok(7));
        assert_eq!(poll(Deadline::ms(0), 1, third), Err(ETIMEDOUT));
        assert_eq!(poll::<()>(Deadline::NEVER, 1, |_| Err(EIO)), Err(EIO));
        assert_eq!(poll_until(Deadline::ms(0), 1, || true), Ok(()));
        assert_eq!(poll_until(Deadline::ms(20), 1, || false), Err(ETIMEDOUT));
    }

    #[test]
    fn poll_does_not_sleep_past_its_deadline() {
        // A sleep of the whole period would exceed the time limit of the test.
        let polled = poll_until(Deadline::ms(20), 3_600_000, || false);
        assert_eq!(polled, Err(ETIMEDOUT));
    }

    #[test]
    fn wait_times_out() -> Result {
        let queue = queue()?;
        for wait in [Wait::Killable, Wait::Freezable, Wait::Interruptible] {
            let begin = Instant::<Monotonic>::now();
            let result = queue.wait(wait, Deadline::ms(20), || false);
            assert_eq!(result, Err(ETIMEDOUT));
            assert!(begin.elapsed().as_millis_ceil() >= 20);
        }
        assert_eq!(
            queue.wait(Wait::Poll, Deadline::NEVER, || false),
            Err(EAGAIN)
        );
        Ok(())
    }
}
