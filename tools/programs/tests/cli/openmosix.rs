// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix` on a fake tree; a thread plays the kernel.

use std::os::unix::net::UnixDatagram;
use std::thread;

use fake::{Ended, Tree};

const CONFIG: &str = "proc/hpc/admin/config";
const CONF: &str = "etc/openmosix/openmosix.conf";
const KEY: &str = "etc/openmosix/key";
const UNITS: &str = "openmosix.service omdiscd.service";
const SECRET: &str = "a secret of the whole cluster";

fn openmosix(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_openmosix"), args)
}

/// A node without a configuration, and with a systemd that only writes down what it is told.
fn fresh() -> Tree {
    let tree = Tree::cluster();
    tree.write("proc/hpc/admin/mospe", "0\n");
    tree.write(CONFIG, "");
    tree.write("proc/hpc/admin/join", "203.0.113.1 0 calling\n");
    for (id, name) in [(1, "alpha"), (2, "beta"), (3, "gamma")] {
        tree.write(&format!("proc/hpc/nodes/{id}/name"), &format!("{name}\n"));
        tree.write(&format!("proc/hpc/nodes/{id}/status"), "3\n");
    }
    tree.write("run/systemd/system/here", "");
    let script = format!("#!/bin/sh\necho $* >>{}/said\n", tree.root().display());
    tree.write_mode("usr/bin/systemctl", &script, 0o755);
    tree
}

/// The token that a node with this secret gives.
fn token() -> String {
    let token = mosix::token::Token::new(SECRET.into(), [[203, 0, 113, 1].into()]);
    token.unwrap().to_string()
}

/// Join as node 2 while the kernel says how it stands with the address.
fn join(tree: &Tree, args: &[&str], state: &str) -> Ended {
    thread::scope(|scope| {
        scope.spawn(|| {
            tree.wait_until(CONFIG, |text| text.contains("join 203.0.113.1\n"));
            tree.write("proc/hpc/admin/mospe", "2\n");
            tree.write("proc/hpc/admin/join", &format!("203.0.113.1 1 {state}\n"));
        });
        openmosix(tree, args)
    })
}

