// SPDX-License-Identifier: GPL-2.0-only

//! Exhaustive searches of the three ways in which the kernel uses its barrier.
//!
//! Each search also injects mistakes into the callers, to show that its invariants can fail.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod family;
mod quiesce;
mod recall;

use crate::barrier::{Barrier, Round, RoundKind, Vote};

fn barrier(members: usize) -> Barrier {
    let mut barrier = Barrier::default();
    (0..members).for_each(|_| barrier.join());
    barrier
}

/// Returns whether a member that waits in `round` can close it or has its outcome.
fn can_continue(mut barrier: Barrier, round: Round) -> bool {
    barrier.close(round).is_some() || barrier.outcome(round).is_some()
}

/// Checks that a change wakes a member that waits in `round`, if the change lets it continue.
fn assert_woken(before: Barrier, after: Barrier, round: Round) {
    if can_continue(after, round) && !can_continue(before, round) {
        assert!(after.wakes_members(&before), "{before:?} {after:?}");
    }
}

#[test]
fn one_round_is_open_at_a_time() {
    let mut barrier = barrier(1);
    let first = barrier.open(RoundKind::Quiesce).unwrap();
    assert_eq!(barrier.open(RoundKind::Recall), None);
    assert_eq!(barrier.current(RoundKind::Recall), None);
    barrier.abort(first);
    let second = barrier.open(RoundKind::Recall).unwrap();
    assert!(!barrier.arrive(first, Vote::Stay));
    barrier.decide(first, true);
    assert_eq!(barrier.outcome(first), Some(false));
    assert_eq!(barrier.current(RoundKind::Recall), Some(second));
}

#[test]
fn a_single_member_passes_at_once() {
    let mut barrier = barrier(1);
    let round = barrier.open(RoundKind::Quiesce).unwrap();
    assert_eq!(barrier.close(round), None);
    assert!(barrier.arrive(round, Vote::Anywhere));
    assert_eq!(barrier.close(round), Some(Vote::Anywhere));
}

#[test]
fn the_most_restrictive_vote_counts_for_one_round() {
    let mut barrier = barrier(2);
    let mut round = barrier.open(RoundKind::Recall).unwrap();
    for (votes, result) in [
        ([Vote::Stay, Vote::Home], Vote::Stay),
        ([Vote::Anywhere, Vote::Home], Vote::Home),
        ([Vote::Anywhere, Vote::Anywhere], Vote::Anywhere),
    ] {
        assert!(votes.iter().all(|vote| barrier.arrive(round, *vote)));
        assert_eq!(barrier.close(round), Some(result));
        barrier.advance(round);
        assert_eq!(barrier.outcome(round), Some(true));
        round = round.next();
    }
}
