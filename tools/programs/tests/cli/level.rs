// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix level`, its offer by `openmosix join`, and the reports of refused processors.

use fake::{Ended, Tree};

const GRUB: &str = "etc/default/grub.d/openmosix-cpu.cfg";
const AVX2: &str = "xsave avx avx2 abm";
const FAULTING: &str = "flags\t\t: fpu cpuid_fault\n";
const NO_FAULTING: &str = "flags\t\t: fpu\n";

fn openmosix(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_openmosix"), args)
}

/// Gives a node the features of [`AVX2`] and `more`, with its PKU register at `pkru`.
fn processor(tree: &Tree, id: u16, more: &str, pkru: u16) {
    let text = format!("features: {AVX2} {more}\nhidden:\navx512_offset: 0\npkru_offset: {pkru}\n");
    tree.write(&format!("proc/hpc/nodes/{id}/processor"), &text);
}

/// Returns a cluster in which node 3 is down, with an `update-grub` that evaluates the file.
fn cluster(first: (&str, u16), second: (&str, u16)) -> Tree {
    let tree = Tree::cluster();
    processor(&tree, 1, first.0, first.1);
    processor(&tree, 2, second.0, second.1);
    let script = format!(
        "#!/bin/sh\ncd {}\nGRUB_CMDLINE_LINUX_DEFAULT=quiet\n[ ! -e {GRUB} ] || . ./{GRUB}\n\
         echo $GRUB_CMDLINE_LINUX_DEFAULT >cmdline\n",
        tree.root().display()
    );
    tree.write_mode("usr/sbin/update-grub", &script, 0o755);
    tree
}

fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is not in:\n{text}"));
}

#[test]
fn status_names_the_difference_for_each_direction() {
    let text = openmosix(&cluster(("sha_ni", 0), ("", 0)), &["status"]).data();
    assert_has(
        &text,
        &["processes of node 2 cannot migrate to this node, which also has sha_ni\n"],
    );
    assert!(!text.contains("processes of this node"), "{text}");
    let text = openmosix(&cluster(("pku", 2688), ("", 0)), &["status"]).data();
    assert_has(&text, &["processes of this node cannot migrate to node 2, which lacks pku\n"]);
    let text = openmosix(&cluster(("", 0), ("", 0)), &["status"]).data();
    assert!(!text.contains("cannot migrate"), "{text}");
}

