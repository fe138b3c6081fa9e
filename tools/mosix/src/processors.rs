// SPDX-License-Identifier: GPL-2.0-only
//! The number of processors that a job started on this node can use in the cluster.

use std::num::NonZero;
use std::thread;

use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

use crate::error::Result;
use crate::node::{Node, Status};
use crate::system::System;

/// Returns the number of processors in the caller's affinity mask, as `nproc` does.
pub fn local() -> u32 {
    let count = match sched_getaffinity(Pid::from_raw(0)) {
        Ok(set) => (0..CpuSet::count()).filter(|cpu| set.is_set(*cpu) == Ok(true)).count(),
        // The call fails if the machine has more processors than a `CpuSet` holds.
        Err(_) => thread::available_parallelism().map_or(1, NonZero::get),
    };
    count as u32
}

impl System {
    /// Returns the number of processors on the other nodes to which the balancer can send the
    /// caller's children. That number is 0 if openMosix is absent or off, or if the caller's job has
    /// reserved a node.
    pub fn remote_processors(&self) -> Result<u32> {
        if self.require_openmosix().is_err() {
            return Ok(0);
        }
        let Some(me) = self.me()? else { return Ok(0) };
        let (_, reserved_node) = self.own_job().read()?;
        if reserved_node.is_some() || self.keeps_processes_at_home()? {
            return Ok(0);
        }
        let mask = self.own_mask()?;
        let usable = |node: &Node| node.id != me && mask.allows(node.id) && accepts_guests(node);
        Ok(self.nodes()?.into_iter().filter(usable).filter_map(|node| node.cpus).sum())
    }

    /// Returns whether a setting stops the automatic migration of this node's processes.
    fn keeps_processes_at_home(&self) -> Result<bool> {
        Ok(self.settings()?.iter().any(|(setting, value)| {
            matches!((setting.name, value.as_str()), ("stay" | "lstay", "1") | ("balance", "off"))
        }))
    }
}

/// Returns whether this node's balancer may send processes to `node`.
fn accepts_guests(node: &Node) -> bool {
    node.up
        && node.status.0 & (Status::BLOCK | Status::QUIET) == 0
        && node.fits.as_deref() == Some("yes")
}
