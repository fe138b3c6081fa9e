// SPDX-License-Identifier: GPL-2.0-only

//! The decisions that depend on room and not on cost: for a process that must leave its node, and
//! for one whose job has reserved a node.

use super::{
    decision::{
        Decision,
        ProcessView,
        Why, //
    },
    view::Member,
    Balancer, //
};
use core::ops::DerefMut;

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Returns the decision to return a process home for a reason, if it fits there.
    pub(super) fn return_home(&self, process: &ProcessView<'_>, why: Why) -> Decision {
        Decision::forced(process.fits_home.then_some(self.own.node), why)
    }

    /// Returns the decision to move a process to the node with the most free memory, if it fits.
    pub(super) fn escape(&self, now_ms: u64, process: &ProcessView<'_>, why: Why) -> Decision {
        let is_away = process.at != self.own.node;
        let home = (is_away && process.fits_home).then(|| (self.own.memory().free, self.own.node));
        let others = self.view.slots().iter();
        let others = others
            .filter(|it| self.may_go(process, it) && self.can_hold(now_ms, process, it))
            .map(|it| (it.guest_memory(), it.vector.node));
        let best = others.chain(home).max_by_key(|(free, _)| *free);
        Decision::forced(best.map(|(_, node)| node), why)
    }

    /// Returns the decision for a process whose job has reserved a node, unless the process cannot
    /// go there now.
    pub(super) fn follow_job(&self, now_ms: u64, process: &ProcessView<'_>) -> Option<Decision> {
        let node = process.rules.reserved?;
        if process.at == node {
            return Some(Decision::stay(Why::Reserved));
        }
        let is_possible = match self.view.get(node) {
            Some(slot) => self.can_hold(now_ms, process, slot),
            None => node == self.own.node && process.fits_home,
        };
        if !is_possible || process.pushed.is_some() {
            return None;
        }
        // A process that keeps returning for its calls must not spend its time in transit.
        let unsettled = process.is_settling().then_some(Why::Settling);
        Some(match self.forbidden(process).or(unsettled) {
            Some(why) => Decision::stay(why),
            None => Decision::forced(Some(node), Why::Reserved),
        })
    }

    /// Returns whether another node would accept the process by an order.
    fn can_hold(&self, now_ms: u64, process: &ProcessView<'_>, slot: &Member) -> bool {
        slot.vector.node != process.at
            && slot.is_open(now_ms, self.own.platform)
            && !slot.keeps_out(process.usage.share / 10)
            && slot.all_memory(|it| it.fits(process.resident))
    }
}
