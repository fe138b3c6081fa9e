// SPDX-License-Identifier: GPL-2.0-only

//! Telling a holder's own writeback from the change of another program.

use crate::{
    lease::version::OwnVersion,
    wire::files::{FileAttributes, FileTime, FileTimes},
};

fn times(mtime: i64, ctime: i64) -> FileTimes {
    let at = |seconds| FileTime {
        seconds,
        nanoseconds: 0,
    };
    FileTimes {
        atime: at(0),
        mtime: at(mtime),
        ctime: at(ctime),
    }
}

fn file(size: u64, mtime: i64, ctime: i64) -> FileAttributes {
    FileAttributes {
        size,
        times: times(mtime, ctime),
        ..Default::default()
    }
}

#[test]
fn a_rename_or_chmod_is_no_change() {
    let own = OwnVersion::new(1, &file(10, 100, 100));
    assert!(own.matches(&file(10, 100, 200)));
    assert!(!own.matches(&file(10, 200, 200)));
    assert!(!own.matches(&file(11, 100, 200)));
}

#[test]
fn a_writeback_without_a_reply_may_have_arrived() {
    let mut own = OwnVersion::new(1, &file(10, 50, 100));
    own.send(&times(110, 110));
    own.send(&times(120, 120));
    for mtime in [50, 110, 120] {
        assert!(own.matches(&file(20, mtime, 130)));
    }
    assert!(!own.matches(&file(20, 121, 121)));
    assert!(!own.matches(&file(9, 120, 130)));
}

#[test]
fn a_time_in_the_future_hides_no_change() {
    let mut own = OwnVersion::new(1, &file(10, 100, 100));
    own.send(&times(9_000, 110));
    assert!(own.matches(&file(10, 9_000, 110)));
    assert!(!own.matches(&file(10, 200, 200)));
}

#[test]
fn a_late_reply_does_not_replace_a_newer_one() {
    let mut own = OwnVersion::new(1, &file(0, 100, 100));
    own.hear(3, &file(20, 120, 120));
    own.hear(2, &file(10, 110, 110));
    assert!(own.matches(&file(20, 120, 120)));
    assert!(!own.matches(&file(10, 110, 110)));
}
