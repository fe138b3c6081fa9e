// SPDX-License-Identifier: GPL-2.0-only

//! The rule for nodes that filter `CPUID` for their guests.

use crate::balance::isa::{Isa, IsaConflict, IsaNeeds, features::FeatureSet, level::IsaLevel};

fn set(names: &str) -> FeatureSet {
    let named = |name| FeatureSet::named(name).unwrap();
    let features = names.split_whitespace().map(named);
    features.fold(FeatureSet::NONE, FeatureSet::union)
}

/// Returns a node with these features that has booted with `openmosix.cpu=level`.
fn node(features: &str, level: &str) -> Isa {
    let native = Isa {
        has: set(features),
        ..Isa::NONE
    };
    IsaLevel::parse(level, |word| panic!("rejected {word}")).apply(&native)
}

#[test]
fn a_guest_sees_the_features_of_its_home_and_a_local_program_all() {
    let (home, all) = (node("aes", ""), "aes rdpid sha_ni");
    let target = node(all, "guests");
    assert_eq!(target.shows_to(&home), set("aes"));
    assert_eq!(target.shows(), set(all));
    assert_eq!(home.check_new(&target), Ok(()));
    assert_eq!(
        home.check_new(&node(all, "")),
        Err(IsaConflict::HomeLacks(set("rdpid sha_ni")))
    );
}

#[test]
fn a_filter_neither_hides_registers_nor_supplies_features() {
    assert_eq!(
        node("", "").check_new(&node("pku sha_ni", "guests")),
        Err(IsaConflict::HomeLacks(set("pku")))
    );
    assert_eq!(
        node("rdpid", "guests").check_new(&node("", "guests")),
        Err(IsaConflict::TargetLacks(set("rdpid")))
    );
}

#[test]
fn a_visit_to_a_filtering_node_reveals_no_feature_that_home_hides() {
    let (home, weak) = (node("rdpid", "-rdpid"), node("", ""));
    for (level, may_continue) in [("guests", true), ("", false)] {
        let mut needs = IsaNeeds::default();
        needs.tell(&home, node("rdpid", level).shows_to(&home));
        assert_eq!(needs.allows(&home, 3, &weak), may_continue, "{level}");
    }
}
