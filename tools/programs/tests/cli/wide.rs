// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun --wide` and its wrappers, with the real `nproc`, make, Python and cargo.

use std::fs;
use std::os::unix::fs::symlink;

use fake::{Ended, Tree};

use crate::nproc::{cluster, local};

const NPROC: &str = "usr/lib/openmosix/wide/nproc/nproc";
const NINJA: &str = "usr/lib/openmosix/wide/ninja/ninja";
const SITECUSTOMIZE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../wide/sitecustomize.py");

/// A fake node on which mosrun and its wrappers are installed.
struct Node(Tree);

impl Node {
    fn new() -> Self {
        let node = Self(cluster());
        node.install("usr");
        // Provide only selected programs, so that the tests do not depend on an installed ninja.
        fs::create_dir(node.0.root().join("bin")).unwrap();
        let script = r#"for name in sh env nproc make python3; do
            path=$(command -v $name) && ln -s "$path" "$OPENMOSIX_ROOT/bin"; done; true"#;
        node.0.run("sh", &["-c", script]).data();
        node
    }

    /// Installs the programs below `prefix`, as `tools/install` does.
    fn install(&self, prefix: &str) {
        for (built, file) in [
            (env!("CARGO_BIN_EXE_mosrun"), "bin/mosrun"),
            (env!("CARGO_BIN_EXE_wide-nproc"), "lib/openmosix/wide/nproc/nproc"),
            (env!("CARGO_BIN_EXE_wide-ninja"), "lib/openmosix/wide/ninja/ninja"),
            (SITECUSTOMIZE, "lib/openmosix/wide/python/sitecustomize.py"),
        ] {
            // Write in a child: a descriptor that another test's fork inherits causes ETXTBSY.
            self.0.run("install", &["-D", built, &self.path(&format!("{prefix}/{file}"))]).data();
        }
    }

    /// Installs a shell script.
    fn script(&self, file: &str, body: &str) {
        self.0.write("script", &format!("#!/bin/sh\n{body}\n"));
        self.0.run("install", &["-D", &self.path("script"), &self.path(file)]).data();
    }

