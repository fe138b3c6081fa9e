// SPDX-License-Identifier: GPL-2.0-only

//! All threads of a process come to a standstill, each on its own way to user mode.
//!
//! [`Halt`] counts them; here they are kicked, and wait. Those that wait for a futex stay where they are: a thread that wakes
//! them without changing the futex expects to find them.
//!
//! Locks: `Standstill::halt`, a spinlock under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

use super::{
    halt::{
        Halt,
        Homecoming, //
    },
    party::Party,
    target::Failure,
    Process, //
};
use crate::{
    limits::PATIENCE_MS,
    sys::{
        self,
        wait::{
            sleep_ms,
            Deadline,
            Wait,
            WaitQueue, //
        }, //
    },
};
use core::sync::atomic::Ordering;
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::{
        Arc,
        SpinLock, //
    }, //
};

/// Milliseconds after which threads that have yet to come home are called again.
const CALL_MS: u32 = 200;

/// Milliseconds between two looks at threads that say nothing.
const LOOK_MS: u32 = 2;

/// Milliseconds for which quiescing waits for threads that are merely waiting for a CPU.
const RUNNABLE_MS: u32 = 5_000;

/// See the module.
#[pin_data]
pub(super) struct Standstill {
    #[pin]
    halt: SpinLock<Halt>,
    /// Those that stand are to follow somewhere.
    #[pin]
    party: SpinLock<Option<Arc<Party>>>,
    /// The thread that waits for the others to stand.
    #[pin]
    changes: WaitQueue,
    /// Threads that stand. Each change would wake all of them for nothing, and there may be thousands.
    #[pin]
    standing: WaitQueue,
}

impl Standstill {
    /// That of a process without threads.
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            halt <- new_spinlock!(Halt::default(), "Standstill::halt"),
            party <- new_spinlock!(None, "Standstill::party"),
            changes <- WaitQueue::new(c"Standstill::changes", static_lock_class!()),
            standing <- WaitQueue::new(c"Standstill::standing", static_lock_class!()),
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut Halt) -> T) -> T {
        let (result, lets_go) = {
            let mut halt = self.halt.lock();
            let result = change(&mut halt);
            (result, halt.lets_go())
        };
        self.changes.wake_all();
        if lets_go {
            self.standing.wake_all();
        }
        result
    }

    fn set_party(&self, party: Option<Arc<Party>>) -> Option<Arc<Party>> {
        let before = core::mem::replace(&mut *self.party.lock(), party);
        self.standing.wake_all();
        before
    }

    /// One more of those who stand together.
    pub(super) fn one_more(&self) {
        let _ = self.change(Halt::thread_begins);
    }

    /// One less.
    pub(super) fn one_less(&self) {
        let _ = self.change(Halt::thread_ends);
    }

    /// Begins to return, when they do not stand for anything else.
    pub(super) fn begin_return(&self) -> Result {
        self.changes.wait(Wait::Killable, Deadline::NEVER, || {
            self.halt.lock().begin_return()
        })
    }

    /// Whether all have to come home.
    pub(super) fn is_returning(&self) -> bool {
        self.halt.lock().is_returning()
    }

    /// One of them has come home with all that is its own, or cannot; waits for the others, and `call`s them now and then.
    /// [`Self::settle_home`] has to follow if it is the one that settles that.
    pub(super) fn come_home(&self, whole: bool, call: impl Fn()) -> Result<Homecoming> {
        // Others may have ended at home, and not there yet.
        self.begin_return()?;
        let (number, rank) = self.change(|halt| (halt.comes(whole), halt.arrived()));
        let mut becomes = None;
        let mut wait = Wait::Killable;
        loop {
            // Each call visits all threads, so later arrivals call less often.
            let factor = if wait == Wait::Killable { rank } else { 1 };
            let looks = Deadline::ms(CALL_MS.saturating_mul(factor));
            let changed = self.standing.wait(wait, looks, || {
                becomes = self.halt.lock().homecoming(number);
                becomes.is_some()
            });
            match (changed, becomes) {
                (Ok(()), Some(becomes)) => return Ok(becomes),
                (Err(error), _) if error != ETIMEDOUT => {
                    if self.halt.lock().withdraws(number) {
                        return Err(error);
                    }
                    // Exiting now would release locks in a copy that home has already fetched.
                    wait = Wait::Surely;
                }
                _ if wait == Wait::Surely => wait = Wait::Killable,
                // One may have been stopped after it was called.
                _ => call(),
            }
        }
    }

    /// Replaces [`Self::settle_home`] for a task that was killed while it settled the return.
    pub(super) fn resign(&self) {
        self.change(Halt::resigns);
    }

    /// All are home, or go on where they were.
    pub(super) fn settle_home(&self, home: bool) {
        if self.is_returning() {
            self.change(|halt| halt.settle(home));
        }
    }
}

