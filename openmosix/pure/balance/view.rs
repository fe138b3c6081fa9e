// SPDX-License-Identifier: GPL-2.0-only

//! The other nodes that this node knows of.
//!
//! A view has room for so many nodes as its owner gave it. When it is full, what is freshest stays: nodes of a
//! very large cluster each know a part of it, always another one, as in Newscast (Jelasity, Kowalczyk, van Steen,
//! 2003). A view with room for all nodes of the map forgets none.

use core::ops::DerefMut;

use super::load::{
    NodeMemory,
    Processors, //
};
use super::{
    at_exec::ExecSlots,
    fair::HeavyHomes,
    in_flight::{
        LinkBacklog,
        Promises, //
    },
    isa::Isa,
    quota::GuestQuota,
    rules::LoadLimits,
    vector::{
        Edition,
        NodeContact,
        Platform,
        Standing,
        Status,
        Told,
        Vector, //
    },
};
use crate::wire::id::NodeId;

/// The inverse weight of a measurement that is slower than the estimate.
const WEIGHT: u64 = 8;

/// How fast a node can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    /// Microseconds until a short question is answered.
    pub round_trip_us: u64,
    /// Bytes a second.
    pub rate: u64,
}

impl Path {
    /// The assumption until something is measured: a network of one gigabit.
    pub const ASSUMED: Self = Self {
        round_trip_us: 200,
        rate: 100_000_000,
    };
}

/// A node, as this one knows it.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    /// The latest vector that it has told.
    pub vector: Vector,
    /// When it said that, by the clock of this node.
    pub born_ms: u64,
    /// How it stands with it.
    pub standing: Standing,
    /// Since when.
    pub since_ms: u64,
    /// When it was asked, if the answer is still to come.
    pub asked_ms: Option<u64>,
    /// Answers missed in a row.
    pub missed: u8,
    /// How often its standing has still to be told.
    pub news: u8,
    /// Since when that is news.
    pub news_ms: u64,
    /// The processes that it has been sent.
    pub promises: Promises,
    /// The programs that were placed there when they started.
    pub exec_slots: ExecSlots,
    /// Processes that it was sent in this period.
    pub sent: u16,
    /// Until when it is not asked to take a process, because it refused one.
    pub spared_ms: u64,
    /// How often in a row it has.
    pub refusals: u8,
    /// Hundredths of its guests that would yield to one more process of this node.
    pub(super) yielding: u32,
    /// The amount that is added to the nice values of its processes on this node.
    pub nice: u8,
    /// The transfers on the link to it.
    pub(super) backlog: LinkBacklog,
    /// How fast it can be reached.
    pub path: Path,
    /// The round-trip time of the path has been measured.
    pub is_pinged: bool,
    /// Microseconds by which a forwarded call takes longer than a ping.
    call_extra_us: u64,
}

impl Member {
    /// The content of an unused place.
    pub const EMPTY: Self = Self {
        vector: Vector {
            node: match NodeId::new(u16::MAX) {
                Some(node) => node,
                None => unreachable!(),
            },
            address: [0; 16],
            edition: Edition::NONE,
            status: Status::from_bits(0),
            processors: Processors::new(1, 1),
            running: 0,
            running_guests: 0,
            guests: 0,
            memory: NodeMemory {
                free: 0,
                total: 0,
                pressure: 0,
            },
            limits: LoadLimits::NONE,
            quota: GuestQuota::NONE,
            platform: Platform {
                kernel: 0,
                isa: Isa::NONE,
            },
            homes: HeavyHomes::NONE,
            contact: NodeContact::NONE,
        },
        born_ms: 0,
        standing: Standing::Gone,
        since_ms: 0,
        asked_ms: None,
        missed: 0,
        news: 0,
        news_ms: 0,
        promises: Promises::NONE,
        exec_slots: ExecSlots::NONE,
        sent: 0,
        spared_ms: 0,
        refusals: 0,
        yielding: 0,
        nice: 0,
        backlog: LinkBacklog::NONE,
        path: Path::ASSUMED,
        is_pinged: false,
        call_extra_us: 0,
    };

    /// A node that is heard of for the first time.
    pub fn new(now_ms: u64, told: Told) -> Self {
        Self {
            vector: told.vector,
            born_ms: now_ms.saturating_sub(told.age_ms),
            standing: told.standing,
            since_ms: now_ms,
            ..Self::EMPTY
        }
    }

