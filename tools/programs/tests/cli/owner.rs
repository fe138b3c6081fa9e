// SPDX-License-Identifier: GPL-2.0-only
//! The settings for desktops, laptops and login nodes: `guests`, `offload` and `exemptremote`.

use fake::{Ended, Running, Tree};

const BLOCK: &str = "proc/hpc/admin/block";
const EXPEL: &str = "proc/hpc/admin/expel";
const OFFLOAD: &str = "proc/hpc/admin/offload";
const IDLE: &str = "sys/fs/cgroup/openmosix.slice/cpu.idle";
const WEIGHT: &str = "sys/fs/cgroup/openmosix.slice/cpu.weight";

fn mosctl(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_mosctl"), args)
}

fn maintain(tree: &Tree) -> Running {
    tree.start(env!("CARGO_BIN_EXE_openmosix"), &["maintain"])
}

fn status(tree: &Tree) -> String {
    tree.run(env!("CARGO_BIN_EXE_openmosix"), &["status"]).data()
}

fn apply(tree: &Tree, settings: &str) {
    tree.write_mode("etc/openmosix/key", &"k".repeat(32), 0o600);
    tree.write("etc/openmosix/openmosix.conf", &format!("id = 1\njoin = 10.0.0.2\n{settings}"));
    let ended = mosctl(tree, &["apply"]);
    assert_eq!(ended.status, 0, "{}", ended.err);
}

/// Returns a node with `guests = idle`, whose logind answers with the file `hint`.
fn desktop(hint: &str) -> Tree {
    let tree = Tree::cluster();
    let script = format!("#!/bin/sh\necho v b $(cat {}/hint)\n", tree.root().display());
    tree.write_mode("usr/bin/busctl", &script, 0o755);
    tree.write("hint", hint);
    tree.write(IDLE, "0\n");
    tree.write(WEIGHT, "20\n");
    apply(&tree, " Guests=  IDLE # ours\n");
    tree
}

#[test]
fn a_desktop_is_returned_to_its_owner_across_a_restart() {
    let tree = desktop("false");
    let daemon = maintain(&tree);
    tree.wait_for(IDLE, "1\n");
    assert_eq!([BLOCK, EXPEL].map(|file| tree.read(file)), ["1\n", "0\n"]);
    assert!(status(&tree).contains("note: this node refuses guests because somebody is using it"));

    drop(daemon);
    tree.write(WEIGHT, "1\n");
    tree.write("proc/uptime", "120.00 30.00\n");
    let _daemon = maintain(&tree);
    tree.wait_for(EXPEL, "1\n");
    tree.write("hint", "true");
    tree.wait_for(WEIGHT, "20\n");
    assert_eq!([BLOCK, IDLE].map(|file| tree.read(file)), ["0\n", "0\n"]);
    assert!(!status(&tree).contains("refuses guests"));
}

#[test]
fn a_battery_expels_and_offloads_until_the_configuration_changes() {
    let tree = desktop("true");
    let _daemon = maintain(&tree);
    tree.power_supply("BAT0", "type=Battery status=Discharging");
    tree.wait_for(EXPEL, "1\n");
    tree.write("proc/hpc/nodes/1/status", "147\n");
    tree.wait_for(OFFLOAD, "1\n");
    assert!(status(&tree).contains("refuses guests because it runs on battery"));
    apply(&tree, "offload = No\n");
    tree.wait_for(BLOCK, "0\n");
    tree.wait_for(IDLE, "0\n");
    tree.wait_for(OFFLOAD, "0\n");
}

#[test]
fn the_settings_are_shown_and_changed() {
    let tree = Tree::cluster();
    assert_eq!(mosctl(&tree, &["set", "guests"]).data(), "always\n");
    let text = mosctl(&tree, &["set", "guests", "never"]).failure(2);
    assert!(text.contains("guests must be one of always, idle, not 'never'"), "{text}");
    for (name, default) in [("offload", "battery\n"), ("exemptremote", "no\n")] {
        let file = format!("proc/hpc/admin/{name}");
        assert_eq!(mosctl(&tree, &[name]).data(), default);
        mosctl(&tree, &[name, "Yes"]).data();
        assert_eq!([tree.read(&file), mosctl(&tree, &[name]).data()], ["1\n", "yes\n"]);
        tree.remove(&file);
        let text = mosctl(&tree, &[name, "no"]).failure(1);
        assert_eq!(text, format!("mosctl: the running kernel does not support {name}\n"));
    }
    // An older kernel does not break a configuration.
    apply(&tree, "offload = yes\nexemptremote = yes\n");
    apply(&tree, "");
}
