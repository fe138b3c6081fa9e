// SPDX-License-Identifier: GPL-2.0-only

//! The measurement of what a migration gains.

use crate::balance::gain::{AwayTime, GainMeter};

/// One measurement of a process that only forwards calls, and one of a process that computes.
const LOSING: AwayTime = away(1_000, 500);
const GAINING: AwayTime = away(1_000, 10);

const fn away(total_ms: u64, home_ms: u64) -> AwayTime {
    AwayTime {
        total_ms,
        home_ms,
        is_filling: false,
    }
}

/// Adds `used` until the process loses, and returns how often that was.
fn lose(meter: &mut GainMeter, now_ms: u64, used: AwayTime) -> usize {
    let is_enough = |_: &usize| {
        meter.add(used, 0);
        meter.loses(now_ms)
    };
    (1..10_000).find(is_enough).expect("it never loses")
}

/// Brings a losing process home, and returns the milliseconds for which it stays.
fn backoff_ms(meter: &mut GainMeter, now_ms: u64) -> u64 {
    assert!(!meter.loses(now_ms));
    lose(meter, now_ms, LOSING);
    meter.at_home(now_ms);
    (0..86_400_000)
        .step_by(1_000)
        .find(|ms| !meter.loses(now_ms + ms))
        .expect("it stays for more than a day")
}

#[test]
fn the_time_of_the_deputy_is_spent_twice() {
    assert_eq!(away(900, 0).useful_ms(), 900);
    assert_eq!(away(900, 100).useful_ms(), 700);
    // Some of the time is always the program's own.
    assert_eq!(away(900, 900).useful_ms(), 300);
}

#[test]
fn a_migration_loses_if_the_deputy_uses_more_than_a_third() {
    for home_ms in 0..=1_000 {
        assert_eq!(away(900, home_ms).is_loss(), home_ms > 300, "{home_ms}");
    }
    assert!(!AwayTime::default().is_loss());
}

#[test]
fn a_process_that_computes_or_sleeps_never_loses() {
    for used in [GAINING, AwayTime::default()] {
        let mut meter = GainMeter::default();
        for _ in 0..1_000 {
            meter.add(used, 0);
            assert!(!meter.loses(0));
        }
    }
}

#[test]
fn single_losing_measurements_undo_nothing() {
    let mut meter = GainMeter::default();
    for _ in 0..100 {
        meter.add(away(60_000, 60_000), 0);
        assert!(!meter.loses(0));
        meter.add(GAINING, 0);
    }
}

#[test]
fn small_samples_add_up() {
    let large = lose(&mut GainMeter::default(), 0, LOSING);
    let small = lose(&mut GainMeter::default(), 0, away(10, 5));
    assert!(large > 1 && small > 10 * large, "{large} {small}");
}

#[test]
fn waiting_for_a_loaded_home_node_ends_a_measurement() {
    for (used, loses) in [
        (away(100, 50), true),
        (away(100, 10), false),
        (away(4, 4), false),
    ] {
        let mut meter = GainMeter::default();
        meter.add(used, 800);
        assert!(!meter.loses(0));
        meter.add(used, 800);
        assert_eq!(meter.loses(0), loses);
    }
}

#[test]
fn a_process_that_recovers_before_it_returns_may_stay_away() {
    let mut meter = GainMeter::default();
    lose(&mut meter, 0, LOSING);
    meter.add(GAINING, 0);
    assert!(!meter.loses(0));
    meter.at_home(0);
    assert!(!meter.loses(0));
}

#[test]
fn a_gain_during_the_return_does_not_cancel_the_stay() {
    let stay_ms = backoff_ms(&mut GainMeter::default(), 0);
    for during in [GAINING, LOSING] {
        let mut meter = GainMeter::default();
        lose(&mut meter, 0, LOSING);
        meter.undo(0);
        meter.add(during, 0);
        meter.at_home(1_000);
        assert!(meter.loses(stay_ms - 1) && !meter.loses(stay_ms));
    }
}

#[test]
fn a_return_discards_an_unfinished_measurement() {
    let needed = lose(&mut GainMeter::default(), 0, away(10, 5));
    let mut meter = GainMeter::default();
    for _ in 1..needed {
        meter.add(away(10, 5), 0);
    }
    meter.at_home(0);
    assert!(!meter.loses(0));
    assert_eq!(lose(&mut meter, 0, away(10, 5)), needed);
}

#[test]
fn the_stay_at_home_doubles_with_each_loss_up_to_a_limit() {
    let mut meter = GainMeter::default();
    let mut now_ms = 0;
    let stays = [(); 12].map(|()| {
        let stay_ms = backoff_ms(&mut meter, now_ms);
        now_ms += stay_ms;
        stay_ms
    });
    let (first, limit) = (stays[0], stays[11]);
    assert!(
        first > 0 && limit > first && stays[10] == limit,
        "{stays:?}"
    );
    for pair in stays.windows(2) {
        assert_eq!(pair[1], limit.min(2 * pair[0]), "{stays:?}");
    }
}

#[test]
fn samples_at_home_do_not_extend_the_stay() {
    let stay_ms = backoff_ms(&mut GainMeter::default(), 0);
    let mut meter = GainMeter::default();
    lose(&mut meter, 0, LOSING);
    for now_ms in (0..stay_ms).step_by(1_000) {
        meter.at_home(now_ms);
        assert!(meter.loses(now_ms));
    }
    assert!(!meter.loses(stay_ms));
}

#[test]
fn extreme_times_do_not_overflow() {
    let mut meter = GainMeter::default();
    meter.add(away(1, 1), 0);
    for _ in 0..1_000 {
        meter.add(away(u64::MAX, u64::MAX), 0);
    }
    assert!(meter.loses(0));
    meter.at_home(u64::MAX - 1);
    assert!(meter.loses(u64::MAX - 1));
}

#[test]
fn filling_the_caches_is_undone_later_but_not_never() {
    let filling = AwayTime {
        is_filling: true,
        ..LOSING
    };
    let usual = lose(&mut GainMeter::default(), 0, LOSING);
    assert_eq!(lose(&mut GainMeter::default(), 0, filling), 4 * usual);
}

#[test]
fn one_gaining_measurement_does_not_end_a_series_of_losses() {
    let mut meter = GainMeter::default();
    for _ in 0..100 {
        meter.add(LOSING, 0);
    }
    meter.add(GAINING, 0);
    assert!(meter.loses(0));
    for _ in 0..2 {
        meter.add(GAINING, 0);
    }
    assert!(!meter.loses(0));
}
