// SPDX-License-Identifier: GPL-2.0-only

//! Unequal nodes: sizes, quotas, the OOM killer, and the resources that jobs reserve.

use super::cluster::{Cluster, GIB, id, loaded, process, sample};
use crate::balance::{
    admission::{NoRoom, Offer},
    allocation::{AllocationError, Resources},
    decision::{Candidate, ProcessView, Why},
    load::{NodeMemory, Processors, metric::STANDARD_SPEED, process::Rates},
    quota::GuestQuota,
    rules::RulesView,
    usher::{GuestLoad, Push},
    vector::{Status, Vector},
};

/// Returns the node to which node 1 sends a process, and the reason.
fn decide(cluster: &mut Cluster, process: &ProcessView<'_>) -> (Option<u16>, Why) {
    let now = cluster.now;
    let decision = cluster.node(1).choose_one(now, process);
    (decision.to.map(|node| node.get()), decision.why)
}

fn change(cluster: &mut Cluster, node: usize, change: impl Fn(&mut Vector)) {
    cluster.tell(1, node, |it| {
        it.edition.version += 1;
        change(it);
    });
}

fn limit(total: u64, free: u64) -> GuestQuota {
    let memory = NodeMemory {
        free,
        total,
        pressure: 0,
    };
    GuestQuota {
        cpus: None,
        memory: Some(memory),
    }
}

/// Returns a guest on node 2 that another idle node can hold, but only just.
fn large(pushed: Option<Why>) -> ProcessView<'static> {
    ProcessView {
        resident: 11 * GIB / 4 - 1,
        fits_home: false,
        pushed,
        ..process(1, 2)
    }
}

#[test]
fn a_guest_that_is_larger_than_home_never_returns() {
    for why in [Why::Expel, Why::Memory, Why::Limit, Why::Oom] {
        for stays in [false, true] {
            let mut process = large(Some(why));
            process.rules.stays = stays;
            assert_eq!(decide(&mut loaded(0, 1), &process), (None, Why::Nowhere));
        }
    }
    let mut cluster = loaded(0, 2);
    cluster.node(1).own.bring = true;
    assert_eq!(decide(&mut cluster, &large(None)), (None, Why::Nowhere));
}

#[test]
fn a_guest_that_must_leave_takes_a_tight_node() {
    for why in [Why::Expel, Why::Oom] {
        let mut process = large(Some(why));
        process.rules.locked = true;
        assert_eq!(decide(&mut loaded(0, 2), &process), (Some(3), why));
    }
    let asked = large(Some(Why::Memory));
    assert_eq!(decide(&mut loaded(0, 2), &asked), (None, Why::Nowhere));
}

#[test]
fn a_starved_process_goes_to_the_most_memory() {
    let mut cluster = loaded(0, 3);
    change(&mut cluster, 3, |it| {
        (it.running, it.memory.free) = (500, 4 * GIB);
    });
    let mut process = ProcessView {
        pushed: Some(Why::Oom),
        ..process(1, 1)
    };
    process.rules.ordered = true;
    assert_eq!(decide(&mut cluster, &process), (Some(3), Why::Oom));
    process.rules.locked = true;
    assert_eq!(decide(&mut cluster, &process), (None, Why::Locked));
}

#[test]
fn the_quota_counts_on_both_nodes() {
    for (free, fits) in [(64 << 20, true), (16 << 20, false)] {
        let (mut cluster, quota) = (loaded(4, 1), limit(64 << 20, free));
        change(&mut cluster, 2, |it| it.quota = quota);
        assert_eq!(decide(&mut cluster, &process(1, 1)).0, fits.then_some(2));
        let offer = Offer {
            believed: 0,
            share: 100,
            resident: 10 << 20,
            ordered: true,
        };
        cluster.node(1).own.quota = quota;
        let expected = fits.then_some(()).ok_or(NoRoom::Memory);
        assert_eq!(cluster.node(1).accept(&offer), expected);
    }
}

#[test]
fn a_cpu_quota_makes_a_node_smaller() {
    let limited = |cpus| GuestQuota { cpus, memory: None }.processors(Processors::new(8, 1_000));
    assert_eq!(limited(None), Processors::new(8, 1_000));
    assert_eq!(limited(Some(200)), Processors::new(2, 1_000));
    assert_eq!(limited(Some(150)), Processors::new(2, 750));
    assert_eq!(limited(Some(u32::MAX)), Processors::new(8, 1_000));
}

fn guest(resident: u64) -> GuestLoad {
    GuestLoad {
        pid: 0,
        settled_ms: 0,
        resident,
        pushed: None,
        kept: false,
        outgrows: false,
    }
}

fn evicted(cluster: &mut Cluster, guests: &mut [GuestLoad; 2]) -> [Option<Why>; 2] {
    cluster.node(1).evict(guests);
    guests.map(|it| it.pushed)
}

