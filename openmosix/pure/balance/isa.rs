// SPDX-License-Identifier: GPL-2.0-only

//! The instruction sets of nodes, and the rule that decides where a process can run.
//!
//! A program may rely on every feature that `CPUID` has reported to it since `execve()`, and may
//! execute `CPUID` at any time. It can therefore run on a node if both of these conditions hold:
//!
//! 1. The node has every feature that the program was told of, except for [trapping] features. If
//!    the program uses one of those, it returns home and repeats the instruction.
//! 2. Home has every feature that the node reports, so that the program can always return. A
//!    node that [filters](Isa::filters) `CPUID` reports no others to the program.
//!
//! Features that add registers never count as trapping. Signal frames and the buffers of the
//! dynamic linker hold these registers, so both nodes need the same ones at the same offsets.
//!
//! The tools compile this module too, so it depends on no other module.
//!
//! [trapping]: FeatureSet::TRAPPING

pub mod features;
pub mod level;

use features::FeatureSet;

/// The instruction set of a node. It does not change while the node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Isa {
    /// The features that programs can execute.
    pub has: FeatureSet,
    /// The part of `has` that `CPUID` does not report to programs.
    pub hidden: FeatureSet,
    /// The offset of the AVX-512 state in the XSAVE area, or 0. Intel and AMD differ in it.
    pub avx512_offset: u16,
    /// The same for the protection key register.
    pub pkru_offset: u16,
    /// `CPUID` reports to each guest only the features that the guest's home node reports.
    pub filters: bool,
}

/// The reason for which a process cannot run on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsaConflict {
    /// The process may rely on these features, which the node lacks.
    TargetLacks(FeatureSet),
    /// The node would report these features, which home lacks.
    HomeLacks(FeatureSet),
    /// The nodes store the same registers at different offsets.
    Layout,
}

impl Isa {
    /// The instruction set of a node that has not reported yet.
    pub const NONE: Self = Self {
        has: FeatureSet::NONE,
        hidden: FeatureSet::NONE,
        avx512_offset: 0,
        pkru_offset: 0,
        filters: false,
    };

    /// Reads the instruction set from `cpuid(leaf, subleaf)`. `xcr0` has the enabled state
    /// components, and is 0 without XSAVE.
    pub fn detect(cpuid: impl Fn(u32, u32) -> [u32; 4], xcr0: u64) -> Self {
        let has = FeatureSet::detect(&cpuid).usable_with(xcr0);
        let offset = |feature, component| {
            let [_, offset, ..] = cpuid(0xd, component);
            let offset = u16::try_from(offset).ok();
            offset.filter(|_| has.contains(feature)).unwrap_or(0)
        };
        Self {
            has,
            hidden: FeatureSet::NONE,
            avx512_offset: offset(FeatureSet::AVX512F, 5),
            pkru_offset: offset(FeatureSet::PKU, 9),
            filters: false,
        }
    }

    /// Returns the features that `CPUID` reports to programs.
    pub fn shows(&self) -> FeatureSet {
        self.has.without(self.hidden)
    }

    /// Returns the features that `CPUID` reports to the guests of `home`.
    pub fn shows_to(&self, home: &Self) -> FeatureSet {
        match self.filters {
            true => self
                .shows()
                .common(home.shows().union(FeatureSet::REGISTERS)),
            false => self.shows(),
        }
    }

    /// Checks whether a process of this node that requires `required` can run on `target`.
    pub fn check(&self, required: FeatureSet, target: &Self) -> Result<(), IsaConflict> {
        let registers = |isa: &Self| isa.has.common(FeatureSet::REGISTERS);
        let missing = required.union(registers(self)).without(target.has);
        let extra = target
            .shows_to(self)
            .union(registers(target))
            .without(self.has);
        if !missing.is_empty() {
            Err(IsaConflict::TargetLacks(missing))
        } else if !extra.is_empty() {
            Err(IsaConflict::HomeLacks(extra))
        } else if self.avx512_offset != target.avx512_offset
            || self.pkru_offset != target.pkru_offset
        {
            Err(IsaConflict::Layout)
        } else {
            Ok(())
        }
    }

    /// Checks whether a program that has just started on this node can run on `target`.
    pub fn check_new(&self, target: &Self) -> Result<(), IsaConflict> {
        self.check(IsaNeeds::default().required(self), target)
    }
}

/// The nodes on which a program has executed an invalid opcode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Barred {
    #[default]
    None,
    /// The program needs all of home's features, and does not return to this node.
    Node(u16),
    /// The program has also failed on a second node, so it needs a feature that has no bit.
    All,
}

/// The requirements that a process has acquired since `execve()`. Its children inherit them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsaNeeds {
    /// The features that home hides, and that the program may have been told of elsewhere.
    told: FeatureSet,
    barred: Barred,
}

impl IsaNeeds {
    /// Returns the features that a node must have to run the process.
    pub fn required(&self, home: &Isa) -> FeatureSet {
        match self.barred {
            Barred::None => {
                let known = home.shows().union(self.told).without(FeatureSet::TRAPPING);
                known.union(home.has.common(FeatureSet::MISREAD))
            }
            Barred::Node(_) | Barred::All => home.has,
        }
    }

    /// Returns whether an invalid opcode has ruled out `node`.
    pub fn bars(&self, node: u16) -> bool {
        self.barred == Barred::All || self.barred == Barred::Node(node)
    }

    /// Returns whether the process can run on `node`, whose instruction set is `target`.
    pub fn allows(&self, home: &Isa, node: u16, target: &Isa) -> bool {
        !self.bars(node) && home.check(self.required(home), target).is_ok()
    }

    /// Records that the program may have been told of `features`.
    pub fn tell(&mut self, home: &Isa, features: FeatureSet) {
        self.told = self.told.union(features.common(home.hidden));
    }

    /// Records an invalid opcode on `node`.
    pub fn bar(&mut self, node: u16) {
        self.barred = match self.barred {
            Barred::None => Barred::Node(node),
            Barred::Node(before) if before == node => Barred::Node(node),
            Barred::Node(_) | Barred::All => Barred::All,
        };
    }

    /// Adds the requirements of a process that migrates together with this one.
    pub fn add(&mut self, other: &Self) {
        self.told = self.told.union(other.told);
        match other.barred {
            Barred::None => {}
            Barred::Node(node) => self.bar(node),
            Barred::All => self.barred = Barred::All,
        }
    }
}
