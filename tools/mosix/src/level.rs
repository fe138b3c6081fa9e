// SPDX-License-Identifier: GPL-2.0-only
//! The common processor level of a cluster, and the boot loader setting that applies it.

pub(crate) mod plan;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde::Serialize;

use crate::error::{Error, Result};
use crate::isa::{describe, names};
use crate::nodes::Nodes;
use crate::system::{System, replace};
use plan::{NodeProcessor, Remedy};
use pure::balance::isa::level::IsaLevel;

/// The file that adds the kernel parameter to GRUB's configuration.
pub const GRUB_FILE: &str = "etc/default/grub.d/openmosix-cpu.cfg";
const UPDATE_GRUB: &str = "usr/sbin/update-grub";

/// The level that a set of nodes has in common.
#[derive(Debug, Serialize)]
pub struct Level {
    /// This node's kernel parameter, unless the level would allow no further migration.
    pub parameter: Option<String>,
    /// The nodes that must boot with their parameter.
    pub reboot: Vec<Reboot>,
    /// The migrations that remain impossible.
    pub conflicts: Vec<String>,
    /// The nodes that were left out because they are down or have not reported.
    pub skipped: Vec<u16>,
    /// Whether the level also hides features from `CPUID`.
    pub hides: bool,
    /// The nodes whose lack of CPUID faulting causes some of the conflicts.
    pub cannot_hide: Vec<u16>,
}

/// The effect of a level on one node.
#[derive(Debug, Serialize)]
pub struct Reboot {
    /// The number of the node.
    pub id: u16,
    /// The features that the kernel turns off.
    pub disabled: Vec<&'static str>,
    /// The features that programs are no longer told of.
    pub hidden: Vec<&'static str>,
    /// Whether the node begins to hide from each guest the features that its home does not report.
    pub guests: bool,
    /// The kernel parameter of this node.
    pub parameter: String,
}

fn parameter(level: &IsaLevel) -> String {
    let removed = names(level.removed).into_iter().map(|name| format!("-{name}"));
    let words: Vec<_> = removed.chain(level.filters.then(|| "guests".into())).collect();
    format!("openmosix.cpu={}", words.join(","))
}

/// Returns each ordered pair of nodes.
fn pairs(nodes: &[NodeProcessor]) -> impl Iterator<Item = (&NodeProcessor, &NodeProcessor)> {
    nodes.iter().flat_map(move |home| nodes.iter().map(move |target| (home, target)))
}

/// Describes each ordered pair of nodes between which processes cannot migrate.
fn conflicts(nodes: &[NodeProcessor], name: impl Fn(u16) -> String) -> Vec<String> {
    pairs(nodes)
        .filter_map(|(home, target)| {
            let conflict = home.isa.check_new(&target.isa).err()?;
            Some(describe(conflict, &name(home.id), &name(target.id)))
        })
        .collect()
}

/// Returns the nodes that would have to hide features for another node, and cannot.
fn cannot_hide(nodes: &[NodeProcessor]) -> Vec<u16> {
    let ids = pairs(nodes).filter_map(|(home, target)| match plan::remedy(home, target) {
        Remedy::NoFaulting(id) => Some(id),
        _ => None,
    });
    BTreeSet::from_iter(ids).into_iter().collect()
}

