// SPDX-License-Identifier: GPL-2.0-only

//! A [`Barrier`] at which tasks can sleep.
//!
//! Locks: `Rendezvous::barrier` is a leaf spinlock.

use crate::{
    barrier::{
        Barrier,
        Round,
        RoundKind,
        Vote, //
    },
    sys::wait::{
        Deadline,
        Wait,
        WaitQueue, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::SpinLock, //
};

/// Milliseconds after which the first arrival kicks the missing members again.
const REMIND_MS: u32 = 200;

/// Milliseconds between counts of the blocked members.
const POLL_MS: u32 = 2;

/// Returns the multiple of [`REMIND_MS`] after which the latest arrival kicks the others. A kick
/// visits all members, and all kicks together visit at most 500 or so in a second.
fn reminder_pace(barrier: &Barrier) -> u32 {
    let rank = barrier.arrived().max(1);
    let crowd = 1 + barrier.members() / 64;
    rank.saturating_mul(rank).saturating_mul(crowd)
}

/// The end of a member's wait.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    /// The caller has closed the round with this vote, and must decide it.
    Coordinate(Vote),
    /// The round has passed (true) or failed.
    Decided(bool),
}

/// See the module documentation.
#[pin_data]
pub(crate) struct Rendezvous {
    #[pin]
    barrier: SpinLock<Barrier>,
    /// Tasks that are woken by every change.
    #[pin]
    observers: WaitQueue,
    /// Members that have arrived. There may be thousands, so they are woken only when needed.
    #[pin]
    members: WaitQueue,
}

impl Rendezvous {
    /// Creates a barrier without members.
    pub(crate) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            barrier <- new_spinlock!(Barrier::default(), "Rendezvous::barrier"),
            observers <- WaitQueue::new(c"Rendezvous::observers", static_lock_class!()),
            members <- WaitQueue::new(c"Rendezvous::members", static_lock_class!()),
        })
    }

    /// Returns a snapshot of the barrier.
    pub(crate) fn get(&self) -> Barrier {
        *self.barrier.lock()
    }

    /// Changes the barrier, and wakes the tasks that the change concerns.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Barrier) -> T) -> T {
        let (result, wakes_members) = {
            let mut barrier = self.barrier.lock();
            let before = *barrier;
            (change(&mut barrier), barrier.wakes_members(&before))
        };
        self.observers.wake_all();
        if wakes_members {
            self.members.wake_all();
        }
        result
    }

    /// Sleeps until `done` returns true. The condition is checked after each [`Self::update`].
    pub(super) fn observe(&self, deadline: Deadline, done: impl FnMut() -> bool) -> Result {
        self.observers.wait(Wait::Freezable, deadline, done)
    }

    /// Returns the recall round in progress, or opens one and calls `kick`. Waits for the end of a
    /// round of another kind.
    pub(super) fn recall(&self, kick: impl Fn()) -> Result<Round> {
        let (mut round, mut opened) = (None, false);
        self.observers.wait(Wait::Killable, Deadline::NEVER, || {
            let mut barrier = self.barrier.lock();
            opened = barrier.open(RoundKind::Recall).is_some() && barrier.members() > 1;
            round = barrier.current(RoundKind::Recall);
            round.is_some()
        })?;
        if opened {
            kick();
        }
        round.ok_or(EINTR)
    }

    /// Waits until every member has arrived or is counted by `blocked`. Nothing reports that a
    /// member blocks, so this polls.
    ///
    /// # Errors
    ///
    /// `EAGAIN` if `cancelled` returns true, `ETIMEDOUT`, or `EINTR` for a fatal signal.
    pub(crate) fn await_members(
        &self,
        deadline: Deadline,
        blocked: impl Fn() -> u32,
        cancelled: impl Fn() -> bool,
    ) -> Result {
        // Arrivals are counted first, so that no member is counted twice.
        while !self.get().is_complete(blocked()) {
            if cancelled() {
                return Err(EAGAIN);
            }
            let poll = deadline.min(Deadline::ms(POLL_MS));
            let arrived = || self.get().is_complete(0);
            match self.observers.wait(Wait::Killable, poll, arrived) {
                Err(error) if error != ETIMEDOUT || deadline.is_over() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Arrives in a round that a fixed task coordinates, and returns whether the round passed.
    /// A member that is killed before the round is closed aborts it.
    pub(crate) fn follow(&self, round: Round, vote: Vote) -> bool {
        let verdict = self.arrive_and_wait(round, vote, Wait::Freezable, Deadline::NEVER, None);
        if verdict.is_err() {
            self.update(|barrier| barrier.abort(round));
        }
        matches!(verdict, Ok(Verdict::Decided(true)))
    }

    /// Arrives in a round that the last arrival coordinates. `kick` is called periodically while
    /// members are missing: job control may have stopped one after it was kicked.
    ///
    /// # Errors
    ///
    /// `ETIMEDOUT`, or `EINTR` for a fatal signal. The member has then withdrawn.
    pub(super) fn meet(
        &self,
        round: Round,
        vote: Vote,
        wait: Wait,
        deadline: Deadline,
        kick: &dyn Fn(),
    ) -> Result<Verdict> {
        self.arrive_and_wait(round, vote, wait, deadline, Some(kick))
    }

    fn arrive_and_wait(
        &self,
        round: Round,
        vote: Vote,
        wait: Wait,
        mut deadline: Deadline,
        kick: Option<&dyn Fn()>,
    ) -> Result<Verdict> {
        let (counted, pace) = {
            let mut barrier = self.barrier.lock();
            (barrier.arrive(round, vote), reminder_pace(&barrier))
        };
        self.observers.wake_all();
        let poll = || {
            let mut barrier = self.barrier.lock();
            let closed = kick.filter(|_| counted).and_then(|_| barrier.close(round));
            let outcome = barrier.outcome(round).map(|passed| passed && counted);
            closed
                .map(Verdict::Coordinate)
                .or(outcome.map(Verdict::Decided))
        };
        let mut mode = wait;
        loop {
            let factor = if mode == wait { pace } else { 1 };
            let slice = deadline.min(Deadline::ms(REMIND_MS.saturating_mul(factor)));
            let mut verdict = None;
            let woken = self.members.wait(mode, slice, || {
                verdict = poll();
                verdict.is_some()
            });
            match (verdict, woken) {
                (Some(verdict), _) => return Ok(verdict),
                (None, Err(error)) if error != ETIMEDOUT || deadline.is_over() => {
                    if !counted || self.barrier.lock().withdraw(round) {
                        return Err(error);
                    }
                    // An exit would now release locks in memory that has already been copied.
                    (mode, deadline) = (Wait::Uninterruptible, Deadline::NEVER);
                }
                _ if mode != wait => mode = wait,
                _ => {
                    if let Some(kick) = kick.filter(|_| self.get().is_gathering(round)) {
                        kick();
                    }
                }
            }
        }
    }
}
