// SPDX-License-Identifier: GPL-2.0-only

//! Migrations that would not pay (`costly`), and those that have not paid (`loss`).

use super::cluster::{Cluster, GIB, id, loaded, process, sample};
use crate::{
    balance::{
        PERIOD_MS,
        cost::MAX_DELAY,
        decision::{Candidate, ProcessView, Why},
        delay::CallOverhead,
        load::{Processors, metric::STANDARD_SPEED},
        rules::JobKind,
        view::Path,
    },
    wire::id::NodeId,
};

fn decide(cluster: &mut Cluster, process: &ProcessView<'_>) -> (Option<NodeId>, Why) {
    let now = cluster.now;
    let decision = cluster.node(1).choose_one(now, process);
    (decision.to, decision.why)
}

/// A process on node `at` whose calls would cost `delay` hundredths of its CPU time.
fn talker(at: usize, delay: u64) -> ProcessView<'static> {
    let mut talker = process(1, at);
    talker.usage.calls = delay * 10_000 / Path::ASSUMED.round_trip_us;
    talker.resident = 0;
    talker
}

/// A process on node `at` that has been measured to lose.
fn loser(at: usize) -> ProcessView<'static> {
    ProcessView {
        loses: true,
        ..process(1, at)
    }
}

#[test]
fn no_load_drives_out_a_process_beyond_the_greatest_delay() {
    for load in [4, 16, 256] {
        let with = |delay| decide(&mut loaded(load, 1), &talker(1, delay));
        assert_eq!(with(MAX_DELAY), (Some(id(2)), Why::Balance), "{load}");
        assert_eq!(with(MAX_DELAY + 1), (None, Why::Costly), "{load}");
    }
}

#[test]
fn costly_is_the_reason_only_if_another_node_is_cheaper() {
    let decided = decide(&mut loaded(1, 1), &talker(1, 2 * MAX_DELAY));
    assert_eq!(decided, (None, Why::Best));
}

#[test]
fn the_transfer_is_weighed_against_the_time_that_remains() {
    let large = |expected_us| ProcessView {
        resident: GIB,
        cpu_us: 60_000_000,
        expected_us,
        ..process(1, 1)
    };
    assert_eq!(decide(&mut loaded(16, 1), &large(2_000_000)).1, Why::Costly);
    assert_eq!(
        decide(&mut loaded(16, 1), &large(600_000_000)).1,
        Why::Balance
    );
    // The transfer takes about 11 s, which only a program with a history is sure not to regain.
    let known = ProcessView {
        has_history: true,
        ..large(12_000_000)
    };
    assert_eq!(decide(&mut loaded(16, 1), &known).1, Why::Costly);
    assert_eq!(
        decide(&mut loaded(16, 1), &large(12_000_000)).1,
        Why::Balance
    );
}

#[test]
fn a_near_node_is_chosen_although_a_costly_one_is_cheaper() {
    let mut cluster = loaded(16, 2);
    cluster.now += 1_000;
    cluster.tell(1, 3, |it| it.running = 400);
    let near = Path {
        round_trip_us: 10,
        ..Path::ASSUMED
    };
    cluster.node(1).measured(id(3), near);
    let decided = decide(&mut cluster, &talker(1, 2 * MAX_DELAY));
    assert_eq!(decided, (Some(id(3)), Why::Balance));
}

#[test]
fn a_process_that_must_leave_does_so_at_any_delay() {
    let pushed = ProcessView {
        pushed: Some(Why::Memory),
        ..talker(2, 2 * MAX_DELAY)
    };
    let decided = decide(&mut loaded(16, 2), &pushed);
    assert_eq!(decided, (Some(id(3)), Why::Memory));
}

#[test]
fn a_loser_returns_to_a_busy_home_and_stays() {
    assert_eq!(decide(&mut loaded(16, 2), &process(1, 2)).0, None);
    let mut cluster = loaded(16, 2);
    let now = cluster.now;
    let mut both = [Candidate::new(loser(2)), Candidate::new(loser(1))];
    assert_eq!(cluster.node(1).choose(now, &mut both), 1);
    let decided = both.map(|it| (it.decision.to, it.decision.why));
    assert_eq!(decided, [(Some(id(1)), Why::Loss), (None, Why::Loss)]);
}

#[test]
fn a_loser_stays_away_if_home_has_no_room() {
    let large = ProcessView {
        resident: 3 * GIB,
        ..loser(2)
    };
    assert_eq!(decide(&mut loaded(1, 2), &large), (None, Why::Loss));
}

#[test]
fn the_placement_by_the_owner_is_never_undone() {
    let (mut ordered, mut locked) = (loser(2), loser(2));
    ordered.rules.ordered = true;
    locked.rules.locked = true;
    assert_eq!(decide(&mut loaded(0, 2), &ordered), (None, Why::Ordered));
    assert_eq!(decide(&mut loaded(0, 2), &locked), (None, Why::Locked));
}

#[test]
fn a_declared_cpu_job_is_neither_costly_nor_losing() {
    for mut job in [loser(1), talker(1, 2 * MAX_DELAY)] {
        job.rules.kind = JobKind::Cpu;
        assert_eq!(decide(&mut loaded(8, 1), &job), (Some(id(2)), Why::Balance));
    }
}

