// SPDX-License-Identifier: GPL-2.0-only
//! Recorded batches, replayed at native speed. All times are simulated.

use omsim::{Hardware, ReplaySetup, Trace, replay};

const KERNEL: &str = include_str!("../traces/kernel.trace");

fn trace(text: &str) -> Trace {
    text.parse().unwrap()
}

/// Returns equal nodes on a gigabit network, with one home node that runs two jobs per CPU.
fn cluster(nodes: usize, cpus: u16, repeat: usize) -> ReplaySetup {
    ReplaySetup {
        nodes: vec![Hardware { cpus, speed: 1.0 }; nodes],
        homes: 1,
        parallel: 2 * nodes * usize::from(cpus),
        repeat,
        round_trip_us: 100,
        rate: 100_000_000,
        seed: 1,
    }
}

#[test]
fn one_node_takes_the_recorded_time() {
    let text =
        "0 make 1 500000 0 0 0 0 0 0\n1 sh 1 500000 0 0 0 0 0 0\n2 c c 0 1000000 0 0 0 0 0 0";
    let report = replay(&trace(text), &ReplaySetup { parallel: 1, ..cluster(2, 1, 3) });
    assert!((report.makespan_alone - 6.0).abs() < 0.01, "{report:?}");
    assert_eq!((report.placed, report.moved, report.speedup()), (0, 0, 1.0));
}

#[test]
fn work_away_from_home_is_charged_to_both_nodes() {
    let setup = cluster(2, 2, 2);
    let report = replay(&trace(KERNEL), &setup);
    let busy: f64 = report.busy.iter().sum();
    assert!(report.placed > 0 && busy > 2.0 * report.makespan_alone, "{report:?}");
    assert!(report.speedup() < 2.0, "{report:?}");
    assert_eq!(replay(&trace(KERNEL), &setup).makespan, report.makespan);
}

#[test]
fn a_malformed_trace_is_refused_with_its_line() {
    let driver = "# comment\n0 make 1 1 0 0 0 0 0 0\n";
    for job in [
        "1 cc 1 1 0 0 0 0 0",
        "1 cc 2 1 0 0 0 0 0 0",
        "1 cc 1 -1 0 0 0 0 0 0",
        "1 cc 1 18446744073709551615 0 0 0 0 0 0",
        "2 cc 1 1 0 0 0 0 0 0",
        "0 cc 1 1 0 0 0 0 0 0",
        "# no job",
    ] {
        let error = format!("{driver}{job}").parse::<Trace>().unwrap_err();
        assert!(error.to_string().starts_with("line 3: "), "{job}: {error}");
    }
    assert!("".parse::<Trace>().is_err());
}