#[test]
fn a_cluster_begins() {
    let tree = fresh();
    let text = openmosix(&tree, &["init", "--id", "1"]).data();
    assert!(text.contains("\n    sudo openmosix join alpha --token omx1"), "{text}");
    assert!(tree.read(CONFIG).starts_with("me 1\nkey "), "{}", tree.read(CONFIG));
    assert!(!tree.read(CONFIG).contains("join"), "nobody yet");
    let lines = "\nmfsmount = hard\ndiscover = yes\ntrustuids = none\nid = 1\njoin = 127.0.0.1\n";
    assert!(tree.read(CONF).ends_with(lines), "{}", tree.read(CONF));
    assert_eq!(tree.read("said"), format!("enable --quiet {UNITS}\nstart {UNITS}\n"));
    // Once more it says the same, and changes nothing.
    tree.write("proc/hpc/admin/mospe", "1\n");
    tree.write(CONFIG, "me 1\n");
    assert_eq!(openmosix(&tree, &["init"]).data(), text);
    assert_eq!(tree.read(CONFIG), "me 1\n");
    let text = openmosix(&tree, &["init", "--id", "9"]).failure(1);
    assert_eq!(text, "openmosix: this node is already node 1, not 9; omit --id\n");
    let json = openmosix(&tree, &["init", "--json=short"]).data();
    assert!(
        json.starts_with(r#"{"version":1,"init":{"id":1,"host":"alpha","token":"omx1"#),
        "{json}"
    );
}

#[test]
fn another_node_joins() {
    let tree = fresh();
    tree.write(CONF, "# ours\nid = 9\ndiscover = no\nmaxguests = 7\n");
    let token = token();
    let (first, rest) = token.split_at(30);
    let text = join(&tree, &["join", "--id", "2", "--token", first, rest, "203.0.113.1"], "up");
    assert_eq!(text.data(), "joined 203.0.113.1; 3 nodes, 12 processors, all compatible\n");
    assert_eq!(tree.read(KEY), SECRET);
    let conf = "# ours\ndiscover = no\nmaxguests = 7\nmfsmount = hard\ntrustuids = none\nid = 2\n\
                join = 10.0.0.1, 10.0.0.3\n";
    assert_eq!(tree.read(CONF), conf);
    assert_eq!(tree.read("proc/hpc/admin/maxguests"), "7\n");
    // Once more it is there already; a token may come from standard input, on two lines.
    tree.write(CONFIG, "me 2\njoin 203.0.113.1\n");
    tree.write("proc/hpc/nodes/3/fits", "kernel\n");
    let program = env!("CARGO_BIN_EXE_openmosix");
    let ended =
        tree.run_with_input(program, &["join", "203.0.113.1"], &format!("{first}\r\n{rest}"));
    let text = ended.data();
    assert!(
        text.starts_with("joined 203.0.113.1; 3 nodes, 12 processors\nwarning: node 3 (gamma)"),
        "{text}"
    );
    assert_eq!(tree.read(CONFIG), "me 2\njoin 203.0.113.1\n");
    assert_eq!(tree.read(CONF), conf);
}

#[test]
fn who_is_not_let_in_is_told_why() {
    for (state, status, why) in [
        ("conflict", 1, "number 2 is already in use in the cluster; choose another one with --id"),
        ("no-key", 1, "the token does not match the cluster key"),
        ("version", 1, "install the same openMosix version on both"),
        ("unknown-node", 1, "is closed; add this node to its map"),
        ("malformed", 1, "is not openMosix"),
        ("off", 3, "openMosix is off on 203.0.113.1; run 'sudo openmosix init' on that node"),
    ] {
        let tree = fresh();
        let text = join(&tree, &["join", "--token", &token(), "--id", "2"], state).failure(status);
        assert!(text.contains(why), "{text}");
        assert_eq!(tree.read("proc/hpc/admin/mospe"), "0\n", "off again");
        assert!(!tree.root().join(KEY).exists() && !tree.root().join(CONF).exists());
    }
}

#[test]
fn what_cannot_join() {
    let tree = fresh();
    let cut = token();
    let text = openmosix(&tree, &["join", "alpha", "--token", &cut[..50]]).failure(2);
    assert!(text.contains("the token is truncated"), "{text}");
    assert!(openmosix(&tree, &["join", "alpha"]).failure(2).contains("invalid token"));
    tree.write_mode(KEY, "the secret of another cluster", 0o600);
    let text = openmosix(&tree, &["join", "--token", &token()]).failure(1);
    assert!(
        text.contains("already belongs to another cluster") && text.contains("openmosix leave"),
        "{text}"
    );
    assert_eq!(tree.read(CONFIG), "", "nothing was asked");
    let text = openmosix(&Tree::new(), &["join", "--token", &token()]).failure(1);
    assert!(text.contains("has no openMosix"), "{text}");
}

#[test]
fn status_says_what_is_wrong_and_what_helps() {
    let tree = fresh();
    tree.write("proc/hpc/admin/mospe", "1\n");
    tree.write("proc/hpc/admin/expel", "1\n");
    tree.write("proc/hpc/admin/root", "1\n");
    let expected = "this is node 1 (alpha)\n3 of 3 nodes are up, with 12 processors\n\
                    1 guest here, 0 local processes away\n";
    assert_eq!(openmosix(&tree, &["status"]).data(), expected);
    tree.write("proc/hpc/nodes/2/name", "Alpha\n");
    tree.write("proc/hpc/nodes/3/status", "1\n");
    tree.write("proc/hpc/admin/block", "1\n");
    tree.write("proc/hpc/admin/lstay", "1\n");
    let text = openmosix(&tree, &["status"]).data();
    for part in [
        "node 3 (gamma) is unreachable at 10.0.0.3\n",
        "nodes 1 and 2 have the same name",
        "openmosix resume",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let json = openmosix(&tree, &["status", "--json=short"]).data();
    assert!(json.contains(r#""id":1,"name":"alpha","nodes":3,"up":2,"#), "{json}");
    tree.write("proc/hpc/admin/mospe", "0\n");
    assert!(
        openmosix(&tree, &["status"])
            .data()
            .contains("openMosix is off on this node\n    run 'sudo openmosix init'")
    );
}

#[test]
fn drain_and_resume() {
    let tree = fresh();
    assert_eq!(
        openmosix(&tree, &["drain"]).failure(3),
        "openmosix: openMosix is off on this node\n"
    );
    tree.write("proc/hpc/admin/mospe", "1\n");
    let text = openmosix(&tree, &["drain", "--timeout", "20"]).data();
    assert!(text.starts_with("node drained: "), "{text}");
    assert_eq!(tree.read("proc/hpc/admin/expel"), "1\n");
    tree.write("proc/hpc/admin/block", "1\n");
    assert_eq!(openmosix(&tree, &["resume"]).data(), "");
    assert_eq!(tree.read("proc/hpc/admin/block"), "0\n");
}

/// Gives the kernel the files of oMFS.
fn with_omfs(tree: Tree) -> Tree {
    for (name, value) in [
        ("export", "rw,root_squash"),
        ("nomfs", "0"),
        ("trustuids", "all"),
        ("users", "unknown"),
        ("peer_users", "1 conflict 1000 bob ann\n3 accepted"),
    ] {
        tree.write(&format!("proc/hpc/admin/{name}"), &format!("{value}\n"));
    }
    tree.write("etc/passwd", "root:x:0:0::/:\nbob:x:1000:1000::/:\n");
    tree
}

#[test]
fn a_new_member_compares_users_and_says_what_is_shared() {
    let tree = with_omfs(fresh());
    let text = join(&tree, &["join", "--id", "2", "--token", &token()], "up").data();
    for part in [
        "other nodes can read and write all files of this node under /mfs/2",
        "nomfs = yes",
        "no files are shared with node 1 (alpha), in either direction: UID 1000 is bob here and ann",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains("gamma"), "{text}");
    assert_eq!(tree.read("proc/hpc/admin/trustuids"), "none\n");
    assert_eq!(tree.read("proc/hpc/admin/users"), "1000 bob\n");
    assert!(tree.read(CONF).contains("\ndiscover = yes\ntrustuids = none\n"));
}

#[test]
fn an_existing_member_keeps_its_policy() {
    let tree = with_omfs(fresh());
    tree.write_mode(KEY, SECRET, 0o600);
    tree.write(CONF, "id = 2\njoin = 10.0.0.1\n");
    openmosix(&tree, &["init"]).data();
    join(&tree, &["join", "--token", &token()], "up").data();
    assert_eq!(tree.read(CONF), "id = 2\njoin = 10.0.0.1, 10.0.0.3\n");
    assert_eq!(tree.read("proc/hpc/admin/trustuids"), "all\n");
}

#[test]
fn a_kernel_that_cannot_compare_users_does_not_join() {
    let tree = with_omfs(fresh());
    tree.remove("proc/hpc/admin/trustuids");
    let text = openmosix(&tree, &["join", "--id", "2", "--token", &token()]).failure(1);
    assert_eq!(text, "openmosix: the running kernel does not support trustuids\n");
    assert_eq!(tree.read(CONFIG), "");
}

#[test]
fn leave_undoes_init() {
    for own in [None, Some("maxguests = 7\n")] {
        let tree = fresh();
        own.inspect(|own| tree.write(CONF, own));
        openmosix(&tree, &["init", "--id", "1"]).data();
        tree.write("said", "");
        assert!(openmosix(&tree, &["leave"]).data().starts_with("left the cluster"));
        let said = format!("disable --quiet {UNITS}\nstop omd.service {UNITS}\n");
        assert_eq!(tree.read("said"), said);
        assert!(!tree.root().join(KEY).exists());
        assert_eq!(std::fs::read_to_string(tree.root().join(CONF)).ok().as_deref(), own);
        assert_eq!(openmosix(&tree, &["leave"]).data(), "this node is not in a cluster\n");
    }
}

#[test]
fn leave_keeps_a_key_file_in_another_place() {
    let tree = fresh();
    tree.write_mode("net/key", SECRET, 0o600);
    tree.write(CONF, "# ours\nkey = /net/key\nid = 2\njoin = 10.0.0.1\n");
    assert!(openmosix(&tree, &["leave"]).data().starts_with("left the cluster"));
    assert_eq!([tree.read("net/key"), tree.read(CONF)], [SECRET, "# ours\n"]);
}

#[test]
fn a_node_with_migrated_processes_does_not_leave() {
    let tree = fresh();
    tree.write_mode(KEY, SECRET, 0o600);
    tree.write("proc/hpc/admin/mospe", "1\n");
    // The fake files keep the 1 that draining writes, and thus report one process each.
    let text = openmosix(&tree, &["leave"]).failure(1);
    assert!(text.ends_with("this node remains in the cluster\n"), "{text}");
    assert_eq!(tree.read("proc/hpc/admin/mospe"), "1\n");
    assert_eq!(tree.read(KEY), SECRET);
}

#[test]
fn status_names_silent_addresses_and_settings_that_keep_processes() {
    let tree = fresh();
    tree.write("proc/hpc/admin/mospe", "1\n");
    tree.write("proc/hpc/admin/join", "10.0.0.2 2 up\n203.0.113.1 0 silent\n");
    tree.write(CONF, "id = 1\njoin = no..name, 10.0.0.2\n");
    let text = openmosix(&tree, &["status"]).data();
    for part in [
        "note: privileged processes, such as root's jobs, stay at home\n",
        "warning: the host name 'no..name' does not resolve",
        "warning: the join address 203.0.113.1 does not answer\n",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains("10.0.0.2"), "{text}");
    tree.write("proc/hpc/admin/balance", "off\n");
    assert!(openmosix(&tree, &["status"]).data().contains("note: load balancing is off"));
}

#[test]
fn status_names_the_kernel_to_boot() {
    let tree = Tree::new();
    tree.write("boot/vmlinuz-7.4.1-amd64", "");
    assert!(openmosix(&tree, &["status"]).failure(1).contains("install the openmosix package"));
    tree.write("boot/vmlinuz-7.3.8-openmosix", "");
    let text = openmosix(&tree, &["status"]).failure(1);
    assert!(text.contains("but 7.3.8-openmosix is installed; reboot"), "{text}");
}

#[test]
fn maintain_follows_users_and_inhibits_sleep() {
    let tree = with_omfs(fresh());
    let lock = tree.root().join("lock").display().to_string();
    let script = format!("#!/bin/sh\necho $1 $2 >{lock}\ncat\necho released >{lock}\n");
    tree.write_mode("usr/bin/systemd-inhibit", &script, 0o755);
    tree.write("proc/hpc/admin/bring", "1\n");
    let _daemon = tree.start(env!("CARGO_BIN_EXE_openmosix"), &["maintain"]);
    tree.wait_for("lock", "--what=sleep --mode=block\n");
    tree.wait_for("proc/hpc/admin/users", "1000 bob\n");
    tree.write("etc/passwd", "root:x:0:0::/:\neve:x:1001:1001::/:\n");
    tree.write("proc/hpc/admin/bring", "0\n");
    tree.wait_for("lock", "released\n");
    tree.wait_for("proc/hpc/admin/users", "1001 eve\n");
}

#[test]
fn maintain_inhibits_a_shutdown_while_a_guest_cannot_leave() {
    let tree = Tree::cluster();
    let lock = tree.root().join("lock").display().to_string();
    let script = format!("#!/bin/sh\necho $1 $2 >{lock}\ncat\necho released >{lock}\n");
    tree.write_mode("usr/bin/systemd-inhibit", &script, 0o755);
    tree.write("run/systemd/system/here", "");
    tree.guest(98, 2, "1298 xz");
    tree.write("proc/hpc/nodes/2/asleep", "1\n");
    let _daemon = tree.start(env!("CARGO_BIN_EXE_openmosix"), &["maintain"]);
    tree.wait_for("lock", "--what=shutdown --mode=block\n");
    tree.write("proc/hpc/nodes/2/asleep", "0\n");
    tree.wait_for("lock", "released\n");
}

#[test]
fn drain_and_sleep_ask_systemd_for_the_time_that_the_guests_need() {
    ["drain", "sleep"].into_iter().for_each(expect_extended_timeout);
}

fn expect_extended_timeout(word: &str) {
    let tree = Tree::cluster();
    tree.guest(98, 2, "1298 xz");
    let path = tree.root().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    let variable = format!("NOTIFY_SOCKET={}", path.display());
    let command = [env!("CARGO_BIN_EXE_openmosix"), word, "--timeout", "60", "--per-gib", "2048"];
    tree.run("env", &[&[variable.as_str()], &command[..]].concat());
    systemd.set_nonblocking(true).unwrap();
    let mut message = [0; 64];
    let len = systemd.recv(&mut message).unwrap();
    // The guest has 1 MiB, and the margin is 30 s.
    assert_eq!(str::from_utf8(&message[..len]).unwrap().trim(), "EXTEND_TIMEOUT_USEC=92000000");
}
