// SPDX-License-Identifier: GPL-2.0-only
//! The requests that the daemon refuses.

use std::io::{Read, Write};

use crate::harness::{METRICS_PORT, Network, Node, PEER_PORT, Response, WEB_PORT};

const HOST: &str = "Host: localhost:1234";

fn redeem(node: &Node, token: &str) -> Response {
    node.tcp(WEB_PORT, "POST /v1/session", &[HOST], &format!(r#"{{"token": "{token}"}}"#))
}

fn new_token(node: &Node) -> String {
    let link = node.tool("openmosix", &["web"]);
    let prefix = format!("http://{}:{WEB_PORT}/#token=", node.address);
    link.trim().strip_prefix(&prefix).expect(&link).into()
}

/// Returns the header of a new session.
fn sign_in(node: &Node) -> String {
    let session = redeem(node, &new_token(node)).json();
    format!("Authorization: Bearer {}", session["session"]["secret"].as_str().unwrap())
}

#[test]
fn a_token_works_once_and_a_session_until_it_ends() {
    let node = Network::new().start(1);
    let token = new_token(&node);
    redeem(&node, &token).json();
    for wrong in [&token[..], "", "0123"] {
        assert!(redeem(&node, wrong).refusal(401).contains("openmosix web"));
    }
    let session = sign_in(&node);
    let ask = |line| node.tcp(WEB_PORT, line, &[HOST, &session], "");
    assert_eq!(ask("GET /v1/session").json()["session"]["uid"], mosix::user::myself());
    ask("POST /v1/link").refusal(403);
    let mut stream = node.connect(WEB_PORT);
    write!(stream, "GET /v1/events HTTP/1.0\r\n{HOST}\r\n{session}\r\n\r\n").unwrap();
    stream.peek(&mut [0]).unwrap();
    assert_eq!(ask("DELETE /v1/session").status, 204);
    node.migrated(1, "");
    assert_eq!(Response::read(stream).body.trim(), ": connected");
    ask("GET /v1/nodes").refusal(401);
}

#[test]
fn everything_but_the_page_and_metrics_needs_a_session() {
    let node = Network::new().start(1);
    node.tree.process(42, 0, "xz");
    let unredeemed = format!("Authorization: Bearer {}", new_token(&node));
    let queries = "session status nodes guests history events processes processes/42/why";
    let actions = "processes/42/lock processes/42/goto processes/42/checkpoint node/drain";
    let queries = queries.split(' ').map(|path| format!("GET /v1/{path}"));
    for line in queries.chain(actions.split(' ').map(|path| format!("POST /v1/{path}"))) {
        node.tcp(WEB_PORT, &line, &[HOST], "").refusal(401);
        node.tcp(WEB_PORT, &line, &[HOST, &unredeemed], "").refusal(401);
        node.tcp(METRICS_PORT, &line, &[HOST], "").refusal(404);
    }
    assert_eq!(node.tree.read("proc/42/lock"), "0\n");
    assert_eq!(node.tcp(WEB_PORT, "GET /metrics", &[HOST], "").status, 200);
    let page = node.tcp(WEB_PORT, "GET /", &[HOST], "");
    assert!(page.head.contains("content-security-policy: default-src 'none';"), "{}", page.head);
}

#[test]
fn foreign_hosts_and_origins_are_refused() {
    let node = Network::new().start(1);
    let session = sign_in(&node);
    let status = |headers: &[&str]| {
        node.tcp(WEB_PORT, "GET /v1/nodes", &[headers, &[&session]].concat(), "").status
    };
    for host in ["localhost", "LocalHost:8", "127.0.0.1:4680", "[::1]:80"] {
        assert_eq!(status(&[&format!("Host: {host}"), &format!("Origin: http://{host}")]), 200);
    }
    for host in ["", "a.example", "localhost.a.example", "a@localhost", "192.0.2.1", "0.0.0.0"] {
        assert_eq!(status(&[&format!("Host: {host}")]), 403, "{host}");
    }
    for origin in ["null", "http://a.example", "http://localhost:1235", "http://localhost"] {
        assert_eq!(status(&[HOST, &format!("Origin: {origin}")]), 403, "{origin}");
    }
    assert_eq!((status(&[]), status(&[HOST, "Host: a.example"])), (403, 403));
}

#[test]
fn oversized_requests_are_refused_without_being_read() {
    let node = Network::new().start(1);
    let long = format!("X-Long: {}", "x".repeat(100_000));
    assert_eq!(node.tcp(WEB_PORT, "GET /", &[HOST, &long], "").status, 431);
    let chunk = format!("Transfer-Encoding: chunked\r\n\r\n1001\r\n{}\r\n", "x".repeat(0x1001));
    for rest in ["Content-Length: 1000000000\r\n\r\n", &chunk] {
        let mut stream = node.connect(WEB_PORT);
        write!(stream, "POST /v1/session HTTP/1.1\r\n{HOST}\r\n{rest}").unwrap();
        Response::read(stream).refusal(413);
    }
}

#[test]
fn slow_clients_are_disconnected_and_delay_no_others() {
    let node = Network::new().start(1);
    let [mut head, mut body, idle] = [(); 3].map(|()| node.connect(WEB_PORT));
    write!(head, "GET / HTTP/1.1\r\nHo").unwrap();
    write!(body, "POST /v1/session HTTP/1.1\r\n{HOST}\r\nContent-Length: 9\r\n\r\n{{").unwrap();
    let idle_peer = node.connect(PEER_PORT);
    assert_eq!(node.tcp(WEB_PORT, "GET /", &[HOST], "").status, 200);
    Response::read(body).refusal(408);
    for mut stream in [head, idle, idle_peer] {
        stream.read_to_end(&mut Vec::new()).expect("the daemon closes the connection");
    }
}

#[test]
fn the_number_of_streams_is_limited() {
    let node = Network::new().start(1);
    let _streams: Vec<_> = (0..16).map(|_| node.follow("", &[])).collect();
    assert!(node.ask("GET /v1/events", "").refusal(429).contains("too many event streams"));
}

#[test]
fn idle_connections_do_not_lock_users_out() {
    let node = Network::new().start(1);
    let _idle: Vec<_> = (0..600).map(|_| node.connect(WEB_PORT)).collect();
    sign_in(&node);
}
