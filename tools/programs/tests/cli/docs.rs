// SPDX-License-Identifier: GPL-2.0-only
//! The manual pages and completions that the build makes.

use fake::Tree;

#[test]
fn every_program_is_documented() {
    let tree = Tree::new();
    let share = tree.root().display().to_string();
    tree.run(env!("CARGO_BIN_EXE_mosix-docs"), &[&share]).data();
    let programs = [
        ("setpe", 8),
        ("showmap", 8),
        ("migrate", 1),
        ("mosrun", 1),
        ("mosrestore", 1),
        ("chpoxctl", 1),
        ("mosctl", 1),
        ("mps", 1),
        ("mosmon", 1),
        ("mtop", 1),
        ("omd", 8),
        ("omdiscd", 8),
        ("omsim", 1),
        ("openmosix", 8),
    ];
    for (name, section) in programs {
        let page = tree.read(&format!("man/man{section}/{name}.{section}"));
        assert!(page.contains(".SH \"EXIT STATUS\"") && page.contains(".SH OPTIONS"), "{name}");
        let bash = tree.read(&format!("bash-completion/completions/{name}"));
        assert!(bash.contains("COMPLETE=\"bash\""), "{bash}");
        tree.read(&format!("zsh/site-functions/_{name}"));
        tree.read(&format!("fish/vendor_completions.d/{name}.fish"));
    }
    let page = tree.read("man/man1/mosmon.1");
    assert!(page.contains(".SH KEYS\n.nf\nl  load") && page.contains("\nq  quit\n.fi\n"), "{page}");
    let page = tree.read("man/man1/mosctl-export.1");
    assert!(page.contains("no_root_squash") && page.contains("remote root is mapped"), "{page}");
    let page = tree.read("man/man1/mosctl-node-list.1");
    assert!(page.contains("mosctl node list"), "{page}");
    let page = tree.read("man/man8/openmosix-nproc.8");
    assert!(page.contains("affinity mask"), "{page}");
    for name in
        ["nomig", "runhome", "runon", "cpujob", "iojob", "nodecay", "slowdecay", "fastdecay"]
    {
        assert_eq!(tree.read(&format!("man/man1/{name}.1")), ".so man1/mosrun.1\n");
        let bash = tree.read(&format!("bash-completion/completions/{name}"));
        assert!(bash.contains(&format!(" {name}\n")), "{bash}");
    }
    assert_eq!(tree.read("man/man1/ld-chpox.1"), ".so man1/mosrestore.1\n");
    let page = tree.read("man/man5/openmosix.conf.5");
    assert!(page.contains(".B join\n") && page.contains(".B slow\\-decay\n"), "{page}");
    assert!(page.contains(".B export\naccess of other nodes "), "{page}");
    let missing = tree.run(env!("CARGO_BIN_EXE_mosix-docs"), &[]).failure(2);
    assert_eq!(missing, "usage: mosix-docs SHARE\n");
}

/// Each page that another one names exists, or is one of Debian's.
#[test]
fn related_pages_exist() {
    let tree = Tree::new();
    let share = tree.root().display().to_string();
    tree.run(env!("CARGO_BIN_EXE_mosix-docs"), &[&share]).data();
    let mut pages = 0;
    for section in [1, 5, 7, 8] {
        let folder = tree.root().join(format!("man/man{section}"));
        for page in std::fs::read_dir(folder).unwrap() {
            let text = std::fs::read_to_string(page.unwrap().path()).unwrap();
            if text.starts_with(".so ") {
                continue;
            }
            let (_, related) = text.split_once(".SH \"SEE ALSO\"\n").expect(&text);
            for line in related.lines() {
                let (name, section) = line[4..].split_once(" (").expect(line);
                let file = format!("man/man{0}/{name}.{0}", &section[..1]);
                let theirs = ["ps", "top"].contains(&name);
                assert!(theirs || tree.root().join(&file).exists(), "{file}");
            }
            pages += 1;
        }
    }
    assert!(pages > 50, "{pages}");
    let page = tree.read("man/man1/migrate.1");
    assert!(page.contains(".SH EXAMPLES\n.TP\n.B \"migrate 1234 2\"\nmigrate process "), "{page}");
    assert!(page.contains(".SH FILES\n.TP\n.I \"/proc/PID/goto\"\n"), "{page}");
}

#[test]
fn help_has_examples() {
    let help = Tree::new().run(env!("CARGO_BIN_EXE_mosrun"), &["-h"]).data();
    assert!(
        help.contains("\nExamples:\n  mosrun -l CMD             let CMD migrate automatically"),
        "{help}"
    );
    assert_eq!(help, Tree::new().run(env!("CARGO_BIN_EXE_mosrun"), &["--help"]).data());
}

#[test]
fn help_goes_to_standard_output_with_the_exit_status() {
    let help = Tree::new().run(env!("CARGO_BIN_EXE_mosrun"), &["--help"]).data();
    assert!(help.contains("  127  CMD was not found\n"), "{help}");
    let help = Tree::new().run(env!("CARGO_BIN_EXE_migrate"), &["-h"]).data();
    assert!(help.contains("  4  permission denied\n"), "{help}");
    let help = Tree::new().run(env!("CARGO_BIN_EXE_mosmon"), &["--help"]).data();
    assert!(help.contains("\nq  quit\n\nExit status:\n  0  success\n"), "{help}");
}
