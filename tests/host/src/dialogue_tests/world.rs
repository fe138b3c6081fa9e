// SPDX-License-Identifier: GPL-2.0-only

//! The state of both nodes, the events that may happen to them, and the rules that must hold.

use super::{
    home::Home,
    node::{Node, Registers},
};
use crate::{
    dialogue::deputy::{CallEnd, RecallReason},
    wire::Kind,
};

/// The number of events of each kind that may still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) calls: u8,
    pub(super) signals: u8,
    pub(super) recalls: u8,
    pub(super) file_events: u8,
    /// Interruptions of a call at home that have no cause by the time the deputy looks.
    pub(super) kicks: u8,
    pub(super) vdso_visits: u8,
}

/// A mistake in the code around the state machines, which the search must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Defect {
    NoWaitAfterAbort,
    NoRestartAfterAbort,
    SignalsDroppedWithPauses,
    NoWakeUpForFrames,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Violation {
    /// A side has refused a frame of its correct peer.
    Refusal,
    /// A handler has run between the interruption of a call and its restart. A program that waits
    /// for the signal in that call would wait forever.
    HandlerBeforeRestart,
    RestartCodeInProgram,
    /// A signal has vanished, or has been duplicated.
    SignalLost,
    /// The guest has continued without the invalidation for an earlier change of a file.
    StalePage,
    /// A recall that only home satisfies has left other destinations open.
    WrongDestination,
    /// Work is pending, and only a timeout or an unrelated event would start it.
    Stall,
}

/// The behaviour of a call at home.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum CallKind {
    Quick,
    /// Ends only if it is interrupted, like `pause()`.
    Blocking,
    /// Runs only after a return home.
    NeedsHome,
    /// Is declined once, like an offered write.
    Offered,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Frame {
    Call(CallKind),
    Paused,
    Quiesced(Registers),
    Reply(CallEnd),
    Declined,
    Signal,
    Stale,
    Pause,
    Resume,
    Recall,
    Abort,
}

impl Frame {
    pub(super) fn kind(self) -> Kind {
        match self {
            Self::Call(_) => Kind::Call,
            Self::Paused => Kind::Paused,
            Self::Quiesced(..) => Kind::Quiesced,
            Self::Reply(_) => Kind::Reply,
            Self::Declined => Kind::Declined,
            Self::Signal => Kind::Signal,
            Self::Stale => Kind::Stale,
            Self::Pause => Kind::Pause,
            Self::Resume => Kind::Resume,
            Self::Recall => Kind::Recall,
            Self::Abort => Kind::Abort,
        }
    }
}

/// Frames in the order of their sending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Queue([Option<Frame>; 8]);

impl Queue {
    pub(super) fn push(&mut self, frame: Frame) {
        *self.0.iter_mut().find(|it| it.is_none()).unwrap() = Some(frame);
    }

    pub(super) fn pop(&mut self) -> Option<Frame> {
        let first = self.0[0].take();
        self.0.rotate_left(1);
        first
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Frame> + '_ {
        self.0.iter().flatten().copied()
    }
}

/// An event at home that neither side controls.
#[derive(Clone, Copy)]
pub(super) enum HomeEvent {
    Signal,
    FileChange,
    Recall(RecallReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub(super) home: Home,
    pub(super) node: Node,
    pub(super) to_home: Queue,
    /// Frames that have not reached the guest's socket yet.
    pub(super) to_guest: Queue,
    pub(super) budget: Budget,
    /// The signals that have been sent to the process, and whose handlers have not started.
    pub(super) unhandled: u8,
    /// The process has returned home, which ends the dialogue.
    pub(super) is_over: bool,
    pub(super) defect: Option<Defect>,
    pub(super) broken: Option<Violation>,
}

impl World {
    pub(super) fn new(budget: Budget, defect: Option<Defect>) -> Self {
        Self {
            home: Home::default(),
            node: Node::default(),
            to_home: Queue::default(),
            to_guest: Queue::default(),
            budget,
            unhandled: 0,
            is_over: false,
            defect,
            broken: None,
        }
    }

    pub(super) fn require(&mut self, holds: bool, violation: Violation) {
        self.broken = self.broken.or((!holds).then_some(violation));
    }

    /// Returns a copy after `change`.
    pub(super) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Returns the events that the budget allows.
    pub(super) fn home_events(&self) -> Vec<HomeEvent> {
        use RecallReason::*;

        let mut events = vec![];
        events.extend((self.budget.signals > 0).then_some(HomeEvent::Signal));
        events.extend((self.budget.file_events > 0).then_some(HomeEvent::FileChange));
        if self.budget.recalls > 0 && self.home.recall.is_none() {
            events.extend([Request, Group, Inspection].map(HomeEvent::Recall));
        }
        events
    }

    pub(super) fn apply(&mut self, event: HomeEvent) {
        match event {
            HomeEvent::Signal => {
                self.budget.signals -= 1;
                self.home.signals += 1;
                self.unhandled += 1;
            }
            HomeEvent::FileChange => {
                self.budget.file_events -= 1;
                self.home.has_file_event = true;
            }
            HomeEvent::Recall(reason) => {
                self.budget.recalls -= 1;
                self.home.recall = Some(reason);
            }
        }
    }

    /// Returns the steps that the two kernels and the network make without any further event.
    fn forced_steps(self) -> Vec<Self> {
        [self.deputy_steps(), self.guest_steps()].concat()
    }

    pub(super) fn successors(self) -> Vec<Self> {
        if self.is_over {
            return vec![];
        }
        let events = self.home_events().into_iter();
        let events = events
            .map(|event| self.with(|world| world.apply(event)))
            .collect();
        [
            self.forced_steps(),
            self.kicks(),
            self.program_steps(),
            events,
        ]
        .concat()
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        let frames = self.to_guest.iter().chain(self.node.frames());
        let in_flight = frames.filter(|frame| *frame == Frame::Signal).count() as u8;
        let is_at_rest = || self.home.is_at_rest() && self.node.is_at_rest(self.home.is_blocked);
        if self.broken.is_some() {
            self.broken
        } else if self.home.signals + in_flight + self.node.signals() != self.unhandled {
            Some(Violation::SignalLost)
        } else if !self.is_over && !is_at_rest() && self.forced_steps().is_empty() {
            Some(Violation::Stall)
        } else {
            None
        }
    }
}
