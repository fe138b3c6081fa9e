// SPDX-License-Identifier: GPL-2.0-only

//! The processor features that programs can use, and sets of them.
//!
//! The table omits speed hints such as ERMS, features that only a kernel uses, and instructions
//! that older processors execute as no-ops.

use Absence::{
    Misread,
    Registers,
    Required,
    Traps, //
};

/// The bits of XCR0 that enable each group of registers.
const LEGACY: u64 = 0x3;
const YMM: u64 = 0x4;
const BOUNDS: u64 = 0x18;
const ZMM: u64 = 0xe0;
const PKRU: u64 = 0x200;
const TILES: u64 = 0x6_0000;
const APX: u64 = 0x8_0000;

/// A register of the result of `CPUID`: the leaf, the subleaf if the leaf has any, and the index
/// among EAX, EBX, ECX and EDX.
type CpuidWord = (u32, Option<u32>, usize);

const BASIC_ECX: CpuidWord = (1, None, 2);
const EXTENDED_EBX: CpuidWord = (7, Some(0), 1);
const EXTENDED_ECX: CpuidWord = (7, Some(0), 2);
const EXTENDED_EDX: CpuidWord = (7, Some(0), 3);
const EXTENDED_1_EAX: CpuidWord = (7, Some(1), 0);
const EXTENDED_1_EDX: CpuidWord = (7, Some(1), 3);
const XSAVE_EAX: CpuidWord = (0xd, Some(1), 0);
const AMD_ECX: CpuidWord = (0x8000_0001, None, 2);
const AMD_EDX: CpuidWord = (0x8000_0001, None, 3);
const AMD_8_EBX: CpuidWord = (0x8000_0008, None, 1);

/// The consequence of a feature's absence for a program that uses it.
#[derive(Clone, Copy)]
enum Absence {
    /// Its instructions raise an invalid opcode exception. Apart from those of RTM, they all have a
    /// VEX or EVEX prefix or lie in the opcode maps `0F 38` and `0F 3A`, and so extend no older
    /// instruction.
    Traps,
    /// The program may fail in another way. This is the class for any doubtful case:
    ///
    /// * A processor may ignore a prefix, and execute `TPAUSE` as `MFENCE`.
    /// * A numerical library that starts without `fma` selects code that rounds differently.
    /// * `XRSTOR` of a compacted area raises a protection fault.
    /// * A processor may execute an instruction that it does not report, such as a defective
    ///   `RDSEED`.
    /// * A program that is compiled for x86-64-v2 would return home at once.
    Required,
    /// The processor executes `LZCNT` as `BSR` or `TZCNT` as `BSF`. Compilers emit these without a
    /// test of `CPUID`, so hiding the feature does not help.
    Misread,
    /// The XSAVE area has another format.
    Registers,
}

struct CpuFeature {
    /// The name in `/proc/cpuinfo`, if Linux has one.
    name: &'static str,
    word: CpuidWord,
    bit: u32,
    /// The bits of XCR0 without which the feature cannot be used.
    xcr0: u64,
    absence: Absence,
}

const fn feature(
    name: &'static str,
    word: CpuidWord,
    bit: u32,
    xcr0: u64,
    absence: Absence,
) -> CpuFeature {
    CpuFeature {
        name,
        word,
        bit,
        xcr0,
        absence,
    }
}

