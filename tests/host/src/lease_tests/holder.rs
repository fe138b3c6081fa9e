// SPDX-License-Identifier: GPL-2.0-only

//! Properties of `Term` and `CacheState` that the search does not reach.

use crate::lease::{
    LeaseMode, TERM_MS, Term,
    cache::{CacheState, HeldLease},
};
use proptest::prelude::*;

#[test]
fn one_task_at_a_time_returns_a_lease() {
    let lease = HeldLease {
        id: 1,
        mode: LeaseMode::Write,
        generation: 1,
    };
    let mut state = CacheState::default();
    assert!(state.accept(lease) && state.stop(1));
    assert_eq!(state.begin_return(), Some(lease));
    assert_eq!(state.begin_return(), None);
    state.abort_return();
    state.abandon(true);
    assert_eq!(state.begin_return(), None);
    state.settle(true);
    assert_eq!(state.begin_return(), Some(lease));
}

#[test]
fn attributes_older_than_a_change_are_not_current() {
    let mut state = CacheState::default();
    state.note_change((1, 5));
    assert!(state.observe((1, 4)) && !state.has_current_attributes());
    assert!(state.observe((2, 1)) && state.has_current_attributes());
}

proptest! {
    #[test]
    fn a_term_is_rounded_down(generation: u32, sent in 0..1_u64 << 41) {
        let mut term = Term::new(generation);
        term.renew(generation ^ 1, sent);
        prop_assert!(!term.is_running(sent));
        term.renew(generation, sent);
        term.renew(generation, sent / 2);
        prop_assert!(term.is_running(sent + TERM_MS - 1_000));
        prop_assert!(!term.is_running(sent + TERM_MS));
        prop_assert_eq!(Term::from_bits(term.to_bits()), term);
    }
}
