// SPDX-License-Identifier: GPL-2.0-only

//! Lets home stop polling a thread that waits for a futex, until the thread reports its wake-up.

use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

const RUNNING: u32 = 0;
const WAITING: u32 = 1;
const PARKED: u32 = 2;

/// The state that a thread shares with the worker that answers home's polls.
pub(super) struct Parking(Atomic<u32>);

impl Parking {
    pub(super) fn new() -> Self {
        Self(Atomic::new(RUNNING))
    }

    /// Records that the thread begins a wait whose end it can report.
    pub(super) fn begin_wait(&self) {
        self.0.store(WAITING, Relaxed);
    }

    /// Returns whether the thread is in such a wait, and obliges it to report the end.
    pub(super) fn park(&self) -> bool {
        let before = self.0.cmpxchg(WAITING, PARKED, Relaxed);
        before.is_ok() || before == Err(PARKED)
    }

    /// Records the end of a wait. Returns whether the thread must report it.
    pub(super) fn end_wait(&self) -> bool {
        self.0.xchg(RUNNING, Relaxed) == PARKED
    }
}