#[test]
fn an_evicted_loser_leaves_for_the_reason_of_the_eviction() {
    let pushed = ProcessView {
        pushed: Some(Why::Expel),
        ..loser(2)
    };
    let (to, why) = decide(&mut loaded(16, 2), &pushed);
    assert_eq!((to.is_some(), why), (true, Why::Expel));
}

/// Returns whether a process of `threads` leaves a node with `load` for an idle one of `speed` %.
fn leaves(threads: u32, cpus: u16, load: u32, speed: u32) -> bool {
    let mut cluster = loaded(load, 1);
    cluster.node(1).own.processors = Processors::new(cpus, STANDARD_SPEED);
    cluster.now += PERIOD_MS;
    cluster.tell(1, 2, |it| {
        it.processors = Processors::new(cpus, STANDARD_SPEED * speed / 100)
    });
    let (now, mut process) = (cluster.now, process(1, 1));
    process.usage.share = 1_000 * threads;
    cluster.node(1).choose_one(now, &process).to.is_some()
}

#[test]
fn the_only_busy_process_leaves_only_for_a_much_faster_node() {
    for (threads, cpus) in [(4, 1), (4, 4), (16, 4), (1, 4)] {
        // Measured speeds differ by a fifth among equal machines.
        assert!(!leaves(threads, cpus, threads, 120), "{threads} {cpus}");
        assert!(leaves(threads, cpus, threads, 200), "{threads} {cpus}");
    }
    // The average share of a process lags behind the threads that it has started.
    assert!(!leaves(3, 1, 4, 100));
    assert!(leaves(4, 1, 8, 100));
}

#[test]
fn threads_that_the_statistics_lack_are_not_the_load_of_others() {
    let leaves = |threads, recent_cpu| {
        let mut cluster = loaded(4, 1);
        let mut process = process(1, 1);
        (process.usage.threads, process.usage.recent_cpu) = (threads, recent_cpu);
        let now = cluster.now;
        cluster.node(1).choose(now, &mut [Candidate::new(process)]) == 1
    };
    assert!(!leaves(5, 900));
    // Three of the four tasks belong to other processes.
    assert!(leaves(5, 250));
    assert!(leaves(1, 900));
}

#[test]
fn the_load_of_processes_that_have_ended_is_gone_after_a_period() {
    let mut cluster = loaded(8, 1);
    for _ in 0..4 {
        cluster.now += PERIOD_MS / 4;
        let now = cluster.now;
        assert!(cluster.node(1).own.place().running > 400);
        cluster.node(1).own.sample(now, &sample(1));
    }
    assert_eq!(decide(&mut cluster, &process(1, 1)), (None, Why::Best));
}

#[test]
fn a_process_that_seldom_wants_a_processor_stays_in_a_crowd() {
    let target = |share| {
        let mut process = process(1, 1);
        process.usage.share = share;
        decide(&mut loaded(4, 1), &process).0
    };
    assert_eq!([target(200), target(300)], [None, Some(id(2))]);
}

#[test]
fn calls_are_priced_by_their_measured_overhead() {
    let why = |load: u32, queued_us| {
        let mut cluster = loaded(8, 1);
        cluster.now += PERIOD_MS;
        cluster.tell(1, 2, |it| it.running = 100 * load);
        let (now, overhead_us) = (cluster.now, 64 * 3 * Path::ASSUMED.round_trip_us);
        let made = CallOverhead {
            calls: 64,
            bytes: 0,
            overhead_us,
            queued_us,
        };
        for _ in 0..20 {
            cluster.node(1).called(now, id(2), &made);
        }
        decide(&mut cluster, &talker(1, MAX_DELAY / 2)).1
    };
    assert_eq!(why(1, Some(0)), Why::Costly);
    // The overhead is, or may be, the wait for a processor on one of the nodes.
    for (load, queued_us) in [(2, Some(0)), (1, Some(64 * 400)), (1, None)] {
        assert_eq!(why(load, queued_us), Why::Balance, "{load} {queued_us:?}");
    }
}

#[test]
fn a_program_with_a_slot_moves_only_to_an_idle_processor() {
    let moves = |has_history, load: u32| {
        let mut cluster = loaded(8, 1);
        cluster.now += PERIOD_MS;
        cluster.tell(1, 2, |it| it.running = 100 * load);
        let program = ProcessView {
            has_slot: true,
            has_history,
            ..process(1, 1)
        };
        let now = cluster.now;
        cluster.node(1).choose_one(now, &program).to.is_some()
    };
    assert_eq!([moves(true, 0), moves(true, 1)], [true, false]);
    // It has outlived its history.
    assert!(moves(false, 1));
}

#[test]
fn a_loser_returns_without_settling_unless_its_owner_holds_it() {
    let target = |locked, loses| {
        let mut cluster = loaded(8, 1);
        let mut guest = ProcessView {
            settled_ms: 0,
            loses,
            ..process(1, 2)
        };
        guest.rules.locked = locked;
        let now = cluster.now;
        cluster
            .node(1)
            .choose_return(now, &guest)
            .and_then(|it| it.to)
    };
    assert_eq!(
        [
            target(false, true),
            target(true, true),
            target(false, false)
        ],
        [Some(id(1)), None, None]
    );
}
