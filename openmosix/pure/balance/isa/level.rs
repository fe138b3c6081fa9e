// SPDX-License-Identifier: GPL-2.0-only

//! The kernel parameter `openmosix.cpu=`, which removes features from a node.
//!
//! Its value is a list of words separated by commas. `-NAME` removes a feature: the kernel turns
//! off a feature that adds registers, and hides any other from `CPUID`. `v2`, `v3` and `v4` turn
//! off the registers that are not part of that level of x86-64. `guests` hides from each guest the
//! features that its home node does not report.

use super::{
    features::FeatureSet,
    Isa, //
};

/// The levels of the x86-64 psABI, each with the register features that it includes.
const LEVELS: [(&str, &[&str]); 3] = [
    ("v2", &[]),
    ("v3", &["xsave", "avx"]),
    ("v4", &["xsave", "avx", "avx512f"]),
];

/// The features that a node gives up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsaLevel {
    /// The features to turn off or to hide.
    pub removed: FeatureSet,
    /// See [`Isa::filters`].
    pub filters: bool,
    /// For tests: the node claims to hide features although its processor cannot trap `CPUID`.
    pub is_simulated: bool,
}

impl IsaLevel {
    /// Parses the parameter's value. Skips invalid words, and passes them to `reject`.
    pub fn parse(text: &str, mut reject: impl FnMut(&str)) -> Self {
        let mut level = Self::default();
        for word in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            if let Some(removed) = removed_by(word) {
                level.removed = level.removed.union(removed);
            } else if word.eq_ignore_ascii_case("guests") {
                level.filters = true;
            } else if word == "simulate" {
                level.is_simulated = true;
            } else {
                reject(word);
            }
        }
        level
    }

    /// Returns the instruction set of a node after it has booted with this level.
    pub fn apply(&self, isa: &Isa) -> Isa {
        let has = isa.has.usable_with(!self.removed.disabled_xcr0());
        let keep = |feature, offset| if has.contains(feature) { offset } else { 0 };
        Isa {
            has,
            hidden: has.common(self.removed),
            avx512_offset: keep(FeatureSet::AVX512F, isa.avx512_offset),
            pkru_offset: keep(FeatureSet::PKU, isa.pkru_offset),
            filters: self.filters,
        }
    }
}

fn removed_by(word: &str) -> Option<FeatureSet> {
    if let Some(name) = word.strip_prefix('-') {
        return FeatureSet::named(name);
    }
    let (_, kept) = LEVELS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(word))?;
    let kept = kept.iter().filter_map(|name| FeatureSet::named(name));
    Some(kept.fold(FeatureSet::REGISTERS, FeatureSet::without))
}
