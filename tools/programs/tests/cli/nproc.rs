// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix nproc` on a fake tree.

use fake::Tree;

const OPENMOSIX: &str = env!("CARGO_BIN_EXE_openmosix");

/// Returns the count that the system's `nproc` prints.
pub fn local() -> u32 {
    let args = ["-u", "OMP_NUM_THREADS", "-u", "OMP_THREAD_LIMIT", "nproc"];
    Tree::new().run("env", &args).data().trim().parse().unwrap()
}

/// Returns a cluster in which node 2 has 4 processors and node 3 has 16.
pub fn cluster() -> Tree {
    let tree = Tree::cluster();
    tree.myself();
    tree.write("proc/hpc/nodes/3/status", "3\n");
    tree.write("proc/hpc/nodes/3/CPUs", "16\n");
    tree
}

fn remote(tree: &Tree) -> u32 {
    tree.run(OPENMOSIX, &["nproc"]).data().trim().parse::<u32>().unwrap() - local()
}

#[test]
fn counts_the_nodes_that_accept_processes() {
    assert_eq!(remote(&cluster()), 20);
    for (file, value, expected) in [
        ("nodes/2/status", "1", 16),  // down
        ("nodes/2/status", "19", 16), // block
        ("nodes/2/status", "35", 16), // quiet
        ("nodes/2/status", "15", 20), // stay and lstay
        ("nodes/2/fits", "kernel", 16),
        ("nodes/2/fits", "processor", 16),
        ("nodes/2/fits", "unknown", 16),
        ("admin/block", "1", 20),
        ("admin/stay", "1", 0),
        ("admin/lstay", "1", 0),
        ("admin/balance", "exec", 20),
        ("admin/balance", "off", 0),
        ("admin/mospe", "0", 0),
    ] {
        let tree = cluster();
        tree.write(&format!("proc/hpc/{file}"), &format!("{value}\n"));
        assert_eq!(remote(&tree), expected, "{file} = {value}");
    }
}

#[test]
fn respects_the_node_mask() {
    let tree = cluster();
    tree.write("proc/self/migfilter", "1\n");
    for (nodes, only, expected) in [("1-2", 1, 4), ("2", 0, 16), ("", 1, 0), ("", 0, 20)] {
        tree.write("proc/self/mignodes", &format!("{nodes}\n"));
        tree.write("proc/self/migpolicy", &format!("{only}\n"));
        assert_eq!(remote(&tree), expected, "{nodes} {only}");
    }
}

#[test]
fn respects_the_affinity_and_prints_json() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, allowed) = status.split_once("Cpus_allowed_list:\t").unwrap();
    let first = allowed.split(['-', ',', '\n']).next().unwrap();
    let json = cluster().run("taskset", &["-c", first, OPENMOSIX, "nproc", "-j=short"]).data();
    assert_eq!(json.trim(), r#"{"version":1,"nproc":{"cpus":21,"local":1,"remote":20}}"#);
}

#[test]
fn always_prints_a_number() {
    assert_eq!(remote(&Tree::new()), 0);
    let tree = cluster();
    tree.write("proc/hpc/nodes/2/CPUs", "many\n");
    let ended = tree.run(OPENMOSIX, &["nproc"]);
    assert_eq!((ended.status, ended.out), (0, format!("{}\n", local())));
    assert!(ended.err.ends_with("; counting only the processors of this node\n"), "{}", ended.err);
}
