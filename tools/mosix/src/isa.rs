// SPDX-License-Identifier: GPL-2.0-only
//! The instruction sets of nodes, and their differences.

use crate::error::{Error, Result};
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

impl System {
    fn read_isa(&self, file: &str) -> Result<Option<Isa>> {
        if !self.hpc(file).exists() {
            return Ok(None);
        }
        let text = self.read_hpc(file)?;
        let invalid = || Error::format(self.hpc(file), "expected processor features and offsets");
        (!text.is_empty()).then(|| parse(&text).ok_or_else(invalid)).transpose()
    }

    /// Returns the instruction set of node `id`, unless the node or this kernel reports none.
    pub(crate) fn isa(&self, id: u16) -> Result<Option<Isa>> {
        self.read_isa(&format!("nodes/{id}/processor"))
    }

    /// Returns the features that programs can execute on this node; an older kernel reports none.
    pub fn processor_features(&self) -> Result<Vec<&'static str>> {
        Ok(self.read_isa("admin/processor")?.map(|isa| names(isa.has)).unwrap_or_default())
    }

    /// Returns a warning for each direction in which the processors of this node, `me`, and of node
    /// `id` prevent migration. `who` names the other node.
    pub(crate) fn processor_warnings(&self, me: u16, id: u16, who: &str) -> Vec<Warning> {
        // The node may have left the cluster meanwhile.
        let (Ok(Some(own)), Ok(Some(other))) = (self.isa(me), self.isa(id)) else {
            return Vec::new();
        };
        let outward = own.check_new(&other).err().map(|it| describe(it, "this node", who));
        let inward = other.check_new(&own).err().map(|it| describe(it, who, "this node"));
        let cure = "run 'openmosix level --dry-run' to see what a common level would change";
        outward.into_iter().chain(inward).map(|what| Warning { what, cure: cure.into() }).collect()
    }
}
