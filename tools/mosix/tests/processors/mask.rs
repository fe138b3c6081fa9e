// SPDX-License-Identifier: GPL-2.0-only
//! Real programs under the `CPUID` mask of a guest, with real CPUID faulting.
//!
//! `mask.c` stands in for the kernel's handler. It starts after the dynamic linker has chosen the
//! C library's functions, so those do not see the mask.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Command, Output};

use fake::Tree;
use pure::balance::isa::features::FeatureSet;

use crate::{Cluster, Model};

/// The exit status of a program whose host has no CPUID faulting.
const NO_FAULTING: i32 = 77;

/// The SHA-256 digest of a million times `a`, from FIPS 180-2.
const DIGEST: &str = "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0";

/// Runs programs with and without a mask.
struct Host {
    tree: Tree,
    library: PathBuf,
}

impl Host {
    fn new(hidden: FeatureSet) -> Self {
        let mut rows = String::new();
        for leaf in [1, 7, 0xd, 0x8000_0001, 0x8000_0008] {
            for subleaf in 0..=2 {
                let [a, b, c, d] = [0, 1, 2, 3].map(|it| hidden.cpuid_bits(leaf, subleaf, it));
                rows += &format!("{{{leaf}u,{subleaf},{{{a}u,{b}u,{c}u,{d}u}}}},");
            }
        }
        let tree = Tree::new();
        tree.write("mask.c", include_str!("mask.c"));
        tree.write("input", &"a".repeat(1_000_000));
        let host = Self { library: tree.root().join("mask.so"), tree };
        host.plain(&format!("cc -shared -fPIC -Wl,-z,initfirst -DMASKS={rows} -o mask.so mask.c"));
        host
    }

    fn output(&self, line: &str, is_masked: bool) -> Output {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().unwrap());
        command.args(words).current_dir(self.tree.root());
        command.envs(is_masked.then_some(("LD_PRELOAD", &self.library))).output().expect(line)
    }

    /// Returns both output streams of a command that must succeed.
    fn text(&self, line: &str, is_masked: bool) -> String {
        let Output { status, stdout, stderr } = self.output(line, is_masked);
        let text = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
        assert!(status.success(), "{line}: {status}\n{text}");
        text
    }

    fn plain(&self, line: &str) -> String {
        self.text(line, false)
    }

    fn masked(&self, line: &str) -> String {
        let text = self.text(line, true);
        assert!(text.contains("cpuid fault\n"), "{line} has executed no CPUID");
        text
    }
}

/// Returns ECX and EBX of leaf 7 from the output of `openssl info -cpusettings`.
fn openssl_leaf_7(text: &str) -> u64 {
    let word = text.split(":0x").nth(1).expect(text);
    u64::from_str_radix(word.split(|it: char| !it.is_ascii_hexdigit()).next().unwrap(), 16).unwrap()
}

#[test]
fn programs_compute_correctly_with_the_features_of_an_older_home() {
    let models = ["i5-8250U", "EPYC 9655"].map(Model::named);
    let isas = Cluster::levelled(&models).isas;
    // This host's registers stay on, so the mask also covers those that the level turns off.
    let hidden = models[1].isa().has.without(isas[1].shows_to(&isas[0]));
    let host = Host::new(hidden);
    if host.output("true", true).status.code() == Some(NO_FAULTING) {
        // The test harness captures eprintln!().
        let name = std::thread::current().name().map(String::from).unwrap_or_default();
        writeln!(io::stderr(), "{name} ... skipped 'no CPUID faulting'").unwrap();
        return;
    }

    let options = host.masked("cc -march=native -### -E mask.c");
    for option in ["-mno-sha", "-mno-gfni", "-mno-vaes", "-mno-sse4a", "-mno-avx512f", "-msse4.2"] {
        assert!(options.split([' ', '"']).any(|it| it == option), "{option} is not in {options}");
    }
    let bits = |register| u64::from(hidden.cpuid_bits(7, 0, register));
    let settings = "openssl info -cpusettings";
    let expected = openssl_leaf_7(&host.plain(settings)) & !(bits(2) << 32 | bits(1));
    assert_eq!(openssl_leaf_7(&host.masked(settings)), expected);

    assert!(host.masked("openssl dgst -sha256 input").contains(DIGEST));
    let script = "import hashlib\nprint(hashlib.sha256(open('input', 'rb').read()).hexdigest())\n";
    host.tree.write("digest.py", script);
    assert!(host.masked("/usr/bin/python3 digest.py").contains(DIGEST));

    let read = |name| fs::read(host.tree.root().join(name)).unwrap();
    let encrypt = format!("openssl enc -aes-256-ctr -K {DIGEST} -iv {} -in input", &DIGEST[..32]);
    host.plain(&format!("{encrypt} -out plain"));
    host.masked(&format!("{encrypt} -out masked"));
    host.masked("xz -1 masked");
    host.plain("xz -d masked.xz");
    assert!(read("plain") == read("masked"), "AES or xz has computed another result");
}
