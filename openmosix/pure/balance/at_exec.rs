// SPDX-License-Identifier: GPL-2.0-only

//! The placement of a program when it starts, and has next to no memory to move.
//!
//! Such programs may end within a second, before any load average reflects them. So the home node
//! counts them itself: each takes a *slot* on its node at `execve()`, and frees it when it exits or
//! stops computing.

use core::ops::DerefMut;

use super::{
    admission::Offer,
    choice::Occasion,
    decision::{
        Decision,
        ProcessView,
        Why, //
    },
    load::metric::PROCESS,
    programs::ProgramHistory,
    view::Member,
    Balancer, //
};
use crate::wire::id::NodeId;

/// The slots that this node's programs have on another node.
#[derive(Clone, Copy, Debug)]
pub struct ExecSlots {
    taken: u16,
    /// The highest number that was taken in this period, and in the one before.
    peaks: [u16; 2],
}

impl ExecSlots {
    /// No slot is taken.
    pub const NONE: Self = Self {
        taken: 0,
        peaks: [0; 2],
    };

    fn take(&mut self) {
        self.taken = self.taken.saturating_add(1);
        self.peaks[0] = self.peaks[0].max(self.taken);
    }

    /// Begins a period.
    pub(super) fn tick(&mut self) {
        self.peaks = [self.taken, self.peaks[0]];
    }

    /// Corrects the load that a node has reported, of which `guests` is that of its guests: the
    /// programs that had a slot at that time are replaced by those that have one now.
    pub(super) fn correct(&self, running: u32, guests: u32) -> u32 {
        let reported = guests.min(u32::from(self.peaks[0].max(self.peaks[1])) * PROCESS);
        running
            .saturating_sub(reported)
            .saturating_add(u32::from(self.taken) * PROCESS)
    }
}

impl ProcessView<'_> {
    /// Returns the view of a process that has just executed a program with `history`. The past of
    /// the process says nothing about the new program.
    pub fn starting(self, history: &ProgramHistory, now_ms: u64) -> Self {
        Self {
            // The process is neither settling nor too young.
            settled_ms: u64::MAX,
            cpu_us: u64::MAX,
            expected_us: history.remaining_us(0),
            has_history: true,
            has_slot: false,
            loses: history.loses(now_ms, 0),
            usage: history.rates(),
            resident: 0,
            growth: 0,
            peak: history.peak(),
            ..self
        }
    }
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Decides for a process at its `execve()`, while `runnable` tasks, itself included, compete
    /// for this node's processors. The process takes a slot on the node of the decision, or else here.
    ///
    /// The caller moves the process with the returned offer, and later calls [`Self::free_slot`].
    pub fn choose_at_exec(
        &mut self,
        now_ms: u64,
        process: &ProcessView<'_>,
        runnable: u32,
    ) -> (Decision, Option<Offer>) {
        self.own.slots = self.own.slots.saturating_add(1);
        let decision = self.decide_at_exec(now_ms, process, runnable);
        let Some(slot) = decision.to.and_then(|to| self.view.get_mut(to)) else {
            return (
                Decision {
                    to: None,
                    ..decision
                },
                None,
            );
        };
        let offer = Offer {
            // A guest whose slot is free again may not have left that node yet.
            believed: slot.place(now_ms, 0).running.saturating_add(PROCESS),
            share: PROCESS,
            resident: 0,
            ordered: false,
        };
        // The slot stands for the load, and there is no transfer to limit.
        slot.promises.add(slot.born_ms, now_ms, 0, 0);
        slot.exec_slots.take();
        self.own.slots = self.own.slots.saturating_sub(1);
        (decision, Some(offer))
    }

    fn decide_at_exec(
        &mut self,
        now_ms: u64,
        process: &ProcessView<'_>,
        runnable: u32,
    ) -> Decision {
        let (slots, cpus) = (self.own.slots, self.own.processors.count());
        let must_make_room = self.own.lacks_headroom() && self.slots_away() > cpus.into();
        // Short programs take no slot, and the average is behind. But a task may be runnable only
        // for a moment, as is likely for all of them on an idle node.
        if self.own.has_been_busy() {
            let own = runnable.saturating_sub(1 + u32::from(self.own.present()));
            self.own.slots = slots.max(u16::try_from(own).unwrap_or(u16::MAX));
        }
        let is_long = process.expected_us >= self.start.worth_us();
        let occasion = if runnable > cpus.into() && self.own.is_crowded() {
            Some(if is_long {
                Occasion::Start
            } else {
                Occasion::StartOnIdle
            })
        } else if must_make_room {
            // The program would delay those that supply the other nodes with work.
            self.own.slots = self.own.slots.max(cpus.saturating_add(1));
            Some(Occasion::StartOnIdle)
        } else {
            None
        };
        let decision = occasion.map(|occasion| {
            let survey = self.survey(now_ms).on(occasion);
            self.decide(now_ms, &survey, process)
        });
        self.own.slots = slots;
        let is_busy_everywhere =
            |it: &Decision| it.why == Why::Nowhere && occasion == Some(Occasion::StartOnIdle);
        decision
            .filter(|it| !is_busy_everywhere(it))
            .unwrap_or(Decision::stay(Why::Best))
    }

    /// Returns the number of slots on other nodes.
    fn slots_away(&self) -> u32 {
        let others = self.view.slots().iter();
        others.map(|it| u32::from(it.exec_slots.taken)).sum()
    }

    /// Takes back the slot of a program that has failed to start on `node`, and runs here.
    pub fn return_slot(&mut self, node: NodeId) {
        self.release(node);
        self.own.slots = self.own.slots.saturating_add(1);
    }

    /// Frees a slot on `node`. That node has room for another guest, even if it has refused one.
    pub fn free_slot(&mut self, node: NodeId) {
        if node == self.own.node {
            self.own.slots = self.own.slots.saturating_sub(1);
        } else if let Some(slot) = self.release(node) {
            slot.promises.take_back(0, 0);
            slot.spared_ms = 0;
        }
    }

    fn release(&mut self, node: NodeId) -> Option<&mut Member> {
        let slot = self.view.get_mut(node)?;
        slot.exec_slots.taken = slot.exec_slots.taken.saturating_sub(1);
        Some(slot)
    }
}
