// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun --cpus` and `--mem`, and processes that fit nowhere else, on a fake tree. Its files
//! accept every write, so the unit tests of `mosix::resources` cover the refusals.

use fake::{Ended, Tree};

fn tree() -> Tree {
    let tree = Tree::cluster();
    tree.myself();
    tree.write("proc/hpc/nodes/2/load", "0\n");
    tree
}

fn mosrun(tree: &Tree, words: &str) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_mosrun"), &words.split(' ').collect::<Vec<_>>())
}

#[test]
fn options_select_the_node() {
    for (options, request, lock) in [
        ("--cpus 4 --mem 1.5G", "4 1610612736 2\n", "0\n"),
        ("--cpus=2", "2 0 2\n", "0\n"),
        ("--mem 512m -L", "0 536870912 2\n", "1\n"),
        ("--cpus 2 --mem 1G -1", "2 1073741824 1\n", "0\n"),
        ("--cpus 2 -h", "2 0 1\n", "0\n"),
        ("--cpus 2 --node home", "2 0 1\n", "0\n"),
        ("--cpus 2 -j1,3", "2 0 1\n", "0\n"),
        ("--cpus 2 --except 2", "2 0 1\n", "0\n"),
        ("--cpus 2 --except 2 -2", "2 0 2\n", "0\n"),
    ] {
        let tree = tree();
        tree.write("proc/self/lock", "inherited\n");
        mosrun(&tree, &format!("{options} true")).data();
        let files = ["resources", "lock", "goto"].map(|it| tree.read(&format!("proc/self/{it}")));
        assert_eq!(files, [request, lock, "0\n"], "{options}");
    }
}

#[test]
fn a_nested_job_gets_its_own_reservation_if_there_is_room() {
    let tree = tree();
    tree.write("proc/self/resources", "1 0 1\n");
    mosrun(&tree, "--cpus 4 true").data();
    assert_eq!(tree.read("proc/self/resources"), "4 0 2\n");
}

#[test]
fn refusals_name_the_cause() {
    let tree = tree();
    for (options, cause) in [
        ("--cpus 0", "expected a whole number of processors from 1 to 1024"),
        ("--cpus 1.5", "expected a whole number of processors from 1 to 1024"),
        ("--mem 512", "a number without a unit means bytes; write 512M or 512G"),
        ("--cpus 2 -F -2", "--fallback"),
        ("--mem 1G -i", "--io-job"),
        ("--cpus 2 -3", "no allowed node can provide 2 processors: node 3 is down"),
        ("--cpus 2 -9", "node 9 is not configured"),
    ] {
        let error = mosrun(&tree, &format!("{options} true")).failure(125);
        assert!(error.contains(cause), "{options}: {error}");
    }
    let error = || mosrun(&tree, "--cpus 2 true").failure(125);
    tree.remove("proc/self/resources");
    assert!(error().contains("the running kernel does not support reservations"));
    tree.write("proc/hpc/admin/mospe", "0\n");
    assert_eq!(error(), "mosrun: openMosix is off on this node\n");
    assert!(mosrun(&Tree::new(), "--cpus 2 true").failure(125).contains("has no openMosix"));
}

#[test]
fn why_explains_a_process_that_is_too_large_for_home() {
    let tree = tree();
    tree.process(42, 0, "xz");
    let why = "node: 2\nwhy: reserved\ntoo_large_for_home: 629145600\ndecided: 5 3 2 oom moved\n\
        accesses_at_home: 12\nrefused_away: mlock()\nwaits_for_home: instruction at 0x4010\n";
    tree.write("proc/42/why", why);
    let mosctl = |args: &[&str]| tree.run(env!("CARGO_BIN_EXE_mosctl"), args).data();
    let text = mosctl(&["why", "42"]);
    for part in [
        "process 42 is on node 2: the job has reserved this node\n",
        "the process cannot return home: its 600.0 MiB of memory do not fit there\n",
        "it has made 12 accesses to shared memory at home, each a round trip\n",
        "its call of mlock() has failed with ENOMEM, because it works only at home\n",
        "a thread is waiting, because its instruction at 0x4010 works only at home\n  make room",
        "the process can migrate, but not automatically\n",
        "the node was about to run out of memory\n",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(mosctl(&["why", "42", "--json"]).contains("\"too_large_for_home\""));
}

#[test]
fn why_advises_on_memory_only_if_the_process_lacks_it() {
    let tree = tree();
    tree.process(42, 0, "python3");
    let explain = |line: &str| {
        tree.write("proc/42/why", &format!("node: 2\nwhy: best\n{line}\n"));
        tree.run(env!("CARGO_BIN_EXE_mosctl"), &["why", "42"]).data()
    };
    let text = explain("accesses_at_home: 12");
    assert!(text.contains("12 accesses") && !text.contains("room"), "{text}");
    let text = explain("waits_for_memory: 1073741824");
    assert!(text.contains("paused until a node has room for the 1.0 GiB of its job"), "{text}");
}

#[test]
fn expel_names_a_stranded_guest_while_it_waits() {
    let tree = tree();
    tree.guest(99, 2, "1234 xz");
    tree.write("proc/hpc/remote/99/eviction", "expel nowhere\n");
    // Like the kernel's file, a pipe without a reader makes the write wait.
    tree.remove("proc/hpc/admin/expel");
    let pipe = tree.root().join("proc/hpc/admin/expel").display().to_string();
    tree.run("mkfifo", &[&pipe]).data();
    let ended = tree.run("timeout", &["3", env!("CARGO_BIN_EXE_mosctl"), "expel"]);
    assert!(ended.err.starts_with("mosctl: process 1234 (xz) of node 2 uses "), "{}", ended.err);
    assert_eq!(ended.err.lines().count(), 1);
}
