// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's steps, in place of `deputy/serve.rs`, `deputy/execute.rs` and `migrate/recall.rs`.

use super::{
    node::{Node, Registers},
    world::{CallKind, Defect, Frame, HomeEvent, Violation, World},
};
use crate::dialogue::{
    FrameUse,
    deputy::{DeputyDialogue, DeputyWait, EventDelivery, PauseEnd, RecallReason, StoppedGuest},
};

const RESTART: i64 = -512;

/// The most methods of [`StoppedGuest`] that one decision calls.
const MAX_QUERIES: u8 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Home {
    dialogue: DeputyDialogue,
    /// The deputy sleeps in a call.
    pub(super) is_blocked: bool,
    pub(super) signals: u8,
    pub(super) recall: Option<RecallReason>,
    pub(super) has_file_event: bool,
    /// The guest has been recalled for a call.
    must_return: bool,
}

impl Home {
    fn has_work(&self) -> bool {
        self.signals > 0 || self.recall.is_some()
    }

    /// Returns whether the deputy has nothing to do.
    pub(super) fn is_at_rest(&self) -> bool {
        let is_idle = !self.has_file_event && self.dialogue.wait() == DeputyWait::Anything;
        !self.has_work() && (self.is_blocked || is_idle)
    }
}

/// A stopped guest, with an event that happens just before one of the deputy's queries.
struct Stopped {
    world: World,
    event: Option<(u8, HomeEvent)>,
    /// A file has changed before the process last ran at home.
    owes_invalidation: bool,
}

impl Stopped {
    fn query(&mut self) -> &mut World {
        match &mut self.event {
            Some((0, _)) => self.world.apply(self.event.take().unwrap().1),
            Some((left, _)) => *left -= 1,
            None => {}
        }
        &mut self.world
    }
}

impl StoppedGuest for Stopped {
    type Error = ();

    fn recall_reason(&mut self) -> Option<RecallReason> {
        self.query().home.recall
    }

    fn has_file_events(&mut self) -> bool {
        self.query().home.has_file_event
    }

    fn send_invalidations(&mut self) -> Result<(), ()> {
        let world = self.query();
        if std::mem::take(&mut world.home.has_file_event) {
            world.to_guest.push(Frame::Stale);
        }
        self.owes_invalidation = false;
        Ok(())
    }

    fn send_signals(&mut self) -> Result<bool, ()> {
        let world = self.query();
        let count = std::mem::take(&mut world.home.signals);
        (0..count).for_each(|_| world.to_guest.push(Frame::Signal));
        self.owes_invalidation = self.world.home.has_file_event;
        Ok(count > 0)
    }

    fn abandon_call(&mut self) -> Option<i64> {
        None
    }

    fn drop_needless_request(&mut self) {}
}

impl World {
    /// Returns the results of `deliver`, with any event at any point of it.
    fn deliver(
        self,
        deliver: impl Fn(&mut Stopped) -> Result<EventDelivery, ()>,
    ) -> Vec<(Self, EventDelivery)> {
        let points = |event| (0..MAX_QUERIES).map(move |point| Some((point, event)));
        let events = self.home_events().into_iter().flat_map(points);
        let run = |event| {
            let owes_invalidation = self.home.has_file_event;
            let mut stopped = Stopped {
                world: self,
                event,
                owes_invalidation,
            };
            let delivery = deliver(&mut stopped).unwrap();
            stopped
                .world
                .require(!stopped.owes_invalidation, Violation::StalePage);
            (stopped.world, delivery)
        };
        events.chain([None]).map(run).collect()
    }

    fn reply(
        self,
        restarts: bool,
        deliver: impl Fn(&mut Stopped) -> Result<EventDelivery, ()>,
    ) -> Vec<Self> {
        let reply = |(mut world, delivery): (Self, EventDelivery)| {
            let result = if restarts { RESTART } else { 0 };
            let end = world.home.dialogue.end_call(result, restarts, &delivery);
            world.home.is_blocked = false;
            world.to_guest.push(Frame::Reply(end));
            world
        };
        self.deliver(deliver).into_iter().map(reply).collect()
    }

