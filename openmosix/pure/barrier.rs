// SPDX-License-Identifier: GPL-2.0-only

//! An abortable barrier for the threads of a process, or for the processes of a family.
//!
//! ```text
//!          open               close                decide
//!   Idle ────────▶ Gathering ────────▶ Deciding ──────────▶ Idle
//!     ▲              │   ▲                │
//!     └──── abort ───┘   └────────────────┘ advance (next round), resign (same round)
//! ```
//!
//! Each member arrives with a [`Vote`]. When all have arrived, one member closes the round and
//! becomes its coordinator. The others can then no longer withdraw, and accept the coordinator's
//! decision. Members may join and leave while a round gathers.
//!
//! This module is pure. `Rendezvous` adds the lock and the wait queues.

/// Identifies a round, so that a late member cannot count towards a later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Round(u64);

/// The purpose of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RoundKind {
    /// The members stop on the node where the barrier is.
    #[default]
    Quiesce,
    /// The members are deputies, and stop their guests.
    Recall,
}

/// The destinations that a member accepts. A round's vote is the most restrictive one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Vote {
    /// The member can migrate to any node.
    #[default]
    Anywhere,
    /// The member needs its home node.
    Home,
    /// The member cannot migrate.
    Stay,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum BarrierState {
    #[default]
    Idle,
    Gathering,
    Deciding,
}

/// See the module documentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Barrier {
    members: u32,
    state: BarrierState,
    /// The current or latest round, with its kind, arrivals and vote.
    round: Round,
    kind: RoundKind,
    arrived: u32,
    vote: Vote,
    /// The latest round that passed. No later one can pass before every member has seen this.
    passed: Round,
}

impl Barrier {
    /// Adds a member.
    pub fn join(&mut self) {
        self.members += 1;
    }

    /// Removes a member that has not arrived, and returns how many remain.
    pub fn leave(&mut self) -> u32 {
        self.members = self.members.saturating_sub(1);
        self.members
    }

    /// Returns the number of members.
    pub fn members(&self) -> u32 {
        self.members
    }

    /// Returns the number of members that have arrived in the current round.
    pub fn arrived(&self) -> u32 {
        self.arrived
    }

    /// Opens a round, unless one is in progress.
    pub fn open(&mut self, kind: RoundKind) -> Option<Round> {
        if self.state != BarrierState::Idle {
            return None;
        }
        self.state = BarrierState::Gathering;
        self.round.0 += 1;
        self.kind = kind;
        Some(self.round)
    }

    /// Returns the round in progress, if it is of this kind.
    pub fn current(&self, kind: RoundKind) -> Option<Round> {
        (self.state != BarrierState::Idle && self.kind == kind).then_some(self.round)
    }

    /// Returns whether `round` still accepts arrivals.
    pub fn is_gathering(&self, round: Round) -> bool {
        self.state == BarrierState::Gathering && self.round == round
    }

    /// Records the arrival of a member. Returns false if it is too late for `round`.
    pub fn arrive(&mut self, round: Round, vote: Vote) -> bool {
        let in_time = self.is_gathering(round);
        if in_time {
            self.arrived += 1;
            self.vote = self.vote.max(vote);
        }
        in_time
    }

    /// Takes back an arrival. Returns false if it is too late: the member must accept the outcome.
    pub fn withdraw(&mut self, round: Round) -> bool {
        let in_time = self.is_gathering(round);
        if in_time {
            self.arrived = self.arrived.saturating_sub(1);
        }
        in_time
    }

    /// Returns whether every member has arrived, or is one of `blocked` members that cannot run.
    pub fn is_complete(&self, blocked: u32) -> bool {
        self.arrived.saturating_add(blocked) >= self.members
    }

    /// Closes `round` if all members have arrived, and returns their vote. The caller becomes the
    /// coordinator, and must call [`Self::decide`], [`Self::advance`] or [`Self::resign`].
    pub fn close(&mut self, round: Round) -> Option<Vote> {
        if !self.is_gathering(round) || !self.is_complete(0) {
            return None;
        }
        self.state = BarrierState::Deciding;
        Some(self.vote)
    }

    /// Ends `round`, if it is still in progress. Only its coordinator may let it pass.
    pub fn decide(&mut self, round: Round, passes: bool) {
        if self.outcome(round).is_some() {
            return;
        }
        (self.state, self.arrived, self.vote) = (BarrierState::Idle, 0, Vote::default());
        if passes {
            self.passed = round;
        }
    }

    /// Lets `round` pass and opens [`Round::next`], so that no other round can come between them.
    pub fn advance(&mut self, round: Round) {
        self.decide(round, true);
        self.open(self.kind);
    }

    /// Withdraws the coordinator of `round`. Another member takes over when this one has left.
    pub fn resign(&mut self, round: Round) {
        if self.outcome(round).is_none() {
            self.state = BarrierState::Gathering;
            self.withdraw(round);
        }
    }

    /// Fails `round` on behalf of a member that will not arrive. Does nothing to a closed round.
    pub fn abort(&mut self, round: Round) {
        if self.is_gathering(round) {
            self.decide(round, false);
        }
    }

    /// Returns whether `round` has passed, or `None` while it is in progress.
    pub fn outcome(&self, round: Round) -> Option<bool> {
        (self.state == BarrierState::Idle || self.round != round).then_some(self.passed == round)
    }

    /// Returns whether the change since `before` must wake the members that have arrived.
    pub fn wakes_members(&self, before: &Self) -> bool {
        let closable = self.is_gathering(self.round) && self.is_complete(0);
        before.arrived > 0 && (self.outcome(before.round).is_some() || closable)
    }
}

impl Round {
    /// Returns the round that [`Barrier::advance`] opens after this one.
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}
