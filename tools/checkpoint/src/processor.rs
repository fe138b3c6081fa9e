// SPDX-License-Identifier: GPL-2.0-only
//! The features of the processor, and its layout of the extended registers.

use std::collections::BTreeSet;

use crate::error::{Context, Error, Result, refuse};
use crate::image::word_at;
use crate::manifest::{Bytes, ExtendedState, Processor};
use crate::proc::Fields;

/// The flags of `/proc/cpuinfo` for extensions that programs test for once, and then rely on.
const EXTENSIONS: &str = "3dnow 3dnowext abm adx aes apx_f bmi1 bmi2 clflushopt clwb clzero cx16 \
    f16c fma fma4 fsgsbase gfni lahf_lm movbe movdir64b movdiri mpx ospke pclmulqdq pni popcnt \
    rdpid rdrand rdseed rdtscp rtm serialize sha_ni ssse3 tbm vaes vpclmulqdq waitpkg xop xsave \
    xsavec xsaveopt";
/// The beginnings of the names of further extensions.
const FAMILIES: [&str; 2] = ["sse", "avx"];
/// The extensions that add registers. The dynamic linker has reserved stack space for the
/// registers that existed when the program started, and would overflow it with more.
const WITH_REGISTERS: [&str; 4] = ["apx_f", "avx", "avx512f", "mpx"];

/// The size of the x87 and SSE registers, and the offset of `XSTATE_BV`.
const LEGACY_SIZE: usize = 416;
const HEADER_OFFSET: usize = 512;
/// The components of an `FXSAVE` area, which a node without `XSAVE` uses, and which has no header.
const LEGACY_COMPONENTS: u64 = 3;

/// The size of AMX's registers. Only with them does the largest signal frame exceed it.
const TILE_BYTES: u64 = 8192;
const AT_MINSIGSTKSZ: u64 = 51;

fn extensions(flags: &str) -> BTreeSet<String> {
    let is_extension = |flag: &&str| {
        EXTENSIONS.split(' ').any(|it| it == *flag)
            || FAMILIES.iter().any(|it| flag.starts_with(it))
    };
    flags.split(' ').filter(is_extension).map(String::from).collect()
}

impl Processor {
    /// Describes this node's processor.
    pub(crate) fn current() -> Result<Self> {
        let info = Fields(std::fs::read_to_string("/proc/cpuinfo").about("/proc/cpuinfo")?);
        let features = mosix::System::at("/").processor_features()?;
        Ok(Self::with_features(info.get("flags").unwrap_or_default(), &features))
    }

    /// Adds the `features` that openMosix reports to the `flags` of `/proc/cpuinfo`. The flags omit
    /// a feature that `clearcpuid=` has cleared, although programs still use it.
    fn with_features(flags: &str, features: &[&str]) -> Self {
        // `/proc/cpuinfo` never shows APX, so existing checkpoints list it as absent everywhere.
        // `ospke` stands for protection keys. A job that uses AMX cannot be saved, but `amx_tile`
        // enlarges all signal frames, and `sigreturn()` resets the extended registers of a frame
        // that is larger than those of its node.
        let matters = |it: &&&str| match **it {
            "apx_f" | "pku" => false,
            name => name == "amx_tile" || !name.starts_with("amx"),
        };
        let mut present = extensions(flags);
        present.extend(features.iter().filter(matters).map(|it| it.to_string()));
        let absent = WITH_REGISTERS.into_iter().filter(|it| !present.contains(*it));
        Self { absent: absent.map(String::from).collect(), present: present.into_iter().collect() }
    }

    /// Adds AMX if one of the job's auxiliary vectors shows it. Older checkpoints do not list it.
    pub(crate) fn completed<'a>(&self, vectors: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let mut entries = vectors.into_iter().flat_map(|it| it.0.as_chunks::<16>().0);
        let has_tiles =
            entries.any(|it| word_at(it, 0) == AT_MINSIGSTKSZ && word_at(it, 1) > TILE_BYTES);
        let present = self.present.iter().cloned().chain(has_tiles.then(|| "amx_tile".into()));
        let present = present.collect::<BTreeSet<_>>().into_iter().collect();
        Self { present, absent: self.absent.clone() }
    }

    /// Fails unless a job from this processor can continue on `other`.
    pub(crate) fn check(&self, other: &Self) -> Result<()> {
        let names = |list: &[String], are_there: bool| {
            let found = list.iter().filter(|name| other.present.contains(name) == are_there);
            found.cloned().collect::<Vec<_>>().join(", ")
        };
        let (missing, extra) = (names(&self.present, false), names(&self.absent, true));
        let remedy = "restart the job on a node with a processor like the one that it ran on";
        if !missing.is_empty() {
            refuse!("this processor lacks {missing}; {remedy}");
        }
        if !extra.is_empty() {
            refuse!(
                "this processor has registers for which the job has no room ({extra}); {remedy}"
            );
        }
        Ok(())
    }
}

