// SPDX-License-Identifier: GPL-2.0-only

//! The facts about a node, for people (`/proc/hpc/nodes/N`).

use super::{
    config,
    instance::unheard,
    is_up,
    with, //
};
use crate::{
    balance::{
        isa::Isa,
        rules::LoadLimits,
        vector::{
            Edition,
            Fit,
            Status,
            Vector, //
        },
    },
    sys::machine::{
        self,
        now_ms, //
    },
    wire::id::NodeId, //
};

/// See the module.
pub(crate) struct NodeInfo {
    vector: Vector,
    /// Milliseconds since the node said this.
    pub(crate) age_ms: u64,
    /// Free bytes, as its kernel believes.
    pub(crate) raw: u64,
    up: bool,
    fit: Fit,
}

impl NodeInfo {
    /// Returns the facts about a node, or nothing if it is not known, or openMosix is off.
    pub(crate) fn new(id: NodeId) -> Option<Self> {
        let up = is_up(id);
        let ip = config::ip(id)?;
        with(|balancer| {
            if balancer.own.node == id {
                return Some(Self {
                    vector: balancer.own.vector(),
                    age_ms: 0,
                    raw: machine::free_memory(),
                    up,
                    fit: Fit::Yes,
                });
            }
            let now_ms = now_ms();
            let (vector, age_ms) = match balancer.view.get(id) {
                Some(member) => (member.vector, member.age_ms(now_ms)),
                // It has a link, and has yet to speak of itself.
                None => (unheard(id, ip), now_ms),
            };
            Some(Self {
                vector,
                age_ms,
                raw: vector.memory.free,
                up,
                fit: balancer.own.platform.fit(vector.platform),
            })
        })?
    }

    /// Bits of its status. Whether it is up is what this node finds: there is a link to it.
    pub(crate) fn status(&self) -> u16 {
        let status = self.vector.status.with(Status::CONF, true);
        status.with(Status::UP, self.up).bits()
    }

    /// Speed of one of its processors.
    pub(crate) fn speed(&self) -> u32 {
        self.vector.processors.speed()
    }

    /// How many processors it has.
    pub(crate) fn cpus(&self) -> u16 {
        self.vector.processors.count()
    }

    /// Returns the number of its processors that the balancer counts as fast.
    pub(crate) fn cores(&self) -> u16 {
        self.cpus() - self.vector.processors.slow()
    }

    /// Its load, in openMosix's units.
    pub(crate) fn load(&self) -> u32 {
        self.vector.processors.load(self.vector.running)
    }

    /// Per cent of the time in which processes can use its processors: in the rest some wait for memory.
    pub(crate) fn utilisability(&self) -> u16 {
        100 - self.vector.memory.pressure.min(1_000) / 10
    }

    /// Bytes of memory that a process could still get there.
    pub(crate) fn free(&self) -> u64 {
        self.vector.memory.free
    }

    /// Bytes of memory.
    pub(crate) fn total(&self) -> u64 {
        self.vector.memory.total
    }

    /// Guests there.
    pub(crate) fn guests(&self) -> u16 {
        self.vector.guests
    }

    /// Whether the processes of this node can run there, or what prevents that.
    pub(crate) fn fits(&self) -> &'static str {
        match self.fit {
            _ if self.vector.edition == Edition::NONE => "unknown",
            Fit::Yes => "yes",
            Fit::Kernel => "kernel",
            Fit::Processor => "processor",
        }
    }

    /// Returns its instruction set, unless it has not reported yet.
    pub(crate) fn isa(&self) -> Option<&Isa> {
        (self.vector.edition != Edition::NONE).then_some(&self.vector.platform.isa)
    }

    /// Returns the limits that its administrator has set.
    pub(crate) fn limits(&self) -> &LoadLimits {
        &self.vector.limits
    }
}
