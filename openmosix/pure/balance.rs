// SPDX-License-Identifier: GPL-2.0-only

//! Where processes run. Pure: it uses `core` only.
//!
//! Nodes [gossip] about their load and about [who is there](membership). With what it knows, each node decides for
//! the processes whose home it is: what each would [cost] on which node, and whether a move is
//! [worth it](choice). Where memory runs out it [ushers](usher) processes away, and at its [door](admission) a node says
//! how many guests it takes. The administrator's [rules] always win.
//!
//! A [`Balancer`] is all of this for one node. It does no input and output and looks at no clock: whoever drives it,
//! the kernel or a simulator, tells it the time, in milliseconds of a clock that never goes back.

pub mod admission;
pub mod allocation;
pub mod at_exec;
pub mod binding;
pub mod choice;
pub mod cost;
pub mod decision;
pub mod delay;
pub mod fair;
mod forced;
pub mod gain;
pub mod gossip;
pub mod in_flight;
pub mod isa;
pub mod load;
pub mod local_node;
pub mod mask;
pub mod membership;
mod offers;
pub mod pipeline;
pub mod programs;
pub mod quota;
pub mod random;
pub mod rules;
pub mod start;
pub mod top_n;
pub mod usher;
pub mod vector;
pub mod view;

use core::ops::DerefMut;

use crate::wire::{
    gossip::{
        Gossip,
        GossipFlag, //
    },
    id::NodeId,
    Flags,
    Full,
    Malformed,
    Put, //
};
use admission::Admission;
use gossip::ASKED;
use local_node::LocalNode;
use membership::{
    Event,
    Patience, //
};
use random::Random;
use start::StartCost;
use vector::{
    Edition,
    NodeAddress,
    Standing,
    Status,
    Told,
    Vector, //
};
use view::{
    Member,
    Path,
    View, //
};

/// Milliseconds between two calls of [`Balancer::tick`].
pub const PERIOD_MS: u64 = 1_000;

/// The most answers in one period. Two are asked for on average, and many more hardly ever; so there is a bound to the
/// bytes that a node sends, whatever others do.
pub const ANSWERS: u8 = 16;

/// Milliseconds since somebody else said something under this node's id for which that is a conflict.
const RECENT_MS: u64 = 5_000;

/// The gossip and the decisions of one node.
///
/// `S` is where it keeps what it knows of other nodes: a slice of slots, or what owns one.
#[derive(Debug)]
pub struct Balancer<S> {
    /// This node.
    pub own: LocalNode,
    /// The others.
    pub view: View<S>,
    /// For choices among nodes that are as good.
    pub random: Random,
    /// The cost of starting a program on another node.
    pub start: StartCost,
    /// Guests that were let in lately.
    pub(super) door: Admission,
    /// How long it waits for answers.
    patience: Patience,
    /// How many more answers it gives in this period.
    answers: u8,
    /// How it stands with this node itself: it lives, or leaves.
    standing: Standing,
    /// The status flags that are set only for leaving, and that the farewell therefore omits.
    pub transient: Status,
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// A node that knows of no other one. `store` is full of [`Member::EMPTY`].
    pub fn new(own: LocalNode, seed: u64, store: S) -> Self {
        Self {
            own,
            view: View::new(store),
            random: Random::new(seed),
            start: StartCost::ASSUMED,
            door: Admission::new(),
            patience: Patience::new(),
            answers: ANSWERS,
            standing: Standing::Alive,
            transient: Status::default(),
        }
    }

    /// Once in each period: who did not answer is judged, and others are chosen to be asked.
    ///
    /// `friends` are the nodes where processes of this node run. To each node of the answer the caller sends what
    /// [`Self::write`] writes with [`GossipFlag::Ask`].
    pub fn tick(
        &mut self,
        now_ms: u64,
        friends: &[NodeId],
        event: &mut dyn FnMut(Event),
    ) -> [Option<NodeId>; ASKED] {
        self.patience.tick(now_ms, PERIOD_MS);
        self.view.judge(now_ms, self.patience, event);
        self.own.edition = self.own.edition.next();
        self.door.tick();
        self.start.tick();
        self.answers = ANSWERS;
        for slot in self.view.slots_mut() {
            slot.sent = 0;
            slot.exec_slots.tick();
        }
        if self.own.status.has(Status::QUIET) {
            let mut asked = [None; ASKED];
            asked[0] = self.view.choose_doubtful(now_ms, &mut self.random);
            return asked;
        }
        self.view.choose_asked(now_ms, friends, &mut self.random)
    }

