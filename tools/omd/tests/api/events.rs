// SPDX-License-Identifier: GPL-2.0-only
//! Server-sent events.

use serde_json::json;

use crate::harness::Network;

#[test]
fn a_stream_starts_now_or_with_a_backlog_or_where_it_broke() {
    let node = Network::new().start(1);
    let mut first = node.follow("", &[]);
    node.migrated(1, "mlock");
    node.report("a line of a later kernel");
    node.report("node seq=2 time_ms=5 node=2 state=down reason=link lost");
    let event = first.next();
    assert_eq!((&event["source"], &event["comm"]), (&json!(1), &json!("a\nb")));
    assert_eq!(event["stay"], "it has locked memory (mlock)");
    let mut resumed = node.follow("", &[&format!("Last-Event-ID: {}", first.id)]);
    let down = json!({"type": "node", "source": 1, "seq": 2, "time_ms": 5, "node": 2,
        "state": "down", "reason": "link lost"});
    assert_eq!((first.next(), resumed.next()), (down.clone(), down.clone()));
    assert_eq!(node.follow("?backlog=1", &[]).next(), down);
    let mut late = node.follow("", &[]);
    node.migrated(3, "");
    assert_eq!(late.next()["seq"], 3);
}

#[test]
fn a_slow_client_learns_how_many_events_it_missed() {
    const EVENTS: u64 = 30_000;
    let node = Network::new().start(1);
    let mut stream = node.follow("", &[]);
    (1..=EVENTS).for_each(|seq| node.migrated(seq, ""));
    let (mut accounted, mut missed) = (0, 0);
    while accounted < EVENTS {
        let event = stream.next();
        missed += event["count"].as_u64().unwrap_or(0);
        accounted += event["count"].as_u64().unwrap_or(1);
        assert!(event["type"] == "missed" || event["seq"] == accounted, "{event}");
    }
    assert!(missed > 0 && accounted == EVENTS);
}

#[test]
fn migrations_of_other_nodes_arrive_once() {
    let network = Network::new();
    let alpha = network.start(1);
    let mut stream = alpha.follow("", &[]);
    // This daemon starts later than the stream.
    let beta = network.start(2);
    beta.migrated(1, "");
    beta.report(&format!("node seq=2 time_ms={} node=1 state=up reason=", u64::MAX));
    let mut at_beta = beta.follow("?backlog=9", &[]);
    assert_eq!([at_beta.next()["seq"].take(), at_beta.next()["seq"].take()], [1, 2]);
    (3..=1001).for_each(|seq| beta.migrated(seq, ""));
    for seq in [1].into_iter().chain(3..=1001) {
        let event = stream.next();
        assert_eq!((&event["source"], &event["seq"]), (&json!(2), &json!(seq)));
    }
    let header = format!("Last-Event-ID: {}", stream.id);
    drop(stream);
    beta.migrated(1002, "");
    while at_beta.next()["seq"] != 1002 {}
    let mut resumed = alpha.follow("", &[&header]);
    while resumed.next()["seq"] != 1002 {}
}

#[test]
fn a_slow_handshake_loses_no_event() {
    let network = Network::new();
    let (alpha, beta) = (network.start(1), network.start(2));
    let mut stream = beta.daemon.while_stopped(|| {
        let stream = alpha.follow("", &[]);
        beta.migrated(1, "");
        assert_eq!(alpha.get("/v1/processes?wait_ms=500")["missing"][0]["node"], 2);
        stream
    });
    beta.migrated(2, "");
    assert_eq!(stream.next()["seq"], 1);
}
