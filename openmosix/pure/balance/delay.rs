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

    /// Returns the time that a process on `node` loses by its calls to home, in hundredths of a
    /// second for each second of CPU time.
    pub(super) fn talks(&self, process: &ProcessView<'_>, node: NodeId) -> u64 {
        match (process.rules.kind, self.view.get(node)) {
            (JobKind::Cpu, _) | (_, None) => 0,
            (JobKind::Measured | JobKind::Io, Some(slot)) => talk(&process.usage, slot.call_path()),
        }
    }

    /// Records that `calls` forwarded calls with so many `bytes` have taken a guest on `node`
    /// `overhead_us` longer than they have taken at home.
    pub fn called(&mut self, now_ms: u64, node: NodeId, calls: u64, bytes: u64, overhead_us: u64) {
        // On a crowded node the guest also waits for a processor, which the load accounts for.
        let slot = self.view.get_mut(node);
        if let Some(slot) = slot.filter(|it| it.place(now_ms, 0).has_idle(0)) {
            let sending_us = bytes.saturating_mul(1_000_000) / slot.path.rate.max(1);
            slot.called(overhead_us.saturating_sub(sending_us) / calls.max(1));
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