    /// Appends the payload of a [`Gossip`] with these flags.
    pub fn write(
        &mut self,
        now_ms: u64,
        flags: Flags<GossipFlag>,
        to: &mut dyn Put,
    ) -> Result<(), Full> {
        let mut own = self.own.vector();
        if self.standing == Standing::Left {
            own.status = own.status.with(self.transient, false);
        }
        self.view.write(now_ms, flags, &own, self.standing, to)
    }

    /// Appends the payload of a farewell: the [`Gossip`] that a node sends to others before it leaves. From then on it
    /// says nothing else of itself: who was told already must not take it for one that is back.
    pub fn write_farewell(&mut self, now_ms: u64, to: &mut dyn Put) -> Result<(), Full> {
        self.own.edition = self.own.edition.next();
        self.standing = Standing::Left;
        self.write(now_ms, Flags::none(), to)
    }

    /// Takes in what another node sent; whether it has to be answered by what [`Self::write`] writes without flags.
    ///
    /// A message with a mistake changes nothing.
    pub fn hear(
        &mut self,
        now_ms: u64,
        from: NodeId,
        message: &Gossip<'_>,
        event: &mut dyn FnMut(Event),
    ) -> Result<bool, Malformed> {
        let ask = gossip::asks(message).ok_or(Malformed)?;
        for wire in message.vectors.iter() {
            Told::read(&wire?)?;
        }
        for wire in message.vectors.iter() {
            let told = Told::read(&wire?)?;
            let happened = if told.vector.node == self.own.node {
                self.heard_of_itself(&told)
            } else {
                self.view.merge(now_ms, told)
            };
            if let Some(happened) = happened {
                event(happened);
            }
        }
        if let Some(slot) = self.view.get_mut(from) {
            slot.answered();
        }
        if !ask || self.answers == 0 {
            return Ok(false);
        }
        self.answers -= 1;
        Ok(true)
    }

    /// Sets this node's address. The new version supersedes all vectors with the former address.
    pub fn set_address(&mut self, address: NodeAddress) {
        if self.own.address != address {
            self.own.address = address;
            self.own.edition = self.own.edition.next();
        }
    }

    /// Others must not believe anything later than what this node says now.
    fn heard_of_itself(&mut self, told: &Told) -> Option<Event> {
        let vector = &told.vector;
        if vector.address != self.own.address {
            let lives = told.standing == Standing::Alive && told.age_ms < RECENT_MS;
            // An earlier vector of this incarnation carries a former address of this node.
            let is_same_life = vector.edition.life == self.own.edition.life;
            let is_own = is_same_life && self.own.edition.is_later_than(vector.edition);
            if is_same_life && !is_own {
                // Other nodes take this vector for a move, and need a later one.
                self.own.edition = vector.edition.next();
            }
            return (lives && !is_own).then_some(Event::Conflict {
                node: vector.node,
                holder: self.own.address,
                claimant: vector.address,
            });
        }
        if !self.own.edition.is_later_than(vector.edition) {
            self.own.edition = vector.edition.next();
        }
        None
    }

    /// Makes a node known that nobody has told of: one of the map, or the one that is joined by. It is asked like any
    /// other, and what it says replaces what is assumed here.
    pub fn introduce(&mut self, now_ms: u64, mut vector: Vector) -> bool {
        vector.edition = Edition::NONE;
        let told = Told {
            vector,
            standing: Standing::Gone,
            age_ms: now_ms,
        };
        let mut slot = Member::new(now_ms, told);
        // It is no news that a node has not been there yet.
        slot.news = 0;
        vector.node != self.own.node && self.view.insert(slot)
    }

    /// A node cannot be reached: its link broke, or cannot be made.
    pub fn unreachable(&mut self, node: NodeId) {
        self.view.unreachable(node);
    }

    /// The link to a node has been measured.
    pub fn measured(&mut self, node: NodeId, path: Path) {
        if let Some(slot) = self.view.get_mut(node) {
            slot.path = path;
        }
    }
}
