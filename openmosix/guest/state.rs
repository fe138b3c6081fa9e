// SPDX-License-Identifier: GPL-2.0-only

//! The state that only a guest's own task changes.

use super::clocks::HomeSecond;
use crate::{
    names::direct::DirectHints,
    sys::task::KickTime, //
};
use core::num::NonZeroI64;

/// Timer signals whose handlers may run back to back before the program gets a turn.
const MAX_TIMER_STREAK: u32 = 4;

/// The task-private state of a [`GuestThread`](super::thread::GuestThread).
#[derive(Clone, Copy, Default)]
pub(super) struct PrivateState {
    pub(super) pending: PendingWork,
    pub(super) vdso: VdsoDeferral,
    pub(super) timers: TimerStreak,
    pub(super) second: HomeSecond,
    pub(super) direct_hints: DirectHints,
    /// The results of `getpid()` and `gettid()`, once known.
    pub(super) pid: Option<NonZeroI64>,
    pub(super) tid: Option<NonZeroI64>,
    /// The last call was interrupted: its result is a restart code.
    pub(super) restarts: bool,
    /// Home's last reply reported neither a pending signal nor a timer that sends one.
    pub(super) quiet: bool,
    /// The local signal actions may differ from those at home.
    pub(super) stale_actions: bool,
    /// The task has killed itself: the process has migrated or exited, or home is lost.
    pub(super) exiting: bool,
}

/// Work to do before the task returns to user mode.
#[derive(Clone, Copy, Default)]
pub(super) struct PendingWork {
    /// `GuestThread::signals` is not empty. Every system call checks this, and spares that mutex.
    pub(super) signals: bool,
    /// Home has recalled the process. Queued signals are delivered first.
    pub(super) recall: bool,
    /// Home has requested a pause. Queued signals are delivered first.
    pub(super) pause: bool,
    /// The signal mask has changed, and must be reported to home.
    pub(super) report_mask: bool,
    /// The program has faulted on [home-resident memory](super::shmem).
    pub(super) home_shmem_fault: bool,
    /// The program has executed an instruction that this processor lacks.
    pub(super) invalid_opcode: bool,
}

/// The deferral of signals and recalls while the program is inside a vDSO function.
#[derive(Clone, Copy, Default)]
pub(super) struct VdsoDeferral {
    /// The number of consecutive deferrals.
    pub(super) count: u32,
    /// The end of the latest deferral.
    pub(super) until: Option<KickTime>,
}

impl VdsoDeferral {
    /// Returns whether a deferral is in effect. Without this check, a series of messages from home
    /// could keep the program from ever reaching user mode.
    pub(super) fn is_active(&self) -> bool {
        self.until.is_some_and(KickTime::is_ahead)
    }
}

/// Keeps a timer that is faster than a round trip from starving the program.
#[derive(Clone, Copy, Default)]
pub(super) enum TimerStreak {
    /// The last handler was not followed by a timer signal.
    #[default]
    None,
    /// This many handlers in a row have returned only to find another timer signal.
    Count(u32),
    /// The program has a turn. The turn lasts until the next signal is delivered, so that the
    /// nested handlers of several timers can all return.
    ProgramTurn,
}

impl TimerStreak {
    /// Returns whether the program is to run before home is asked for more signals.
    pub(super) fn is_turn_due(self) -> bool {
        matches!(self, Self::Count(MAX_TIMER_STREAK..) | Self::ProgramTurn)
    }

    /// Records a pause. `continues` is true if a handler has returned to another timer signal.
    pub(super) fn record_pause(&mut self, continues: bool) {
        *self = match *self {
            Self::None if continues => Self::Count(1),
            Self::Count(count) if continues => Self::Count(count.saturating_add(1)),
            _ => Self::None,
        };
    }

    /// Ends the program's turn, if it has one.
    pub(super) fn end_turn(&mut self) {
        if matches!(self, Self::ProgramTurn) {
            *self = Self::None;
        }
    }
}