/// Returns the place of a component in this processor's `XSAVE` area.
fn place(component: u32) -> std::ops::Range<usize> {
    let leaf = raw_cpuid::cpuid!(0xd, component);
    leaf.ebx as usize..leaf.ebx as usize + leaf.eax as usize
}

impl ExtendedState {
    /// Splits an area in the format of ptrace.
    pub(crate) fn split(area: &[u8]) -> Result<Self> {
        let part = |place| area.get(place).map(|it: &[u8]| Bytes(it.to_vec()));
        let part = |place| part(place).ok_or_else(crate::image::unexpected);
        let has_header = area.len() > HEADER_OFFSET;
        let in_use = if has_header { word_at(area, HEADER_OFFSET / 8) } else { LEGACY_COMPONENTS };
        let numbers = (2..u64::BITS).filter(|number| in_use >> number & 1 != 0);
        let components = numbers.map(|it| Ok((it, part(place(it))?))).collect::<Result<_>>()?;
        Ok(Self { in_use, legacy: part(0..LEGACY_SIZE)?, components })
    }

    /// Joins the components to an area of `size` bytes.
    pub(crate) fn join(&self, size: usize) -> Result<Vec<u8>> {
        let mut area = vec![0; size];
        let header = Bytes(self.in_use.to_le_bytes().into());
        let fixed = [(0..LEGACY_SIZE, &self.legacy), (HEADER_OFFSET..HEADER_OFFSET + 8, &header)];
        let has_header = size > HEADER_OFFSET || self.in_use & !LEGACY_COMPONENTS != 0;
        let further = self.components.iter().map(|(number, bytes)| (place(*number), bytes));
        for (place, Bytes(bytes)) in
            fixed.into_iter().take(1 + usize::from(has_header)).chain(further)
        {
            let room = area.get_mut(place).filter(|room| room.len() == bytes.len());
            let room =
                room.ok_or_else(|| Error::new("this processor lacks some of its registers"))?;
            room.copy_from_slice(bytes);
        }
        Ok(area)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Processor {
        fn with(flags: &str) -> Self {
            Self::with_features(flags, &[])
        }
    }

    fn check(saved: &str, here: &str) -> std::result::Result<(), String> {
        Processor::with(saved).check(&Processor::with(here)).map_err(|error| error.to_string())
    }

    #[test]
    fn only_instruction_sets_matter() {
        assert_eq!(check("fpu sse2 avx constant_tsc", "sse2 avx bmi2 hypervisor"), Ok(()));
    }

    #[test]
    fn missing_features_and_further_registers_are_named() {
        assert!(check("sse2 avx avx2 bmi2", "sse2 avx").unwrap_err().contains("lacks avx2, bmi2;"));
        assert!(check("avx", "avx avx512f").unwrap_err().contains("(avx512f)"));
    }

    #[test]
    fn the_size_of_signal_frames_reveals_amx() {
        let here = Processor::with("avx avx512f");
        let saved = |size: u64| {
            let vector = [6, 4096, AT_MINSIGSTKSZ, size, 0, 0].map(u64::to_le_bytes).concat();
            here.completed([&Bytes(vector)])
        };
        saved(3632).check(&here).unwrap();
        assert!(saved(11952).check(&here).unwrap_err().to_string().contains("lacks amx_tile;"));
    }

    #[test]
    fn registers_survive_a_round_trip() {
        let mut area = vec![0; 832];
        area[..LEGACY_SIZE].fill(7);
        area[HEADER_OFFSET] = 3;
        let state = ExtendedState::split(&area).unwrap();
        assert_eq!(state.join(832).unwrap(), area);
        assert!(state.join(LEGACY_SIZE - 1).is_err());
    }

    #[test]
    fn an_area_without_xsave_holds_only_the_legacy_registers() {
        let mut area = vec![0; HEADER_OFFSET];
        area[..LEGACY_SIZE].fill(7);
        let mut state = ExtendedState::split(&area).unwrap();
        assert_eq!(state.join(HEADER_OFFSET).unwrap(), area);
        assert_eq!(state.join(832).unwrap()[HEADER_OFFSET], 3);
        state.in_use = 7;
        assert!(state.join(HEADER_OFFSET).is_err());
    }

    #[test]
    fn a_description_from_cpuinfo_alone_still_fits_its_processor() {
        let flags = "fpu sse sse2 pni pku ospke avx xsave f16c";
        let here = Processor::with_features(flags, &["apx_f", "avx", "pku", "sha512", "amx_tile"]);
        Processor::with(flags).check(&here).unwrap();
        let error = here.check(&Processor::with(flags)).unwrap_err();
        assert!(error.to_string().contains("lacks amx_tile, sha512;"), "{error}");
    }
}