/// A feature's index is its bit on the wire, so new features are appended. `xsave` and `pku` use
/// the bits which report that the kernel has enabled them.
const FEATURES: &[CpuFeature] = &[
    feature("pni", BASIC_ECX, 0, 0, Required),
    feature("pclmulqdq", BASIC_ECX, 1, 0, Traps),
    feature("ssse3", BASIC_ECX, 9, 0, Required),
    feature("fma", BASIC_ECX, 12, YMM, Required),
    feature("cx16", BASIC_ECX, 13, 0, Required),
    feature("sse4_1", BASIC_ECX, 19, 0, Required),
    feature("sse4_2", BASIC_ECX, 20, 0, Required),
    feature("movbe", BASIC_ECX, 22, 0, Traps),
    feature("popcnt", BASIC_ECX, 23, 0, Required),
    feature("aes", BASIC_ECX, 25, 0, Traps),
    feature("xsave", BASIC_ECX, 27, LEGACY, Registers),
    feature("avx", BASIC_ECX, 28, YMM, Registers),
    feature("f16c", BASIC_ECX, 29, YMM, Traps),
    feature("rdrand", BASIC_ECX, 30, 0, Required),
    feature("fsgsbase", EXTENDED_EBX, 0, 0, Required),
    feature("bmi1", EXTENDED_EBX, 3, 0, Misread),
    feature("avx2", EXTENDED_EBX, 5, YMM, Required),
    feature("bmi2", EXTENDED_EBX, 8, 0, Traps),
    feature("rtm", EXTENDED_EBX, 11, 0, Traps),
    feature("mpx", EXTENDED_EBX, 14, BOUNDS, Registers),
    feature("avx512f", EXTENDED_EBX, 16, ZMM, Registers),
    feature("avx512dq", EXTENDED_EBX, 17, ZMM, Required),
    feature("rdseed", EXTENDED_EBX, 18, 0, Required),
    feature("adx", EXTENDED_EBX, 19, 0, Traps),
    feature("avx512ifma", EXTENDED_EBX, 21, ZMM, Traps),
    feature("clflushopt", EXTENDED_EBX, 23, 0, Required),
    feature("clwb", EXTENDED_EBX, 24, 0, Required),
    feature("avx512pf", EXTENDED_EBX, 26, ZMM, Traps),
    feature("avx512er", EXTENDED_EBX, 27, ZMM, Required),
    feature("avx512cd", EXTENDED_EBX, 28, ZMM, Traps),
    feature("sha_ni", EXTENDED_EBX, 29, 0, Traps),
    feature("avx512bw", EXTENDED_EBX, 30, ZMM, Required),
    feature("avx512vl", EXTENDED_EBX, 31, ZMM, Required),
    feature("avx512vbmi", EXTENDED_ECX, 1, ZMM, Traps),
    feature("pku", EXTENDED_ECX, 4, PKRU, Registers),
    feature("waitpkg", EXTENDED_ECX, 5, 0, Required),
    feature("avx512_vbmi2", EXTENDED_ECX, 6, ZMM, Traps),
    feature("gfni", EXTENDED_ECX, 8, 0, Traps),
    feature("vaes", EXTENDED_ECX, 9, YMM, Traps),
    feature("vpclmulqdq", EXTENDED_ECX, 10, YMM, Traps),
    feature("avx512_vnni", EXTENDED_ECX, 11, ZMM, Required),
    feature("avx512_bitalg", EXTENDED_ECX, 12, ZMM, Traps),
    feature("avx512_vpopcntdq", EXTENDED_ECX, 14, ZMM, Traps),
    feature("rdpid", EXTENDED_ECX, 22, 0, Required),
    feature("movdiri", EXTENDED_ECX, 27, 0, Traps),
    feature("movdir64b", EXTENDED_ECX, 28, 0, Traps),
    feature("avx512_4vnniw", EXTENDED_EDX, 2, ZMM, Required),
    feature("avx512_4fmaps", EXTENDED_EDX, 3, ZMM, Required),
    feature("avx512_vp2intersect", EXTENDED_EDX, 8, ZMM, Traps),
    feature("serialize", EXTENDED_EDX, 14, 0, Required),
    feature("tsxldtrk", EXTENDED_EDX, 16, 0, Required),
    feature("amx_bf16", EXTENDED_EDX, 22, TILES, Required),
    feature("avx512_fp16", EXTENDED_EDX, 23, ZMM, Required),
    feature("amx_tile", EXTENDED_EDX, 24, TILES, Registers),
    feature("amx_int8", EXTENDED_EDX, 25, TILES, Required),
    feature("sha512", EXTENDED_1_EAX, 0, YMM, Traps),
    feature("sm3", EXTENDED_1_EAX, 1, YMM, Traps),
    feature("sm4", EXTENDED_1_EAX, 2, YMM, Traps),
    feature("rao_int", EXTENDED_1_EAX, 3, 0, Traps),
    feature("avx_vnni", EXTENDED_1_EAX, 4, YMM, Required),
    feature("avx512_bf16", EXTENDED_1_EAX, 5, ZMM, Required),
    feature("cmpccxadd", EXTENDED_1_EAX, 7, 0, Traps),
    feature("amx_fp16", EXTENDED_1_EAX, 21, TILES, Required),
    feature("avx_ifma", EXTENDED_1_EAX, 23, YMM, Traps),
    feature("movrs", EXTENDED_1_EAX, 31, 0, Traps),
    feature("avx_vnni_int8", EXTENDED_1_EDX, 4, YMM, Required),
    feature("avx_ne_convert", EXTENDED_1_EDX, 5, YMM, Required),
    feature("amx_complex", EXTENDED_1_EDX, 8, TILES, Required),
    feature("avx_vnni_int16", EXTENDED_1_EDX, 10, YMM, Required),
    feature("avx10", EXTENDED_1_EDX, 19, ZMM, Required),
    feature("apx_f", EXTENDED_1_EDX, 21, APX, Registers),
    feature("xsaveopt", XSAVE_EAX, 0, LEGACY, Required),
    feature("xsavec", XSAVE_EAX, 1, LEGACY, Required),
    feature("xgetbv1", XSAVE_EAX, 2, LEGACY, Required),
    feature("lahf_lm", AMD_ECX, 0, 0, Required),
    feature("abm", AMD_ECX, 5, 0, Misread),
    feature("sse4a", AMD_ECX, 6, 0, Required),
    feature("xop", AMD_ECX, 11, YMM, Required),
    feature("fma4", AMD_ECX, 16, YMM, Required),
    feature("tbm", AMD_ECX, 21, 0, Required),
    feature("mwaitx", AMD_ECX, 29, 0, Required),
    feature("rdtscp", AMD_EDX, 27, 0, Required),
    feature("3dnowext", AMD_EDX, 30, 0, Required),
    feature("3dnow", AMD_EDX, 31, 0, Required),
    feature("clzero", AMD_8_EBX, 0, 0, Required),
    feature("rdpru", AMD_8_EBX, 4, 0, Required),
];

