// SPDX-License-Identifier: GPL-2.0-only

//! The placement of programs when they start.

use super::cluster::{Cluster, GIB, id, loaded, process, sample};
use crate::balance::{
    PERIOD_MS,
    admission::{NoRoom, Offer},
    decision::{Decision, ProcessView, Why},
    load::{Processors, metric::STANDARD_SPEED},
    programs::{ProgramHistory, ProgramRun},
    rules::{Mask, MaskPolicy, RulesView},
    start::StartCost,
    vector::Status,
};

/// A program of node 1 that is expected to compute for a second, as the kernel describes it.
fn program() -> ProcessView<'static> {
    ProcessView {
        age_ms: 1,
        settled_ms: u64::MAX,
        cpu_us: 1_000_000,
        expected_us: 1_000_000,
        resident: 0,
        ..process(1, 1)
    }
}

/// Decides for `program` while `runnable` tasks, itself included, want the processors of node 1.
fn decide(cluster: &mut Cluster, program: &ProcessView<'_>, runnable: u32) -> Decision {
    let now = cluster.now;
    let (decision, offer) = cluster.node(1).choose_at_exec(now, program, runnable);
    assert_eq!(decision.to.is_some(), offer.is_some(), "{decision}");
    if let Some((to, offer)) = decision.to.zip(offer) {
        cluster.node(1).moved(id(1), to, &offer);
    }
    decision
}

/// Starts a program, and returns the number of its node.
fn start(cluster: &mut Cluster, runnable: u32) -> usize {
    let to = decide(cluster, &program(), runnable).to;
    to.map_or(1, |to| to.get().into())
}

/// Starts `count` programs at once, and returns how many of them each of `N` nodes gets.
fn burst<const N: usize>(cluster: &mut Cluster, count: u32) -> [u32; N] {
    let mut counts = [0; N];
    for _ in 0..count {
        counts[start(cluster, counts[0] + 1) - 1] += 1;
    }
    counts
}

/// Begins a period, in which node 2 reports its own processes and its guests.
fn report(cluster: &mut Cluster, local: u32, guests: u32) {
    cluster.now += PERIOD_MS;
    let now = cluster.now;
    cluster.node(1).tick(now, &[], &mut |_| ());
    cluster.tell(1, 2, |it| {
        it.running = 100 * (local + guests);
        it.running_guests = 100 * guests;
    });
}

/// Returns the hundredths of processes that node 1 assumes on node 2.
fn assumed(cluster: &mut Cluster) -> u32 {
    let now = cluster.now;
    let idle = &mut process(1, 1);
    idle.usage.share = 0;
    cluster.node(1).offer(now, idle, id(2)).believed
}

#[test]
fn a_burst_of_four_splits_evenly_on_two_nodes() {
    // No load average knows of any of them.
    assert_eq!(burst(&mut loaded(0, 1), 4), [2, 2]);
}

#[test]
fn a_burst_fills_all_nodes_and_processors() {
    assert_eq!(burst(&mut loaded(0, 3), 4), [1; 4]);
    assert_eq!(burst(&mut loaded(0, 3), 8), [2; 4]);
    let mut cluster = loaded(0, 1);
    let four = Processors::new(4, STANDARD_SPEED);
    cluster.node(1).own.processors = four;
    cluster.now += PERIOD_MS;
    cluster.tell(1, 2, |it| it.processors = four);
    assert_eq!(burst(&mut cluster, 8), [4, 4]);
}

#[test]
fn a_slightly_slower_node_gets_its_half() {
    let mut cluster = loaded(0, 1);
    cluster.now += PERIOD_MS;
    cluster.tell(1, 2, |it| {
        it.processors = Processors::new(1, STANDARD_SPEED * 88 / 100);
    });
    // Like a compiler, it loses a fifth of its time in calls to home.
    let mut compiler = program();
    compiler.usage.calls = 1_000;
    let targets = [1, 2, 2, 2].map(|runnable| decide(&mut cluster, &compiler, runnable).to);
    assert_eq!(targets, [None, Some(id(2)), Some(id(2)), None]);
}

#[test]
fn a_sequential_loop_stays_home() {
    // Even if the average still includes processes that have ended.
    for average in [0, 1, 8] {
        let mut cluster = loaded(average, 1);
        for _ in 0..100 {
            let decision = decide(&mut cluster, &program(), 1);
            assert_eq!((decision.to, decision.why), (None, Why::Best));
            cluster.node(1).free_slot(id(1));
        }
    }
}

#[test]
fn a_task_that_is_runnable_for_a_moment_drives_no_program_away() {
    // Daemons have woken up.
    let mut cluster = loaded(0, 1);
    for runnable in 2..100 {
        assert_eq!(start(&mut cluster, runnable), 1);
        cluster.node(1).free_slot(id(1));
    }
}

#[test]
fn slots_at_home_count_as_load_until_they_are_freed() {
    let mut cluster = loaded(0, 0);
    assert_eq!(burst(&mut cluster, 3), [3]);
    for left in [300, 200, 100, 0, 0] {
        assert_eq!(cluster.node(1).own.vector().running, left);
        cluster.node(1).free_slot(id(1));
    }
}

