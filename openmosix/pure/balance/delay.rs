// SPDX-License-Identifier: GPL-2.0-only

//! The time that a process loses on the network: by migrating, by forwarded calls, and by reading
//! and writing the files of another node.

use core::ops::DerefMut;

use super::{
    cost::talk,
    decision::ProcessView,
    rules::JobKind,
    view::{
        Member,
        Path, //
    },
    Balancer, //
};
use crate::wire::id::NodeId;

/// The fewest calls whose mean overhead counts as a measurement.
const PRICED_CALLS: u64 = 32;

/// The forwarded calls of a guest, and the time that they have lost.
#[derive(Clone, Copy, Debug)]
pub struct CallOverhead {
    pub calls: u64,
    pub bytes: u64,
    /// The time for which the guest has waited, without the time of the calls at home.
    pub overhead_us: u64,
    /// The time for which the deputy has waited for a processor, if that is known.
    pub queued_us: Option<u64>,
}

impl CallOverhead {
    /// Returns the part that has followed `before`.
    pub fn since(&self, before: &Self) -> Self {
        let queued = self.queued_us.zip(before.queued_us);
        Self {
            calls: self.calls.saturating_sub(before.calls),
            bytes: self.bytes.saturating_sub(before.bytes),
            overhead_us: self.overhead_us.saturating_sub(before.overhead_us),
            queued_us: queued.map(|(now, then)| now.saturating_sub(then)),
        }
    }

    /// Returns whether there are enough calls for a measurement.
    pub fn is_enough(&self) -> bool {
        self.calls >= PRICED_CALLS
    }
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Microseconds that a process needs to come home, if it is away, and to go to a node from there.
    pub(super) fn travelling_us(&self, process: &ProcessView<'_>, to: NodeId) -> u64 {
        let step = |node| {
            let slot = self.view.get(node);
            slot.map_or(0, |slot| self.start.travel_us(process.resident, slot.path))
        };
        step(process.at).saturating_add(step(to))
    }

    /// Returns the microseconds that a process on `node` must lose before its return pays.
    pub fn undo_us(&self, node: NodeId, resident: u64) -> u64 {
        let path = self.view.get(node).map_or(Path::ASSUMED, |slot| slot.path);
        self.start
            .travel_us(resident, path)
            .max(self.start.worth_us())
    }

    /// Returns the duration of a call from the nearest node that is up, if there is one.
    pub fn nearest_call_us(&self) -> Option<u64> {
        let up = self.view.slots().iter().filter(|it| !it.standing.is_down());
        up.map(|it| it.call_path().round_trip_us).min()
    }

    /// Returns the time that a process on `node` loses by its calls to home, in hundredths of a
    /// second for each second of CPU time.
    pub(super) fn talks(&self, process: &ProcessView<'_>, node: NodeId) -> u64 {
        match (process.rules.kind, self.view.get(node)) {
            (JobKind::Cpu, _) | (_, None) => 0,
            (JobKind::Measured | JobKind::Io, Some(slot)) => talk(&process.usage, slot.call_path()),
        }
    }

    /// Prices the calls of `node` by those that a guest has made there, if they are enough.
    ///
    /// The load already accounts for waits for a processor. Those of the deputy are deducted, and
    /// the measurements of a guest on a crowded node are ignored.
    pub fn called(&mut self, now_ms: u64, node: NodeId, made: &CallOverhead) {
        let slot = self.view.get_mut(node).filter(|_| made.is_enough());
        let slot = slot.filter(|it| it.place(now_ms, 0).has_idle(0));
        if let Some((slot, queued_us)) = slot.zip(made.queued_us) {
            let sending_us = made.bytes.saturating_mul(1_000_000) / slot.path.rate.max(1);
            let other_us = sending_us.saturating_add(queued_us);
            slot.called(made.overhead_us.saturating_sub(other_us) / made.calls.max(1));
        }
    }

    /// Returns the time that a process on `node` loses by transferring oMFS data, in the unit of
    /// [`Self::talks`]. The path from this node to the data stands for that from any other.
    pub(super) fn fetches(&self, process: &ProcessView<'_>, node: NodeId) -> u64 {
        let server = process.usage.data_node.filter(|server| *server != node);
        server
            .and_then(|server| self.view.get(server))
            .map_or(0, |server| {
                process.usage.data_bytes.saturating_mul(100) / server.path.rate.max(1)
            })
    }

    /// Returns the time that a process saves on `node`, compared with home, by having its data there.
    pub(super) fn saves(&self, process: &ProcessView<'_>, node: NodeId) -> u64 {
        self.fetches(process, self.own.node)
            .saturating_sub(self.fetches(process, node))
    }
}
