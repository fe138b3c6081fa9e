// SPDX-License-Identifier: GPL-2.0-only

//! Instruction sets: their detection, levels, and the nodes that a process can run on.

use super::cluster::{id, own, process, sample, told};
use crate::balance::{
    Balancer,
    decision::Why,
    isa::{Isa, IsaConflict, IsaNeeds, features::FeatureSet, level::IsaLevel},
    vector::{Standing, Told},
    view::Member,
};
use proptest::prelude::*;

fn set(names: &str) -> FeatureSet {
    let named = |name| FeatureSet::named(name).unwrap();
    let features = names.split_whitespace().map(named);
    features.fold(FeatureSet::NONE, FeatureSet::union)
}

fn isa(has: &str, hidden: &str) -> Isa {
    Isa {
        filters: false,
        has: set(has),
        hidden: set(hidden),
        ..Isa::NONE
    }
}

/// A processor that reports every bit, and has Intel's register layout.
fn everything(leaf: u32, subleaf: u32) -> [u32; 4] {
    match (leaf, subleaf) {
        (0xd, 5) => [64, 1088, 0, 0],
        (0xd, 9) => [8, 2688, 0, 0],
        _ => [u32::MAX; 4],
    }
}

fn level(text: &str) -> IsaLevel {
    IsaLevel::parse(text, |word| panic!("rejected {word}"))
}

#[test]
fn the_bits_on_the_wire_keep_their_meaning() {
    let all = Isa::detect(everything, u64::MAX).has;
    let names: Vec<_> = all.names().take(86).collect();
    assert_eq!(
        crate::golden::checksum(names.join(" ").as_bytes()),
        0xabb9_263f_8727_9e06
    );
    for name in all.names() {
        assert_eq!(set(name).names().collect::<Vec<_>>(), [name]);
    }
}

#[test]
fn hints_and_kernel_features_do_not_count() {
    let cpuid = |leaf, subleaf| match (leaf, subleaf) {
        (0, _) => [7, 0, 0, 0],
        // ERMS, SMEP and SHA; UMIP and LA57; FSRM.
        (7, 0) => [1, 1 << 9 | 1 << 7 | 1 << 29, 1 << 2 | 1 << 16, 1 << 4],
        // LASS, FZRM, FSRS, FSRC and FRED.
        (7, 1) => [1 << 6 | 7 << 10 | 1 << 17, 0, 0, 0],
        // A leaf above the highest one.
        (0xd, _) => [u32::MAX; 4],
        _ => [0; 4],
    };
    assert_eq!(Isa::detect(cpuid, 7), isa("sha_ni", ""));
}

#[test]
fn a_level_predicts_what_the_node_detects() {
    let native = Isa::detect(everything, u64::MAX);
    assert_eq!((native.avx512_offset, native.pkru_offset), (1088, 2688));
    for (text, xcr0) in [("v2", 0), ("V3", 7), ("v4", 0xe7), ("v4,-AVX", 3)] {
        assert_eq!(
            level(text).apply(&native),
            Isa::detect(everything, xcr0),
            "{text}"
        );
    }
    let v3 = level("v3, -sha_ni,-avx512bw,").apply(&native);
    assert_eq!(v3.hidden, set("sha_ni"));
    assert!(v3.has.contains(set("avx2 sha_ni")) && !v3.has.contains(set("avx512bw")));
}

#[test]
fn invalid_words_are_named_and_skipped() {
    let mut rejected = Vec::new();
    let parsed = IsaLevel::parse("v5,-pku,avx,-erms,-", |word| {
        rejected.push(word.to_string())
    });
    assert_eq!(rejected, ["v5", "avx", "-erms", "-"]);
    assert_eq!(parsed, level("-pku"));
}

#[test]
fn hidden_features_are_cleared_in_their_own_leaf_only() {
    let hidden = set("sha_ni aes avx_vnni");
    assert_eq!(hidden.cpuid_bits(7, 0, 1), 1 << 29);
    assert_eq!(hidden.cpuid_bits(7, 1, 0), 1 << 4);
    assert_eq!(hidden.cpuid_bits(7, 1, 1), 0);
    // Leaf 1 has no subleaves, so programs leave any value in ECX.
    assert_eq!(hidden.cpuid_bits(1, 0xdead, 2), 1 << 25);
}