    /// Records the time in which the node has answered a ping. The first answer replaces the
    /// assumption. After that, a late answer says little, and a quick one much.
    pub fn pinged(&mut self, round_trip_us: u64) {
        let old = self.path.round_trip_us;
        self.path.round_trip_us = match core::mem::replace(&mut self.is_pinged, true) {
            true => round_trip_us.min(old - old / WEIGHT + round_trip_us / WEIGHT),
            false => round_trip_us,
        };
        // A price that is too high prevents the calls that would correct it.
        self.call_extra_us -= self.call_extra_us.div_ceil(WEIGHT);
    }

    /// Records the mean overhead of some forwarded calls. The price falls faster than it rises, and
    /// a measurement counts as at most twice the price, because either node may have stalled.
    pub(super) fn called(&mut self, overhead_us: u64) {
        let (old, ping_us) = (self.call_extra_us, self.path.round_trip_us);
        let most_us = self.call_path().round_trip_us.saturating_mul(2);
        let extra_us = overhead_us.min(most_us).saturating_sub(ping_us);
        self.call_extra_us = match extra_us.checked_sub(old) {
            Some(rise) => old + rise.div_ceil(WEIGHT),
            None => extra_us + (old - extra_us) / 2,
        };
    }

    /// Returns the path with the measured overhead of a forwarded call as its round trip.
    pub fn call_path(&self) -> Path {
        Path {
            round_trip_us: self.path.round_trip_us.saturating_add(self.call_extra_us),
            ..self.path
        }
    }

    /// Milliseconds since the node said what is known of it.
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.born_ms)
    }
}

/// The known nodes, by id.
#[derive(Debug)]
pub struct View<S> {
    store: S,
    /// How many of the store's first slots are in use; these are in the order of their ids.
    used: usize,
}

impl<S: DerefMut<Target = [Member]>> View<S> {
    /// A view of nobody, with room for as many nodes as the store has slots.
    pub fn new(store: S) -> Self {
        Self { store, used: 0 }
    }

    /// How many nodes are known.
    pub fn len(&self) -> usize {
        self.used
    }

    /// The known nodes.
    pub fn slots(&self) -> &[Member] {
        self.store.get(..self.used).unwrap_or(&[])
    }

    /// The known nodes, to be changed in all but their ids.
    pub fn slots_mut(&mut self) -> &mut [Member] {
        self.store.get_mut(..self.used).unwrap_or(&mut [])
    }

    /// Where a node is, or would have to be.
    fn place(&self, node: NodeId) -> Result<usize, usize> {
        self.slots()
            .binary_search_by_key(&node, |slot| slot.vector.node)
    }

    /// A node.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.slots().get(self.place(node).ok()?)
    }

    /// A node, to be changed.
    pub fn get_mut(&mut self, node: NodeId) -> Option<&mut Member> {
        let place = self.place(node).ok()?;
        self.slots_mut().get_mut(place)
    }

    /// Adds a node that is not known yet. In a full view it takes the place of the one that spoke longest ago, unless
    /// that is the new one. A node that is down keeps its place as long as others may keep what it said before.
    pub fn insert(&mut self, slot: Member) -> bool {
        if self.used == self.store.len() {
            let oldest = (0..).zip(self.slots()).min_by_key(|(_, slot)| slot.born_ms);
            match oldest {
                Some((place, oldest)) if oldest.born_ms < slot.born_ms => self.remove(place),
                _ => return false,
            }
        }
        let Err(place) = self.place(slot.vector.node) else {
            return false;
        };
        self.used += 1;
        // Everything behind it moves up by one.
        let mut moved = slot;
        for place in self.slots_mut().iter_mut().skip(place) {
            core::mem::swap(place, &mut moved);
        }
        true
    }

    fn remove(&mut self, place: usize) {
        let behind = self.used.saturating_sub(place);
        let mut moved = Member::EMPTY;
        for place in self.slots_mut().iter_mut().rev().take(behind) {
            core::mem::swap(place, &mut moved);
        }
        if behind > 0 {
            self.used -= 1;
        }
    }

    /// Forgets the nodes for which `keep` says no, such as those that a new map does not have.
    pub fn retain(&mut self, mut keep: impl FnMut(NodeId) -> bool) {
        let mut place = 0;
        while let Some(slot) = self.slots().get(place) {
            if keep(slot.vector.node) {
                place += 1;
            } else {
                self.remove(place);
            }
        }
    }
}
