// SPDX-License-Identifier: GPL-2.0-only
//! Requests between daemons.

use std::io::{Read, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::harness::{Network, Node, PEER_PORT, until};

/// Returns the home node and the id of every listed process, and the missing nodes.
fn listed(node: &Node) -> (Value, Value) {
    let mut document = node.get("/v1/processes?wait_ms=300");
    let processes = document["processes"].as_array().unwrap().iter();
    (processes.map(|it| json!([it["home"], it["pid"]])).collect(), document["missing"].take())
}

fn pair() -> (Node, Node) {
    let network = Network::new();
    let (alpha, beta) = (network.start(1), network.start(2));
    alpha.tree.process(41, 0, "xz");
    beta.tree.process(42, 0, "make");
    (alpha, beta)
}

fn complaint(node: &Node) -> String {
    listed(node).1[0]["reason"].as_str().unwrap_or_default().into()
}

#[test]
fn any_node_lists_the_whole_cluster_and_guests_only_once() {
    let (alpha, beta) = pair();
    beta.tree.process(77, 0, "xz");
    beta.tree.write("proc/77/cantmove", "guest\n");
    until(|| listed(&alpha) == (json!([[1, 41], [2, 42]]), json!([])));
    until(|| listed(&beta) == (json!([[2, 42], [1, 41]]), json!([])));
}

#[test]
fn root_controls_other_nodes_but_not_their_privileged_processes() {
    let (alpha, beta) = pair();
    alpha.ask("POST /v1/node/drain?id=2", "").json();
    assert_eq!([&alpha, &beta].map(|it| it.tree.read("proc/hpc/admin/expel")), ["0\n", "1\n"]);
    let lock = || alpha.ask("POST /v1/processes/42/lock?home=2", "");
    if mosix::user::myself() == 0 {
        assert!(lock().refusal(403).contains("is privileged"));
        alpha.get("/v1/processes/42/why?home=2");
        beta.tree.write("proc/hpc/admin/root", "1\n");
    }
    lock().json();
    assert_eq!(beta.tree.read("proc/42/lock"), "1\n");
    assert_eq!(
        alpha.ask("POST /v1/processes/9/lock?home=2", "").refusal(404),
        "no such process: 9"
    );
    assert_eq!(alpha.ask("POST /v1/node/drain?id=3", "").refusal(503), "node 3 is unreachable");
}

#[test]
fn only_holders_of_the_key_are_served_also_during_a_key_change() {
    let (alpha, beta) = pair();
    let old = beta.tree.read("etc/openmosix/key");
    beta.tree.write_mode("etc/openmosix/key", "the next key of this cluster", 0o600);
    until(|| complaint(&alpha).contains("the same key"));
    alpha.ask("POST /v1/node/drain?id=2", "").refusal(502);
    assert_eq!(beta.tree.read("proc/hpc/admin/expel"), "0\n");

    beta.tree.write_mode("etc/openmosix/oldkey", &old, 0o600);
    beta.tree.write("etc/openmosix/openmosix.conf", "oldkey = /etc/openmosix/oldkey\n");
    until(|| listed(&alpha).1 == json!([]) && listed(&beta).1 == json!([]));

    beta.tree.write("etc/openmosix/openmosix.conf", "a typing error\n");
    alpha.get("/v1/processes/42/why?home=2");

    beta.tree.write("proc/hpc/admin/config", "me 2\nnode 1 192.0.2.1 2\nclosed\n");
    until(|| complaint(&alpha).contains("refused the connection"));
}

#[test]
fn a_stranger_gets_no_byte() {
    let node = Network::new().start(1);
    for hello in [&b"GET /v1/processes HTTP/1.0\r\n\r\n"[..], &[&[0, 48][..], &[7; 48]].concat()] {
        let (mut stream, mut answer) = (node.connect(PEER_PORT), Vec::new());
        stream.write_all(hello).unwrap();
        let _ = stream.read_to_end(&mut answer);
        assert_eq!(answer, b"");
    }
}

#[test]
fn a_silent_node_is_reported_and_the_rest_is_served() {
    let network = Network::new();
    let alpha = network.start(1);
    alpha.tree.process(41, 0, "xz");
    let silent = TcpListener::bind((network.address(2), PEER_PORT)).unwrap();
    // The list arrives while the request to the silent node is still outstanding.
    until(|| listed(&alpha) == (json!([[1, 41]]), json!([{"node": 2, "reason": null}])));
    until(|| complaint(&alpha).contains("does not answer"));
    drop(silent);
    until(|| complaint(&alpha).contains("omd is not running on node 2"));
    let beta = network.start(2);
    beta.tree.process(42, 0, "make");
    until(|| listed(&alpha) == (json!([[1, 41], [2, 42]]), json!([])));
}

#[test]
fn a_command_line_that_cannot_be_read_delays_no_list() {
    let (alpha, _beta) = pair();
    alpha.tree.process(43, 0, "away");
    alpha.tree.write("proc/43/where", "2\n");
    alpha.tree.remove("proc/43/cmdline");
    let file = alpha.tree.root().join("proc/43/cmdline");
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let args = || {
        let list = alpha.get("/v1/processes");
        json!([list["processes"][0]["args"][0], list["processes"][1]["args"]])
    };
    until(|| args() == json!(["/usr/bin/xz", []]));
    std::fs::write(file, "late\0").unwrap();
    until(|| args() == json!(["/usr/bin/xz", ["late"]]));
}

#[test]
fn a_client_can_accept_a_recent_list() {
    let network = Network::new();
    let alpha = network.start(1);
    let count = |query| {
        let list = alpha.get(&format!("/v1/processes?wait_ms=10000{query}"));
        list["processes"].as_array().unwrap().len()
    };
    assert_eq!(count("&max_age_ms=15000"), 0);
    alpha.tree.process(41, 0, "xz");
    assert_eq!((count("&max_age_ms=15000"), count("")), (0, 1));
}
