// SPDX-License-Identifier: GPL-2.0-only

//! Shares of a full node, slow processors, and turns on a link.

use super::cluster::{Cluster, GIB, candidates, id, loaded, process};
use crate::{
    balance::{
        decision::Why,
        fair::HeavyHomes,
        load::{Processors, metric::STANDARD_SPEED},
        vector::Vector,
    },
    wire::gossip::HomeRecord,
};

fn processors(count: u16) -> Processors {
    Processors::new(count, STANDARD_SPEED)
}

/// Makes node 2 a server with `cpus` processors.
fn server(cluster: &mut Cluster, cpus: u16, change: impl Fn(&mut Vector)) {
    cluster.tell(1, 2, |it| {
        it.edition.version += 1;
        it.processors = processors(cpus);
        (it.memory.free, it.memory.total) = (500 * GIB, 512 * GIB);
        change(it);
    });
}

/// Returns how many of the `count` processes of node 1 leave in one period.
fn leaving(cluster: &mut Cluster, count: u32) -> usize {
    let now = cluster.now;
    cluster.node(1).choose(now, &mut candidates(count, 1))
}

#[test]
fn the_weights_of_all_homes_are_equal() {
    for running in [[100, 2, 0], [100, 8, 4], [3, 3, 3], [40, 13, 7]] {
        let mut cluster = loaded(0, 3);
        let node = cluster.node(1);
        node.own.processors = processors(2);
        let homes: Vec<_> = (2..).map(id).zip(running).collect();
        node.share_out(&homes);
        let busy = homes.iter().filter(|(_, running)| *running > 0);
        let least = f64::from(busy.clone().map(|it| it.1).min().unwrap());
        for (home, running) in busy {
            let nice = node.view.get(*home).unwrap().nice;
            let weight = f64::from(*running) / 1.25_f64.powi(nice.into());
            assert!(
                (0.88..1.13).contains(&(weight / least)),
                "{homes:?}: {weight}"
            );
        }
        assert_eq!(node.own.vector().homes.0[0].running, running[0] as u16);
    }
}

#[test]
fn the_only_home_keeps_its_nice_values() {
    let mut cluster = loaded(0, 2);
    let node = cluster.node(1);
    node.share_out(&[(id(2), 100), (id(3), 1)]);
    assert!(node.view.get(id(2)).unwrap().nice > 0);
    node.share_out(&[(id(2), 100)]);
    assert_eq!(node.view.get(id(2)).unwrap().nice, 0);
}

#[test]
fn a_home_takes_its_share_of_a_server_that_another_one_has_filled() {
    for (heavy, expected) in [(9, 3..=7), (1, 0..=0)] {
        let mut cluster = loaded(8, 1);
        server(&mut cluster, 8, |it| {
            (it.running, it.running_guests) = (10_000, 10_000);
            it.homes = HeavyHomes::NONE;
            it.homes.0[0] = HomeRecord {
                node: heavy,
                running: 100,
            };
        });
        let count = leaving(&mut cluster, 8);
        assert!(expected.contains(&count), "home {heavy}: {count}");
    }
}

#[test]
fn a_laptop_prefers_an_idle_server_to_its_slow_processors() {
    for (slow, jobs, leaves) in [(0, 12, false), (10, 2, false), (10, 3, true), (12, 1, true)] {
        let mut cluster = loaded(jobs, 1);
        cluster.node(1).own.processors = processors(12).with_slow(slow);
        server(&mut cluster, 64, |_| ());
        assert_eq!(
            leaving(&mut cluster, jobs) > 0,
            leaves,
            "{jobs} jobs, {slow} slow"
        );
    }
}

#[test]
fn a_job_does_not_return_to_a_slow_processor() {
    let mut cluster = loaded(10, 1);
    cluster.node(1).own.processors = processors(12).with_slow(10);
    server(&mut cluster, 64, |it| it.running = 100);
    let now = cluster.now;
    assert_eq!(cluster.node(1).choose_one(now, &process(1, 2)).to, None);
}

#[test]
fn large_transfers_take_turns() {
    let mut cluster = loaded(16, 1);
    server(&mut cluster, 64, |_| ());
    let mut jobs = candidates(16, 1);
    for job in &mut jobs {
        (job.process.resident, job.process.expected_us) = (4 * GIB, 100_000_000_000);
    }
    let now = cluster.now;
    assert_eq!(cluster.node(1).choose(now, &mut jobs), 1);
    let first = jobs.remove(jobs.iter().position(|it| it.decision.to.is_some()).unwrap());
    let offer = cluster.node(1).offer(now, &first.process, id(2));
    assert_eq!(cluster.node(1).choose(now + 2_000, &mut jobs), 0);
    assert!(jobs.iter().all(|it| it.decision.why == Why::Later));
    cluster.node(1).moved(id(1), id(2), &offer);
    assert_eq!(cluster.node(1).choose(now + 3_000, &mut jobs), 1);
}
