// SPDX-License-Identifier: GPL-2.0-only
//! The state of this node and its cluster at a glance, and what is wrong with it.

use serde::Serialize;

use crate::error::Result;
use crate::name;
use crate::system::System;

/// The state of the cluster, as a node sees it, with its troubles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Overview {
    /// The number of this node; `None` while openMosix is off.
    pub id: Option<u16>,
    /// The name of its host.
    pub name: Option<String>,
    /// How many nodes are known, this one among them.
    pub nodes: usize,
    /// How many of them are up.
    pub up: usize,
    /// The processors of these.
    pub cpus: u32,
    /// Processes of other nodes that are here.
    pub guests: u64,
    /// Processes of this node that are on others.
    pub away: u64,
    /// Whether this node neither takes guests nor lets its processes go.
    pub drained: bool,
    /// The trouble.
    pub warnings: Vec<Warning>,
    /// The settings that keep processes at home or guests away.
    pub notes: Vec<Warning>,
    /// The other nodes that are asleep.
    pub asleep: Vec<u16>,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Warning {
    /// What.
    pub what: String,
    /// The cure.
    pub cure: String,
}

impl System {
    /// Look at this node and its cluster.
    pub fn overview(&self) -> Result<Overview> {
        let (id, nodes, names) = (self.me()?, self.nodes()?, self.names());
        let left = self.left()?;
        let is_set = |switch| self.number_hpc::<u8>(switch).is_ok_and(|value| value != 0);
        let drained = is_set("admin/lstay") && self.requested_switches().is_ok_and(|it| it.block);
        let mut warnings = vec![];
        let mut warn =
            |what: String, cure: &str| warnings.push(Warning { what, cure: cure.into() });
        if id.is_none() {
            warn(
                "openMosix is off on this node".into(),
                if self.key_file().exists() {
                    "sudo systemctl start openmosix"
                } else {
                    "run 'sudo openmosix init' to create a cluster and print the join command"
                },
            );
        }
        for node in nodes.iter().filter(|node| Some(node.id) != id) {
            let who = names.node(node.id);
            match node.fits.as_deref() {
                _ if node.asleep => {
                    let Warning { what, cure } = self.sleep_warning(node.id, &who);
                    warn(what, &cure);
                }
                _ if !node.up => warn(
                    format!("{who} is unreachable at {}", node.address),
                    "check that the machine is up and that openMosix is running on it",
                ),
                Some("kernel") => warn(
                    format!(
                        "{who} runs an incompatible kernel and cannot exchange processes with \
                         this node"
                    ),
                    "install the same kernel on both nodes",
                ),
                _ => {
                    let found = id.map(|me| self.processor_warnings(me, node.id, &who));
                    found.into_iter().flatten().for_each(|it| warn(it.what, &it.cure));
                }
            }
        }
        for (name, ids) in names.shared() {
            warn(
                format!("{} have the same name, {name}", name::list(&ids)),
                "run 'sudo hostnamectl set-hostname NAME' on all but one of these nodes",
            );
        }
        if self.has_announced_sleep() {
            warn("this node has announced a sleep, but is awake".into(), "sudo openmosix wake");
        } else if drained && id.is_some() {
            warn(
                "this node is drained: it accepts no guests and keeps its processes at home".into(),
                "sudo openmosix resume",
            );
        }
        let up = nodes.iter().filter(|node| node.up);
        let asleep = nodes.iter().filter(|node| node.asleep && Some(node.id) != id);
        Ok(Overview {
            id,
            name: id.and_then(|id| self.name(id)),
            nodes: nodes.len(),
            up: up.clone().count(),
            cpus: up.filter_map(|node| node.cpus).sum(),
            guests: left.guests,
            away: left.away,
            drained,
            warnings,
            notes: id.map_or(vec![], |_| self.notes(drained)),
            asleep: asleep.map(|node| node.id).collect(),
        })
    }

    fn notes(&self, is_drained: bool) -> Vec<Warning> {
        self.refusal_note().into_iter().chain(self.placement_notes(is_drained)).collect()
    }

    /// Describes the sleeping node `id`, which is called `who`.
    fn sleep_warning(&self, id: u16, who: &str) -> Warning {
        let guests = self.guests().unwrap_or_default();
        let waiting = match guests.iter().filter(|guest| guest.home == id).count() {
            0 => {
                let cure = "it rejoins the cluster when it wakes".into();
                return Warning { what: format!("{who} is asleep"), cure };
            }
            1 => "its guest here waits".into(),
            count => format!("its {count} guests here wait"),
        };
        Warning {
            what: format!("{who} is asleep; {waiting} for it and cannot leave"),
            cure: "wake it before you shut this node down; 'sudo mosctl maxsleep TIME' kills \
                   guests that have waited longer"
                .into(),
        }
    }
}
