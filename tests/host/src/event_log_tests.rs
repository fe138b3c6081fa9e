// SPDX-License-Identifier: GPL-2.0-only

//! The ring and the lines of `/proc/hpc/events`.

use crate::events::{
    line::{EventKind, EventLine, LoggedEvent, LoggedProcess, MigrationEvent},
    ring::{Fetched, Ring},
};
use proptest::prelude::*;

const PROCESS: LoggedProcess = LoggedProcess {
    pid: 42,
    uid: 1000,
    comm: *b"xz\0old name\0\0\0\0\0",
};

const MIGRATION: MigrationEvent = MigrationEvent {
    process: PROCESS,
    from: 0,
    to: 2,
    bytes: 8192,
    freeze_us: 70,
    total_us: 90,
    failure: None,
};

fn text(fetched: Fetched<LoggedEvent>) -> String {
    let mut line = EventLine::EMPTY;
    line.set(&fetched);
    String::from_utf8_lossy(line.unread()).into_owned()
}

fn line_of(kind: EventKind) -> String {
    text(Fetched::Entry(7, LoggedEvent { time_ms: 5, kind }))
}

#[test]
fn lines_have_the_documented_format() {
    assert_eq!(
        line_of(EventKind::Migration(MIGRATION)),
        "migration seq=7 time_ms=5 pid=42 uid=1000 comm=xz from=0 to=2 result=ok bytes=8192 \
         freeze_us=70 total_us=90 reason=\n"
    );
    let node = EventKind::Node {
        node: 3,
        state: "down",
        reason: "link lost",
    };
    assert_eq!(
        line_of(node),
        "node seq=7 time_ms=5 node=3 state=down reason=link lost\n"
    );
    assert_eq!(text(Fetched::Missed(12)), "missed count=12\n");
}

#[test]
fn a_name_cannot_forge_a_field_or_a_line() {
    let comm = *b"a to=9\n\\\xc3\xa9\0\0\0\0\0\0";
    let line = line_of(EventKind::Exec(LoggedProcess { comm, ..PROCESS }, 2));
    let expected = r"exec seq=7 time_ms=5 pid=42 uid=1000 comm=a\x20to\x3d9\x0a\x5c\xc3\xa9 from=2";
    assert_eq!(line.strip_suffix('\n'), Some(expected));
}

#[test]
fn the_longest_fields_fit_and_a_long_reason_is_truncated() {
    let longest = |reason| {
        let kind = EventKind::Migration(MigrationEvent {
            process: LoggedProcess {
                pid: i32::MIN,
                uid: u32::MAX,
                comm: [0xff; 16],
            },
            from: u16::MAX,
            to: u16::MAX,
            bytes: u64::MAX,
            freeze_us: i64::MIN,
            total_us: i64::MIN,
            failure: Some(reason),
        });
        let time_ms = i64::MIN;
        text(Fetched::Entry(u64::MAX, LoggedEvent { time_ms, kind }))
    };
    let reason: &str = "r".repeat(64).leak();
    assert!(longest(reason).ends_with(&format!(" reason={reason}\n")));
    assert!(longest("r".repeat(1000).leak()).ends_with("rrr\n"));
}

#[test]
fn a_line_can_be_read_in_parts() {
    let mut line = EventLine::EMPTY;
    line.set(&Fetched::Missed(1));
    line.consume(7);
    assert_eq!(line.unread(), b"count=1\n");
    line.consume(100);
    assert!(line.unread().is_empty());
}

proptest! {
    /// A reader at any pace receives or is told about every entry exactly once, in order.
    #[test]
    fn a_reader_accounts_for_every_entry(
        capacity in 1..9usize,
        steps in prop::collection::vec((0..20u64, 0..20u64), 0..40),
    ) {
        let mut ring = Ring::new(vec![None; capacity]);
        let (mut pushed, mut position) = (0, ring.start());
        for (pushes, reads) in steps.into_iter().chain([(0, 10)]) {
            for _ in 0..pushes {
                pushed += 1;
                ring.push(pushed);
            }
            for _ in 0..reads {
                let Some(fetched) = ring.fetch(position) else { break };
                let backlog = pushed + 1 - position;
                let expected = match backlog.checked_sub(capacity as u64) {
                    Some(missed @ 1..) => Fetched::Missed(missed),
                    _ => Fetched::Entry(position, position),
                };
                prop_assert_eq!(fetched, expected);
                position += fetched.count();
            }
        }
        prop_assert_eq!((position, ring.end()), (pushed + 1, pushed + 1));
    }
}