#[test]
fn a_full_quota_evicts_guests() {
    let (mut cluster, mut guests) = (loaded(0, 0), [guest(GIB / 8), guest(GIB / 2)]);
    cluster.node(1).own.quota = limit(GIB, 0);
    assert_eq!(
        evicted(&mut cluster, &mut guests),
        [Some(Why::Memory), None]
    );
    assert_eq!(cluster.node(1).own.shortage(), 0);
}

#[test]
fn a_starved_node_evicts_the_largest_guest_that_can_leave() {
    let (mut cluster, mut guests) = (loaded(0, 0), [guest(GIB / 2), guest(GIB)]);
    cluster.node(1).own.status = Status::STAY;
    cluster.node(1).own.is_starved = true;
    assert_eq!(evicted(&mut cluster, &mut guests), [None, Some(Why::Oom)]);
    guests[1].kept = true;
    assert_eq!(evicted(&mut cluster, &mut guests), [Some(Why::Oom); 2]);
    assert_eq!(guests.map(|it| it.is_stuck()), [false, true]);
    cluster.node(1).own.is_starved = false;
    guests[0].outgrows = true;
    assert_eq!(evicted(&mut cluster, &mut guests), [Some(Why::Oom), None]);
}

#[test]
fn a_push_fails_only_after_a_recent_refusal_or_a_long_time() {
    let mut push = Push::new(Why::Oom, 0);
    push.refuse(1_000);
    assert!(push.is_refused(2_000) && !push.has_failed(2_000));
    assert!(!push.has_failed(6_000));
    push.refuse(6_000);
    assert!(push.has_failed(6_000));
    assert!(!push.has_failed(29_000) && push.has_failed(30_000));
}

#[test]
fn the_growing_process_leaves_first() {
    let mut cluster = loaded(0, 2);
    let (now, mut low) = (cluster.now + 250, sample(0));
    low.memory.free = GIB / 5;
    cluster.node(1).own.sample(now, &low);
    let mut jobs = [(GIB / 8, 0), (GIB, GIB / 8)].map(|(resident, growth)| {
        Candidate::new(ProcessView {
            resident,
            growth,
            cpu_us: 0,
            ..process(1, 1)
        })
    });
    cluster.node(1).choose(now, &mut jobs);
    assert_eq!(jobs.map(|it| it.decision.to.is_some()), [false, true]);
}

#[test]
fn threads_gain_only_the_processors_that_they_know_of() {
    for (cpus, to) in [(0, None), (4, Some(2))] {
        let mut cluster = loaded(4, 1);
        change(&mut cluster, 2, |it| {
            it.processors = Processors::new(4, STANDARD_SPEED)
        });
        let mut job = process(1, 1);
        job.usage = Rates {
            share: 4_000,
            threads: 4,
            ..job.usage
        };
        job.rules.cpus = cpus;
        assert_eq!(decide(&mut cluster, &job).0, to);
    }
}

#[test]
fn a_job_stays_on_its_node_and_returns_to_it() {
    let member = |at, pushed| ProcessView {
        rules: RulesView {
            reserved: Some(id(2)),
            ..RulesView::default()
        },
        pushed,
        ..process(1, at)
    };
    for (at, pushed, expected) in [
        (1, None, (Some(2), Why::Reserved)),
        (2, None, (None, Why::Reserved)),
        (2, Some(Why::Memory), (None, Why::Reserved)),
        (2, Some(Why::Expel), (Some(1), Why::Expel)),
    ] {
        let mut cluster = loaded(0, 1);
        change(&mut cluster, 2, |it| it.running = 900);
        assert_eq!(decide(&mut cluster, &member(at, pushed)), expected);
    }
    let mut cluster = loaded(0, 1);
    change(&mut cluster, 2, |it| it.status = Status::BLOCK);
    assert_eq!(decide(&mut cluster, &member(1, None)).0, None);
}

#[test]
fn allocations_exclude_each_other() {
    let mut cluster = loaded(0, 0);
    let node = cluster.node(1);
    node.own.processors = Processors::new(4, STANDARD_SPEED);
    let job = |cpus, bytes| Resources { cpus, bytes };
    for too_large in [job(5, 0), job(1, 4 * GIB), job(u32::MAX, u64::MAX)] {
        assert_eq!(
            node.allocate(too_large, true),
            Err(AllocationError::TooLarge)
        );
    }
    assert_eq!(
        node.allocate(job(1, 3 * GIB), true),
        Err(AllocationError::Full)
    );
    assert_eq!(node.allocate(job(2, 2 * GIB), true), Ok(()));
    for no_room in [job(3, 0), job(1, 2 * GIB)] {
        assert_eq!(node.allocate(no_room, true), Err(AllocationError::Full));
    }
    node.deallocate(job(2, 2 * GIB));
    node.own.quota.cpus = Some(200);
    assert_eq!(
        node.allocate(job(4, 0), true),
        Err(AllocationError::TooLarge)
    );
    node.own.status = Status::BLOCK;
    assert_eq!(
        node.allocate(job(1, 0), true),
        Err(AllocationError::Blocked)
    );
    assert_eq!(node.allocate(job(4, 0), false), Ok(()));
    assert_eq!(node.allocate(job(0, 1), false), Err(AllocationError::Full));
}
