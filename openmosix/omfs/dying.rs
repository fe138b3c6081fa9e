// SPDX-License-Identifier: GPL-2.0-only

//! The limits on the waits of a task that has been killed or is exiting.

use crate::sys::{
    machine::now_ms,
    monitor::Monitor,
    task,
    wait::{
        fatal_signal_pending,
        Deadline,
        Wait, //
    },
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Relaxed, //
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

impl<T: Unpin> Monitor<T> {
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