impl System {
    /// Works out the common level of this node and `only`, or of all nodes. The level hides
    /// features if `hide` is set, or if this node already does so.
    pub fn level(&self, only: Option<&Nodes>, hide: bool) -> Result<Level> {
        let me = self.me()?.ok_or(Error::Off)?;
        let mut ids: Vec<u16> = match only {
            Some(only) => only.ids().chain([me]).collect(),
            None => self.numbered("proc/hpc/nodes")?,
        };
        ids.sort_unstable();
        ids.dedup();
        let (mut nodes, mut skipped) = (Vec::new(), Vec::new());
        for id in ids {
            let is_up = self.status(id)?.is_up();
            match self.node_processor(me, id)?.filter(|_| is_up) {
                Some(node) => nodes.push(node),
                None if id == me => return Err(Error::Missing("processor levels".into())),
                None => skipped.push(id),
            }
        }
        let is_hiding = |node: &NodeProcessor| node.isa.filters || !node.isa.hidden.is_empty();
        let hides = hide || nodes.iter().any(|node| node.id == me && is_hiding(node));
        let levels = plan::levels(&nodes, hides);
        let planned = || nodes.iter().zip(&levels);
        let levelled: Vec<_> = planned()
            .map(|(node, it)| NodeProcessor { isa: it.apply(&node.isa), ..*node })
            .collect();
        let hosts = self.names();
        let [before, after] = [&nodes, &levelled].map(|it| conflicts(it, |id| hosts.node(id)));
        let unchanged = Level {
            parameter: None,
            reboot: Vec::new(),
            conflicts: before,
            skipped,
            hides,
            cannot_hide: if hides { cannot_hide(&levelled) } else { Vec::new() },
        };
        if after.len() >= unchanged.conflicts.len() {
            return Ok(unchanged);
        }
        let reboot = planned().filter_map(|(node, level)| {
            let (now, then) = (node.isa, level.apply(&node.isa));
            (now != then).then(|| Reboot {
                id: node.id,
                disabled: names(now.has.without(then.has)),
                hidden: names(then.hidden.without(now.hidden)),
                guests: then.filters && !now.filters,
                parameter: parameter(level),
            })
        });
        let parameter = planned().find(|(node, _)| node.id == me).map(|(_, it)| parameter(it));
        Ok(Level { parameter, reboot: reboot.collect(), conflicts: after, ..unchanged })
    }

    /// Returns the level that allows the most migrations. It hides features only if that helps.
    pub fn best_level(&self) -> Result<Level> {
        let (plain, hiding) = (self.level(None, false)?, self.level(None, true)?);
        Ok(if hiding.conflicts.len() < plain.conflicts.len() { hiding } else { plain })
    }

    /// Makes this node boot with the parameter of `level`. Returns false, and changes nothing, if
    /// the level does not affect this node.
    pub fn set_level(&self, level: &Level) -> Result<bool> {
        self.require_root()?;
        let me = self.me()?;
        if level.parameter.is_none() && me.is_some_and(|me| level.cannot_hide.contains(&me)) {
            return Err(Error::Me(
                "this processor cannot hide features, because it has no CPUID faulting, and no \
                 other change would allow a further migration"
                    .into(),
            ));
        }
        let own = level.reboot.iter().find(|it| Some(it.id) == me);
        let Some(Reboot { parameter, .. }) = own else { return Ok(false) };
        if !self.path(UPDATE_GRUB).exists() {
            return Err(Error::Me(format!(
                "update-grub is not installed; add {parameter} to the kernel command line in your \
                 boot loader"
            )));
        }
        self.configure_grub(Some(&format!(
            "# Written by 'openmosix level'. 'openmosix level --undo' removes this file.\n\
             GRUB_CMDLINE_LINUX_DEFAULT=\"$GRUB_CMDLINE_LINUX_DEFAULT {parameter}\"\n"
        )))?;
        Ok(true)
    }

    /// Removes the level from the boot configuration. Returns whether one was set.
    pub fn unset_level(&self) -> Result<bool> {
        let is_set = self.path(GRUB_FILE).exists();
        if is_set {
            self.configure_grub(None)?;
        }
        Ok(is_set)
    }

    /// Replaces or removes [`GRUB_FILE`] and runs `update-grub`. Restores the file if that fails.
    fn configure_grub(&self, content: Option<&str>) -> Result<()> {
        let path = self.path(GRUB_FILE);
        let before = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read.map_err(|error| Error::io(&path, error))?),
        };
        store(&path, content.map(str::as_bytes))?;
        let cause = match Command::new(self.path(UPDATE_GRUB)).output() {
            Ok(done) if done.status.success() => return Ok(()),
            Ok(done) => {
                format!("{}: {}", done.status, String::from_utf8_lossy(&done.stderr).trim())
            }
            Err(error) => error.to_string(),
        };
        store(&path, before.as_deref())?;
        Err(Error::Me(format!("update-grub failed ({cause}); the level is unchanged")))
    }
}

fn store(path: &Path, content: Option<&[u8]>) -> Result<()> {
    match content {
        Some(content) => replace(path, content, 0o644),
        None => fs::remove_file(path).map_err(|error| Error::io(path, error)),
    }
}
