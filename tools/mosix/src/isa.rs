// SPDX-License-Identifier: GPL-2.0-only
//! The instruction sets of nodes, and their differences.

use std::fs;

use crate::error::{Error, Result};
use crate::level::plan::{self, NodeProcessor, Remedy};
use crate::overview::Warning;
use crate::system::System;
use pure::balance::isa::features::FeatureSet;
use pure::balance::isa::{Isa, IsaConflict};

/// Parses the content of a `processor` file. Skips features that only a newer kernel knows.
fn parse(text: &str) -> Option<Isa> {
    let field = |key: &str| text.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix(':'));
    let features = |key| {
        let known = field(key)?.split_whitespace().filter_map(FeatureSet::named);
        Some(known.fold(FeatureSet::NONE, FeatureSet::union))
    };
    Some(Isa {
        has: features("features")?,
        hidden: features("hidden")?,
        avx512_offset: field("avx512_offset")?.trim().parse().ok()?,
        pkru_offset: field("pkru_offset")?.trim().parse().ok()?,
        filters: field("filters").is_some_and(|it| it.trim() == "1"),
    })
}

/// Returns the names of the features in alphabetical order.
pub(crate) fn names(features: FeatureSet) -> Vec<&'static str> {
    let mut names: Vec<_> = features.names().collect();
    names.sort_unstable();
    names
}

/// Describes why the processes of node `home` cannot run on node `target`.
pub(crate) fn describe(conflict: IsaConflict, home: &str, target: &str) -> String {
    let cause = match conflict {
        IsaConflict::TargetLacks(features) => format!("which lacks {}", names(features).join(", ")),
        IsaConflict::HomeLacks(features) => {
            format!("which also has {}", names(features).join(", "))
        }
        IsaConflict::Layout => "which stores the AVX-512 or PKU registers in another layout".into(),
    };
    format!("processes of {home} cannot migrate to {target}, {cause}")
}

/// Estimates whether a processor has CPUID faulting, which nodes do not report to each other. AMD's
/// processors, which alone have SSE4A, gained it together with GFNI in Zen 4.
fn is_likely_to_fault(isa: &Isa) -> bool {
    let has = |name| FeatureSet::named(name).is_some_and(|it| isa.has.contains(it));
    !has("sse4a") || has("gfni")
}

/// Describes a remedy to a user of node `me`. `who` names the other node.
fn cure(remedy: Remedy, me: u16, who: &str) -> String {
    match remedy {
        Remedy::Level => {
            "run 'openmosix level --dry-run' to see what a common level would change".into()
        }
        Remedy::Hide => "run 'openmosix level --hide --dry-run' to see what hiding features would \
                         change; hiding is untested on hardware"
            .into(),
        Remedy::NoFaulting(id) if id == me => {
            "there is no remedy: this node cannot hide features without CPUID faulting".into()
        }
        Remedy::NoFaulting(_) => format!(
            "there is no remedy: {who} cannot hide features, as AMD processors before Zen 4 have no \
             CPUID faulting"
        ),
        Remedy::Unhideable(features) => format!(
            "there is no remedy: programs use {} without asking the processor",
            names(features).join(" and ")
        ),
    }
}

impl System {
    fn read_isa(&self, file: &str) -> Result<Option<Isa>> {
        if !self.hpc(file).exists() {
            return Ok(None);
        }
        let text = self.read_hpc(file)?;
        let invalid = || Error::format(self.hpc(file), "expected processor features and offsets");
        (!text.is_empty()).then(|| parse(&text).ok_or_else(invalid)).transpose()
    }

    /// Returns the processor of node `id` as node `me` knows it, unless the node or this kernel
    /// reports none.
    pub(crate) fn node_processor(&self, me: u16, id: u16) -> Result<Option<NodeProcessor>> {
        let Some(isa) = self.read_isa(&format!("nodes/{id}/processor"))? else { return Ok(None) };
        let cpuinfo = (id == me).then(|| fs::read_to_string(self.path("proc/cpuinfo")).ok());
        let faults = match cpuinfo.flatten() {
            Some(text) => text.split_whitespace().any(|flag| flag == "cpuid_fault"),
            None => is_likely_to_fault(&isa),
        };
        let can_hide = faults || isa.filters || !isa.hidden.is_empty();
        Ok(Some(NodeProcessor { id, isa, can_hide }))
    }

    /// Returns the features that programs can execute on this node; an older kernel reports none.
    pub fn processor_features(&self) -> Result<Vec<&'static str>> {
        Ok(self.read_isa("admin/processor")?.map(|isa| names(isa.has)).unwrap_or_default())
    }

    /// Returns the conflicts from this node, `me`, to node `id` and back. `who` names that node.
    fn processor_conflicts(&self, me: u16, id: u16, who: &str) -> [Option<Warning>; 2] {
        // The node may have left the cluster meanwhile.
        let [Ok(Some(own)), Ok(Some(other))] = [me, id].map(|it| self.node_processor(me, it))
        else {
            return [None, None];
        };
        let (own, other) = ((own, "this node"), (other, who));
        [(own, other), (other, own)].map(|((home, from), (target, to))| {
            let what = describe(home.isa.check_new(&target.isa).err()?, from, to);
            Some(Warning { what, cure: cure(plan::remedy(&home, &target), me, who) })
        })
    }

    /// Returns a warning for each direction in which the processors of this node, `me`, and of node
    /// `id` prevent migration. `who` names the other node.
    pub(crate) fn processor_warnings(&self, me: u16, id: u16, who: &str) -> Vec<Warning> {
        self.processor_conflicts(me, id, who).into_iter().flatten().collect()
    }

    /// Explains why the processor of node `id` cannot run this node's processes, if it cannot.
    pub(crate) fn processor_refusal(&self, id: u16) -> Option<Warning> {
        let [outward, _] = self.processor_conflicts(self.me().ok()??, id, &self.names().node(id));
        outward
    }

    /// Returns a warning for each node that is up and whose processor cannot run this node's
    /// processes.
    pub fn processor_refusals(&self) -> Vec<Warning> {
        let nodes = self.nodes().unwrap_or_default();
        nodes.iter().filter(|it| it.up).filter_map(|it| self.processor_refusal(it.id)).collect()
    }
}