/// A process whose threads stand, until this is dropped.
#[must_use = "the threads go on when this is dropped"]
pub(crate) struct Halted<'a> {
    process: &'a Process,
    number: u64,
}

impl Halted<'_> {
    /// Has the other threads follow, and waits until they are ready; returns their parts of the image. Whether they have left
    /// is decided by the party; they have not if this is dropped before.
    pub(crate) fn take_along(&self, party: &Arc<Party>) -> Result<KVec<KVVec<u8>>, Failure> {
        drop(self.process.standstill.set_party(Some(party.clone())));
        party.await_ready()
    }

    /// Like [`Self::gather`] for one of the threads. The timeout of `ms` starts again while other
    /// threads are runnable: on a loaded node they arrive late, but they do arrive.
    fn gather_others(&self, ms: u32, waiting_too: bool) -> Result {
        let limit = Deadline::ms(RUNNABLE_MS);
        let progresses = || sys::task::running_threads(&self.process.task()) > 1;
        loop {
            match self.gather(Deadline::ms(ms), waiting_too) {
                Err(error) if error == ETIMEDOUT && progresses() && !limit.is_over() => {}
                result => return result,
            }
        }
    }

    /// Waits until all threads stand. Those that wait for a futex do, if `waiting_too`.
    fn gather(&self, deadline: Deadline, waiting_too: bool) -> Result {
        let (standstill, number) = (&self.process.standstill, self.number);
        let task = self.process.task();
        loop {
            let halt = *standstill.halt.lock();
            let waiting = if waiting_too {
                sys::task::halted_threads(&task)
            } else {
                0
            };
            if halt.is_complete(number, waiting) {
                break;
            }
            if halt.is_over(number) {
                return Err(EAGAIN);
            }
            // Nobody tells that a thread has begun to wait for a futex.
            let look = deadline.min(Deadline::ms(LOOK_MS));
            let changed = standstill.changes.wait(Wait::Killable, look, || {
                let halt = standstill.halt.lock();
                halt.is_complete(number, waiting) || halt.is_over(number)
            });
            match changed {
                Err(error) if error != ETIMEDOUT || deadline.is_over() => return Err(error),
                _ => {}
            }
        }
        if sys::task::unknown_thread(&task).is_some() {
            return Err(EAGAIN);
        }
        Ok(())
    }
}

impl Drop for Halted<'_> {
    fn drop(&mut self) {
        if let Some(party) = self.process.standstill.set_party(None) {
            party.decide(false);
        }
        self.process.standstill.change(|halt| halt.end(self.number));
    }
}

impl Process {
    /// One more thread, which does not run yet, or of which openMosix has only just heard. Returns whether it has to be
    /// kicked.
    pub(crate) fn thread_begins(&self) -> bool {
        self.standstill.change(Halt::thread_begins)
    }

    /// One thread less; returns how many are left.
    pub(crate) fn thread_ends(&self) -> u32 {
        self.standstill.change(Halt::thread_ends)
    }

    /// How many threads it has.
    pub(crate) fn threads(&self) -> u32 {
        self.standstill.halt.lock().threads()
    }