#[test]
fn the_rule() {
    let check = |home: Isa, target: Isa| home.check_new(&target);
    let lacks = |names| Err(IsaConflict::TargetLacks(set(names)));
    let extra = |names| Err(IsaConflict::HomeLacks(set(names)));
    let plain = isa("", "");
    assert_eq!(check(isa("sha_ni", ""), plain), Ok(()));
    assert_eq!(check(plain, isa("sha_ni", "")), extra("sha_ni"));
    assert_eq!(check(plain, isa("sha_ni", "sha_ni")), Ok(()));
    assert_eq!(check(isa("abm sha_ni", ""), plain), lacks("abm"));
    assert_eq!(check(isa("rdpid", "rdpid"), plain), Ok(()));
    assert_eq!(check(isa("abm", "abm"), plain), lacks("abm"));
    assert_eq!(check(isa("fma", ""), plain), lacks("fma"));
    assert_eq!(check(isa("avx", "avx"), plain), lacks("avx"));
    assert_eq!(check(plain, isa("avx", "avx")), extra("avx"));
    let at = |pkru_offset| Isa {
        pkru_offset,
        ..isa("pku", "")
    };
    assert_eq!(check(at(2432), at(2688)), Err(IsaConflict::Layout));
}

#[test]
fn a_process_keeps_what_another_node_has_told_it() {
    let (home, strong, weak) = (isa("rdpid", "rdpid"), isa("rdpid", ""), isa("", ""));
    let mut needs = IsaNeeds::default();
    assert!(needs.allows(&home, 2, &strong) && needs.allows(&home, 3, &weak));
    needs.tell(&home, weak.shows());
    assert_eq!(needs, IsaNeeds::default());
    needs.tell(&home, strong.shows());
    assert!(needs.allows(&home, 2, &strong) && !needs.allows(&home, 3, &weak));
    let mut family = IsaNeeds::default();
    family.add(&needs);
    assert_eq!(family, needs);
}

#[test]
fn an_invalid_opcode_bars_similar_nodes_and_a_second_one_all() {
    let (home, weak) = (isa("sha_ni", ""), isa("", ""));
    let mut needs = IsaNeeds::default();
    // Two threads fault on the same node.
    needs.bar(2);
    needs.bar(2);
    assert!(!needs.allows(&home, 2, &home) && !needs.allows(&home, 3, &weak));
    assert!(needs.allows(&home, 4, &home));
    needs.bar(4);
    assert!(!needs.allows(&home, 5, &home));
}

#[test]
fn the_balancer_skips_nodes_that_a_process_cannot_run_on() {
    const NOW: u64 = 60_000;
    let decide = |others: &[Isa], needs| {
        let mut home = own(1);
        home.platform.isa = isa("abm sha_ni", "");
        (1..=60).for_each(|second| home.sample(second * 1_000, &sample(4)));
        let mut balancer = Balancer::new(home, 1, vec![Member::EMPTY; 8]);
        for (number, isa) in (2..).zip(others) {
            let mut vector = own(number).vector();
            vector.platform.isa = *isa;
            let heard = Told::read(&vector.tell(Standing::Alive, 0)).unwrap();
            assert_eq!(heard, told(vector, Standing::Alive, 0));
            balancer.view.merge(NOW, heard);
        }
        let mut process = process(1, 1);
        process.rules.needs = needs;
        let decision = balancer.choose_one(NOW, &process);
        (decision.to, decision.why)
    };
    let nodes = [
        isa("", ""),
        isa("abm gfni", ""),
        isa("abm", ""),
        isa("abm sha_ni", ""),
    ];
    let (new, mut barred) = (IsaNeeds::default(), IsaNeeds::default());
    barred.bar(4);
    assert_eq!(decide(&nodes[..2], new), (None, Why::Nowhere));
    assert_eq!(decide(&nodes[..3], new), (Some(id(4)), Why::Balance));
    assert_eq!(decide(&nodes[..3], barred), (None, Why::Nowhere));
    assert_eq!(decide(&nodes, barred), (Some(id(5)), Why::Balance));
}

fn any_isa() -> impl Strategy<Value = Isa> {
    let subset = || prop::sample::subsequence(vec!["abm", "rdpid", "sha_ni"], 0..=3);
    (subset(), subset()).prop_map(|(has, hidden)| isa(&has.join(" "), &hidden.join(" ")))
}

proptest! {
    #[test]
    fn on_any_route_a_feature_is_present_or_traps_and_is_present_at_home(
        home in any_isa(),
        route in prop::collection::vec(any_isa(), 1..8),
    ) {
        let (mut needs, mut seen) = (IsaNeeds::default(), home.shows());
        for node in &route {
            if needs.allows(&home, 2, node) {
                needs.tell(&home, node.shows());
                seen = seen.union(node.shows());
                prop_assert!(FeatureSet::TRAPPING.contains(seen.without(node.has)));
                prop_assert!(home.has.contains(seen));
            }
        }
    }
}
