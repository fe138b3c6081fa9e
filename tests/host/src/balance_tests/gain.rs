// SPDX-License-Identifier: GPL-2.0-only

//! The measurement of what a migration gains.

use crate::balance::gain::{AwayTime, GainMeter, MEASURE_CALLS};

/// The cost of a return.
const UNDO_US: u64 = 8_000;

/// One measurement of a process that only forwards calls, and one of a process that computes.
const LOSING: AwayTime = away(6_400, 3_200);
const GAINING: AwayTime = away(1_000_000, 3_200);
const FILLING: AwayTime = AwayTime {
    fills: MEASURE_CALLS,
    ..LOSING
};

const fn away(total_us: u64, home_us: u64) -> AwayTime {
    AwayTime {
        total_us,
        home_us,
        calls: MEASURE_CALLS,
        fills: 0,
    }
}

/// A process that is away.
#[derive(Default)]
struct Guest {
    meter: GainMeter,
    totals: AwayTime,
    undo_us: u64,
    has_threads: bool,
}

impl Guest {
    fn new() -> Self {
        let mut guest = Self {
            undo_us: UNDO_US,
            ..Self::default()
        };
        guest.add(AwayTime::default());
        guest
    }

    fn add(&mut self, used: AwayTime) -> bool {
        let totals = &mut self.totals;
        totals.total_us = totals.total_us.saturating_add(used.total_us);
        totals.home_us = totals.home_us.saturating_add(used.home_us);
        totals.calls += used.calls;
        totals.fills += used.fills;
        self.meter.measure(*totals, self.undo_us, self.has_threads)
    }

    /// Adds `used` until the process loses, and returns how often that was.
    fn lose(&mut self, used: AwayTime) -> u64 {
        (1..100_000)
            .find(|_| self.add(used))
            .expect("it never loses")
    }

    /// Brings a losing process home, and returns the milliseconds for which it stays.
    fn stay_ms(&mut self, now_ms: u64) -> u64 {
        assert!(!self.meter.loses(now_ms));
        self.lose(LOSING);
        self.meter.close(now_ms);
        (0..86_400_000)
            .step_by(1_000)
            .find(|ms| !self.meter.loses(now_ms + ms))
            .expect("it stays for more than a day")
    }
}

#[test]
fn the_time_of_the_deputy_is_spent_twice() {
    assert_eq!(away(900, 0).useful_us(), 900);
    assert_eq!(away(900, 100).useful_us(), 700);
    // Some of the time is always the program's own.
    assert_eq!(away(900, 900).useful_us(), 300);
}

#[test]
fn a_migration_loses_if_the_deputy_uses_more_than_a_third() {
    for home_us in 0..=1_000 {
        assert_eq!(away(900, home_us).is_loss(), home_us > 300, "{home_us}");
    }
    assert!(!AwayTime::default().is_loss());
}

#[test]
fn a_process_that_computes_or_sleeps_never_loses() {
    for used in [GAINING, AwayTime::default()] {
        let mut guest = Guest::new();
        assert!((0..1_000).all(|_| !guest.add(used)));
    }
}

#[test]
fn a_loss_is_found_after_the_same_calls_on_fast_and_slow_machines() {
    for slowness in [1, 5, 30] {
        let mut guest = Guest::new();
        guest.undo_us *= slowness;
        let used = away(LOSING.total_us * slowness, LOSING.home_us * slowness);
        assert_eq!(guest.lose(used) * MEASURE_CALLS, 256);
        assert!(!guest.add(used) && guest.meter.loses(0));
    }
}

#[test]
fn a_loss_must_exceed_the_cost_of_the_return() {
    let mut large = Guest::new();
    large.undo_us = 100 * LOSING.home_us;
    assert_eq!(large.lose(LOSING), 101);
}

#[test]
fn few_but_expensive_calls_lose_too() {
    let used = AwayTime {
        calls: 1,
        ..away(800_000, 400_000)
    };
    assert_eq!(Guest::new().lose(used), 3);
}

#[test]
fn earlier_gains_pay_for_a_burst_of_calls_but_not_for_ever() {
    let mut guest = Guest::new();
    for _ in 0..100 {
        guest.add(GAINING);
        assert!((0..100).all(|_| !guest.add(LOSING)));
    }
    guest.add(away(3_600_000_000, 0));
    assert!(guest.lose(LOSING) * LOSING.home_us < 1_100_000);
}

#[test]
fn threads_get_a_period_to_report_their_time() {
    let mut guest = Guest::new();
    guest.has_threads = true;
    assert!(guest.lose(LOSING) * LOSING.home_us > 1_000_000);
}

#[test]
fn filling_the_caches_is_undone_later_but_not_never() {
    let calls = Guest::new().lose(FILLING) * MEASURE_CALLS;
    assert!((1_200..2_000).contains(&calls), "{calls}");
    // Like a compiler that reads headers, this one works as long as its deputy.
    let parsing = AwayTime {
        total_us: 3 * FILLING.home_us - 500,
        ..FILLING
    };
    let mut guest = Guest::new();
    assert!((0..1_000).all(|_| !guest.add(parsing)));
}

#[test]
fn a_process_that_recovers_before_it_returns_may_stay_away() {
    let mut guest = Guest::new();
    guest.lose(LOSING);
    guest.add(GAINING);
    assert!(!guest.meter.loses(0));
    guest.meter.close(0);
    assert!(!guest.meter.loses(0));
}

#[test]
fn a_gain_during_the_return_does_not_cancel_the_stay() {
    let stay_ms = Guest::new().stay_ms(0);
    for during in [GAINING, LOSING] {
        let mut guest = Guest::new();
        guest.lose(LOSING);
        guest.meter.undo(0);
        guest.add(during);
        guest.meter.close(1_000);
        assert!(guest.meter.loses(stay_ms - 1) && !guest.meter.loses(stay_ms));
    }
}

#[test]
fn a_migration_discards_the_account() {
    let needed = Guest::new().lose(LOSING);
    let mut guest = Guest::new();
    assert!((1..needed).all(|_| !guest.add(LOSING)));
    guest.meter.close(0);
    // The time at home does not count.
    guest.add(away(60_000_000, 60_000_000));
    assert_eq!(guest.lose(LOSING), needed);
}

#[test]
fn the_stay_at_home_doubles_with_each_loss_up_to_a_limit() {
    let mut guest = Guest::new();
    let mut now_ms = 0;
    let stays = [(); 12].map(|()| {
        let stay_ms = guest.stay_ms(now_ms);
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
    let stay_ms = Guest::new().stay_ms(0);
    let mut guest = Guest::new();
    guest.lose(LOSING);
    for now_ms in (0..stay_ms).step_by(1_000) {
        guest.meter.close(now_ms);
        assert!(guest.meter.loses(now_ms));
    }
    assert!(!guest.meter.loses(stay_ms));
}

#[test]
fn extreme_times_do_not_overflow() {
    let mut guest = Guest::new();
    guest.add(away(1, 1));
    for _ in 0..1_000 {
        guest.add(away(u64::MAX, u64::MAX));
    }
    assert!(guest.meter.loses(0));
    guest.meter.close(u64::MAX - 1);
    assert!(guest.meter.loses(u64::MAX - 1));
}