/// The bytes of a [`FeatureSet`].
const BYTES: usize = 12;

/// A set of features. It keeps the bits of features that only a newer kernel knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeatureSet(pub [u8; BYTES]);

/// Evaluates to the constant set of the features that match a pattern.
macro_rules! matching {
    ($pattern:pat) => {{
        let (mut bytes, mut index) = ([0; BYTES], 0);
        while index < FEATURES.len() {
            if matches!(FEATURES[index], $pattern) {
                bytes[index / 8] |= 1 << (index % 8);
            }
            index += 1;
        }
        FeatureSet(bytes)
    }};
}

const _: () = assert!(FEATURES.len() <= 8 * BYTES);

#[allow(clippy::indexing_slicing, reason = "evaluated at compile time")]
impl FeatureSet {
    /// The empty set.
    pub const NONE: Self = Self([0; BYTES]);
    /// The features whose use on a processor without them raises an invalid opcode exception.
    pub const TRAPPING: Self = matching!(CpuFeature { absence: Traps, .. });
    /// The features that a program may rely on unnoticed, even if they are hidden.
    pub const MISREAD: Self = matching!(CpuFeature {
        absence: Misread,
        ..
    });
    /// The features that add registers. A kernel can turn these off.
    pub const REGISTERS: Self = matching!(CpuFeature {
        absence: Registers,
        ..
    });
    /// The foundation of AVX-512.
    pub const AVX512F: Self = matching!(CpuFeature {
        absence: Registers,
        xcr0: ZMM,
        ..
    });
    /// Protection keys.
    pub const PKU: Self = matching!(CpuFeature { xcr0: PKRU, .. });
}

