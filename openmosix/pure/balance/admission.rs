// SPDX-License-Identifier: GPL-2.0-only

//! Which guests a node lets in.
//!
//! Many nodes may find the same node idle at the same time. The belief of each is checked here, where the truth is: the
//! first guest is let in and counts at once, and who believed that it would be alone is told that it would not.

use core::{
    fmt,
    ops::DerefMut, //
};

use super::load::{
    metric::PROCESS,
    Processors, //
};
use super::{
    load::NodeMemory,
    local_node::{
        Move,
        MoveKind, //
    },
    rules::Running,
    vector::Status,
    view::Member,
    Balancer, //
};

/// A process that wants to come.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// Hundredths of processes that its home believes to be running here.
    pub believed: u32,
    /// Hundredths of a process: how much of the time it wants a processor.
    pub share: u32,
    /// Bytes of memory.
    pub resident: u64,
    /// Somebody ordered the move by name: only what must not be is refused.
    pub ordered: bool,
}

impl Offer {
    /// Returns whether the process is a program that starts, which brings no memory.
    const fn is_start(&self) -> bool {
        self.resident == 0
    }

    /// Returns the share that the sender deducts from its load average and adds to the target's.
    /// A program that starts has never been part of either, and its slot stands for it.
    pub(super) fn counted_share(&self) -> u32 {
        if self.is_start() {
            0
        } else {
            self.share
        }
    }

    /// Returns the move to or from this node.
    pub(super) fn as_move(&self, way: MoveKind) -> Move {
        Move {
            way,
            share: match way {
                MoveKind::Out => self.counted_share(),
                MoveKind::In | MoveKind::Back => self.share,
            },
            resident: self.resident,
        }
    }
}

/// Why a process may not come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRoom {
    /// The node takes no guests.
    Blocked,
    /// There is too little memory.
    Memory,
    /// It would be more than the administrator allows.
    Limit,
    /// Too many are coming already.
    Busy,
    /// More is running than was believed.
    Crowded,
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Blocked => "takes no guests",
            Self::Memory => "has too little memory",
            Self::Limit => "has reached a limit",
            Self::Busy => "takes others at the moment",
            Self::Crowded => "has more to do than was believed",
        })
    }
}

/// Hundredths of processes by which belief and truth may differ: averages are never quite equal.
const DOUBT: u32 = PROCESS / 2;

/// Whether a node takes one more guest in a period in which so many have come: one more than it has processors.
pub(super) fn takes(processors: Processors, came: u16) -> bool {
    came <= processors.count()
}

/// The guests that came lately.
#[derive(Clone, Copy, Debug)]
pub struct Admission {
    /// Guests that were let in during this period.
    let_in: u16,
}

impl Admission {
    pub(super) const fn new() -> Self {
        Self { let_in: 0 }
    }

    /// A period begins.
    pub(super) fn tick(&mut self) {
        self.let_in = 0;
    }
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Lets a guest in, or not. Once let in, it counts; [`Balancer::arrived`] or [`Balancer::failed`] follows.
    pub fn accept(&mut self, offer: &Offer) -> Result<(), NoRoom> {
        let own = &self.own;
        if own.status.has(Status::BLOCK) || own.expel {
            return Err(NoRoom::Blocked);
        }
        let takes_it = |it: &NodeMemory| match offer.ordered {
            true => it.fits(offer.resident),
            false => it.has_room(offer.resident),
        };
        if !own.quota().all_memory(&own.memory(), takes_it) {
            return Err(NoRoom::Memory);
        }
        let limits = own.limits;
        // Those that were let in a moment ago count: many may come at once.
        let expected = own.expected();
        let with = Running {
            guests: expected.guests.saturating_add(offer.share),
            ..expected
        };
        if limits.keep_out(own.processors, own.present(), with) {
            return Err(NoRoom::Limit);
        }
        let is_transfer = !offer.is_start();
        if !offer.ordered {
            if is_transfer && !takes(own.processors, self.door.let_in) {
                return Err(NoRoom::Busy);
            }
            // A wrong belief does no harm while a processor is idle.
            let place = own.place();
            if place.running > offer.believed.saturating_add(DOUBT) && !place.has_idle(offer.share)
            {
                return Err(NoRoom::Crowded);
            }
        }
        self.door.let_in = self.door.let_in.saturating_add(is_transfer.into());
        self.own.begin(&offer.as_move(MoveKind::In));
        Ok(())
    }

    /// A guest that was let in is here.
    pub fn arrived(&mut self, offer: &Offer) {
        self.own.finish(&offer.as_move(MoveKind::In));
    }

    /// A guest has got a child, which is one, too.
    pub fn born(&mut self, offer: &Offer) {
        self.own.begin(&offer.as_move(MoveKind::In));
        self.own.finish(&offer.as_move(MoveKind::In));
    }

    /// A guest that was let in did not come.
    pub fn failed(&mut self, offer: &Offer) {
        self.own.cancel(&offer.as_move(MoveKind::In));
    }

    /// A guest left this node; it may have ended. Another one may take its place in this period.
    pub fn guest_left(&mut self, share: u32) {
        self.own.guest_left(share);
        self.door.let_in = self.door.let_in.saturating_sub(1);
    }
}
