// SPDX-License-Identifier: GPL-2.0-only
//! Describes the processor of a node.

use std::arch::x86_64::__cpuid;
use std::fmt;

use mosix::System;
use serde::{Deserialize, Serialize};

/// The features that the x86-64 levels from 2 upwards add, by the kernel's names.
const LEVELS: [&str; 3] = [
    "cx16 lahf_lm pni popcnt sse4_1 sse4_2 ssse3",
    "abm avx avx2 bmi1 bmi2 f16c fma movbe xsave",
    "avx512bw avx512cd avx512dq avx512f avx512vl",
];

/// The processor of a node.
#[derive(Debug, Default, Serialize)]
pub struct Processor {
    /// The model, if the tool or the probe has run there.
    pub model: Option<Model>,
    /// The number of logical processors.
    pub count: Option<u32>,
    /// The x86-64 level, from 1 to 4.
    pub level: Option<usize>,
}

/// The identity that `CPUID` reports.
#[derive(Debug, Serialize, Deserialize)]
pub struct Model {
    pub vendor: String,
    pub name: String,
    /// Family, model and stepping, as in the names of microcode files.
    pub signature: String,
}

impl Model {
    /// Identifies the processor that runs the caller. `/proc/cpuinfo` would describe that of home.
    pub fn current() -> Self {
        let vendor = __cpuid(0);
        let has_name = __cpuid(0x8000_0000).eax >= 0x8000_0004;
        let name = (0x8000_0002..=0x8000_0004).filter(|_| has_name).map(__cpuid);
        Self {
            vendor: text([vendor.ebx, vendor.edx, vendor.ecx]),
            name: text(name.flat_map(|it| [it.eax, it.ebx, it.ecx, it.edx])),
            signature: signature(__cpuid(1).eax),
        }
    }
}

fn text(words: impl IntoIterator<Item = u32>) -> String {
    let bytes: Vec<u8> =
        words.into_iter().flat_map(u32::to_le_bytes).take_while(|byte| *byte != 0).collect();
    String::from_utf8_lossy(&bytes).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn signature(eax: u32) -> String {
    let family = (eax >> 8 & 0xf) + (eax >> 20 & 0xff);
    let model = (eax >> 4 & 0xf) | (eax >> 12 & 0xf0);
    format!("{family:02x}-{model:02x}-{:02x}", eax & 0xf)
}

/// Returns the features that programs can use on node `id`, or none if it has not reported them.
pub fn features(system: &System, id: u16) -> Vec<String> {
    let text = system.read_hpc(format!("nodes/{id}/processor")).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("features:"));
    line.unwrap_or_default().split_whitespace().map(String::from).collect()
}

/// Returns the highest x86-64 level that the features satisfy, if any are known.
pub fn level(features: &[String]) -> Option<usize> {
    let has_all = |names: &&&str| names.split(' ').all(|name| features.iter().any(|it| it == name));
    (!features.is_empty()).then(|| 1 + LEVELS.iter().take_while(has_all).count())
}

impl fmt::Display for Processor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.model {
            Some(Model { vendor, name, signature }) => write!(f, "{name} ({vendor} {signature})")?,
            None => f.write_str("unknown model")?,
        }
        if let Some(count) = self.count {
            write!(f, ", {count} CPU{}", if count == 1 { "" } else { "s" })?;
        }
        self.level.map_or(Ok(()), |level| write!(f, ", x86-64-v{level}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_needs_all_lower_ones() {
        let of = |text: &str| level(&text.split_whitespace().map(String::from).collect::<Vec<_>>());
        assert_eq!(of(""), None);
        assert_eq!(of("pni"), Some(1));
        assert_eq!(of(&LEVELS.join(" ")), Some(4));
        assert_eq!(of(&LEVELS.join(" ").replace("avx512vl", "")), Some(3));
        assert_eq!(of(&LEVELS.join(" ").replace("fma", "")), Some(2));
    }

    #[test]
    fn signatures_include_the_extended_fields() {
        assert_eq!(signature(0x0005_0657), "06-55-07");
        assert_eq!(signature(0x00a1_0f11), "19-11-01");
    }
}