    /// Installs a ninja that prints its arguments.
    fn ninja(&self, version: &str) {
        let body = format!(r#"[ "$1" = --version ] && echo {version} || echo "ninja $*""#);
        self.script("bin/ninja", &body);
    }

    fn path(&self, file: &str) -> String {
        self.0.root().join(file).display().to_string()
    }

    /// Returns whether the machine that runs the tests has `program`.
    fn has(&self, program: &str) -> bool {
        self.0.root().join("bin").join(program).exists()
    }

    /// Runs a shell command in the root directory, with a minimal environment.
    fn run(&self, script: &str) -> Ended {
        let root = self.0.root().display().to_string();
        let path = format!("PATH={root}/usr/bin:{root}/bin");
        let variable = format!("OPENMOSIX_ROOT={root}");
        self.0.run("env", &["-i", "-C", &root, &path, &variable, "sh", "-c", script])
    }

    /// Returns the trimmed output of a shell command that must succeed without warnings.
    fn out(&self, script: &str) -> String {
        self.run(script).data().trim().to_string()
    }
}

/// Returns the number of processors in the fake cluster.
fn wide() -> u32 {
    local() + 20
}

#[test]
fn sets_exactly_the_documented_variables() {
    let (node, n) = (Node::new(), wide());
    let plain = node.out("env");
    assert_eq!(node.out("mosrun -l env"), plain);
    let widened = node.out("mosrun --wide env");
    let mut added: Vec<_> =
        widened.lines().filter(|line| !plain.lines().any(|it| it == *line)).collect();
    added.sort();
    let path = ["usr/lib/openmosix/wide/nproc", "usr/bin", "bin"].map(|it| node.path(it));
    let expected = [
        format!("CARGO_BUILD_JOBS={n}"),
        format!("CMAKE_BUILD_PARALLEL_LEVEL={n}"),
        format!("MAKEFLAGS=-j{n}"),
        format!("OPENMOSIX_NPROC={n}"),
        format!("PATH={}", path.join(":")),
        format!("PYTHONPATH={}", node.path("usr/lib/openmosix/wide/python")),
        format!("PYTHON_CPU_COUNT={n}"),
    ];
    assert_eq!(added, expected);
}

#[test]
fn keeps_the_values_of_the_user() {
    let node = Node::new();
    let show = |setting: &str, name: &str| {
        node.out(&format!("{setting} mosrun --wide sh -c 'echo \"${{{name}-unset}}\"'"))
    };
    for name in ["PYTHON_CPU_COUNT", "CARGO_BUILD_JOBS", "CMAKE_BUILD_PARALLEL_LEVEL"] {
        assert_eq!(show(&format!("{name}=3"), name), "3");
        assert_eq!(show("OPENMOSIX_NPROC=7", name), "7");
        assert_eq!(show("OPENMOSIX_NPROC=0", name), wide().to_string());
    }
    assert_eq!(show("MAKEFLAGS=kj3", "MAKEFLAGS"), "kj3");
    assert_eq!(show("GNUMAKEFLAGS=-j3", "MAKEFLAGS"), "unset");
    assert_eq!(show("MAKEFLAGS=-j3", "CMAKE_BUILD_PARALLEL_LEVEL"), "unset");
}

#[test]
fn combines_with_other_options() {
    let node = Node::new();
    for (options, lock, goto, remote) in [
        ("", "0\n", "0\n", 20),
        ("-c", "0\n", "0\n", 20),
        ("-k", "inherited", "0\n", 20),
        ("-L", "1\n", "0\n", 20),
        ("-2", "1\n", "exec 2\n", 20),
        ("-l -2", "0\n", "exec 2\n", 20),
        ("--nodes 2", "0\n", "0\n", 4),
        ("--except 2", "0\n", "0\n", 16),
    ] {
        node.0.myself();
        node.0.write("proc/self/lock", "inherited");
        let count = node.out(&format!("mosrun --wide {options} nproc"));
        assert_eq!(count, (local() + remote).to_string(), "{options}");
        assert_eq!(node.0.read("proc/self/lock"), lock, "{options}");
        assert_eq!(node.0.read("proc/self/goto"), goto, "{options}");
    }
}

#[test]
fn works_without_openmosix_or_wrappers() {
    let node = Node::new();
    assert_eq!(node.out("OPENMOSIX_ROOT=bin mosrun --wide nproc"), local().to_string());
    node.0.remove(NPROC);
    let ended = node.run("mosrun --wide sh -c 'echo $MAKEFLAGS'");
    assert_eq!((ended.status, ended.out), (0, format!("-j{}\n", wide())));
    assert!(ended.err.contains("nproc/nproc is not installed; "), "{}", ended.err);
}

#[test]
fn nproc_keeps_its_options_and_variables() {
    let (node, n) = (Node::new(), wide());
    for (command, expected) in [
        ("nproc", n),
        ("nproc --ignore=2", n - 2),
        ("nproc --ignore 100000", 1),
        ("OMP_NUM_THREADS=3 nproc", 3),
        ("OMP_NUM_THREADS=3,2 nproc", 3),
        ("OMP_NUM_THREADS=0 nproc", n),
        ("OMP_NUM_THREADS= nproc", n),
        ("OMP_NUM_THREADS=x nproc", n),
        ("OMP_THREAD_LIMIT=5 nproc", 5),
    ] {
        let count = node.out(&format!("mosrun --wide sh -c '{command}'"));
        assert_eq!(count, expected.to_string(), "{command}");
    }
    for option in ["--all", "--help", "--version", "--bogus"] {
        let command = format!("nproc {option} 2>&1; echo $?");
        assert_eq!(node.out(&format!("mosrun --wide {command}")), node.out(&command));
    }
}

#[test]
fn ninja_is_wrapped_only_if_it_is_installed() {
    let (node, n) = (Node::new(), wide());
    let lookup = "mosrun --wide sh -c 'command -v ninja || echo none'";
    assert_eq!(node.out(lookup), "none");
    node.0.write("bin/ninja", "not executable");
    assert_eq!(node.out(lookup), "none");
    node.ninja("1.12.1");
    assert_eq!(node.out(lookup), node.path(NINJA));
    assert_eq!(node.out("mosrun --wide ninja -t clean"), format!("ninja -j{n} -t clean"));
    // Ninja uses the last -j.
    assert_eq!(node.out("mosrun --wide ninja -j3"), format!("ninja -j{n} -j3"));
}

#[test]
fn ninja_keeps_a_jobserver_that_it_supports() {
    let node = Node::new();
    let command = "MAKEFLAGS='-j3 --jobserver-auth=fifo:jobs' mosrun --wide ninja all";
    node.ninja("1.12.1");
    assert_eq!(node.out(command), format!("ninja -j{} all", wide()));
    node.ninja("1.13.0.git");
    assert_eq!(node.out(command), "ninja all");
    assert_eq!(node.out("mosrun --wide ninja"), format!("ninja -j{}", wide()));
}

#[test]
fn wrappers_are_transparent_outside_wide() {
    let node = Node::new();
    assert_eq!(node.out(NPROC), local().to_string());
    assert_eq!(node.run(NINJA).failure(127), "ninja: command not found\n");
    node.script("bin/ninja", r#"printf '<%s>' "$@"; env; exit 7"#);
    let output = |ninja: &str| node.out(&format!("{ninja} -C 'a b' ''; echo $?"));
    assert_eq!(output(NINJA), output("ninja"));
}

#[test]
fn wrappers_do_not_loop() {
    let node = Node::new();
    node.install("opt");
    symlink(node.path(NINJA), node.path("usr/bin/ninja")).unwrap();
    let both = "PATH=usr/lib/openmosix/wide/ninja:opt/lib/openmosix/wide/ninja:$PATH ninja";
    node.run(both).failure(127);
    node.ninja("1.12.1");
    assert_eq!(node.out(both), "ninja");

    // This third-party wrapper calls ours if ours is in PATH.
    let body = format!("case $PATH in *wide*) exec {NINJA} other;; esac; echo alone");
    node.script("other/ninja", &body);
    assert_eq!(node.out("PATH=other:usr/lib/openmosix/wide/ninja:bin ninja"), "ninja other");
    assert_eq!(node.out("PATH=other:usr/lib/openmosix/wide/ninja ninja"), "alone");

    // An empty entry is the working directory.
    assert_eq!(node.out("cd bin; PATH=../usr/lib/openmosix/wide/ninja: ninja"), "ninja");
}

#[test]
fn nesting_changes_nothing() {
    let node = Node::new();
    node.ninja("1.12.1");
    node.install("opt");
    let once = node.out("mosrun --wide env");
    assert_eq!(node.out("mosrun --wide mosrun --wide env"), once);
    assert_eq!(node.out("opt/bin/mosrun --wide mosrun --wide env"), once);
}

#[test]
fn make_uses_the_count() {
    let (node, n) = (Node::new(), wide());
    if !node.has("make") {
        return;
    }
    let flags = "$(filter-out --jobserver%,$(MAKEFLAGS))";
    node.0.write("Makefile", &format!("all:\n\t@sh -c 'echo {flags}'\nsub:\n\t@+$(MAKE) -s all\n"));
    node.0.write("nested", "all:\n\t@+mosrun --wide make -s\n");
    for (command, expected) in [
        ("mosrun --wide make", format!("-j{n}")),
        ("mosrun --wide make sub", format!("s -j{n}")),
        ("mosrun --wide make -j3", "-j3".into()),
        ("MAKEFLAGS=j3 mosrun --wide make", "-j3".into()),
        ("MAKEFLAGS='ks -- A=1' mosrun --wide make", format!("ks -j{n} -- A=1")),
        ("make -j3 -f nested", "s -j3".into()),
    ] {
        assert_eq!(node.out(command), expected, "{command}");
    }
}

#[test]
fn python_uses_the_count_and_keeps_its_affinity() {
    let node = Node::new();
    if !node.has("python3") || node.run("python3 -c 'import os; os.process_cpu_count'").status != 0
    {
        return;
    }
    // The posix module shows the kernel's mask, as OpenMP sees it.
    let script = "import os, posix; print(os.cpu_count(), len(posix.sched_getaffinity(0)))";
    let counts = node.out(&format!("mosrun --wide python3 -c '{script}'"));
    assert_eq!(counts, format!("{} {}", wide(), local()));
}

#[test]
fn cargo_uses_the_count() {
    let node = Node::new();
    node.0.write("job/Cargo.toml", "[package]\nname = \"job\"\nedition = \"2021\"\n");
    node.0.write("job/src/lib.rs", "");
    node.0.write("job/build.rs", r#"fn main() { panic!("jobs={:?}", std::env::var("NUM_JOBS")) }"#);
    let (mosrun, manifest) = (node.path("usr/bin/mosrun"), node.path("job/Cargo.toml"));
    let mut args = vec!["-u", "CARGO_BUILD_JOBS", "-u", "OPENMOSIX_NPROC", &mosrun, "--wide"];
    let target = node.path("job/target");
    args.extend([env!("CARGO"), "check", "--offline", "--manifest-path", &manifest]);
    args.extend(["--target-dir", &target]);
    let ended = node.0.run("env", &args);
    assert!(ended.err.contains(&format!("jobs=Ok(\"{}\")", wide())), "{}", ended.err);
}

#[test]
fn python_counts_the_cluster_as_joblib_does() {
    let (node, n) = (Node::new(), wide());
    if !node.has("python3") {
        return;
    }
    let python = |prefix: &str, code: &str| {
        node.out(&format!("{prefix} mosrun --wide python3 -c 'import os, pickle, sys; {code}'"))
    };
    let counts = "print(os.cpu_count(), len(os.sched_getaffinity(0)))";
    // The tests themselves may run with a restricted mask.
    if python("", "print(os.sysconf(\"SC_NPROCESSORS_ONLN\"))") == local().to_string() {
        assert_eq!(python("", counts), format!("{n} {n}"));
        assert_eq!(python("PYTHON_CPU_COUNT=999", counts), "999 999");
    }
    let bind = "os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])";
    if local() > 1 {
        assert_eq!(python("", &format!("{bind}; {counts}")), format!("{n} 1"));
    }
    python("", "pickle.loads(pickle.dumps([os.cpu_count, os.sched_getaffinity]))");

    node.0.write("site/sitecustomize.py", "owner = 'user'\n");
    let hidden = "print(sys.modules[\"sitecustomize\"].owner, os.cpu_count())";
    assert_eq!(python("PYTHONPATH=site mosrun --wide", hidden), format!("user {n}"));
    let path = node.out("PYTHONPATH= mosrun --wide mosrun --wide sh -c 'echo $PYTHONPATH'");
    assert_eq!(path, node.path("usr/lib/openmosix/wide/python"));
}

#[test]
fn a_reservation_replaces_the_count() {
    let node = Node::new();
    let show = |command: &str| {
        node.0.write("proc/self/resources", "0 0 0\n");
        let values = "$OPENMOSIX_NPROC $PYTHON_CPU_COUNT $CARGO_BUILD_JOBS $MAKEFLAGS";
        node.out(&format!("{command} sh -c 'echo {values}'"))
    };
    assert_eq!(show("mosrun --cpus 3"), "");
    assert_eq!(show("mosrun --wide --cpus 3"), "3 3 3 -j3");
    assert_eq!(show("CARGO_BUILD_JOBS=2 mosrun --wide mosrun --cpus 3"), "3 3 2 -j3");
    assert_eq!(show("mosrun --wide --mem 1G"), format!("{0} {0} {0} -j{0}", local()));
}