#[test]
fn the_next_program_takes_the_place_of_one_that_has_exited() {
    let mut cluster = loaded(0, 1);
    assert_eq!(burst(&mut cluster, 4), [2, 2]);
    // No time passes, and nothing is reported.
    for node in [2, 1, 2, 2, 1, 1, 2, 2, 2] {
        cluster.node(1).free_slot(id(node));
        assert_eq!(start(&mut cluster, if node == 1 { 2 } else { 3 }), node);
    }
}

#[test]
fn a_burst_is_not_limited_like_transfers() {
    assert_eq!(burst(&mut loaded(0, 1), 16), [8, 8]);
    let mut cluster = loaded(0, 0);
    for believed in (0..8).map(|guests| 100 * guests) {
        let offer = Offer {
            believed,
            share: 100,
            resident: 0,
            ordered: false,
        };
        assert_eq!(cluster.node(1).accept(&offer), Ok(()));
    }
}

#[test]
fn an_exit_reopens_a_node_that_has_refused() {
    let mut cluster = loaded(16, 1);
    assert_eq!(start(&mut cluster, 17), 2);
    let now = cluster.now;
    let offer = cluster
        .node(1)
        .choose_at_exec(now, &program(), 17)
        .1
        .unwrap();
    cluster.node(1).refused(now, id(1), id(2), &offer);
    cluster.node(1).return_slot(id(2));
    assert_eq!(start(&mut cluster, 17), 1);
    cluster.node(1).free_slot(id(2));
    assert_eq!(start(&mut cluster, 17), 2);
}

#[test]
fn an_exit_frees_admission_on_the_target() {
    let mut cluster = loaded(0, 0);
    let target = cluster.node(1);
    let offer = Offer {
        believed: 1_000,
        share: 100,
        resident: 1 << 20,
        ordered: false,
    };
    assert_eq!(target.accept(&offer), Ok(()));
    target.arrived(&offer);
    for _ in 0..10 {
        assert_eq!(target.accept(&offer), Ok(()));
        target.arrived(&offer);
        assert_eq!(target.accept(&offer), Err(NoRoom::Busy));
        target.guest_left(offer.share);
    }
}

#[test]
fn the_target_accepts_a_program_before_its_predecessor_has_left() {
    let mut cluster = Cluster::new(2, 1);
    cluster.pass(3);
    let now = cluster.now + 10;
    cluster.node(1).own.sample(now, &sample(16));
    cluster.node(1).own.sample(now + 1, &sample(16));
    for _ in 0..2 {
        let (decision, offer) = cluster.node(1).choose_at_exec(now + 1, &program(), 17);
        let offer = offer.unwrap_or_else(|| panic!("{decision}"));
        assert_eq!(cluster.node(2).accept(&offer), Ok(()));
        cluster.node(2).arrived(&offer);
        cluster.node(1).free_slot(id(2));
    }
}

#[test]
fn a_slot_counts_once_whether_or_not_it_is_reported() {
    let mut cluster = loaded(16, 1);
    assert_eq!([(); 2].map(|()| start(&mut cluster, 17)), [2, 2]);
    for reported in [0, 1, 2, 2, 2] {
        report(&mut cluster, 0, reported);
        assert_eq!(assumed(&mut cluster), 200, "{reported}");
    }
}

#[test]
fn a_report_of_programs_that_have_exited_is_corrected() {
    let mut cluster = loaded(0, 1);
    assert_eq!(burst(&mut cluster, 4), [2, 2]);
    report(&mut cluster, 0, 2);
    cluster.node(1).free_slot(id(2));
    assert_eq!(assumed(&mut cluster), 100);
    cluster.node(1).free_slot(id(2));
    assert_eq!(assumed(&mut cluster), 0);
    // The average on node 2 lags.
    report(&mut cluster, 0, 1);
    assert_eq!(assumed(&mut cluster), 0);
    assert_eq!(start(&mut cluster, 3), 2);
}

#[test]
fn the_load_of_others_is_not_corrected_away() {
    let mut cluster = loaded(16, 1);
    assert_eq!(start(&mut cluster, 17), 2);
    cluster.node(1).free_slot(id(2));
    report(&mut cluster, 3, 0);
    assert_eq!(assumed(&mut cluster), 300);
    // Guests that are still reported after some periods belong to other nodes.
    for _ in 0..3 {
        report(&mut cluster, 3, 1);
    }
    assert_eq!(assumed(&mut cluster), 400);
}

#[test]
fn a_refused_program_leaves_no_load_on_the_target() {
    let mut cluster = loaded(4, 1);
    let now = cluster.now;
    let home = cluster.node(1);
    let offer = home.choose_at_exec(now, &program(), 5).1.unwrap();
    home.refused(now, id(1), id(2), &offer);
    home.return_slot(id(2));
    assert_eq!(home.own.place().running, 400);
    assert_eq!(assumed(&mut cluster), 0);
    assert_eq!(decide(&mut cluster, &program(), 5).why, Why::Nowhere);
}

