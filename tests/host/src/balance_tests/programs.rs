// SPDX-License-Identifier: GPL-2.0-only

//! What is learnt from the runs of a program.

use super::start::measured;
use crate::balance::{
    gain::AwayTime,
    programs::{IoCounts, ProgramHistory, ProgramRun},
    start::StartCost,
};

const START: StartCost = StartCost::ASSUMED;

const DAY_MS: u64 = 86_400_000;

fn at_home(cpu_us: u64) -> ProgramRun {
    ProgramRun {
        cpu_us,
        ..ProgramRun::default()
    }
}

fn away(cpu_us: u64, home_us: u64) -> ProgramRun {
    ProgramRun {
        away: Some(AwayTime {
            total_us: cpu_us,
            home_us,
            ..AwayTime::default()
        }),
        ..at_home(cpu_us)
    }
}

fn writes(calls: u64, bytes: u64) -> IoCounts {
    IoCounts {
        calls: [0, calls],
        bytes: [0, bytes],
        ..IoCounts::default()
    }
}

fn after(runs: &[ProgramRun]) -> ProgramHistory {
    let mut history = ProgramHistory::default();
    for run in runs {
        history.add(0, run, START);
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
    for used_us in [0, 100, DAY_MS] {
        assert_eq!(unknown.remaining_us(used_us), used_us);
    }
    assert!(!unknown.loses(0, 0));
    assert_eq!((unknown.rates().calls, unknown.rates().bytes), (0, 0));
}

#[test]
fn one_run_is_enough_to_know_a_program() {
    let history = after(&[at_home(2_000)]);
    assert_eq!(history, ProgramHistory::computing(2_000));
    assert_eq!(history.remaining_us(0), 2_000);
    assert_eq!(after(&[at_home(2_000); 50]).remaining_us(0), 2_000);
}

#[test]
fn little_remains_near_the_typical_time_and_much_beyond_it() {
    let history = after(&[at_home(2_000)]);
    assert_eq!(history.remaining_us(1_900), 100);
    assert_eq!(history.remaining_us(12_000), 10_000);
}

#[test]
fn two_short_runs_do_not_hide_that_a_program_runs_long() {
    let history = after(&[at_home(1_500), at_home(60), at_home(60)]);
    assert_eq!(history.remaining_us(0), 540);
}

#[test]
fn a_run_without_measurable_time_still_counts() {
    let history = after(&[at_home(0), at_home(4_000)]);
    assert!(history.remaining_us(0) < 4_000);
}

#[test]
fn one_very_long_run_is_soon_outweighed() {
    let mut runs = vec![at_home(1_000 * DAY_MS)];
    runs.extend([at_home(10); 30]);
    let expected_us = after(&runs).remaining_us(0);
    assert!(expected_us < START.worth_us() * 2, "{expected_us}");
}

#[test]
fn rates_are_per_second_of_cpu_time_however_long_the_run() {
    for seconds in [2, 86_400] {
        let rates = after(&[ProgramRun {
            io: writes(300 * seconds, 4_096 * seconds),
            ..at_home(1_000_000 * seconds)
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
fn the_start_counts_against_a_short_run() {
    let loses = |cpu_us| after(&[away(cpu_us, cpu_us / 4); 10]).loses(0, 0);
    assert_eq!([loses(1_000), loses(100_000)], [true, false]);
}

#[test]
fn a_program_that_has_lost_is_tried_again_later() {
    let mut history = after(&vec![away(1_000, 500); losing_runs()]);
    assert!(history.loses(1_000, 0));
    assert!(!history.loses(DAY_MS, 0));
    // One more loss confirms the earlier ones.
    history.add(DAY_MS, &away(1_000, 500), START);
    assert!(history.loses(DAY_MS, 0));
}

#[test]
fn an_undone_migration_keeps_other_processes_home_until_they_have_run_long() {
    let mut history = ProgramHistory::default();
    history.lose(5_000, START);
    assert!(history.loses(5_000, 0) && history.loses(5_000, 1_000_000));
    assert!(!history.loses(5_000, 600_000_000));
}

#[test]
fn extreme_runs_do_not_overflow() {
    let mut history = ProgramHistory::default();
    for cpu_us in [0, 1, u64::MAX, 0] {
        for _ in 0..300 {
            let run = ProgramRun {
                io: writes(u64::MAX >> 1, u64::MAX >> 1),
                ..away(cpu_us, u64::MAX)
            };
            history.add(u64::MAX - 1, &run, START);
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
        after(&[at_home(2_000), probe, probe]).remaining_us(0),
        2_000
    );
    assert_eq!(after(&[probe]).remaining_us(0), 10);
}

#[test]
fn reads_count_as_calls_only_if_home_would_serve_them() {
    let rates = |reads_at_home| {
        let io = IoCounts {
            calls: [900, 10],
            bytes: [4_000, 100],
            reads_at_home,
            ..IoCounts::default()
        };
        let rates = ProgramHistory::so_far(&ProgramRun {
            io,
            ..at_home(1_000_000)
        })
        .rates();
        (rates.calls, rates.bytes)
    };
    assert_eq!([rates(false), rates(true)], [(10, 1_100), (910, 4_100)]);
}

#[test]
fn the_io_of_private_files_counts_mostly_by_its_written_bytes() {
    let io = IoCounts {
        calls: [28_800, 3_200],
        bytes: [120 << 20, 10 << 20],
        writes_files: true,
        updates_files: true,
        ..IoCounts::default()
    };
    assert_eq!((io.forwarded_calls(), io.fetched_bytes()), (120, 10 << 20));
}

#[test]
fn a_short_parent_is_charged_for_its_children() {
    let driver = ProgramRun {
        has_children: true,
        ..at_home(10_000)
    };
    assert_eq!(after(&[driver]).rates().calls, 20_000);
}

#[test]
fn the_stay_follows_the_cost_of_a_start_and_doubles_until_a_run_gains() {
    let stay_ms = |history: &mut ProgramHistory, now_ms, start| {
        // Losses at the same time count once.
        history.lose(now_ms, start);
        history.lose(now_ms, start);
        (0..)
            .step_by(1_000)
            .find(|ms| !history.loses(now_ms + ms, 0))
            .unwrap()
    };
    let mut history = ProgramHistory::default();
    let stays = [1, 2, 3].map(|day| stay_ms(&mut history, day * DAY_MS, START));
    assert_eq!(stays, [2_000, 4_000, 8_000]);
    history.add(4 * DAY_MS, &away(1_000, 10), START);
    assert_eq!(stay_ms(&mut history, 4 * DAY_MS, START), 2_000);
    assert!(stay_ms(&mut history, 5 * DAY_MS, measured(&[20_000; 20])) > 100_000);
}

#[test]
fn a_program_that_mostly_waits_is_never_long() {
    let is_long = |age_us| {
        let run = ProgramRun {
            age_us,
            ..at_home(100_000)
        };
        after(&[run; 3]).is_long(START)
    };
    // A compiler that shares its CPU with fifty others, and an editor.
    assert_eq!([is_long(5_000_000), is_long(60_000_000)], [true, false]);
}

#[test]
fn a_light_stage_of_a_pipeline_is_never_long() {
    let is_placeable = |queued_us| {
        let run = ProgramRun {
            age_us: 5_000_000,
            queued_us: Some(queued_us),
            ..at_home(100_000)
        };
        after(&[run; 3]).is_placeable(START)
    };
    assert_eq!([4_000_000, 200_000].map(is_placeable), [true, false]);
}