    /// Waits until no thread has memory but those that are `standing`. One that has ended writes to it last of all, for those who
    /// wait for that (`pthread_join()`, robust futexes); a guest's may not have heard yet that it has ended at home.
    pub(crate) fn await_ended(&self, standing: impl Fn() -> u32) -> Result {
        let deadline = Deadline::ms(PATIENCE_MS);
        while sys::task::memory_users(&self.task()) > standing() {
            if deadline.is_over() {
                return Err(ETIMEDOUT);
            }
            sleep_ms(1)?;
        }
        Ok(())
    }

    fn begin_halt(&self) -> Result<Halted<'_>> {
        let number = self.standstill.halt.lock().begin().ok_or(EBUSY)?;
        let halted = Halted {
            process: self,
            number,
        };
        self.kicked.store(true, Ordering::Relaxed);
        sys::task::halt_threads(&self.task());
        Ok(halted)
    }

    /// Has all threads stand still: a process of which openMosix knows all threads, and which is at home.
    ///
    /// # Errors
    ///
    /// `EBUSY` if somebody else has them stand, `ETIMEDOUT` if one does not come in time: it may sleep for another one.
    /// `EAGAIN` if a thread is killed, or was born for which there was no memory here.
    #[cfg_attr(
        not(CONFIG_OPENMOSIX_FAULT_INJECTION),
        allow(dead_code, reason = "only tests use it")
    )]
    pub(crate) fn halt(&self, ms: u32) -> Result<Halted<'_>> {
        let halted = self.begin_halt()?;
        halted.gather(Deadline::ms(ms), true)?;
        Ok(halted)
    }

    /// The same for all but the current thread, and out of all calls. Errors are those of [`Self::halt`].
    pub(crate) fn halt_others(&self, ms: u32) -> Result<Halted<'_>> {
        let halted = self.begin_halt()?;
        let _ = self.standstill.change(Halt::stand);
        halted.gather_others(ms, true)?;
        // Nobody is left who could wake them before they wait again.
        sys::task::end_waits(&self.task());
        halted.gather_others(ms, false)?;
        Ok(halted)
    }

    /// Has all threads of a process that is away come home, if it has several.
    pub(crate) fn call_home(&self) {
        if self.threads() > 1 && !self.is_returning() && self.standstill.begin_return().is_ok() {
            sys::task::call_threads(&self.task());
        }
    }

    /// Whether all threads have to come home.
    pub(crate) fn is_returning(&self) -> bool {
        self.standstill.is_returning()
    }

    /// The current thread has come home with all but its memory, or cannot; waits for the others. [`Self::settle_home`] has to
    /// follow if it is the one that settles that.
    pub(crate) fn come_home(&self, whole: bool) -> Result<Homecoming> {
        self.standstill
            .come_home(whole, || sys::task::call_threads(&self.task()))
    }

    /// All threads are home, or go on where they were.
    pub(crate) fn settle_home(&self, home: bool) {
        self.standstill.settle_home(home);
    }

    /// Whether threads have to stand before they go to user mode.
    pub(crate) fn is_halting(&self) -> bool {
        self.standstill.halt.lock().is_due()
    }

    /// The current thread stands if it has to, until all may go on. If it can `follow` a party, it does that.
    pub(crate) fn stand<T>(&self, mut follow: impl FnMut(&Party) -> Option<T>) -> Option<T> {
        if !self.is_halting() {
            return None;
        }
        let standstill = &self.standstill;
        let number = standstill.change(Halt::stand)?;
        let over = || standstill.halt.lock().is_over(number);
        let leaves = || standstill.party.lock().is_some();
        let woken = standstill
            .standing
            .wait(Wait::Freezable, Deadline::NEVER, || over() || leaves());
        let party = standstill.party.lock().clone();
        if let Some(party) = party.filter(|_| woken.is_ok() && !over()) {
            if let Some(followed) = follow(&party) {
                return Some(followed);
            }
        }
        if standstill
            .standing
            .wait(Wait::Freezable, Deadline::NEVER, over)
            .is_err()
        {
            // It is killed, and goes to its end.
            standstill.change(|halt| halt.end(number));
        }
        None
    }
}
