// SPDX-License-Identifier: GPL-2.0-only

//! The guest's half of the dialogue.
//!
//! Messages from home, and events on the guest's node, add [`PendingWork`]. The guest does it
//! before it lets the program run again, in the order of [`GuestDialogue::next`].

use super::FrameUse;
use crate::wire::Kind;
use core::mem::take;

/// Timer signals whose handlers may run back to back before the program gets a turn.
const MAX_TIMER_STREAK: u32 = 4;

/// The frame that the guest's receive loop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GuestWait {
    /// Nothing: the loop handles the frames that have arrived.
    Nothing,
    /// The reply to the request with this sequence number.
    Reply(u64),
    /// The answer to `Paused`.
    Resume,
    /// The answer to `Quiesced`, or a request for the memory.
    Verdict,
    /// A `Kill` among the frames that remain in a closed connection.
    Kill,
}

impl GuestWait {
    /// Returns what the guest does with a frame that has this kind and sequence number.
    pub fn use_of(self, kind: Kind, seq: u64) -> FrameUse {
        match (self, kind) {
            (Self::Reply(awaited), _) if seq == awaited => FrameUse::End,
            (Self::Resume, Kind::Resume | Kind::Recall) => FrameUse::End,
            (Self::Verdict, Kind::Commit | Kind::Abort) => FrameUse::End,
            (Self::Verdict, Kind::MemoryRequest | Kind::Lend | Kind::Kill) => FrameUse::End,
            // Home sent these before it received `Paused` or `Quiesced`.
            (Self::Resume, Kind::Pause) | (Self::Verdict, Kind::Recall) => FrameUse::Ignore,
            // In a wait for the verdict, a signal is waiting at home in case the thread stays.
            (Self::Verdict, Kind::Pause) | (_, Kind::Kill) => FrameUse::Handle,
            (Self::Verdict, _) => FrameUse::Refuse,
            (Self::Kill, _) | (_, Kind::Resume) => FrameUse::Ignore,
            (_, Kind::Signal | Kind::Stale | Kind::Pause | Kind::Recall) => FrameUse::Handle,
            _ => FrameUse::Refuse,
        }
    }
}

/// Work that precedes the program, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingWork {
    /// The program has faulted on memory that stays at home.
    HomeMemory,
    /// The program has executed an instruction that this processor lacks.
    InvalidOpcode,
    /// Messages from home may have arrived.
    Messages,
    /// Signals from home are queued for delivery.
    Signals,
    /// Home has requested a pause.
    Pause,
    /// A handler has returned, and home lacks the signal mask.
    Mask,
    /// Home has recalled the process.
    Recall,
}

/// The place at which the program will continue.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgramPlace {
    /// Inside a vDSO function. A migration, also one in a signal handler, would let that function
    /// continue with a partial reading of this node's clock.
    pub in_vdso: bool,
    /// At a futex wait that a migration has interrupted.
    pub awaits_futex: bool,
}

/// The kernel's next action for a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuestStep {
    /// Continue the program.
    Run,
    /// Continue the program briefly, and then look at its place again.
    RunBriefly,
    /// Let the return to user mode restart the interrupted call.
    Restart,
    /// Pass through [`GuestDialogue::next`] before user mode.
    Revisit,
    /// Handle the messages that have arrived.
    Poll,
    /// Set up the frame of the next signal. The task then passes through [`GuestDialogue::next`].
    Deliver,
    /// Send the signal mask without waiting for an answer.
    ReportMask,
    /// Send `Paused`, and wait for the answer. `for_mask` means that a handler has returned.
    Pause { for_mask: bool },
    /// Obey a recall. If the process stays and the call `restarts`, restart it here.
    Leave { restarts: bool },
    /// Complete the instruction of [`PendingWork::HomeMemory`], or return home for it.
    AccessHome,
    /// Return home for [`PendingWork::InvalidOpcode`].
    ReturnHome,
}

impl GuestStep {
    /// Returns whether the step ends a pass through [`GuestDialogue::next`].
    pub fn is_last(self) -> bool {
        !matches!(self, Self::Poll | Self::ReportMask | Self::Pause { .. })
    }
}

/// The next action for a futex wait that a message from home has interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FutexStep {
    /// End the call for a signal handler.
    Interrupt,
    /// End the call for a migration, after which it is restarted.
    Leave,
    /// Wait again.
    Wait,
}

/// The state of a guest's thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct GuestDialogue {
    /// One bit for each [`PendingWork`].
    pending: u8,
    /// The current call has been interrupted: its result is a restart code.
    restarts: bool,
    timers: TimerStreak,
}

impl GuestDialogue {
    /// Marks `work` as pending.
    pub fn add(&mut self, work: PendingWork) {
        self.pending |= 1 << work as u8;
    }

