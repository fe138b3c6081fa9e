// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix level`, and the processor warnings of `openmosix status`.

use fake::{Ended, Tree};

const GRUB: &str = "etc/default/grub.d/openmosix-cpu.cfg";
const AVX2: &str = "xsave avx avx2 abm";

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
    tree.write("proc/cpuinfo", "flags\t\t: fpu sha_ni\n");
    assert_has(&openmosix(&tree, &["level", "--hide"]).failure(1), &["cannot hide sha_ni"]);
    assert!(!tree.root().join(GRUB).exists());
    tree.write("proc/cpuinfo", "flags\t\t: fpu cpuid_fault sha_ni\n");
    let text = openmosix(&tree, &["level", "--hide"]).data();
    assert_has(&text, &["it loses pku; it hides sha_ni\n", "node 2: sudo openmosix level --hide"]);
    assert_has(&tree.read("cmdline"), &["-pku,-rdpid,-sha_ni\n"]);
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
