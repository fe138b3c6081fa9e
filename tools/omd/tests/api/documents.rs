// SPDX-License-Identifier: GPL-2.0-only
//! Queries, actions and metrics of one node.

use serde_json::{Value, json};

use crate::harness::{METRICS_PORT, Network, OMD, until};

#[test]
fn documents_are_those_of_the_tools() {
    let node = Network::new().start(1);
    node.tree.process(42, 0, "<b>\"x\"");
    node.tree.guest(99, 2, "1234 xz");
    let printed =
        |name, args: &[&str]| serde_json::from_str::<Value>(&node.tool(name, args)).unwrap();
    assert_eq!(node.get("/v1/nodes"), printed("mosctl", &["nodes", "--json"]));
    assert_eq!(node.get("/v1/guests"), printed("mosctl", &["guests", "--json"]));
    assert_eq!(node.get("/v1/status"), printed("openmosix", &["status", "--json"]));
    let why = node.get("/v1/processes/42/why");
    assert_eq!(why["why"], printed("mosctl", &["why", "42", "--json"])["why"]);
    assert_eq!(why["meanings"], json!({"best": "the current node has the lowest cost"}));
    let mut expected = printed("mps", &["-e", "--json"])["processes"].take();
    expected[0]["home"] = 1.into();
    until(|| node.get("/v1/processes")["processes"] == expected);
}

#[test]
fn actions_reach_the_kernel() {
    let node = Network::new().start(1);
    node.tree.process(42, 0, "xz");
    for (line, file, value) in [
        ("POST /v1/processes/42/lock", "42/lock", "1\n"),
        ("POST /v1/processes/42/unlock?home=1", "42/lock", "0\n"),
        ("POST /v1/node/drain", "hpc/admin/expel", "1\n"),
        ("POST /v1/node/resume", "hpc/admin/block", "0\n"),
    ] {
        node.tree.write(&format!("proc/{file}"), "7\n");
        node.ask(line, "").json();
        assert_eq!(node.tree.read(&format!("proc/{file}")), value, "{line}");
    }
}

#[test]
fn targets_are_understood_as_people_write_them() {
    let node = Network::new().start(1);
    node.tree.process(42, 0, "xz");
    let goto = |body: &str| node.ask("POST /v1/processes/42/goto", body);
    for (target, place, request) in [
        ("2", "2", "2\n"),
        ("\" 2\"", "2", "2\n"),
        ("\"BETA \"", "2", "2\n"),
        ("\"Home\"", "0", "home\n"),
        ("\"alpha\"", "0", "home\n"),
    ] {
        node.tree.write("proc/42/where", place);
        node.tree.write("proc/42/goto", "0\n");
        goto(&format!("\u{feff}{{\"target\": {target}}}\r\n")).json();
        assert_eq!(node.tree.read("proc/42/goto"), request, "{target}");
    }
    node.tree.write("proc/42/goto", "0\n");
    for target in ["\"chkexit\"", "\"--help\"", "\"2 -n\"", "70000", "-1", "null", "[2]"] {
        let message = goto(&format!("{{\"target\": {target}}}")).refusal(400);
        assert!(message.contains("is not home, balance, or the number or name"), "{message}");
    }
    assert!(goto("target=2").refusal(400).starts_with("expected JSON such as"));
    assert_eq!(goto(r#"{"target": 3}"#).refusal(503), "node 3 is unreachable");
    assert_eq!(node.ask("POST /v1/processes/43/lock", "").refusal(404), "no such process: 43");
    assert!(node.ask("POST /v1/processes/x/lock", "").refusal(400).contains("not a process id"));
    assert!(node.ask("POST /v1/node/drain?nod=2", "").refusal(400).contains("unknown field"));
    node.ask("POST /v1/processes/42/kill", "").refusal(404);
    node.ask("GET /v1/processes/42/lock", "").refusal(405);
    assert_eq!(node.tree.read("proc/42/goto"), "0\n");
}

#[test]
fn a_client_can_poll_for_the_outcome_of_a_slow_action() {
    let node = Network::new().start(1);
    node.tree.process(42, 0, "xz");
    let accepted = node.ask("POST /v1/processes/42/goto?wait_ms=0", r#"{"target": 2}"#);
    assert_eq!((accepted.status, &accepted.body[..]), (202, r#"{"version":1,"action":{"id":1}}"#));
    node.tree.wait_for("proc/42/goto", "2\n");
    assert_eq!(node.ask("GET /v1/actions/1", "").status, 202);
    node.tree.write("proc/42/migration", "from: 0\nto: 2\nresult: failed\nreason: link lost\n");
    until(|| node.ask("GET /v1/actions/1", "").status != 202);
    let message = node.ask("GET /v1/actions/1", "").refusal(409);
    assert_eq!(message, "process 42 did not move to node 2: link lost");
    node.ask("GET /v1/actions/2", "").refusal(404);
}

#[test]
fn history_starts_with_the_daemon() {
    let node = Network::new().start(1);
    let latest = |query: &str, field: &str| {
        let history = node.get(&format!("/v1/history{query}"));
        history["history"][field].as_array().unwrap().last().unwrap().as_f64()
    };
    // The loads are 150 and 300 on four standard processors, and 1 GiB is in use on each node.
    until(|| latest("", "running") == Some(18.0));
    assert_eq!(latest("?node=2&range=day", "running"), Some(12.0));
    assert!((latest("?node=1", "memory").unwrap() / f64::from(1 << 30) - 1.0).abs() < 1e-6);
    assert_eq!(latest("?node=3", "running"), None);
    node.ask("GET /v1/history?range=year", "").refusal(400);
}

#[test]
fn names_stay_text_in_metric_labels() {
    let node = Network::new().start(1);
    node.tree.write("proc/hpc/nodes/2/name", "a\"} 1\nb\\");
    node.tree.guest(99, 2, "1234 \",x=\"\\");
    node.migrated(1, "");
    node.report("missed count=7");
    node.migrated(9, "link lost");
    let scrape = || node.tcp(METRICS_PORT, "GET /metrics", &["Host: any.example"], "").body;
    until(|| scrape().contains("openmosix_migrations_total{result=\"failed\"} 1\n"));
    let text = scrape();
    for line in [
        r#"openmosix_node_load{node="2",name="a\"} 1\nb\\"} 300"#,
        r#"openmosix_node_up{node="3",name="gamma"} 0"#,
        r#"openmosix_guests{home="2",command="\",x=\"\\"} 1"#,
        r#"openmosix_migrations_total{result="ok"} 1"#,
        "openmosix_migration_freeze_seconds_count 1",
        "openmosix_events_missed_total 7",
    ] {
        assert!(text.lines().any(|it| it == line), "{line} in {text}");
    }
}

#[test]
fn a_second_daemon_and_a_used_port_are_refused() {
    let network = Network::new();
    let node = network.start(1);
    assert_eq!(node.tree.run(OMD, &[]).failure(1), "omd: omd is already running\n");
    node.get("/v1/nodes");
    let used = format!("{}:{METRICS_PORT}", node.address);
    let message = network.tree(2).run(OMD, &["--listen", &used]).failure(1);
    assert_eq!(message, format!("omd: --listen {used}: Address already in use\n"));
}
