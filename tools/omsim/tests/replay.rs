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

#[test]
fn a_kernel_build_gains_on_near_and_far_nodes() {
    let kernel = trace(KERNEL);
    for (nodes, repeat, round_trip_us, rate, least) in [
        (2, 8, 100, 100_000_000, 1.8),
        (8, 36, 100, 1_000_000_000, 6.0),
        (8, 36, 5_000, 100_000_000, 5.0),
        (16, 36, 100, 1_000_000_000, 9.5),
    ] {
        let report =
            replay(&kernel, &ReplaySetup { round_trip_us, rate, ..cluster(nodes, 4, repeat) });
        assert!(report.speedup() >= least, "{report:?}");
    }
}

#[test]
fn jobs_of_milliseconds_leave_at_exec_unless_the_network_is_slow() {
    let xargs = trace(include_str!("../traces/xargs.trace"));
    let near = replay(&xargs, &cluster(2, 2, 10));
    assert!(near.speedup() > 1.6 && near.moved == 0, "{near:?}");
    let far = replay(&xargs, &ReplaySetup { round_trip_us: 5_000, ..cluster(2, 2, 10) });
    assert!(far.speedup() > 0.99, "{far:?}");
}

#[test]
fn a_first_build_of_short_compilations_gains() {
    let report = replay(&trace(include_str!("../traces/acpidump.trace")), &cluster(2, 1, 1));
    assert!(report.speedup() > 1.3, "{report:?}");
}

#[test]
fn several_homes_share_a_large_server() {
    let mut setup =
        ReplaySetup { homes: 4, parallel: 32, rate: 1_000_000_000, ..cluster(5, 8, 10) };
    setup.nodes[4].cpus = 128;
    let report = replay(&trace(KERNEL), &setup);
    assert!(report.speedup() > 2.8, "{report:?}");
}
