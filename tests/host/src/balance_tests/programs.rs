// SPDX-License-Identifier: GPL-2.0-only

//! What is learnt from the runs of a program.

use crate::balance::programs::{ProgramHistory, ProgramRun};

const DAY_MS: u64 = 86_400_000;

fn at_home(cpu_ms: u64) -> ProgramRun {
    ProgramRun {
        cpu_ms,
        ..ProgramRun::default()
    }
}

fn away(cpu_ms: u64, home_ms: u64) -> ProgramRun {
    ProgramRun {
        home_ms: Some(home_ms),
        ..at_home(cpu_ms)
    }
}

fn after(runs: &[ProgramRun]) -> ProgramHistory {
    let mut history = ProgramHistory::default();
    for run in runs {
        history.add(0, run);
    }
    history
}

/// Returns the number of losing runs after which a program stays home.
fn losing_runs() -> usize {
    (1..100)
        .find(|count| after(&vec![away(1_000, 500); *count]).loses(0, 0))
        .expect("it never loses")
}

#[test]
fn without_a_history_a_process_runs_as_long_again() {
    let unknown = ProgramHistory::default();
    for used_ms in [0, 100, DAY_MS] {
        assert_eq!(unknown.remaining_ms(used_ms), used_ms);
    }
    assert!(!unknown.loses(0, 0));
    assert_eq!((unknown.rates().calls, unknown.rates().bytes), (0, 0));
}

#[test]
fn one_run_is_enough_to_know_a_program() {
    let history = after(&[at_home(2_000)]);
    assert_eq!(history, ProgramHistory::computing(2_000));
    assert_eq!(history.remaining_ms(0), 2_000);
    assert_eq!(after(&[at_home(2_000); 50]), history);
}

#[test]
fn little_remains_near_the_typical_time_and_much_beyond_it() {
    let history = after(&[at_home(2_000)]);
    assert_eq!(history.remaining_ms(1_900), 100);
    assert_eq!(history.remaining_ms(12_000), 10_000);
}

#[test]
fn two_short_runs_do_not_hide_that_a_program_runs_long() {
    let history = after(&[at_home(1_500), at_home(60), at_home(60)]);
    assert_eq!(history.remaining_ms(0), 420);
}

#[test]
fn a_run_without_measurable_time_still_counts() {
    let history = after(&[at_home(0), at_home(4_000)]);
    assert!(history.remaining_ms(0) < 4_000);
}

#[test]
fn one_very_long_run_is_soon_outweighed() {
    let mut runs = vec![at_home(DAY_MS)];
    runs.extend([at_home(10); 10]);
    let expected_ms = after(&runs).remaining_ms(0);
    assert!(expected_ms < 100, "{expected_ms}");
}

#[test]
fn rates_are_per_second_of_cpu_time_however_long_the_run() {
    for seconds in [2, 86_400] {
        let rates = after(&[ProgramRun {
            calls: 300 * seconds,
            bytes: 4_096 * seconds,
            ..at_home(1_000 * seconds)
        }])
        .rates();
        assert_eq!((rates.share, rates.calls, rates.bytes), (1_000, 300, 4_096));
    }
}

#[test]
fn forwarding_does_not_make_a_program_look_longer() {
    assert_eq!(after(&[away(1_400, 200)]), after(&[at_home(1_000)]));
}

#[test]
fn only_losing_runs_in_a_row_keep_a_program_home() {
    let needed = losing_runs();
    assert!(needed > 1, "the first run also fetches the files");
    let almost = vec![away(1_000, 500); needed - 1];
    let around = |run| after(&[&almost[..], &[run], &almost[..]].concat());
    assert!(!around(away(1_000, 10)).loses(0, 0));
    // A run at home says nothing of what a migration gains.
    assert!(around(at_home(1_000)).loses(0, 0));
}

#[test]
fn a_program_that_has_lost_is_tried_again_later() {
    let mut history = after(&vec![away(1_000, 500); losing_runs()]);
    assert!(history.loses(10_000, 0));
    assert!(!history.loses(DAY_MS, 0));
    // One more loss confirms the earlier ones.
    history.add(DAY_MS, &away(1_000, 500));
    assert!(history.loses(DAY_MS, 0));
}

#[test]
fn an_undone_migration_keeps_other_processes_home_until_they_have_run_long() {
    let mut history = ProgramHistory::default();
    history.lose(5_000);
    assert!(history.loses(5_000, 0) && history.loses(5_000, 1_000));
    assert!(!history.loses(5_000, 600_000));
}

#[test]
fn extreme_runs_do_not_overflow() {
    let mut history = ProgramHistory::default();
    for cpu_ms in [0, 1, u64::MAX, 0] {
        for _ in 0..300 {
            let run = ProgramRun {
                calls: u64::MAX >> 1,
                bytes: u64::MAX >> 1,
                ..away(cpu_ms, u64::MAX)
            };
            history.add(u64::MAX - 1, &run);
            assert_eq!(history.rates().share, 1_000);
        }
    }
    assert!(history.loses(u64::MAX - 1, 0));
}

#[test]
fn short_runs_on_an_idle_node_leave_the_history_alone() {
    let probe = ProgramRun {
        is_alone: true,
        ..at_home(10)
    };
    assert_eq!(
        after(&[at_home(2_000), probe, probe]).remaining_ms(0),
        2_000
    );
    assert_eq!(after(&[probe]).remaining_ms(0), 10);
}
