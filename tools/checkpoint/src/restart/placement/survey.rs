// SPDX-License-Identifier: GPL-2.0-only
//! Reads how much memory the nodes have, and how much of it is free.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use mosix::System;
use mosix::node::Status;

use crate::error::{Context, Result};
use crate::proc::Fields;

/// Bytes of memory.
#[derive(Clone, Default, Debug)]
pub(super) struct Capacity {
    pub(super) home: u64,
    /// The swap space of the home node.
    pub(super) swap: u64,
    /// The other nodes to which a process can migrate.
    pub(super) nodes: BTreeMap<u16, u64>,
}

/// The state of the cluster.
#[derive(Default)]
pub(super) struct Survey {
    /// The number of the home node, unless openMosix is off.
    pub(super) me: Option<u16>,
    pub(super) free: Capacity,
    pub(super) total: Capacity,
    /// The processors of the home node and of the other nodes in `total`.
    pub(super) cpus: BTreeMap<u16, u32>,
    /// Whether a node is down, so that its size is unknown.
    pub(super) is_incomplete: bool,
}

impl Survey {
    pub(super) fn take(system: &System) -> Result<Self> {
        let path = system.path("proc/meminfo");
        let memory = fs::read_to_string(&path).map(Fields).about(path.display())?;
        let own = |memory_key, swap_key| -> Result<Capacity> {
            let [home, swap] = [memory_key, swap_key].map(|key| memory.first::<u64>(key));
            Ok(Capacity { home: home? << 10, swap: swap? << 10, nodes: BTreeMap::new() })
        };
        let (free, total) = (own("MemAvailable", "SwapFree")?, own("MemTotal", "SwapTotal")?);
        let mut survey = Self { me: system.me().ok().flatten(), free, total, ..Self::default() };
        for node in survey.me.map(|_| system.nodes()).transpose()?.unwrap_or_default() {
            let is_home = Some(node.id) == survey.me;
            let (Some(cpus), Some(free), Some(total)) = (node.cpus, node.mem, node.tmem) else {
                survey.is_incomplete |= !is_home;
                continue;
            };
            if !is_home && matches!(node.fits.as_deref(), Some("kernel" | "processor")) {
                continue;
            }
            survey.cpus.insert(node.id, cpus);
            if !is_home {
                let is_open = node.status.0 & Status::BLOCK == 0;
                survey.free.nodes.insert(node.id, if is_open { free } else { 0 });
                survey.total.nodes.insert(node.id, total);
            }
        }
        Ok(survey)
    }

    /// Applies the limits of the caller's control groups, which the job inherits, to the home node.
    pub(super) fn within_own_groups(mut self, system: &System) -> Self {
        let text = fs::read_to_string(system.path("proc/self/cgroup")).unwrap_or_default();
        let Some(own) = text.lines().find_map(|line| line.strip_prefix("0::/")) else {
            return self;
        };
        for group in Path::new(own).ancestors() {
            let read = |file| {
                let path = system.path("sys/fs/cgroup").join(group).join(file);
                fs::read_to_string(path).unwrap_or_default()
            };
            let number = |file| read(file).trim().parse::<u64>().ok();
            if let Some(limit) = number("memory.max") {
                let used = number("memory.current").unwrap_or(0);
                let used = used.saturating_sub(page_cache(&read("memory.stat")));
                self.total.home = self.total.home.min(limit);
                self.free.home = self.free.home.min(limit.saturating_sub(used));
            }
            if let Some(limit) = number("memory.swap.max") {
                let used = number("memory.swap.current").unwrap_or(0);
                self.total.swap = self.total.swap.min(limit);
                self.free.swap = self.free.swap.min(limit.saturating_sub(used));
            }
        }
        self
    }
}

/// Returns the bytes that a control group can reclaim without swap, from its `memory.stat`.
fn page_cache(statistics: &str) -> u64 {
    let values = statistics.lines().filter_map(|line| line.split_once(' '));
    let cache =
        values.filter(|it| ["active_file", "inactive_file", "slab_reclaimable"].contains(&it.0));
    cache.filter_map(|it| it.1.parse::<u64>().ok()).sum()
}
