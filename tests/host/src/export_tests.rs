// SPDX-License-Identifier: GPL-2.0-only

//! Exported folders and tables of users.

#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use crate::files::{
    folders::{Exposure, exposure, is_folder, visible_entries},
    user_table::{MAX_USER_TABLE, UserConflict, UserTable},
};

const FOLDERS: &[u8] = br",/srv/pub,/home/ann/My\040Files/,/srv/pub/deep/er";

#[test]
fn paths_are_compared_by_whole_components() {
    for (path, expected) in [
        ("/", Exposure::Ancestor),
        ("/srv", Exposure::Ancestor),
        ("/srv/pub", Exposure::Inside),
        ("/srv/pub/deep", Exposure::Inside),
        ("/srv/public", Exposure::Outside),
        ("/srv/pu", Exposure::Outside),
        ("/srv/PUB", Exposure::Outside),
        ("/pub", Exposure::Outside),
        ("/home/ann/My Files/a,b", Exposure::Inside),
        (r"/home/ann/My\040Files", Exposure::Outside),
        ("/home/ann/.ssh", Exposure::Outside),
    ] {
        assert_eq!(exposure(FOLDERS, path.as_bytes(), None), expected, "{path}");
    }
    assert_eq!(exposure(FOLDERS, b"/srv", Some(b"pub")), Exposure::Inside);
    assert_eq!(exposure(FOLDERS, b"/", Some(b"etc")), Exposure::Outside);
    assert_eq!(exposure(b",/", b"/etc", None), Exposure::Inside);
    assert_eq!(exposure(b",", b"/", None), Exposure::Outside);
}

#[test]
fn folders_are_absolute_and_normal() {
    for folder in ["/", "/srv/", "/a//b", r"/a\134", "/...", "/größe"] {
        assert!(is_folder(folder.as_bytes()), "{folder}");
    }
    for folder in [
        "", "srv", "/a/..", "/./a", r"/\056.", r"/a\057", r"/\000", r"/a\4", r"/\400",
    ] {
        assert!(!is_folder(folder.as_bytes()), "{folder}");
    }
}

#[test]
fn a_listing_keeps_the_entries_that_lead_to_folders() {
    let mut listing = vec![];
    for (pos, name) in (0i64..).zip([".", "..", "lost+found", "srv", "etc", "home"]) {
        listing.extend([7, pos].map(i64::to_ne_bytes).concat());
        listing.extend([4, name.len() as u32].map(u32::to_ne_bytes).concat());
        listing.extend(name.bytes());
        listing.resize(listing.len().next_multiple_of(8), 0);
    }
    let visible: Vec<_> = visible_entries(FOLDERS, b"/", &listing)
        .map(|entry| (entry.pos, entry.name, entry.record.len()))
        .collect();
    let expected = [(0, "."), (1, ".."), (3, "srv"), (5, "home")];
    assert_eq!(visible, expected.map(|it| (it.0, it.1.as_bytes(), 32)));
}

fn table(text: &str) -> UserTable<'_> {
    UserTable::new(text.as_bytes()).expect(text)
}

#[test]
fn only_a_uid_with_two_names_is_a_conflict() {
    let own = table("1000 ann\n1002 bob\n1005 eve\n");
    for other in ["\n", "1000 ann", "1001 bob\n1003 ann\n1005 eve\n1009 joe\n"] {
        assert_eq!(own.conflict(table(other)), None, "{other}");
        assert_eq!(table(other).conflict(own), None, "{other}");
    }
    let other = table("1000 ann\n1001 joe\n1005 Eve\n");
    let conflict = |own, other| {
        let uid = 1005;
        Some(UserConflict { uid, own, other })
    };
    assert_eq!(own.conflict(other), conflict("eve", "Eve"));
    assert_eq!(other.conflict(own), conflict("Eve", "eve"));
}

#[test]
fn an_invalid_table_is_refused() {
    let long = format!("1 {}", "x".repeat(MAX_USER_TABLE));
    for text in [
        "1000",
        "1000 ",
        "ann 1000",
        "1000 a b",
        "1000 \u{1b}",
        "1000 é",
        "2 a\n1 b",
        "1 a\n1 a",
        "4294967296 a",
        &long,
    ] {
        assert!(UserTable::new(text.as_bytes()).is_none(), "{text}");
    }
}
