// SPDX-License-Identifier: GPL-2.0-only
//! The commands for system sleep, and how the tools show a node that is asleep.

use fake::{Ended, Tree};

fn openmosix(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_openmosix"), args)
}

fn mosctl(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_mosctl"), args)
}

#[test]
fn the_commands_of_the_unit_announce_and_withdraw_the_sleep() {
    let unit = include_str!("../../../etc/openmosix-sleep.service");
    let tree = Tree::cluster();
    let run = |prefix: &str| {
        let args = unit.lines().find_map(|line| line.strip_prefix(prefix)).unwrap();
        assert_eq!(openmosix(&tree, &args.split(' ').collect::<Vec<_>>()).data(), "");
        ["sleep", "lstay", "bring"].map(|name| tree.read(&format!("proc/hpc/admin/{name}")))
    };
    assert_eq!(run("ExecStart=-/usr/bin/openmosix "), ["1\n", "1\n", "0\n"]);
    assert_eq!(tree.read("proc/hpc/admin/expel"), "1\n");
    assert!(openmosix(&tree, &["status"]).data().contains("\n    sudo openmosix wake\n"));
    assert_eq!(run("ExecStop=/usr/bin/openmosix "), ["0\n"; 3]);
}

#[test]
fn a_sleeping_node_is_not_reported_as_unreachable() {
    let tree = Tree::cluster();
    tree.write("proc/hpc/nodes/2/asleep", "0\n");
    tree.write("proc/hpc/nodes/3/asleep", "1\n");
    let text = openmosix(&tree, &["status"]).data();
    assert!(text.contains("node 3 is asleep\n") && !text.contains("unreachable"), "{text}");
    tree.guest(99, 3, "1234 xz");
    let text = openmosix(&tree, &["status"]).data();
    assert!(text.contains("is asleep; its guest here waits for it and cannot leave\n"), "{text}");
    let json = openmosix(&tree, &["status", "--json=short"]).data();
    assert!(json.contains(r#""up":2,"#) && json.contains(r#""asleep":[3]"#), "{json}");

    assert_eq!(mosctl(&tree, &["status", "3"]).data(), "down asleep\n");
    assert!(mosctl(&tree, &["nodes"]).data().contains(" 10.0.0.3 down,asleep "));
    let json = mosctl(&tree, &["nodes", "--json=short"]).data();
    assert!(json.contains(r#""status":1,"up":false,"#), "{json}");
    assert!(json.ends_with("\"asleep\":true}]}\n"), "{json}");
}

#[test]
fn maxsleep_takes_and_shows_times() {
    let tree = Tree::cluster();
    assert_eq!(mosctl(&tree, &["maxsleep"]).data(), "unlimited\n");
    mosctl(&tree, &["maxsleep", "1h", "30m"]).data();
    assert_eq!(tree.read("proc/hpc/admin/maxsleep"), "5400\n");
    assert_eq!(mosctl(&tree, &["set", "maxsleep"]).data(), "90m\n");
    let text = mosctl(&tree, &["maxsleep", "soon"]).failure(2);
    assert!(text.contains("maxsleep must be unlimited or a time such as"), "{text}");
    mosctl(&tree, &["set", "maxsleep", "unlimited"]).data();
    assert_eq!(tree.read("proc/hpc/admin/maxsleep"), "0\n");
    tree.remove("proc/hpc/admin/maxsleep");
    let text = mosctl(&tree, &["maxsleep", "8h"]).failure(1);
    assert_eq!(text, "mosctl: the running kernel does not support maxsleep\n");
}
