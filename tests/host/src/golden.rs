// SPDX-License-Identifier: GPL-2.0-only

//! Golden files, whose contents may change only together with the versions in their header.
//!
//! See "Versions" in Documentation/openmosix/internals/wire.rst.

#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::{env, fs, path::Path};

/// The name and the number of a version.
type Version = (&'static str, u32);

/// Returns the FNV-1a hash of `bytes`.
pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Returns the number on the line that starts with `prefix`.
fn number_after(prefix: &str, text: &str) -> u32 {
    text.lines()
        .find_map(|line| line.strip_prefix(prefix))
        .and_then(|rest| rest.trim_end_matches(';').parse().ok())
        .unwrap_or_else(|| panic!("no line `{prefix}NUMBER`"))
}

/// Returns the format version that the kernel is built with.
pub(crate) fn format_version() -> u32 {
    let source = include_str!("../../../openmosix/openmosix_kind.c");
    number_after("static const u32 format = ", source)
}

fn render(versions: &[Version], lines: &[String]) -> String {
    let mut text = String::from("# SPDX-License-Identifier: GPL-2.0-only\n");
    for (name, number) in versions {
        text += &format!("# {name} {number}\n");
    }
    text + &lines.join("\n") + "\n"
}

/// Returns the versions that must be incremented before `lines` may replace `recorded`.
fn stale_versions(recorded: &str, versions: &[Version], lines: &[String]) -> Vec<&'static str> {
    let contents = recorded.lines().filter(|line| !line.starts_with('#'));
    let step = u32::from(contents.ne(lines));
    versions
        .iter()
        .filter(|(name, number)| *number < number_after(&format!("# {name} "), recorded) + step)
        .map(|(name, _)| *name)
        .collect()
}

/// Compares `lines` with a file in `src/`, or rewrites the file with `OPENMOSIX_GOLDEN=update`.
pub(crate) fn check(file: &str, versions: &[Version], lines: &[String]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(file);
    let recorded = fs::read_to_string(&path).expect("a golden file");
    let current = render(versions, lines);
    if current == recorded {
        return;
    }
    for (sign, text, other) in [('-', &recorded, &current), ('+', &current, &recorded)] {
        text.lines()
            .filter(|line| other.lines().all(|known| known != *line))
            .for_each(|line| println!("{sign}{line}"));
    }
    let stale = stale_versions(&recorded, versions, lines).join(" and the ");
    assert!(
        stale.is_empty(),
        "{file} differs: increment the {stale} (\"Versions\" in Documentation/openmosix/internals/wire.rst)"
    );
    assert!(
        env::var("OPENMOSIX_GOLDEN").is_ok_and(|value| value == "update"),
        "{file} is out of date: run OPENMOSIX_GOLDEN=update scripts/test host"
    );
    fs::write(path, current).expect("a writable golden file");
}

#[test]
fn new_contents_need_every_version_incremented() {
    let recorded = render(&[("a", 3), ("b", 7)], &["old".into()]);
    let stale = |a, b, line: &str| stale_versions(&recorded, &[("a", a), ("b", b)], &[line.into()]);
    assert_eq!(stale(3, 7, "new"), ["a", "b"]);
    assert_eq!(stale(4, 7, "new"), ["b"]);
    assert_eq!(stale(2, 7, "old"), ["a"]);
    assert!(stale(4, 8, "new").is_empty());
    assert!(stale(4, 7, "old").is_empty());
}
