// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix selftest` with its real probe, on a fake tree where nothing migrates.

use fake::{Ended, Tree};
use serde_json::Value;

fn run(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_openmosix"), &[&["selftest"], args].concat())
}

/// Returns a cluster in which the last migration has this result and reason.
fn cluster(result: &str, reason: &str) -> Tree {
    let tree = Tree::cluster();
    tree.myself();
    let figures = "bytes: 8388608\ncopy_us: 80000\nfreeze_us: 90000";
    let record = format!("from: 0\nto: 2\nstage: copy\nresult: {result}\nreason: {reason}\n");
    tree.write("proc/self/migration", &(record + figures));
    tree
}

/// Returns a cluster in which a process appears to be wherever it has asked to go.
fn accepting() -> Tree {
    let tree = cluster("ok", "");
    tree.remove("proc/self/where");
    std::os::unix::fs::symlink("goto", tree.root().join("proc/self/where")).unwrap();
    tree
}

fn assert_report(ended: &Ended, status: i32, parts: &[&str]) {
    assert_eq!(ended.status, status, "{ended:?}");
    for part in parts {
        assert!(ended.out.contains(part), "{part:?} is not in:\n{}", ended.out);
    }
}

#[test]
fn the_text_has_versions_figures_and_checks() {
    let tree = accepting();
    tree.write("proc/hpc/nodes/2/name", "be\x1b[2J\nta\n");
    let ended = run(&tree, &[]);
    let parts = [
        "; kernel: openMosix 0.1 protocol 1 linux 7.3.4\nnode 1: home\n  processor   ",
        "\nnode 2 (be?[2J?ta): passed\n",
        "\n  link out    100.0 MiB/s (8.0 MiB in 80.0 ms, freeze time 90.0 ms)\n",
        "\n  anonymous   ok  4.0 MiB\n",
        "\nnode 3: not tested\n  processor   unknown model\n",
        "\n  reason      the node is unreachable\n",
        "\nnodes: 1 passed, 0 failed, 1 not tested\n",
    ];
    assert_report(&ended, 0, &parts);
    assert!(!ended.out.contains("10.0.0."), "{}", ended.out);
}

#[test]
fn json_has_every_check() {
    let document: Value =
        serde_json::from_str(&run(&accepting(), &["2", "--json"]).data()).unwrap();
    let report = &document["selftest"];
    let [peer] = report["peers"].as_array().unwrap().as_slice() else { panic!("{report}") };
    assert_eq!(peer["result"], "passed");
    assert_eq!(peer["processor"], report["home"]["processor"]);
    assert_eq!(peer["inbound"]["bytes_per_second"], 100 << 20);
    let checks = peer["checks"].as_array().unwrap();
    let all = "monotonic boottime realtime tls anonymous stack file general";
    for name in all.split(' ').chain([registers::Vectors::widest(4).name()]) {
        assert!(checks.iter().any(|it| it["name"] == name && it["passed"] == true), "{name}");
    }
}

#[test]
fn the_vector_check_uses_only_features_of_the_node() {
    let tree = accepting();
    tree.write("proc/hpc/nodes/2/processor", "features: sse sse2\n");
    let ended = run(&tree, &["2"]);
    assert_report(&ended, 0, &["\n  sse2        ok  16 registers of 128 bits\n"]);
    assert!(!ended.out.contains("  avx"), "{}", ended.out);
}

#[test]
fn a_refusal_has_a_reason_and_a_remedy() {
    let ended = run(&cluster("failed", "takes no guests"), &["2"]);
    assert_report(&ended, 1, &["node 2: not tested", "refused: takes no guests", "mosctl noblock"]);
    assert_eq!(ended.err, "openmosix: no node could be tested\n");
    let tree = cluster("failed", "different kernel");
    tree.write("proc/hpc/nodes/2/fits", "kernel\n");
    assert_report(&run(&tree, &["2"]), 1, &["remedy      install the same kernel on both nodes\n"]);
}

#[test]
fn a_broken_migration_is_a_failure() {
    let line = "probe       FAILED  while migrating to node 2: link lost (stage: copy)\n";
    assert_report(&run(&cluster("failed", "link lost"), &[]), 1, &["node 2: FAILED\n", line]);
    assert_report(&run(&cluster("none", ""), &[]), 1, &["before the migration ended"]);
}

#[test]
fn only_other_nodes_of_a_cluster_can_be_named() {
    assert!(run(&accepting(), &["1"]).failure(2).contains("node 1 is this node"));
    assert!(run(&accepting(), &["9"]).failure(3).contains("node 9 is not configured"));
    assert!(run(&Tree::new(), &[]).failure(1).contains("install the openmosix package"));
}
