// SPDX-License-Identifier: GPL-2.0-only
//! Chooses the level that each node boots with.
//!
//! Each node computes the plan for itself, possibly after others have booted with it. The plan
//! therefore depends only on facts that such a boot preserves, so no node has to reboot twice.

use pure::balance::isa::Isa;
use pure::balance::isa::features::FeatureSet;
use pure::balance::isa::level::IsaLevel;

/// The processor of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeProcessor {
    pub id: u16,
    pub isa: Isa,
    /// Whether it has CPUID faulting.
    pub can_hide: bool,
}

impl NodeProcessor {
    /// Returns the level that turns off `registers`, and hides what the node already hides.
    fn level(&self, registers: FeatureSet) -> IsaLevel {
        let removed = registers.union(self.isa.hidden);
        IsaLevel { removed, filters: self.isa.filters, is_simulated: false }
    }

    /// Returns the level with which this node, as a home, relies on nothing that `targets` lack.
    fn level_as_home<'a>(
        &self,
        registers: FeatureSet,
        targets: impl IntoIterator<Item = &'a Self>,
    ) -> IsaLevel {
        let mut level = self.level(registers);
        if self.can_hide {
            let usable = level.apply(&self.isa).has;
            let hideable = usable.without(FeatureSet::TRAPPING).without(FeatureSet::MISREAD);
            let lacking = targets.into_iter().map(|target| hideable.without(target.isa.has));
            level.removed = lacking.fold(level.removed, FeatureSet::union);
        }
        level
    }

    /// Returns whether `target` can run this node's processes once both have turned off
    /// `registers`, and hide all that they can.
    fn can_reach(&self, target: &Self, registers: FeatureSet) -> bool {
        let home = self.level_as_home(registers, [target]).apply(&self.isa);
        let level = IsaLevel { filters: target.can_hide, ..target.level(registers) };
        home.check_new(&level.apply(&target.isa)).is_ok()
    }
}

/// Returns the register features that some of `nodes` lack, or store at another offset.
fn unequal_registers(nodes: &[NodeProcessor]) -> FeatureSet {
    let isas = || nodes.iter().map(|node| &node.isa);
    let mut all = isas().map(|isa| isa.has).fold(FeatureSet::REGISTERS, FeatureSet::common);
    let varies = |of: fn(&Isa) -> u16| isas().map(of).min() != isas().map(of).max();
    if varies(|isa| isa.avx512_offset) {
        all = all.without(FeatureSet::AVX512F);
    }
    if varies(|isa| isa.pkru_offset) {
        all = all.without(FeatureSet::PKU);
    }
    FeatureSet::REGISTERS.without(all)
}

/// Returns `first` and the nodes that migrations in either direction connect it with.
fn group(
    first: &NodeProcessor,
    nodes: &[NodeProcessor],
    registers: FeatureSet,
) -> Vec<NodeProcessor> {
    let (mut members, mut rest) = (vec![*first], nodes.to_vec());
    rest.retain(|node| node.id != first.id);
    let mut next = 0;
    while let Some(member) = members.get(next).copied() {
        members.extend(rest.extract_if(.., |node| {
            member.can_reach(node, registers) || node.can_reach(&member, registers)
        }));
        next += 1;
    }
    members
}

/// Returns the levels of a group, which is connected if it turns off the registers `at_most`.
fn group_levels(members: &[NodeProcessor], at_most: FeatureSet) -> Vec<(u16, IsaLevel)> {
    let fewer = unequal_registers(members);
    let mut pairs = members.iter().flat_map(|home| members.iter().map(move |to| (home, to)));
    let suffices =
        pairs.all(|(home, to)| home.can_reach(to, fewer) || !home.can_reach(to, at_most));
    let registers = if suffices { fewer } else { at_most };
    let level_of = |node: &NodeProcessor| {
        let targets = members.iter().filter(|target| node.can_reach(target, registers));
        let mut level = node.level_as_home(registers, targets);
        let shown = level.apply(&node.isa).shows();
        let mut homes = members.iter().filter(|home| home.can_reach(node, registers));
        level.filters |= homes.any(|home| !home.isa.has.contains(shown));
        (node.id, level)
    };
    members.iter().map(level_of).collect()
}

/// Returns the level of each of `nodes`, in their order.
///
/// With `hides`, nodes that cannot exchange processes at any level do not cost each other registers
/// or features.
pub(crate) fn levels(nodes: &[NodeProcessor], hides: bool) -> Vec<IsaLevel> {
    let registers = unequal_registers(nodes);
    if !hides {
        return nodes.iter().map(|node| node.level(registers)).collect();
    }
    let mut levels = std::collections::BTreeMap::new();
    for node in nodes {
        if !levels.contains_key(&node.id) {
            levels.extend(group_levels(&group(node, nodes, registers), registers));
        }
    }
    nodes.iter().map(|node| levels[&node.id]).collect()
}

/// The least that lets the processes of one node run on another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Turning off registers.
    Level,
    /// Hiding features too.
    Hide,
    /// None: this node would have to hide features, and cannot.
    NoFaulting(u16),
    /// None: the target lacks these features, which programs use without a test of `CPUID`.
    Unhideable(FeatureSet),
}

/// Returns the remedy for a conflict between `home` and `target`.
pub(crate) fn remedy(home: &NodeProcessor, target: &NodeProcessor) -> Remedy {
    let registers = unequal_registers(&[*home, *target]);
    let levelled = |node: &NodeProcessor| node.level(registers).apply(&node.isa);
    let misread = home.isa.has.common(FeatureSet::MISREAD).without(target.isa.has);
    if levelled(home).check_new(&levelled(target)).is_ok() {
        Remedy::Level
    } else if home.can_reach(target, registers) {
        Remedy::Hide
    } else if !misread.is_empty() {
        Remedy::Unhideable(misread)
    } else if home.can_reach(&NodeProcessor { can_hide: true, ..*target }, registers) {
        Remedy::NoFaulting(target.id)
    } else {
        Remedy::NoFaulting(home.id)
    }
}