#[test]
fn a_level_is_set_and_undone() {
    let tree = cluster(("pku avx512f avx512bw", 2688), ("mpx", 0));
    let parameter = "openmosix.cpu=-amx_tile,-apx_f,-avx512f,-mpx,-pku";
    let plan = openmosix(&tree, &["level", "--dry-run"]).data();
    assert_has(&plan, &[parameter, "run on nodes 1 and 2: sudo openmosix level\n"]);
    assert!(!tree.root().join(GRUB).exists());
    let parts = [
        "node 1 must reboot; it loses avx512bw, avx512f, pku\n",
        "node 2 must reboot; it loses mpx\n",
        "left out node 3",
        "run on node 2: sudo",
    ];
    assert_has(&openmosix(&tree, &["level"]).data(), &parts);
    assert_eq!(tree.read("cmdline"), format!("quiet {parameter}\n"));

    // After its reboot, this node computes the same level and keeps its setting.
    processor(&tree, 1, "", 0);
    let json = openmosix(&tree, &["level", "--json=short"]).data();
    assert_has(
        &json,
        &[parameter, r#""reboot":[{"id":2,"disabled":["mpx"]"#, r#""changed":false"#],
    );
    processor(&tree, 2, "", 0);
    assert_has(&openmosix(&tree, &["level"]).data(), &["no level is needed"]);
    assert!(tree.root().join(GRUB).exists());

    assert_has(&openmosix(&tree, &["level", "--undo"]).data(), &["reboot this node"]);
    assert_eq!(tree.read("cmdline"), "quiet\n");
    assert_has(&openmosix(&tree, &["level", "--undo"]).data(), &["no level is set"]);
}

#[test]
fn registers_with_different_layouts_are_turned_off() {
    let tree = cluster(("pku", 2688), ("pku", 2432));
    assert_has(&openmosix(&tree, &["status"]).data(), &["in another layout"]);
    let text = openmosix(&tree, &["level", "-n", "2"]).data();
    assert_has(&text, &["node 2 must reboot; it loses pku\n", "sudo openmosix level 1,2\n"]);
    assert!(!text.contains("warning"), "{text}");
}

#[test]
fn features_are_hidden_only_on_request() {
    let tree = cluster(("pku sha_ni", 2688), ("rdpid", 0));
    assert_has(&openmosix(&tree, &["level"]).data(), &["allow no further migration", "--hide"]);
    tree.write("proc/cpuinfo", FAULTING);
    let parts = [
        "node 1 must reboot; it loses pku; it shows guests only their home's features\n",
        "node 2 must reboot; it hides rdpid\n",
        "node 2: sudo openmosix level --hide",
    ];
    assert_has(&openmosix(&tree, &["level", "--hide"]).data(), &parts);
    assert_has(&tree.read("cmdline"), &["-mpx,-pku,guests\n"]);
}

#[test]
fn a_node_without_faulting_gets_the_direction_that_is_possible() {
    let tree = cluster(("pku sha_ni", 2688), ("rdpid", 0));
    tree.write("proc/cpuinfo", NO_FAULTING);
    let text = openmosix(&tree, &["level", "--hide"]).data();
    let remaining = "warning: processes of node 2 cannot migrate to node 1, which lacks rdpid\n    \
                     node 1 cannot hide features without CPUID faulting\n";
    assert_has(&text, &["node 1 must reboot; it loses pku\n", remaining]);
    assert!(!text.contains("processes of node 1"), "{text}");
    assert_has(&tree.read("cmdline"), &["-mpx,-pku\n"]);

    let tree = cluster(("pku sse4a", 2688), ("rdpid", 0));
    tree.write("proc/cpuinfo", NO_FAULTING);
    assert_has(&openmosix(&tree, &["level", "--hide"]).failure(1), &["cannot hide"]);
    assert!(!tree.root().join(GRUB).exists());
}

#[test]
fn status_names_the_remedy_or_that_there_is_none() {
    for (own, other, cpuinfo, cure) in [
        ("mpx", "", NO_FAULTING, "run 'openmosix level --dry-run'"),
        ("rdpid", "", FAULTING, "run 'openmosix level --hide --dry-run'"),
        ("rdpid", "", NO_FAULTING, "there is no remedy: this node cannot hide"),
        ("", "sse4a", FAULTING, "there is no remedy: node 2 cannot hide"),
        ("bmi1", "", FAULTING, "there is no remedy: programs use bmi1 without"),
    ] {
        let tree = cluster((own, 0), (other, 0));
        tree.write("proc/cpuinfo", cpuinfo);
        let text = openmosix(&tree, &["status"]).data();
        let mut lines = text.lines().skip_while(|it| !it.contains("processes of this node"));
        assert_has(lines.nth(1).unwrap_or(&text), &[cure]);
    }
}

#[test]
fn why_and_migrate_name_the_difference_and_the_remedy() {
    let tree = cluster(("mpx", 0), ("", 0));
    let parts = ["cannot migrate to node 2, which lacks mpx", "run 'openmosix level --dry-run'"];
    tree.process(700, 1000, "job");
    tree.write("proc/700/why", "node: 0\nwhy: nowhere\n");
    assert_has(&tree.run(env!("CARGO_BIN_EXE_mosctl"), &["why", "700"]).data(), &parts);
    let ended = std::thread::scope(|scope| {
        scope.spawn(|| {
            tree.wait_for("proc/700/goto", "2\n");
            let record = "from: 0\nto: 2\nresult: failed\nreason: processor lacks a feature\n";
            tree.write("proc/700/migration", record);
        });
        tree.run(env!("CARGO_BIN_EXE_migrate"), &["700", "2"])
    });
    assert_has(&ended.err, &parts);
}

/// Returns a cluster whose nodes have these features, and the token with which node 1 joins it.
fn joining(own: &str, other: &str) -> (Tree, String) {
    const SECRET: &str = "a secret of the whole cluster";
    let tree = cluster((own, 0), (other, 0));
    tree.write("proc/cpuinfo", FAULTING);
    tree.write("proc/hpc/admin/config", "me 1\njoin 203.0.113.1\n");
    tree.write_mode("etc/openmosix/key", SECRET, 0o600);
    let token = mosix::token::Token::new(SECRET.into(), [[203, 0, 113, 1].into()]);
    (tree, token.unwrap().to_string())
}

#[test]
fn join_without_a_terminal_prints_the_commands() {
    let program = env!("CARGO_BIN_EXE_openmosix");
    for (own, other, command) in [
        ("mpx", "", "run on node 1: sudo openmosix level\n"),
        ("mpx", "sha_ni", "run on nodes 1 and 2: sudo openmosix level --hide\n"),
    ] {
        let (tree, token) = joining(own, other);
        let ended = tree.run_with_input(program, &["join", "--token", &token], "y\n");
        assert_eq!(ended.status, 0, "{ended:?}");
        assert_has(&ended.out, &["which lacks mpx", "hardware: turning off mpx", command]);
        assert!(!tree.root().join(GRUB).exists());
        let json = openmosix(&tree, &["join", "--json=short", "--token", &token]).out;
        assert_eq!(json.lines().count(), 1, "{json}");
    }
}

#[test]
fn join_on_a_terminal_sets_the_level_only_after_consent() {
    for (answer, is_set) in [("\n", false), ("no\n", false), ("y\n", true)] {
        let (tree, token) = joining("rdpid", "sha_ni");
        let args = ["join", "--token", &token];
        let mut terminal = tree.start_on_terminal(env!("CARGO_BIN_EXE_openmosix"), &args);
        assert_has(&terminal.see("[y/N]"), &["untested on hardware: hiding features"]);
        terminal.keys(answer);
        let pending = if is_set { "node 2" } else { "nodes 1 and 2" };
        let command = format!("run on {pending}: sudo openmosix level --hide");
        assert_has(&terminal.see("then reboot nodes 1 and 2"), &[&command]);
        assert_eq!((terminal.end(), tree.root().join(GRUB).exists()), (0, is_set));
        assert!(!is_set || tree.read("cmdline").ends_with(",-rdpid\n"));
    }
}

#[test]
fn a_failure_leaves_the_boot_configuration_unchanged() {
    let tree = cluster(("pku", 2688), ("", 0));
    tree.write_mode("usr/sbin/update-grub", "#!/bin/sh\necho disk full >&2\nexit 1\n", 0o755);
    assert_has(&openmosix(&tree, &["level"]).failure(1), &["disk full", "unchanged"]);
    assert!(!tree.root().join(GRUB).exists());
    tree.write(GRUB, "# before\n");
    openmosix(&tree, &["level", "--undo"]).failure(1);
    assert_eq!(tree.read(GRUB), "# before\n");
    tree.remove("usr/sbin/update-grub");
    assert_has(&openmosix(&tree, &["level"]).failure(1), &["add openmosix.cpu=-", "boot loader"]);
    openmosix(&tree, &["level", "9"]).failure(3);
}
