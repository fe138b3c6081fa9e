// SPDX-License-Identifier: GPL-2.0-only

//! A process, what is decided for it, and why.

use core::fmt;

use super::load::process::Rates;
use super::{
    cost::Cost,
    rules::RulesView, //
};
use crate::wire::id::NodeId;

/// A process whose home is this node.
#[derive(Clone, Copy, Debug)]
pub struct ProcessView<'a> {
    /// Its pid, or what else its owner knows it by.
    #[allow(
        dead_code,
        reason = "simulators need it; the kernel goes by the order of its list"
    )]
    pub pid: u32,
    /// Where it runs.
    pub at: NodeId,
    /// Milliseconds since it was created.
    pub age_ms: u64,
    /// Milliseconds since it came to where it runs.
    pub settled_ms: u64,
    /// Microseconds of CPU time that it has used.
    pub cpu_us: u64,
    /// Microseconds of CPU time that it is expected to use from now on.
    pub expected_us: u64,
    /// That time follows from earlier runs of its program, not only from its age.
    pub has_history: bool,
    /// It was placed at `execve()`, and still has its [slot](super::at_exec).
    pub has_slot: bool,
    /// It belongs at home, because a migration has been [measured](super::gain) to lose.
    pub loses: bool,
    /// Its use of processors, and its talk with home.
    pub usage: Rates,
    /// Bytes of memory that would have to move.
    pub resident: u64,
    /// Bytes of memory that earlier runs of its program have grown to.
    pub peak: u64,
    /// Bytes by which its memory has grown since the last period.
    pub growth: u64,
    /// Its home node has room for its memory.
    pub fits_home: bool,
    /// The will of its owner.
    pub rules: RulesView<'a>,
    /// Why it must not stay where it is, if so: the node asked for it.
    pub pushed: Option<Why>,
}

/// The reason of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// It has not been looked at.
    Unseen,
    /// It is locked.
    Locked,
    /// Its owner has said where it is to be.
    Ordered,
    /// It has a stay reason.
    Cannot,
    /// It has not used enough CPU time.
    Young,
    /// It came only lately.
    Settling,
    /// It could migrate only with a family that shares nothing but small objects.
    Sharing,
    /// The administrator said that processes stay.
    Stay,
    /// Nothing recent is known of the node where it runs.
    Unknown,
    /// No node can take it.
    Nowhere,
    /// It runs best where it is.
    Best,
    /// Another node would be better, but not by enough.
    Little,
    /// The migration and the forwarded calls would take too much of the time that it gains.
    Costly,
    /// A migration has cost more CPU time at home than it has saved.
    Loss,
    /// A node would be better, and others go first.
    Later,
    /// A node is better.
    Balance,
    /// The node that has its files is better.
    Data,
    /// The adjacent stage of its pipeline runs on the node.
    Pipeline,
    /// Memory runs out where it is.
    Memory,
    /// The OOM killer is about to act where it is.
    Oom,
    /// Its job has reserved the node.
    Reserved,
    /// A limit is exceeded where it is.
    Limit,
    /// All guests have to leave where it is.
    Expel,
    /// All processes of this node have to come home.
    Bring,
}

impl Why {
    /// In one word.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unseen => "unseen",
            Self::Locked => "locked",
            Self::Ordered => "ordered",
            Self::Cannot => "cannot",
            Self::Young => "young",
            Self::Settling => "settling",
            Self::Sharing => "sharing",
            Self::Stay => "stay",
            Self::Unknown => "unknown",
            Self::Nowhere => "nowhere",
            Self::Best => "best",
            Self::Little => "little",
            Self::Costly => "costly",
            Self::Loss => "loss",
            Self::Later => "later",
            Self::Balance => "balance",
            Self::Data => "data",
            Self::Pipeline => "pipeline",
            Self::Memory => "memory",
            Self::Oom => "oom",
            Self::Reserved => "reserved",
            Self::Limit => "limit",
            Self::Expel => "expel",
            Self::Bring => "bring",
        }
    }

    /// Whether a process cannot stay where it is.
    pub const fn is_push(self) -> bool {
        matches!(
            self,
            Self::Memory | Self::Oom | Self::Limit | Self::Expel | Self::Bring
        )
    }

    /// In words.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Unseen => "the balancer has not evaluated the process yet",
            Self::Locked => "the process is locked",
            Self::Ordered => "the process was placed by an explicit request",
            Self::Cannot => "the process has a stay reason or is stopped",
            Self::Young => "the process has not used enough CPU time yet",
            Self::Settling => "the process migrated recently",
            Self::Sharing => "the process uses a small shared object too often to migrate alone",
            Self::Stay => "the stay or lstay switch is set",
            Self::Unknown => "load information for the current node is out of date",
            Self::Nowhere => "no other node can accept the process",
            Self::Best => "the current node has the lowest cost",
            Self::Little => "the gain on another node is too small",
            Self::Costly => "a migration would cost too much of the time that it gains",
            Self::Loss => "running away from home was measured to be slower",
            Self::Later => "other processes migrate first",
            Self::Balance => "the target node has a lower cost",
            Self::Data => "the target node has the files that the process reads or writes",
            Self::Pipeline => "the adjacent stage of the pipeline runs on the target node",
            Self::Memory => "the node ran low on memory",
            Self::Oom => "the node was about to run out of memory",
            Self::Reserved => "the job has reserved this node",
            Self::Limit => "a load limit was exceeded",
            Self::Expel => "guests were expelled",
            Self::Bring => "processes were brought home",
        }
    }
}

/// The decision for a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Where it goes, if it does.
    pub to: Option<NodeId>,
    /// The reason.
    pub why: Why,
    /// The cost where it is.
    pub here: Option<Cost>,
    /// The best other node, and what it would cost there.
    pub best: Option<(NodeId, Cost)>,
}

impl Decision {
    /// It stays, for a reason that has nothing to do with cost.
    pub const fn stay(why: Why) -> Self {
        Self {
            to: None,
            why,
            here: None,
            best: None,
        }
    }

    /// It moves to `to` whatever the cost, or stays because there is no such node.
    pub(super) fn forced(to: Option<NodeId>, why: Why) -> Self {
        Self {
            to,
            ..Self::stay(to.map_or(Why::Nowhere, |_| why))
        }
    }

    /// Returns whether the target was not chosen by its cost, and may refuse only for hard limits.
    pub fn is_forced(&self) -> bool {
        self.to.is_some() && self.best.is_none()
    }

    /// How much less it costs at the best other node.
    pub(super) fn gain(&self) -> Cost {
        match (self.here, self.best) {
            (Some(here), Some((_, best))) => here.above(best),
            _ => Cost::MOST,
        }
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to {
            Some(node) => write!(f, "moves to node {}: {}", node.get(), self.why.words())?,
            None => write!(f, "stays: {}", self.why.words())?,
        }
        if let Some(here) = self.here {
            write!(f, "; cost {here}")?;
        }
        if let Some((node, cost)) = self.best {
            write!(f, ", on node {} {cost}", node.get())?;
        }
        Ok(())
    }
}

/// A process, and what was decided for it.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The process.
    pub process: ProcessView<'a>,
    /// The decision.
    pub decision: Decision,
    /// It shall move, and is counted where it goes.
    pub(super) sent: bool,
}

impl<'a> Candidate<'a> {
    /// A process that nothing has been decided for.
    pub const fn new(process: ProcessView<'a>) -> Self {
        Self {
            process,
            decision: Decision::stay(Why::Unseen),
            sent: false,
        }
    }
}

impl Candidate<'_> {
    /// Whether it should move, and is not counted yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.decision.to.is_some() && !self.sent
    }
}
