// SPDX-License-Identifier: GPL-2.0-only

//! The guest's steps, in place of `guest/` and of the kernel's return to user mode.

use super::world::{CallKind, Defect, Frame, Queue, Violation, World};
use crate::dialogue::{
    FrameUse,
    deputy::CallEnd,
    guest::{GuestDialogue, GuestStep, GuestWait, PendingWork, ProgramPlace},
};
use std::mem::take;

/// The sequence number of every call.
const SEQ: u64 = 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Registers {
    /// The program is between calls.
    #[default]
    Computing,
    InVdso,
    /// The call has ended with a restart code.
    Interrupted(CallKind),
    /// The program is about to repeat a call that was interrupted.
    Rewound(CallKind),
}

impl Registers {
    pub(super) fn is_interrupted(self) -> bool {
        matches!(self, Self::Interrupted(_))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Activity {
    /// In user mode, or on the way there if a flag is set.
    #[default]
    Running,
    /// In the loop over [`GuestDialogue::next`].
    Resuming,
    Calling(CallKind),
    Paused,
    Quiesced {
        restarts: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    dialogue: GuestDialogue,
    activity: Activity,
    registers: Registers,
    /// Frames in the socket.
    arrived: Queue,
    /// Events that have arrived during a call.
    deferred: Queue,
    /// Signals that wait for their delivery, and the one that waits for its frame.
    queued: u8,
    awaits_frame: bool,
    handlers: u8,
    /// `TIF_NOTIFY_SIGNAL` and `TIF_NOTIFY_RESUME`.
    raised_restart: bool,
    raised_resume: bool,
}

impl Node {
    /// Returns a new guest.
    pub(super) fn arrived(registers: Registers, is_signalled: bool) -> Self {
        let mut node = Self {
            registers,
            raised_restart: registers.is_interrupted(),
            raised_resume: true,
            ..Self::default()
        };
        if is_signalled {
            node.dialogue.add(PendingWork::Pause);
        }
        node
    }

    pub(super) fn frames(&self) -> impl Iterator<Item = Frame> + '_ {
        self.arrived.iter().chain(self.deferred.iter())
    }

    pub(super) fn signals(&self) -> u8 {
        self.queued + u8::from(self.awaits_frame)
    }

    /// Returns whether the program computes, or sleeps in a call that `is_blocked`.
    pub(super) fn is_at_rest(&self, is_blocked: bool) -> bool {
        let pending = [
            PendingWork::Signals,
            PendingWork::Pause,
            PendingWork::Mask,
            PendingWork::Recall,
        ];
        let is_free = self.activity == Activity::Running && self.frames().next().is_none();
        (is_free || is_blocked) && !pending.iter().any(|work| self.dialogue.has(*work))
    }

    fn is_in_user_mode(&self) -> bool {
        let has_work = self.raised_restart || self.raised_resume || self.awaits_frame;
        self.activity == Activity::Running && !has_work
    }

    fn handle_event(&mut self, frame: Frame) {
        match frame {
            Frame::Signal => {
                self.queued += 1;
                self.dialogue.add(PendingWork::Signals);
            }
            Frame::Pause => self.dialogue.add(PendingWork::Pause),
            Frame::Recall => self.dialogue.add(PendingWork::Recall),
            _ => {}
        }
    }
}

impl World {
    /// Receives the frames that have arrived, and returns the one that ends `wait`.
    fn receive_frames(&mut self, wait: GuestWait) -> Option<Frame> {
        while let Some(frame) = self.node.arrived.pop() {
            let is_answer = matches!(frame, Frame::Reply(_) | Frame::Declined);
            match wait.use_of(frame.kind(), if is_answer { SEQ } else { 0 }) {
                FrameUse::Handle if wait == GuestWait::Reply(SEQ) => self.node.deferred.push(frame),
                FrameUse::Handle => self.node.handle_event(frame),
                FrameUse::Ignore => {}
                FrameUse::End => return Some(frame),
                FrameUse::Refuse => self.require(false, Violation::Refusal),
            }
        }
        None
    }

    fn take_step(&mut self, step: GuestStep) {
        let node = &mut self.node;
        match step {
            GuestStep::Run | GuestStep::ReportMask => {}
            GuestStep::RunBriefly => {
                (node.registers, node.raised_resume) = (Registers::Computing, true)
            }
            GuestStep::Restart => node.raised_restart = true,
            GuestStep::Revisit => node.raised_resume = true,
            GuestStep::Poll => assert_eq!(self.receive_frames(GuestWait::Nothing), None),
            GuestStep::Deliver if node.awaits_frame => node.raised_resume = true,
            GuestStep::Deliver => {
                node.queued -= 1;
                node.dialogue.end_delivery(node.queued > 0);
                (node.awaits_frame, node.raised_restart, node.raised_resume) = (true, true, true);
            }
            GuestStep::Pause { .. } => {
                node.activity = Activity::Paused;
                self.to_home.push(Frame::Paused);
            }
            GuestStep::Leave { restarts } => {
                node.activity = Activity::Quiesced { restarts };
                self.to_home.push(Frame::Quiesced(node.registers));
            }
            GuestStep::AccessHome | GuestStep::ReturnHome => panic!("the program does not fault"),
        }
    }

    fn enter_call(&mut self, kind: CallKind) {
        if self.node.dialogue.is_overdue() {
            self.node.raised_resume = true;
        } else {
            (self.node.activity, self.node.registers) =
                (Activity::Calling(kind), Registers::Computing);
            self.to_home.push(Frame::Call(kind));
        }
    }

    fn end_call(&mut self, kind: CallKind, end: CallEnd) {
        let node = &mut self.node;
        node.activity = Activity::Running;
        if end.restarts {
            node.registers = Registers::Interrupted(kind);
        }
        while let Some(event) = node.deferred.pop() {
            // The reply satisfies earlier pause requests.
            if event != Frame::Pause && self.defect != Some(Defect::SignalsDroppedWithPauses) {
                node.handle_event(event);
            }
        }
        let step = node.dialogue.after_reply(end.restarts, end.leaves);
        self.take_step(step);
        let awaits_frame = self.node.awaits_frame;
        let step = self.node.dialogue.after_call(awaits_frame);
        self.take_step(step);
    }

    /// Makes one pass of the kernel's loop before user mode.
    fn exit_to_user_mode(&mut self) {
        let node = &mut self.node;
        if take(&mut node.awaits_frame) {
            let is_late = node.registers == Registers::Rewound(CallKind::Blocking);
            (node.registers, node.raised_restart) = (Registers::Computing, false);
            node.handlers += 1;
            self.unhandled -= 1;
            self.require(!is_late, Violation::HandlerBeforeRestart);
        } else if take(&mut node.raised_restart) {
            if let Registers::Interrupted(kind) = node.registers {
                node.registers = Registers::Rewound(kind);
            }
        } else if take(&mut node.raised_resume) {
            node.dialogue.add(PendingWork::Messages);
            node.activity = Activity::Resuming;
        }
    }

    fn step(&mut self) {
        match (self.node.activity, self.node.registers) {
            (Activity::Running, _) if !self.node.is_in_user_mode() => self.exit_to_user_mode(),
            (Activity::Running, Registers::Rewound(kind)) => self.enter_call(kind),
            (Activity::Running, registers) => {
                self.require(!registers.is_interrupted(), Violation::RestartCodeInProgram);
            }
            (Activity::Resuming, registers) => {
                let in_vdso = registers == Registers::InVdso;
                let step = self.node.dialogue.next(ProgramPlace {
                    in_vdso,
                    awaits_futex: false,
                });
                if step.is_last() {
                    self.node.activity = Activity::Running;
                }
                self.take_step(step);
            }
            (Activity::Calling(kind), _) => match self.receive_frames(GuestWait::Reply(SEQ)) {
                Some(Frame::Reply(end)) => self.end_call(kind, end),
                Some(_) => {
                    self.node.activity = Activity::Calling(CallKind::Blocking);
                    self.to_home.push(Frame::Call(CallKind::Blocking));
                }
                None => {}
            },
            (Activity::Paused, _) => {
                if let Some(answer) = self.receive_frames(GuestWait::Resume) {
                    self.node.handle_event(answer);
                    self.node.dialogue.end_pause(false);
                    self.node.activity = Activity::Resuming;
                }
            }
            (Activity::Quiesced { restarts }, _) => {
                if self.receive_frames(GuestWait::Verdict).is_some() {
                    self.node.activity = Activity::Running;
                    self.node.raised_restart |=
                        restarts && self.defect != Some(Defect::NoRestartAfterAbort);
                }
            }
        }
    }

    /// Returns the guest's next step, and the arrival of the next frame.
    pub(super) fn guest_steps(self) -> Vec<Self> {
        let arrival = self.with(|world| {
            if let Some(frame) = world.to_guest.pop() {
                world.node.arrived.push(frame);
                world.node.raised_resume |= world.defect != Some(Defect::NoWakeUpForFrames);
            }
        });
        let steps = [self.with(Self::step), arrival];
        steps.into_iter().filter(|next| *next != self).collect()
    }

    /// Returns what the program may choose to do.
    pub(super) fn program_steps(self) -> Vec<Self> {
        use CallKind::*;

        let mut steps = vec![];
        if !self.node.is_in_user_mode() {
            return steps;
        }
        match self.node.registers {
            Registers::InVdso => {
                steps.push(self.with(|it| it.node.registers = Registers::Computing))
            }
            Registers::Computing => {
                let calls = [Quick, Blocking, NeedsHome, Offered].into_iter();
                steps.extend(calls.filter(|_| self.budget.calls > 0).map(|kind| {
                    self.with(|world| {
                        world.budget.calls -= 1;
                        world.enter_call(kind);
                    })
                }));
                steps.extend((self.budget.vdso_visits > 0).then(|| {
                    self.with(|world| {
                        world.budget.vdso_visits -= 1;
                        world.node.registers = Registers::InVdso;
                    })
                }));
                // `rt_sigreturn()`.
                steps.extend((self.node.handlers > 0).then(|| {
                    self.with(|world| {
                        world.node.handlers -= 1;
                        world.node.dialogue.add(PendingWork::Mask);
                        world.node.raised_resume = true;
                    })
                }));
            }
            Registers::Interrupted(_) | Registers::Rewound(_) => {}
        }
        steps
    }
}
