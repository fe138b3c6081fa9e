// SPDX-License-Identifier: GPL-2.0-only

//! Exclusive leases.

use crate::lease::{
    LeaseMode::{self, Read, Write},
    exclusive::{ExclusiveLease, READER_WAIT_MS},
};

fn in_use(mode: LeaseMode) -> ExclusiveLease {
    let mut lease = ExclusiveLease::default();
    assert_eq!(lease.begin(mode, 0), Some(mode));
    lease
}

#[test]
fn a_writer_waits_for_any_use_and_breaks_the_lease() {
    for mode in [Read, Write] {
        let mut lease = in_use(mode);
        assert!(!lease.admit(Write, 0) && !lease.admit(Write, u64::MAX / 2));
        assert!(lease.end(1) && lease.admit(Write, 1));
        assert_eq!(lease.begin(Read, 2), None);
    }
}

#[test]
fn a_reader_waits_only_for_writes_and_only_for_a_while() {
    assert!(in_use(Read).admit(Read, 0));
    let mut lease = in_use(Write);
    assert!(!lease.admit(Read, 10) && !lease.admit(Read, 9 + READER_WAIT_MS));
    assert!(lease.admit(Read, 10 + READER_WAIT_MS));
}

#[test]
fn a_reader_gets_its_turn_and_leaves_the_cache_valid() {
    let mut lease = in_use(Write);
    assert!(!lease.admit(Read, 0) && lease.end(1));
    assert_eq!(lease.begin(Write, 2), Some(Read));
    assert!(lease.admit(Read, 3) && !lease.end(4));
    assert_eq!(lease.begin(Write, 1_000), Some(Write));
}

#[test]
fn only_the_writes_of_forwarded_calls_count_as_changes() {
    let mut lease = in_use(Write);
    lease.note_own(Write);
    lease.end(1);
    lease.note_own(Read);
    assert!(!lease.take_changed());
    lease.note_own(Write);
    assert!(lease.take_changed() && !lease.take_changed());
}

#[test]
fn a_writer_passes_a_replay_that_waits_for_space() {
    let mut lease = in_use(Write);
    lease.stall();
    assert!(lease.admit(Write, 0) && lease.end(1));
    assert_eq!(lease.begin(Read, 2), None);
}
