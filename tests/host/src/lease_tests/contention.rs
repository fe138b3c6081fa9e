// SPDX-License-Identifier: GPL-2.0-only

//! The backoff for contended files.

use crate::lease::contention::{Contention, RecentConflict};

/// Records a conflict on file 1 and returns the length of the pause.
fn conflict(table: &mut Contention<'_>, is_directory: bool, now: u64) -> u64 {
    table.note(1, is_directory.then_some(7), now);
    (0..100_000)
        .find(|pause| !table.is_paused(1, now + pause))
        .unwrap()
}

#[test]
fn the_pause_doubles_up_to_a_minute_and_is_forgotten() {
    let mut table = Contention(&mut [RecentConflict::default(); 8]);
    let mut now = 0;
    for round in 0..10 {
        let pause = conflict(&mut table, false, now);
        assert_eq!(pause, (250 << round).min(60_000));
        // A conflict during the pause only restarts it.
        assert_eq!(conflict(&mut table, false, now + 1), pause);
        now += 1 + pause;
    }
    assert_eq!(conflict(&mut table, false, now + 60_001), 250);
}

#[test]
fn the_pause_of_a_directory_is_constant() {
    let mut table = Contention(&mut [RecentConflict::default(); 8]);
    for now in [0, 12, 24] {
        assert_eq!(conflict(&mut table, true, now), 12);
    }
}

#[test]
fn a_small_table_only_shortens_pauses() {
    assert_eq!(conflict(&mut Contention(&mut []), false, 0), 0);
    let mut table = Contention(&mut [RecentConflict::default()]);
    table.note(2, None, 0);
    assert!(!table.is_paused(1, 0));
    assert_eq!(conflict(&mut table, false, 250), 250);
}

#[test]
fn a_directory_stays_paused_while_its_waiter_waits_for_another() {
    for (waiter, now, is_extended) in [(7, 5, true), (8, 5, false), (7, 100, false)] {
        let mut table = Contention(&mut [RecentConflict::default(); 8]);
        table.note(1, Some(7), 0);
        table.extend(waiter, now, 500);
        assert_eq!(table.is_paused(1, 500), is_extended);
        assert!(!table.is_paused(1, 512));
    }
}