impl FeatureSet {
    fn select(mut is_member: impl FnMut(&CpuFeature) -> bool) -> Self {
        let mut set = Self::NONE;
        for (byte, features) in set.0.iter_mut().zip(FEATURES.chunks(8)) {
            for (bit, feature) in features.iter().enumerate() {
                *byte |= u8::from(is_member(feature)) << bit;
            }
        }
        set
    }

    fn members(self) -> impl Iterator<Item = &'static CpuFeature> {
        let has = move |index: usize| {
            self.0
                .get(index / 8)
                .is_some_and(|it| it >> (index % 8) & 1 != 0)
        };
        let indexed = FEATURES.iter().enumerate();
        indexed
            .filter(move |(index, _)| has(*index))
            .map(|(_, it)| it)
    }

    fn combine(mut self, other: Self, operation: impl Fn(u8, u8) -> u8) -> Self {
        for (byte, others) in self.0.iter_mut().zip(other.0) {
            *byte = operation(*byte, others);
        }
        self
    }

    /// Returns the features that `cpuid(leaf, subleaf)` reports.
    pub(super) fn detect(cpuid: impl Fn(u32, u32) -> [u32; 4]) -> Self {
        Self::select(|feature| {
            let (leaf, subleaf, register) = feature.word;
            // Intel processors answer a leaf above the highest one with unrelated data.
            let [highest, ..] = cpuid(leaf & 0x8000_0000, 0);
            let word = cpuid(leaf, subleaf.unwrap_or(0)).get(register).copied();
            leaf <= highest && word.is_some_and(|word| word >> feature.bit & 1 != 0)
        })
    }

    /// Returns the feature with this name, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        Some(Self::select(|it| it.name.eq_ignore_ascii_case(name))).filter(|it| !it.is_empty())
    }

    /// Returns the names of the features.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.members().map(|feature| feature.name)
    }

    /// Returns the features that remain usable if XCR0 enables only the components in `xcr0`.
    pub fn usable_with(self, xcr0: u64) -> Self {
        self.without(Self::select(|feature| feature.xcr0 & !xcr0 != 0))
    }

    /// Returns the bits of XCR0 that are lost if the register features of this set are turned off.
    pub fn disabled_xcr0(self) -> u64 {
        let lost = |feature: &CpuFeature| match feature.xcr0 {
            LEGACY => u64::MAX,
            YMM => YMM | ZMM,
            bits => bits,
        };
        let registers = self.common(Self::REGISTERS).members();
        registers.fold(0, |bits, feature| bits | lost(feature))
    }

    /// Returns the bits that report these features in one register of the result of `CPUID`.
    pub fn cpuid_bits(self, leaf: u32, subleaf: u32, register: usize) -> u32 {
        let is_there = |feature: &&CpuFeature| {
            feature.word == (leaf, None, register)
                || feature.word == (leaf, Some(subleaf), register)
        };
        let features = self.members().filter(is_there);
        features.fold(0, |bits, feature| bits | 1 << feature.bit)
    }

    /// Returns the features that are in either set.
    pub fn union(self, other: Self) -> Self {
        self.combine(other, |ours, theirs| ours | theirs)
    }

    /// Returns the features that are in both sets.
    pub fn common(self, other: Self) -> Self {
        self.combine(other, |ours, theirs| ours & theirs)
    }

    /// Returns the features that are not in `other`.
    pub fn without(self, other: Self) -> Self {
        self.combine(other, |ours, theirs| ours & !theirs)
    }

    /// Returns whether the set has all features of `other`.
    pub fn contains(self, other: Self) -> bool {
        other.without(self).is_empty()
    }

    /// Returns whether the set has no features.
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }
}