    /// Returns whether `work` is pending.
    pub fn has(&self, work: PendingWork) -> bool {
        self.pending & 1 << work as u8 != 0
    }

    fn take(&mut self, work: PendingWork) -> bool {
        let had = self.has(work);
        self.pending &= !(1 << work as u8);
        had
    }

    /// Returns whether a signal or a recall, which was put off in the vDSO, precedes the program's
    /// next call.
    pub fn is_overdue(&self) -> bool {
        self.has(PendingWork::Signals) || self.has(PendingWork::Recall)
    }

    /// Returns the step that follows a reply, whose signals have been queued.
    pub fn after_reply(&mut self, restarts: bool, recalls: bool) -> GuestStep {
        self.restarts = restarts;
        if recalls {
            // The process leaves only after the local part of the call has completed.
            self.add(PendingWork::Recall);
            GuestStep::Run
        } else if self.has(PendingWork::Signals) {
            GuestStep::Deliver
        } else if restarts {
            GuestStep::Restart
        } else {
            GuestStep::Run
        }
    }

    /// Returns the step that follows a completed call. A signal that `awaits_frame` has been
    /// delivered already, and gets its frame on this node.
    ///
    /// A recalled process leaves with the raw result, because home holds the signal that may have
    /// interrupted the call.
    pub fn after_call(&mut self, awaits_frame: bool) -> GuestStep {
        let restarts = take(&mut self.restarts);
        if awaits_frame {
            GuestStep::Revisit
        } else if self.has(PendingWork::Signals) {
            GuestStep::Deliver
        } else if self.take(PendingWork::Recall) {
            GuestStep::Leave { restarts }
        } else {
            GuestStep::Run
        }
    }

    /// Returns the next step on the way to user mode. The caller adds [`PendingWork::Messages`]
    /// first, and asks again until a step [is the last](GuestStep::is_last).
    pub fn next(&mut self, place: ProgramPlace) -> GuestStep {
        if self.take(PendingWork::HomeMemory) {
            return GuestStep::AccessHome;
        }
        if self.take(PendingWork::InvalidOpcode) {
            return GuestStep::ReturnHome;
        }
        if self.take(PendingWork::Messages) {
            // A signal must interrupt a restarted futex wait, not precede it. That call polls.
            let is_due = self.is_overdue() || self.has(PendingWork::Pause);
            return match place.awaits_futex && !is_due {
                true => GuestStep::Run,
                false => GuestStep::Poll,
            };
        }
        if !self.has(PendingWork::Signals) {
            let (pause, for_mask) = (self.take(PendingWork::Pause), self.take(PendingWork::Mask));
            if for_mask && !pause && self.timers.is_turn_due() {
                // The timer is faster than a round trip. Let the program run; home interrupts it
                // for the next signal.
                self.timers = TimerStreak::ProgramTurn;
                return GuestStep::ReportMask;
            }
            if pause || for_mask {
                // Signals that the new mask unblocks are delivered before the program continues.
                return GuestStep::Pause { for_mask };
            }
        }
        if !self.is_overdue() {
            GuestStep::Run
        } else if place.in_vdso {
            GuestStep::RunBriefly
        } else {
            self.after_call(false)
        }
    }

    /// Returns whether a thread whose futex wait has been interrupted has to pause first.
    pub fn take_pause(&mut self) -> bool {
        self.take(PendingWork::Pause)
    }

    /// Returns the next step for that wait.
    pub fn next_in_futex(&mut self) -> FutexStep {
        self.restarts = self.is_overdue();
        match (self.has(PendingWork::Signals), self.restarts) {
            (true, _) => FutexStep::Interrupt,
            (false, true) => FutexStep::Leave,
            (false, false) => FutexStep::Wait,
        }
    }

    /// Records the end of a pause. `continues` means that a handler has returned only to find
    /// another timer signal.
    pub fn end_pause(&mut self, continues: bool) {
        self.timers.record_pause(continues);
    }

    /// Records the delivery of a signal, after which the queue `has_more`.
    pub fn end_delivery(&mut self, has_more: bool) {
        if !has_more {
            self.take(PendingWork::Signals);
        }
        self.timers.end_turn();
    }
}

/// Keeps a timer that is faster than a round trip from starving the program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum TimerStreak {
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
    fn is_turn_due(self) -> bool {
        matches!(self, Self::Count(MAX_TIMER_STREAK..) | Self::ProgramTurn)
    }

    /// Records a pause. `continues` is true if a handler has returned to another timer signal.
    fn record_pause(&mut self, continues: bool) {
        *self = match *self {
            Self::None if continues => Self::Count(1),
            Self::Count(count) if continues => Self::Count(count.saturating_add(1)),
            _ => Self::None,
        };
    }

    /// Ends the program's turn, if it has one.
    fn end_turn(&mut self) {
        if matches!(self, Self::ProgramTurn) {
            *self = Self::None;
        }
    }
}
