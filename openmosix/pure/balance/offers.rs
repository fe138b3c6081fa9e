// SPDX-License-Identifier: GPL-2.0-only

//! The moves that were decided, from the offer to the target until they are over.

use core::ops::DerefMut;

use super::{
    admission::Offer,
    decision::ProcessView,
    in_flight::LinkBacklog,
    local_node::{
        Move,
        MoveKind, //
    },
    view::Member,
    Balancer,
    PERIOD_MS, //
};
use crate::wire::id::NodeId;

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Returns whether the links are free for a move. A process is frozen while it is copied, so
    /// transfers that share a link would all be frozen until the last one ends.
    pub(super) fn has_turn(&self, now_ms: u64, process: &ProcessView<'_>, to: NodeId) -> bool {
        let is_free = |node| {
            self.view
                .get(node)
                .is_none_or(|it| it.backlog.is_short(now_ms))
        };
        self.travelling_us(process, to) < PERIOD_MS * 1_000 || is_free(process.at) && is_free(to)
    }

    fn each_link(&mut self, from: NodeId, to: NodeId, change: impl Fn(&mut LinkBacklog)) {
        for node in [from, to] {
            if let Some(slot) = self.view.get_mut(node) {
                change(&mut slot.backlog);
            }
        }
    }

    /// Counts a move that was decided.
    pub(super) fn commit(&mut self, now_ms: u64, process: &ProcessView<'_>, to: NodeId) {
        let (share, home) = (process.usage.share / 10, self.own.node);
        let travel_ms = self.travelling_us(process, to) / 1_000;
        self.each_link(process.at, to, |it| it.begin(now_ms, travel_ms));
        if let Some(slot) = self.view.get_mut(to) {
            slot.promise(now_ms, share, process.resident);
            slot.update_yielding(home);
        } else {
            self.own.begin(&Move {
                way: MoveKind::Back,
                share,
                resident: process.resident,
            });
        }
        if process.at == self.own.node {
            self.own.begin(&Move {
                way: MoveKind::Out,
                share,
                resident: process.resident,
            });
        }
    }

    /// The offer to a node of a process that was sent there by [`Self::choose`].
    pub fn offer(&self, now_ms: u64, process: &ProcessView<'_>, to: NodeId) -> Offer {
        let share = process.usage.share / 10;
        let running = self.view.get(to).map_or(0, |slot| {
            slot.place(now_ms, 0).running.saturating_add(slot.yielding)
        });
        Offer {
            believed: running.saturating_sub(share),
            share,
            resident: process.resident,
            ordered: false,
        }
    }

    /// A process that was offered has moved.
    pub fn moved(&mut self, from: NodeId, to: NodeId, offer: &Offer) {
        self.each_link(from, to, LinkBacklog::end);
        if let Some(slot) = self.view.get_mut(to) {
            slot.refusals = 0;
        }
        if from == self.own.node {
            self.own.finish(&offer.as_move(MoveKind::Out));
        }
        if to == self.own.node {
            self.own.finish(&offer.as_move(MoveKind::Back));
        }
    }

    /// A process that was offered could not move, because of where it should go.
    pub fn refused(&mut self, now_ms: u64, from: NodeId, to: NodeId, offer: &Offer) {
        if let Some(slot) = self.view.get_mut(to) {
            slot.spare(now_ms);
        }
        self.withdrawn(from, to, offer);
    }

    /// A process that was offered does not move after all.
    pub fn withdrawn(&mut self, from: NodeId, to: NodeId, offer: &Offer) {
        self.each_link(from, to, LinkBacklog::end);
        if let Some(slot) = self.view.get_mut(to) {
            slot.promises
                .take_back(offer.counted_share(), offer.resident);
        }
        if from == self.own.node {
            self.own.cancel(&offer.as_move(MoveKind::Out));
        }
        if to == self.own.node {
            self.own.cancel(&offer.as_move(MoveKind::Back));
        }
    }
}
