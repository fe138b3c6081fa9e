// SPDX-License-Identifier: GPL-2.0-only
//! The command lines of the checkpoint programs. The cluster scenarios test their work.

use fake::Tree;

#[test]
fn options_that_do_not_fit_are_explained() {
    let tree = Tree::cluster();
    tree.process(42, 0, "xz");
    let (migrate, mosrun) = (env!("CARGO_BIN_EXE_migrate"), env!("CARGO_BIN_EXE_mosrun"));
    let (mosrestore, chpoxctl) = (env!("CARGO_BIN_EXE_mosrestore"), env!("CARGO_BIN_EXE_chpoxctl"));
    for (program, line, status, words) in [
        (migrate, "42 2 -C file", 2, "need checkpoint, chkstop or chkexit"),
        (migrate, "42 ChkExit -n", 2, "omit -n"),
        (mosrun, "-A 0 true", 125, "a positive number of minutes"),
        (mosrun, "-A 1,5 true", 125, "such as 10 or 0.5"),
        (mosrun, "-C file true", 125, "--auto <MINUTES>"),
        (mosrestore, "-O out file", 125, "such as 1=run.out"),
        (mosrestore, "--json file", 125, "--info"),
        (chpoxctl, "add 42 kill 9 file", 2, "cannot be diverted"),
        (chpoxctl, "add 42 65 9 file", 2, "such as 31 or USR1"),
    ] {
        let text = tree.run(program, &line.split(' ').collect::<Vec<_>>()).failure(status);
        assert!(text.contains(words), "{line}: {text}");
    }
}

#[test]
fn other_files_are_not_restarted() {
    let tree = Tree::new();
    tree.write("script", "#!/bin/sh\n");
    for path in [tree.root().join("script"), tree.root().into()] {
        let path = path.display().to_string();
        let text = tree.run(env!("CARGO_BIN_EXE_mosrestore"), &["-I", &path]).failure(125);
        assert_eq!(text, format!("mosrestore: {path}: not an openMosix checkpoint\n"));
    }
}
