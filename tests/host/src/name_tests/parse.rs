// SPDX-License-Identifier: GPL-2.0-only

//! Which calls are cacheable lookups.

use super::node::{OUT, PATH, request};
use crate::{
    names::lookup::{LookupKind, PathLookup},
    syscall::Request,
};
use libc::{
    SYS_access, SYS_faccessat, SYS_faccessat2, SYS_getcwd, SYS_lstat, SYS_newfstatat, SYS_open,
    SYS_openat, SYS_readlink, SYS_readlinkat, SYS_stat, SYS_statx, SYS_unlink,
};

const CWD: u64 = libc::AT_FDCWD as u64;
const NOFOLLOW: u64 = libc::AT_SYMLINK_NOFOLLOW as u64;

/// Returns whether the lookup follows a final link, and its variant.
fn parse(nr: i64, given: &[u64], path: &str) -> Option<(bool, [u32; 3])> {
    let mut args = [0; 6];
    args[..given.len()].copy_from_slice(given);
    let bytes = request(nr as u64, &args, path)?;
    let lookup = PathLookup::parse(&Request::parse(nr as u64, &args, &bytes).unwrap())?;
    assert_eq!(lookup.path, path.as_bytes());
    Some((lookup.follows, lookup.variant))
}

#[test]
fn different_questions_have_different_variants() {
    let calls: [(i64, &[u64], bool); 17] = [
        (SYS_open, &[PATH, 0], true),
        (SYS_open, &[PATH, libc::O_NOFOLLOW as u64], false),
        (SYS_openat, &[CWD, PATH, libc::O_DIRECTORY as u64], true),
        (SYS_stat, &[PATH, OUT], true),
        (SYS_lstat, &[PATH, OUT], false),
        (SYS_newfstatat, &[CWD, PATH, OUT, 0], true),
        (SYS_newfstatat, &[CWD, PATH, OUT, NOFOLLOW], false),
        (SYS_statx, &[CWD, PATH, 0, 1, OUT], true),
        (SYS_statx, &[CWD, PATH, 0, 2, OUT], true),
        (SYS_statx, &[CWD, PATH, NOFOLLOW, 2, OUT], false),
        (SYS_access, &[PATH, 0], true),
        (SYS_access, &[PATH, 4], true),
        (SYS_faccessat, &[CWD, PATH, 4, NOFOLLOW], true),
        (SYS_faccessat2, &[CWD, PATH, 4, NOFOLLOW], false),
        (SYS_readlink, &[PATH, OUT, 8], false),
        (SYS_readlink, &[PATH, OUT, 9], false),
        (SYS_readlinkat, &[CWD, PATH, OUT, 8], false),
    ];
    let mut variants = std::collections::BTreeSet::new();
    for (nr, args, follows) in calls {
        let parsed = parse(nr, args, "a/b").unwrap();
        assert_eq!(parsed.0, follows, "{nr} {args:?}");
        assert!(variants.insert(parsed.1), "{nr} {args:?}");
    }
}

#[test]
fn changes_write_access_and_null_pointers_are_not_lookups() {
    let calls: [(i64, &[u64]); 14] = [
        (SYS_unlink, &[PATH]),
        (SYS_open, &[PATH, libc::O_CREAT as u64]),
        (SYS_openat, &[CWD, PATH, libc::O_CREAT as u64]),
        (SYS_openat, &[CWD, PATH, libc::O_TMPFILE as u64]),
        (SYS_access, &[PATH, libc::W_OK as u64]),
        (SYS_faccessat, &[CWD, PATH, 6]),
        (SYS_faccessat2, &[CWD, PATH, 7]),
        (SYS_stat, &[0, OUT]),
        (SYS_stat, &[PATH, 0]),
        (SYS_newfstatat, &[CWD, PATH, 0]),
        (SYS_statx, &[CWD, PATH, 0, 1, 0]),
        (SYS_readlink, &[PATH, 0, 8]),
        (SYS_readlink, &[PATH, OUT, 0]),
        (SYS_readlink, &[PATH, OUT, u64::MAX]),
    ];
    for (nr, args) in calls {
        assert_eq!(parse(nr, args, "/a"), None, "{nr} {args:?}");
    }
}

#[test]
fn a_descriptor_matters_only_for_a_relative_path() {
    let is_lookup = |dir, path| parse(SYS_newfstatat, &[dir, PATH, OUT], path).is_some();
    assert!(is_lookup(3, "/a"));
    assert!(!is_lookup(3, "a"));
    assert!(is_lookup(CWD & 0xffff_ffff, "a"));
    assert!(!is_lookup(CWD, ""));
}

fn kind(nr: i64, first: u64, second: u64) -> Option<LookupKind> {
    let args = [first, second, 0, 0, 0, 0];
    let bytes = request(nr as u64, &args, "/a")?;
    Some(PathLookup::parse(&Request::parse(nr as u64, &args, &bytes).unwrap())?.kind)
}

#[test]
fn only_an_open_for_plain_reading_yields_a_descriptor() {
    // The C library defines `O_LARGEFILE` as zero.
    let plain = 0o100_000
        | libc::O_NOCTTY
        | libc::O_NONBLOCK
        | libc::O_DIRECTORY
        | libc::O_NOFOLLOW
        | libc::O_CLOEXEC;
    for flag in (0..31).map(|bit| 1 << bit) {
        let is_read = kind(SYS_open, PATH, flag as u64) == Some(LookupKind::OpenRead);
        assert_eq!(is_read, plain & flag != 0, "{flag:#o}");
    }
}

#[test]
fn getcwd_is_a_lookup_if_it_has_a_buffer() {
    assert_eq!(
        kind(SYS_getcwd, OUT, 64),
        Some(LookupKind::WorkingDirectory)
    );
    assert_eq!(kind(SYS_getcwd, 0, 64), None);
    assert_eq!(kind(SYS_getcwd, OUT, 1 << 32 | 64), None);
    let variant = |size| parse(SYS_getcwd, &[OUT, size], ".").unwrap();
    assert_ne!(variant(64), variant(65));
}

#[test]
fn an_overlong_path_is_not_a_lookup() {
    for (len, is_lookup) in [(4095, true), (4096, false), (5000, false)] {
        assert_eq!(
            parse(SYS_stat, &[PATH, OUT], &"/".repeat(len)).is_some(),
            is_lookup,
            "{len}"
        );
    }
}
