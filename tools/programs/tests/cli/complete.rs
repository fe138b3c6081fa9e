// SPDX-License-Identifier: GPL-2.0-only
//! Completions, as shells ask for them.

use std::process::Command;

use fake::Tree;

/// The completions of the last of some words, for bash.
fn offered(tree: &Tree, words: &[&str]) -> Vec<String> {
    let program = match words[0] {
        "migrate" => env!("CARGO_BIN_EXE_migrate"),
        "mosrun" => env!("CARGO_BIN_EXE_mosrun"),
        "openmosix" => env!("CARGO_BIN_EXE_openmosix"),
        _ => env!("CARGO_BIN_EXE_mosctl"),
    };
    let output = Command::new(program)
        .env("OPENMOSIX_ROOT", tree.root())
        .env("COMPLETE", "bash")
        .env("_CLAP_COMPLETE_INDEX", (words.len() - 1).to_string())
        .env("_CLAP_COMPLETE_COMP_TYPE", "9")
        .env("_CLAP_IFS", "\n")
        .arg("--")
        .args(words)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_string).collect()
}

#[test]
fn nodes_and_processes_are_offered() {
    let tree = Tree::cluster();
    tree.myself();
    tree.process(42, 0, "xz");
    tree.write("proc/hpc/nodes/2/name", "beta\n");
    assert!(offered(&tree, &["migrate", "4"]).contains(&"42".to_string()));
    assert_eq!(offered(&tree, &["migrate", "42", "b"]), ["balance", "beta"]);
    assert_eq!(offered(&tree, &["mosctl", "getload", "1"]), ["1"]);
    assert_eq!(offered(&tree, &["mosrun", "--node", "be"]), ["beta"]);
    assert!(offered(&tree, &["mosctl", "wh"]).contains(&"why".to_string()));
    assert_eq!(offered(&tree, &["openmosix", "np"]), ["nproc"]);
    assert_eq!(offered(&tree, &["mosrun", "--wi"]), ["--wide"]);
    // Without openMosix there are no nodes, only options.
    assert_eq!(offered(&Tree::new(), &["mosctl", "getload", ""]), ["--help"]);
}
