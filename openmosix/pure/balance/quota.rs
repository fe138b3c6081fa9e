// SPDX-License-Identifier: GPL-2.0-only

//! The share of a node that its administrator grants to all guests together, by `openmosix.slice`.

use super::load::{
    metric::PROCESS,
    NodeMemory,
    Processors, //
};

/// See the module documentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GuestQuota {
    /// Hundredths of a processor.
    pub cpus: Option<u32>,
    /// The memory limit, and the bytes below it that are free.
    pub memory: Option<NodeMemory>,
}

impl GuestQuota {
    /// Guests may use the whole node.
    pub const NONE: Self = Self {
        cpus: None,
        memory: None,
    };

    /// Returns the part of `all` that guests can use. A fraction counts as slower processors.
    pub fn processors(&self, all: Processors) -> Processors {
        let whole = u32::from(all.count()) * PROCESS;
        let cpus = self.cpus.unwrap_or(whole).min(whole).max(1);
        let count = cpus.div_ceil(PROCESS);
        let speed = u64::from(all.speed()) * u64::from(cpus) / u64::from(count * PROCESS).max(1);
        let fast = all.count() - all.slow();
        Processors::new(count as u16, speed as u32).with_slow((count as u16).saturating_sub(fast))
    }

    /// Returns whether `test` holds for the memory of the node, and for the quota.
    pub fn all_memory(&self, node: &NodeMemory, test: impl Fn(&NodeMemory) -> bool) -> bool {
        test(node) && self.memory.as_ref().is_none_or(test)
    }

    /// Returns the bytes of guests that have to leave, so that the quota keeps its reserve.
    pub fn shortage(&self) -> u64 {
        self.memory
            .map_or(0, |it| it.reserve().saturating_sub(it.free))
    }
}