    fn interrupt_call(self) -> Vec<Self> {
        self.reply(true, |guest| EventDelivery::send(guest, true))
    }

    fn call(mut self, kind: CallKind) -> Vec<Self> {
        if kind == CallKind::Offered {
            self.home.dialogue.decline_call();
            return vec![self.with(|world| world.to_guest.push(Frame::Declined))];
        }
        let is_retry = self.home.dialogue.begin_call();
        match kind {
            CallKind::Blocking => vec![self.with(|world| world.home.is_blocked = true)],
            CallKind::NeedsHome if !is_retry => {
                self.home.dialogue.defer_call();
                self.home.must_return = true;
                self.reply(true, EventDelivery::recall_for_call)
            }
            _ => self.reply(false, |guest| {
                EventDelivery::send(guest, self.home.signals > 0)
            }),
        }
    }

    fn paused(self) -> Vec<Self> {
        let deliveries = match self.home.dialogue.delivers_in_pause(false) {
            true => self.deliver(|guest| EventDelivery::send(guest, true)),
            false => self.deliver(EventDelivery::invalidate),
        };
        let answer = |(mut world, delivery): (Self, EventDelivery)| {
            let frame = match world.home.dialogue.end_pause(&delivery) {
                PauseEnd::Resume => Frame::Resume,
                PauseEnd::Recall => Frame::Recall,
            };
            world.with(|world| world.to_guest.push(frame))
        };
        deliveries.into_iter().map(answer).collect()
    }

    /// Returns the ends of a migration: an abort, a return home and, if possible, a relay.
    fn quiesced(mut self, registers: Registers) -> Vec<Self> {
        let needs_home = self.home.dialogue.quiesce(false);
        let must_return = std::mem::take(&mut self.home.must_return);
        self.require(needs_home || !must_return, Violation::WrongDestination);
        let may_relay = !needs_home;
        let restarts = registers.is_interrupted();
        let is_signalled = self.home.signals > 0 && !restarts;
        self.home.recall = None;

        let aborted = self.with(|world| {
            if restarts && world.defect != Some(Defect::NoWaitAfterAbort) {
                world.home.dialogue.await_restart();
            }
            if may_relay && is_signalled {
                world.to_guest.push(Frame::Pause);
            }
            world.to_guest.push(Frame::Abort);
        });
        let returned = self.with(|world| world.is_over = true);
        let relayed = self.with(|world| {
            world.home.dialogue = DeputyDialogue::default();
            if restarts {
                world.home.dialogue.await_restart();
            }
            world.to_guest = Default::default();
            world.node = Node::arrived(registers, is_signalled);
        });
        [aborted, returned]
            .into_iter()
            .chain(may_relay.then_some(relayed))
            .collect()
    }

    fn receive(mut self) -> Vec<Self> {
        let Some(frame) = self.to_home.pop() else {
            return vec![];
        };
        match (self.home.dialogue.wait().use_of(frame.kind()), frame) {
            (FrameUse::Handle, Frame::Call(kind)) => self.call(kind),
            (FrameUse::Handle, Frame::Paused) => self.paused(),
            (FrameUse::Handle, Frame::Quiesced(registers)) => self.quiesced(registers),
            _ => vec![self.with(|world| world.require(false, Violation::Refusal))],
        }
    }

    pub(super) fn deputy_steps(self) -> Vec<Self> {
        let home = &self.home;
        if home.is_blocked {
            return if home.has_work() {
                self.interrupt_call()
            } else {
                vec![]
            };
        }
        let mut steps = self.receive();
        if home.dialogue.wait() == DeputyWait::Anything && (home.has_work() || home.has_file_event)
        {
            steps.push(self.with(|world| {
                world.home.dialogue.begin_pause();
                world.to_guest.push(Frame::Pause);
            }));
        }
        steps
    }

    pub(super) fn kicks(self) -> Vec<Self> {
        match self.home.is_blocked && self.budget.kicks > 0 {
            true => self.with(|world| world.budget.kicks -= 1).interrupt_call(),
            false => vec![],
        }
    }
}
