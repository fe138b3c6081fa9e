// SPDX-License-Identifier: GPL-2.0-only

//! The measured costs of a start and of a round trip.

use super::cluster::{id, loaded};
use crate::balance::{
    delay::CallOverhead, programs::ProgramHistory, start::StartCost, view::Member,
};

/// Returns the estimate after starts that have taken these times at home.
pub(super) fn measured(starts_us: &[u64]) -> StartCost {
    let mut cost = StartCost::ASSUMED;
    for home_us in starts_us {
        cost.add(*home_us);
    }
    cost
}

#[test]
fn jobs_of_five_starts_are_placed_on_fast_and_slow_machines() {
    for home_us in [100, 500, 20_000, 100_000] {
        let cost = measured(&[home_us; 20]);
        // The target works three times as long as the home node.
        let is_long = |starts: u64| ProgramHistory::computing(starts * 4 * home_us).is_long(cost);
        assert_eq!((is_long(3), is_long(5)), (false, true), "{home_us}");
    }
}

#[test]
fn three_starts_reveal_a_slow_machine() {
    assert!(measured(&[20_000; 3]).cpu_us() > 4 * 20_000 / 3);
}

#[test]
fn a_stalled_start_changes_little() {
    let mut cost = measured(&[500; 5]);
    cost.add(u64::MAX);
    assert_eq!(cost.cpu_us(), 4 * 625);
    assert!(measured(&[0; 100]).cpu_us() > 0);
    assert!(measured(&[u64::MAX; 1_000]).worth_us() < u64::MAX / 1_000);
}

#[test]
fn an_estimate_that_prevents_all_starts_fades() {
    let mut cluster = loaded(0, 0);
    let high = measured(&[100_000; 20]);
    cluster.node(1).start = high;
    cluster.pass(1_000);
    assert!(cluster.node(1).start.cpu_us() < high.cpu_us() / 2);
    cluster.node(1).start = measured(&[900; 20]);
    cluster.pass(1_000);
    assert_eq!(cluster.node(1).start.cpu_us(), StartCost::ASSUMED.cpu_us());
}

#[test]
fn the_first_ping_counts_in_full_and_later_ones_only_if_they_are_quick() {
    let mut member = Member::EMPTY;
    let after = [5_000, 85_000, 4_000].map(|round_trip_us| {
        member.pinged(round_trip_us);
        member.path.round_trip_us
    });
    assert_eq!(after, [5_000, 15_000, 4_000]);
}

#[test]
fn the_price_of_a_call_survives_a_stall_and_returns_to_the_ping() {
    let mut cluster = loaded(0, 1);
    let (now, home) = (cluster.now, cluster.node(1));
    home.view.get_mut(id(2)).unwrap().pinged(800);
    let mut price_after = |bytes: u64, overhead_us: u64| {
        let made = CallOverhead {
            calls: 64,
            bytes: 64 * bytes,
            overhead_us: 64 * overhead_us,
            queued_us: Some(0),
        };
        home.called(now, id(2), &made);
        home.view.get(id(2)).unwrap().call_path().round_trip_us
    };
    // A megabyte takes 10 ms on the assumed link.
    assert_eq!(price_after(1_000_000, 10_800), 800);
    assert_eq!(price_after(0, 60_000_000), 900);
    assert_eq!(price_after(0, 0), 850);
    let member = home.view.get_mut(id(2)).unwrap();
    (0..30).for_each(|_| member.pinged(800));
    assert_eq!(member.call_path().round_trip_us, 800);
}
