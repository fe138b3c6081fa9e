// SPDX-License-Identifier: GPL-2.0-only
//! Programs on a terminal.

use fake::{Terminal, Tree};

/// The bytes of a cursor key.
const DOWN: &str = "\x1b[B";

fn tree() -> Tree {
    let tree = Tree::cluster();
    tree.myself();
    tree.process(42, 0, "xz");
    tree.process(43, 0, "busy");
    let stat = tree.read("proc/43/stat");
    tree.write("proc/43/stat", &stat.replace(" 150 50 ", " 5900 0 "));
    tree
}

fn mtop(tree: &Tree) -> Terminal {
    // The order by CPU usage would change at the first refresh, when both processes become idle.
    let args = ["-i", "0.1", "--sort", "time"];
    let terminal = tree.start_on_terminal(env!("CARGO_BIN_EXE_mtop"), &args);
    terminal.see("mtop: 2 processes");
    terminal
}

#[test]
fn moving_by_a_key() {
    let tree = tree();
    let mut mtop = mtop(&tree);
    mtop.keys("h");
    mtop.see("select a process with the arrow keys first");
    mtop.keys(DOWN);
    mtop.see("m move to a node  h home  b balance  Enter why");
    mtop.keys(DOWN);
    mtop.keys("m");
    mtop.see("move process 42 (xz) to node: _");
    mtop.keys("x\x7f2\r");
    tree.wait_for("proc/42/goto", "2\n");
    mtop.see("moving process 42 to node 2 …");
    let record = "from: 0\nto: 2\nstage: done\nresult: ok\nreason: \npages: 1\nbytes: 4096\n";
    tree.write("proc/42/migration", record);
    tree.write("proc/42/where", "2\n");
    mtop.see("moving process 42 to node 2: done");
    mtop.see("1 away");

    mtop.keys("h");
    tree.wait_for("proc/42/goto", "home\n");
    tree.write("proc/42/migration", &record.replace("from: 0\nto: 2", "from: 2\nto: 0"));
    tree.write("proc/42/goto", "0\n");
    mtop.see("moving process 42 to home: done");
    mtop.keys("q");
    assert_eq!(mtop.end(), 0);
}

#[test]
fn leaving_it_to_the_balancer_and_asking_why() {
    let tree = tree();
    let mut mtop = mtop(&tree);
    mtop.keys(DOWN);
    mtop.keys("b");
    mtop.see("process 43 stays where it is: the current node has the lowest cost");
    assert_eq!(tree.read("proc/43/goto"), "balance\n");
    mtop.keys("\r");
    mtop.see("process 43 has been at home for 59.0 s: the current node has the lowest cost");
    // It takes away the answer, and then ends.
    mtop.keys("qq");
    assert_eq!(mtop.end(), 0);
}

#[test]
fn what_cannot_be_ordered() {
    let tree = tree();
    let mut mtop = mtop(&tree);
    mtop.keys(DOWN);
    for (node, says) in [
        ("3", "node 3 is unreachable"),
        ("4", "node 4 is not configured"),
        ("mars", "'mars' is not 'home', a node number from 1 to 65535"),
    ] {
        mtop.keys(&format!("m{node}\r"));
        mtop.see(says);
    }
    // Escape is a key of its own if nothing follows it.
    mtop.keys("m2");
    mtop.see("to node: 2_");
    mtop.keys("\x1b");
    mtop.see("m move to a node");
    assert_eq!(tree.read("proc/43/goto"), "0\n");
    std::fs::remove_dir_all(tree.root().join("proc/43")).unwrap();
    mtop.see("mtop: 1 processes");
    mtop.keys("h");
    mtop.see("select a process with the arrow keys first");
    mtop.keys("q");
    assert_eq!(mtop.end(), 0);
}

#[test]
fn mosrun_says_that_it_locks() {
    const SAYS: &str = "mosrun: echo is locked to its initial node; use -l to allow migration, \
        -L to hide this note\n";
    let run = |options: &[&str]| {
        let args = [options, &["echo", "it", "runs"]].concat();
        let tree = tree();
        let mut terminal = tree.start_on_terminal(env!("CARGO_BIN_EXE_mosrun"), &args);
        let text = terminal.see("it runs");
        assert_eq!(terminal.end(), 0);
        text
    };
    for options in [&[][..], &["-h"], &["-2"]] {
        assert!(run(options).starts_with(SAYS), "{options:?}");
    }
    for options in [&["-l"][..], &["-L"], &["-2", "-l"], &["-c"], &["-k"]] {
        assert_eq!(run(options).trim(), "it runs", "{options:?}");
    }
}
