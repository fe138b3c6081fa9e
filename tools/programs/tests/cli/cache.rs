// SPDX-License-Identifier: GPL-2.0-only
//! The `cache` setting, on kernels with and without the name cache.

use fake::{Ended, Tree};

const CACHE: &str = "proc/hpc/admin/cache";
const CONF: &str = "etc/openmosix/openmosix.conf";

fn mosctl(tree: &Tree, args: &[&str]) -> Ended {
    tree.run(env!("CARGO_BIN_EXE_mosctl"), args)
}

/// Returns an unconfigured node whose configuration file disables the cache.
fn node() -> Tree {
    let tree = Tree::cluster();
    tree.write("proc/hpc/admin/config", "");
    tree.write_mode("etc/openmosix/key", "a key of sixteen bytes or more", 0o600);
    tree.write(CONF, "id = 4\njoin = 10.0.0.1\ncache = off\nmaxguests = 5\n");
    tree
}

#[test]
fn is_shown_changed_and_applied() {
    let tree = node();
    tree.write(CACHE, "on\n");
    assert!(mosctl(&tree, &["set"]).data().contains("\ncache "));
    for word in ["off", "writethrough", "defer", "verify", "on"] {
        mosctl(&tree, &["set", "cache", word]).data();
        assert_eq!(tree.read(CACHE), format!("{word}\n"));
        assert_eq!(mosctl(&tree, &["set", "cache"]).data(), format!("{word}\n"));
    }
    let text = mosctl(&tree, &["set", "cache", "1"]).failure(2);
    assert_eq!(
        text,
        "mosctl: cache must be one of on, writethrough, off, defer, verify, not '1'\n"
    );
    mosctl(&tree, &["apply"]).data();
    assert_eq!(tree.read(CACHE), "off\n");
}

#[test]
fn a_kernel_without_the_cache_still_joins() {
    let tree = node();
    mosctl(&tree, &["apply"]).data();
    assert!(tree.read("proc/hpc/admin/config").starts_with("me 4\n"));
    assert_eq!(tree.read("proc/hpc/admin/maxguests"), "5\n");
    assert_eq!(mosctl(&tree, &["status"]).data(), "up\n");
    assert!(!mosctl(&tree, &["set"]).data().contains("\ncache "));
    let text = mosctl(&tree, &["set", "cache", "off"]).failure(1);
    assert_eq!(text, "mosctl: the running kernel does not support cache\n");
}

#[test]
fn a_failed_write_prevents_the_join() {
    let tree = node();
    std::fs::create_dir(tree.root().join(CACHE)).unwrap();
    mosctl(&tree, &["apply"]).failure(1);
    assert_eq!(tree.read("proc/hpc/admin/config"), "");
}