#[test]
fn rules_and_switches_hold_at_exec() {
    let why = |program| decide(&mut loaded(8, 1), &program, 9).why;
    let with = |rules| ProcessView { rules, ..program() };
    let free = RulesView::default();
    assert_eq!(why(with(free)), Why::Balance);
    let locked = RulesView {
        locked: true,
        ..free
    };
    assert_eq!(why(with(locked)), Why::Locked);
    let mask = Some(Mask {
        policy: MaskPolicy::Allow,
        nodes: &[],
    });
    assert_eq!(why(with(RulesView { mask, ..free })), Why::Nowhere);
    let mut cluster = loaded(8, 1);
    let own = &mut cluster.node(1).own;
    own.status = own.status.with(Status::LSTAY, true);
    assert_eq!(decide(&mut cluster, &program(), 9).why, Why::Stay);
}

#[test]
fn a_program_that_would_not_gain_starts_at_home() {
    let mut talker = program();
    talker.usage.calls = 5_000;
    let loser = ProcessView {
        loses: true,
        ..program()
    };
    for (program, why) in [(talker, Why::Costly), (loser, Why::Loss)] {
        let decision = decide(&mut loaded(8, 1), &program, 9);
        assert_eq!((decision.to, decision.why), (None, why));
    }
}

/// A program that computes for so many `starts`, and makes `calls` meanwhile.
fn brief(starts: u64, calls: u64) -> ProcessView<'static> {
    let cpu_us = starts * StartCost::ASSUMED.cpu_us();
    let mut brief = program().starting(&ProgramHistory::computing(cpu_us), 0);
    brief.usage.calls = calls * 1_000_000 / cpu_us;
    brief
}

#[test]
fn a_brief_program_leaves_a_crowded_node_only_for_an_idle_processor() {
    let mut cluster = loaded(8, 1);
    let targets = [brief(2, 12), brief(2, 12), brief(8, 12)].map(|it| {
        let decision = decide(&mut cluster, &it, 9);
        (decision.to, decision.why)
    });
    let leaves = (Some(id(2)), Why::Balance);
    assert_eq!(targets, [leaves, (None, Why::Best), leaves]);
}

#[test]
fn a_brief_program_stays_if_its_calls_would_not_relieve_home() {
    let why = |calls| decide(&mut loaded(16, 1), &brief(2, calls), 17).why;
    assert_eq!([why(24), why(48)], [Why::Balance, Why::Costly]);
}

#[test]
fn programs_that_start_elsewhere_leave_the_load_average_alone() {
    let mut cluster = loaded(4, 1);
    for _ in 0..10 {
        assert_eq!(start(&mut cluster, 5), 2);
        cluster.node(1).free_slot(id(2));
    }
    assert_eq!(cluster.node(1).own.place().running, 400);
}

/// Returns the node of a program that finds an idle processor on its home node, which has four.
/// Home runs `short` programs without a slot, and has placed `away` on a node with `cpus`.
fn node_beside_supply(short: u32, away: u32, cpus: u16) -> usize {
    let mut cluster = loaded(100, 1);
    cluster.node(1).own.processors = Processors::new(4, STANDARD_SPEED);
    cluster.now += PERIOD_MS;
    cluster.tell(1, 2, |it| {
        it.processors = Processors::new(cpus, STANDARD_SPEED);
    });
    for _ in 0..away {
        assert_eq!(start(&mut cluster, 101), 2);
    }
    let later = cluster.now + 60 * PERIOD_MS;
    cluster.node(1).own.sample(later, &sample(short));
    start(&mut cluster, short + 1)
}

#[test]
fn a_home_that_supplies_a_larger_cluster_keeps_processors_for_that() {
    assert_eq!(node_beside_supply(2, 8, 16), 2);
    // Home has little to do for the others, has few programs away, or finds no idle processor.
    assert_eq!(node_beside_supply(1, 8, 16), 1);
    assert_eq!(node_beside_supply(2, 4, 16), 1);
    assert_eq!(node_beside_supply(2, 8, 8), 1);
}

#[test]
fn a_program_starts_only_where_its_earlier_runs_would_fit() {
    let target = |peaks: &[u64]| {
        let mut history = ProgramHistory::default();
        for &peak in peaks {
            let run = ProgramRun {
                cpu_us: 1_000_000,
                peak,
                ..ProgramRun::default()
            };
            history.add(0, &run, StartCost::ASSUMED);
        }
        decide(&mut loaded(8, 1), &program().starting(&history, 0), 9).to
    };
    // Node 2 has 3 GiB free, and keeps half of one.
    assert_eq!(
        [target(&[2 * GIB]), target(&[0, 0, 0, 3 * GIB])],
        [Some(id(2)), None]
    );
    assert_eq!(target(&[3 * GIB, 0]), Some(id(2)));
}
