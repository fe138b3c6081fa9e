// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix selftest`: migrates a probe to each peer and back, and reports what survived.
//!
//! The probe is this program, started again with `--probe`. It sends its findings to the tool as
//! lines of JSON, so that a probe that crashes or hangs still leaves a report.

mod clocks;
mod memory;
mod probe;
mod processor;
mod refusal;
mod report;
mod spinner;
mod supervisor;

use std::process::Command;
use std::time::Duration;

use clap_complete::ArgValueCandidates;
use mosix::node::Node;
use mosix::overview::Warning;
use mosix::{Error, Result, System};

use crate::output::Json;
use crate::{cli, complete};
use processor::{Model, Processor};
use report::{Machine, Outcome, Peer, Report};

/// The command line of `openmosix selftest`.
#[derive(clap::Args, Debug)]
pub struct SelftestOptions {
    /// Number or name of a node to test [default: all other nodes]
    #[arg(value_name = "NODE", value_parser = cli::node,
          add = ArgValueCandidates::new(complete::nodes))]
    nodes: Vec<u16>,

    /// Kill a probe that has not finished after SECONDS, and count it as failed
    #[arg(short, long, value_name = "SECONDS", value_parser = cli::seconds, default_value = "60")]
    timeout: Duration,

    /// Run as the probe for this node
    #[arg(long, value_name = "NODE", hide = true, conflicts_with = "nodes")]
    probe: Option<u16>,

    #[command(flatten)]
    json: Json,
}

impl SelftestOptions {
    /// Tests the selected nodes one after the other, and prints the report.
    pub fn run(self, system: &System) -> Result<()> {
        system.require_openmosix().map_err(|error| system.explain_kernel(error))?;
        let home = system.me()?.ok_or(Error::Off)?;
        // The tool is the reference for home's clocks, and the balancer must not move the probe.
        system.lock_myself_at_home()?;
        if let Some(node) = self.probe {
            return probe::run(system, node);
        }
        let peers = self.select(system, home)?;
        let mut home = describe(system, &system.node(home)?);
        home.processor.model = Some(Model::current());
        let report = Report {
            tool: env!("CARGO_PKG_VERSION"),
            kernel: system.version()?,
            home,
            peers: peers.iter().map(|node| self.test(system, node)).collect(),
        };
        self.json.print("selftest", &report, || report.to_string())?;
        report.failure().map_or(Ok(()), |text| Err(Error::Me(text.into())))
    }

    fn select(&self, system: &System, home: u16) -> Result<Vec<Node>> {
        if self.nodes.contains(&home) {
            return Err(Error::Usage(format!("node {home} is this node; name another one")));
        }
        let mut nodes = system.nodes()?;
        if let Some(id) = self.nodes.iter().find(|id| nodes.iter().all(|node| node.id != **id)) {
            return Err(Error::NoNode(*id));
        }
        nodes.retain(|it| it.id != home && (self.nodes.is_empty() || self.nodes.contains(&it.id)));
        Ok(nodes)
    }

    fn test(&self, system: &System, node: &Node) -> Peer {
        let mut peer = Peer::new(describe(system, node));
        if !node.up {
            let (what, cure) = match node.asleep {
                true => ("the node is asleep", "wake the machine"),
                false => (
                    "the node is unreachable",
                    "check that the machine is up and that openMosix is running on it",
                ),
            };
            peer.obstacles.push(Warning { what: what.into(), cure: cure.into() });
            return peer;
        }
        // Unlike the program's path, this link survives an upgrade of the package.
        let mut command = Command::new("/proc/self/exe");
        command.args(["selftest", "--probe", &node.id.to_string()]);
        supervisor::supervise(command, self.timeout, &mut peer);
        if peer.result == Outcome::Untested {
            peer.obstacles.extend(refusal::incompatibilities(system, node));
        }
        peer
    }
}

/// Returns what this node knows about `node` without running there.
fn describe(system: &System, node: &Node) -> Machine {
    let level = processor::level(&processor::features(system, node.id));
    let processor = Processor { model: None, count: node.cpus, level };
    Machine { id: node.id, name: node.name.clone(), processor }
}

/// The result of one check: what it covered, or what it found to be wrong.
type Verdict = std::result::Result<String, String>;

/// Returns word `index` of the pseudo-random pattern `seed`.
const fn pattern(seed: u64, index: usize) -> u64 {
    let word = (index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(seed);
    let word = (word ^ (word >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word ^ (word >> 29)
}
