// SPDX-License-Identifier: GPL-2.0-only
//! The common processor level of a cluster, and the boot loader setting that applies it.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde::Serialize;

use crate::error::{Error, Result};
use crate::isa::{describe, names};
use crate::nodes::Nodes;
use crate::system::{System, replace};
use pure::balance::isa::Isa;
use pure::balance::isa::features::FeatureSet;
use pure::balance::isa::level::IsaLevel;

/// The file that adds the kernel parameter to GRUB's configuration.
pub const GRUB_FILE: &str = "etc/default/grub.d/openmosix-cpu.cfg";
const UPDATE_GRUB: &str = "usr/sbin/update-grub";

/// The level that a set of nodes has in common.
#[derive(Debug, Serialize)]
pub struct Level {
    /// The kernel parameter, unless it would allow no further migration.
    pub parameter: Option<String>,
    /// The nodes that must boot with the parameter.
    pub reboot: Vec<Reboot>,
    /// The migrations that remain impossible.
    pub conflicts: Vec<String>,
    /// The nodes that were left out because they are down or have not reported.
    pub skipped: Vec<u16>,
    /// Whether the level also hides features from `CPUID`.
    pub hides: bool,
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
}

/// Returns the level of `nodes`. The result is the same after some of them have booted with it.
fn common_level(nodes: &[(u16, Isa)], hides: bool) -> IsaLevel {
    let isas = || nodes.iter().map(|(_, isa)| isa);
    let any = isas().map(|isa| isa.has).fold(FeatureSet::NONE, FeatureSet::union);
    let mut all = isas().map(|isa| isa.has).fold(any, FeatureSet::common);
    let varies = |of: fn(&Isa) -> u16| isas().map(of).min() != isas().map(of).max();
    if varies(|isa| isa.avx512_offset) {
        all = all.without(FeatureSet::AVX512F);
    }
    if varies(|isa| isa.pkru_offset) {
        all = all.without(FeatureSet::PKU);
    }
    let mut removed = FeatureSet::REGISTERS.without(all);
    if hides {
        removed = removed.union(any.without(all).usable_with(!removed.disabled_xcr0()));
    }
    IsaLevel { removed, is_simulated: false }
}

/// Describes each ordered pair of nodes between which processes cannot migrate.
fn conflicts(nodes: &[(u16, Isa)], name: impl Fn(u16) -> String) -> Vec<String> {
    let pairs = nodes.iter().flat_map(|home| nodes.iter().map(move |target| (home, target)));
    pairs
        .filter_map(|((from, home), (to, target))| {
            Some(describe(home.check_new(target).err()?, &name(*from), &name(*to)))
        })
        .collect()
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
            match self.isa(id)?.filter(|_| is_up) {
                Some(isa) => nodes.push((id, isa)),
                None if id == me => return Err(Error::Missing("processor levels".into())),
                None => skipped.push(id),
            }
        }
        let hides = hide || nodes.iter().any(|(id, isa)| *id == me && !isa.hidden.is_empty());
        let level = common_level(&nodes, hides);
        let levelled: Vec<_> = nodes.iter().map(|(id, isa)| (*id, level.apply(isa))).collect();
        let hosts = self.names();
        let [before, after] = [&nodes, &levelled].map(|it| conflicts(it, |id| hosts.node(id)));
        if after.len() >= before.len() {
            let reboot = Vec::new();
            return Ok(Level { parameter: None, reboot, conflicts: before, skipped, hides });
        }
        let changed = nodes.iter().zip(&levelled).filter(|(now, then)| now != then);
        let reboot = changed.map(|((id, now), (_, then))| Reboot {
            id: *id,
            disabled: names(now.has.without(then.has)),
            hidden: names(then.hidden.without(now.hidden)),
        });
        let parameter = Some(format!("openmosix.cpu=-{}", names(level.removed).join(",-")));
        Ok(Level { parameter, reboot: reboot.collect(), conflicts: after, skipped, hides })
    }

    /// Makes this node boot with the parameter of `level`. Returns false, and changes nothing, if
    /// the level does not affect this node.
    pub fn set_level(&self, level: &Level) -> Result<bool> {
        self.require_root()?;
        let me = self.me()?;
        let own = level.reboot.iter().find(|it| Some(it.id) == me);
        let (Some(parameter), Some(own)) = (&level.parameter, own) else { return Ok(false) };
        if !own.hidden.is_empty() && !self.has_cpuid_faulting()? {
            return Err(Error::Me(format!(
                "this processor cannot hide {}, because it has no CPUID faulting; run 'openmosix \
                 level' without --hide, or with a list of nodes that omits this one",
                own.hidden.join(", ")
            )));
        }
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

    fn has_cpuid_faulting(&self) -> Result<bool> {
        let path = self.path("proc/cpuinfo");
        let text = fs::read_to_string(&path).map_err(|error| Error::io(&path, error))?;
        Ok(text.split_whitespace().any(|flag| flag == "cpuid_fault"))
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
