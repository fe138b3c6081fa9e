// SPDX-License-Identifier: GPL-2.0-only

//! Equal shares of a full node for the home nodes of its guests.
//!
//! The node raises the nice values of a home's guests until their weights add up to those of the
//! other homes. It also tells which homes use it most, so that another home knows how much of that
//! load would yield to its own processes.

use super::{
    load::metric::PROCESS,
    view::Member,
    Balancer, //
};
use crate::wire::{
    gossip::HomeRecord,
    id::NodeId, //
};
use core::ops::DerefMut;

/// The greatest nice value.
const MAX_NICE: u8 = 19;

/// The home nodes with the most runnable guests on a node, in descending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeavyHomes(pub [HomeRecord; 3]);

impl HeavyHomes {
    /// The node has no guests.
    pub const NONE: Self = Self(
        [HomeRecord {
            node: 0,
            running: 0,
        }; 3],
    );

    fn add(&mut self, mut home: HomeRecord) {
        for listed in &mut self.0 {
            if home.running > listed.running {
                core::mem::swap(listed, &mut home);
            }
        }
    }

    /// Returns the hundredths of `guests` that would yield to `home`, if it sent `more` of them.
    fn yielding(&self, guests: u32, home: NodeId, more: u32) -> u32 {
        let load = |it: &HomeRecord| u32::from(it.running) * PROCESS;
        let others = self.0.iter().filter(|it| it.node != home.get());
        let own = match self.0.iter().find(|it| it.node == home.get()) {
            Some(own) => load(own),
            // The list shows a moment, in which the processes of `home` may not have been runnable.
            None => guests.saturating_sub(others.clone().map(load).sum()),
        };
        let excess = |it| load(it).saturating_sub(own.saturating_add(more));
        others.map(excess).sum::<u32>().min(guests)
    }
}

/// Returns the nice value at which `running` threads weigh as much as `base` threads at 0. Each
/// step divides the weight by 1.25.
fn nice(running: u32, base: u32) -> u8 {
    // Half a step ahead, which rounds to the nearest one.
    let mut reached = u64::from(base) * 1_118;
    let mut nice = 0;
    while nice < MAX_NICE && reached < u64::from(running) * 1_000 {
        reached += reached / 4;
        nice += 1;
    }
    nice
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Shares this node among the home nodes, each of which has so many runnable threads here.
    pub fn share_out(&mut self, homes: &[(NodeId, u32)]) {
        let busy = || homes.iter().filter(|(_, running)| *running > 0);
        let count = u32::try_from(busy().count()).unwrap_or(u32::MAX);
        let cpus = self.own.quota.processors(self.own.processors).count();
        // A home with fewer threads than its share of the processors needs no further advantage.
        let share = u32::from(cpus).checked_div(count).unwrap_or(0);
        let least = busy().map(|(_, running)| *running).min().unwrap_or(0);
        self.view.slots_mut().iter_mut().for_each(|it| it.nice = 0);
        self.own.homes = HeavyHomes::NONE;
        for &(node, running) in busy() {
            self.own.homes.add(HomeRecord {
                node: node.get(),
                running: u16::try_from(running).unwrap_or(u16::MAX),
            });
            if let Some(member) = self.view.get_mut(node) {
                member.nice = nice(running, least.max(share));
            }
        }
    }
}

impl Member {
    /// Updates the load that would yield to the next process of `home`, which is this node.
    pub(super) fn update_yielding(&mut self, home: NodeId) {
        let more = self.promised().running.saturating_add(PROCESS);
        let guests = self.vector.running_guests;
        self.yielding = self.vector.homes.yielding(guests, home, more);
    }
}
