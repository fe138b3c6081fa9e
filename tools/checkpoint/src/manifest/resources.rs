// SPDX-License-Identifier: GPL-2.0-only
//! The processors and the memory that a job has declared.

use mosix::resources::Resources;
use serde::{Deserialize, Serialize};

use super::{Manifest, Process};

/// The contents of `/proc/PID/resources`, without the node. A number that is 0 is not declared.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// The number of processors.
    pub cpus: u32,
    /// The memory in bytes.
    pub memory: u64,
    /// Whether a node had reserved them.
    pub is_reserved: bool,
}

impl Declaration {
    /// Returns the declaration of a process whose file has these contents, if it has one.
    pub(crate) fn new(resources: Resources, node: Option<u16>) -> Option<Self> {
        let (Resources { cpus, memory }, is_reserved) = (resources, node.is_some());
        (resources.is_declared() || is_reserved).then_some(Self { cpus, memory, is_reserved })
    }
}

impl From<Declaration> for Resources {
    fn from(Declaration { cpus, memory, .. }: Declaration) -> Self {
        Self { cpus, memory }
    }
}

impl Manifest {
    /// Returns the job's largest reservation, with the largest process that has it.
    pub(crate) fn reservation(&self) -> Option<(&Process, Resources)> {
        let all = self.processes.iter().filter_map(|it| Some((it, it.resources?)));
        let reserved = all.filter(|(_, it)| it.is_reserved);
        let largest = reserved.max_by_key(|(owner, it)| (it.cpus, it.memory, owner.private_size()));
        largest.map(|(process, it)| (process, it.into()))
    }
}
