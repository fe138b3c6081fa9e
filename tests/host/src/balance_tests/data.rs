// SPDX-License-Identifier: GPL-2.0-only

//! Processes that read or write the files of another node.

use super::cluster::{Cluster, id, loaded, process};
use crate::{
    balance::{
        decision::{ProcessView, Why},
        view::Path,
    },
    wire::id::NodeId,
};

/// A process on node `at` that waits `percent` of its CPU time for the files of node `server`.
fn reader(at: usize, server: usize, percent: u64) -> ProcessView<'static> {
    let mut reader = process(1, at);
    reader.usage.data_node = Some(id(server));
    reader.usage.data_bytes = Path::ASSUMED.rate * percent / 100;
    reader
}

fn decide(cluster: &mut Cluster, process: &ProcessView<'_>) -> (Option<NodeId>, Why) {
    let now = cluster.now;
    let decision = cluster.node(1).choose_one(now, process);
    (decision.to, decision.why)
}

#[test]
fn a_heavy_reader_goes_to_its_data_although_it_is_alone() {
    for server in 2..=4 {
        let decided = decide(&mut loaded(1, 3), &reader(1, server, 300));
        assert_eq!(decided, (Some(id(server)), Why::Data));
    }
}

#[test]
fn a_light_reader_stays() {
    assert_eq!(decide(&mut loaded(1, 3), &reader(1, 2, 5)).0, None);
}

#[test]
fn a_reader_stays_with_its_data_even_if_its_deputy_is_busy() {
    let busy = |percent| ProcessView {
        loses: true,
        ..reader(2, 2, percent)
    };
    assert_eq!(decide(&mut loaded(0, 3), &busy(300)), (None, Why::Best));
    assert_eq!(
        decide(&mut loaded(0, 3), &busy(5)),
        (Some(id(1)), Why::Loss)
    );
}

#[test]
fn calls_for_home_outweigh_the_data() {
    let mut talker = reader(1, 2, 100);
    talker.usage.calls = 300 * 10_000 / Path::ASSUMED.round_trip_us;
    assert_eq!(decide(&mut loaded(1, 3), &talker).0, None);
}
