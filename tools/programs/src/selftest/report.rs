// SPDX-License-Identifier: GPL-2.0-only
//! The results of the self-test, and their text. They contain no addresses, paths or user names.

use std::fmt;

use mosix::migration::Move;
use mosix::overview::Warning;
use serde::{Deserialize, Serialize};

use super::Verdict;
use super::processor::Processor;
use crate::output::{bytes, duration, printable};

/// The results for all nodes.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The version of this program.
    pub tool: &'static str,
    /// The versions of openMosix, its protocol and Linux on this node.
    pub kernel: String,
    pub home: Machine,
    pub peers: Vec<Peer>,
}

/// A node and its processor.
#[derive(Debug, Default, Serialize)]
pub struct Machine {
    pub id: u16,
    pub name: Option<String>,
    pub processor: Processor,
}

/// The results for one other node.
#[derive(Debug, Serialize)]
pub struct Peer {
    #[serde(flatten)]
    pub machine: Machine,
    pub result: Outcome,
    /// The reasons for which the node could not be tested.
    pub obstacles: Vec<Warning>,
    pub round_trip: Option<RoundTrip>,
    /// The migration to the node.
    pub outbound: Option<Transfer>,
    /// The migration back home.
    pub inbound: Option<Transfer>,
    pub checks: Vec<Check>,
}

/// The overall result for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Passed,
    Failed,
    /// The node is down, or has refused the probe.
    Untested,
}

/// The duration of a forwarded system call.
#[derive(Debug, Serialize, Deserialize)]
pub struct RoundTrip {
    pub min_us: u64,
    pub median_us: u64,
    pub max_us: u64,
}

/// The figures of a migration.
#[derive(Debug, Serialize, Deserialize)]
pub struct Transfer {
    bytes: u64,
    copy_us: u64,
    freeze_us: u64,
    bytes_per_second: Option<u64>,
}

impl From<&Move> for Transfer {
    fn from(&Move { bytes, copy_us, freeze_us, .. }: &Move) -> Self {
        let bytes_per_second = bytes.saturating_mul(1_000_000).checked_div(copy_us);
        Self { bytes, copy_us, freeze_us, bytes_per_second }
    }
}

/// The result of one check.
#[derive(Debug, Serialize, Deserialize)]
pub struct Check {
    pub name: String,
    pub passed: bool,
    /// The extent of the check, or the fault.
    pub detail: String,
}

impl Check {
    pub fn new(name: &str, verdict: Verdict) -> Self {
        Self { name: name.into(), passed: verdict.is_ok(), detail: verdict.unwrap_or_else(|it| it) }
    }
}

impl Peer {
    pub fn new(machine: Machine) -> Self {
        Self {
            machine,
            result: Outcome::Untested,
            obstacles: Vec::new(),
            round_trip: None,
            outbound: None,
            inbound: None,
            checks: Vec::new(),
        }
    }

    /// Records a result. Of the results of one check it keeps the first failure, or else the first.
    pub fn record(&mut self, check: Check) {
        match self.checks.iter_mut().find(|it| it.name == check.name) {
            Some(earlier) if earlier.passed && !check.passed => *earlier = check,
            Some(_) => (),
            None => self.checks.push(check),
        }
    }

    fn lines(&self) -> Vec<String> {
        let result = match self.result {
            Outcome::Passed => "passed",
            Outcome::Failed => "FAILED",
            Outcome::Untested => "not tested",
        };
        let mut lines = self.machine.lines(result);
        if let Some(RoundTrip { min_us, median_us, max_us }) = self.round_trip {
            let [min, median, max] = [min_us, median_us, max_us].map(duration);
            lines.push(row("round trip", format!("{median} ({min} to {max})")));
        }
        for (label, transfer) in [("link out", &self.outbound), ("link back", &self.inbound)] {
            lines.extend(transfer.iter().map(|it| row(label, it)));
        }
        for Check { name, passed, detail } in &self.checks {
            lines.push(row(name, format!("{}  {detail}", if *passed { "ok" } else { "FAILED" })));
        }
        for Warning { what, cure } in &self.obstacles {
            lines.extend([row("reason", what), row("remedy", cure)]);
        }
        lines
    }
}

impl Machine {
    fn lines(&self, role: &str) -> Vec<String> {
        let name = self.name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
        vec![format!("node {}{name}: {role}", self.id), row("processor", &self.processor)]
    }
}

fn row(label: &str, value: impl fmt::Display) -> String {
    format!("  {label:<12}{value}")
}

impl Report {
    fn count(&self, outcome: Outcome) -> usize {
        self.peers.iter().filter(|peer| peer.result == outcome).count()
    }

    /// Returns why the self-test as a whole has not passed.
    pub fn failure(&self) -> Option<&'static str> {
        if self.count(Outcome::Failed) > 0 {
            Some("the self-test failed; please include its output in a bug report")
        } else if self.peers.is_empty() {
            Some("the cluster has no other node to test")
        } else {
            (self.count(Outcome::Passed) == 0).then_some("no node could be tested")
        }
    }
}

impl fmt::Display for Transfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.bytes_per_second.map_or("unknown rate".into(), |it| bytes(it) + "/s");
        let (copy, freeze) = (duration(self.copy_us), duration(self.freeze_us));
        write!(f, "{rate} ({} in {copy}, freeze time {freeze})", bytes(self.bytes))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = vec![format!("openmosix selftest {}; kernel: {}", self.tool, self.kernel)];
        lines.extend(self.home.lines("home"));
        lines.extend(self.peers.iter().flat_map(Peer::lines));
        let [passed, failed, untested] =
            [Outcome::Passed, Outcome::Failed, Outcome::Untested].map(|it| self.count(it));
        lines.push(format!("nodes: {passed} passed, {failed} failed, {untested} not tested"));
        // Names and processor models come from other nodes.
        lines.iter().try_for_each(|line| writeln!(f, "{}", printable(line.trim_end())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_needs_a_passed_node_and_no_failed_one() {
        let passes = |outcomes: &[Outcome]| {
            let peer = |&result| Peer { result, ..Peer::new(Machine::default()) };
            let peers = outcomes.iter().map(peer).collect();
            let home = Machine::default();
            Report { tool: "", kernel: String::new(), home, peers }.failure().is_none()
        };
        assert!(passes(&[Outcome::Passed, Outcome::Untested]));
        assert!(!passes(&[Outcome::Passed, Outcome::Failed]));
        assert!(!passes(&[Outcome::Untested]));
        assert!(!passes(&[]));
    }
}
