// SPDX-License-Identifier: GPL-2.0-only
//! The processors and memory of a job, and the choice of a node for it: `/proc/PID/resources`.
//!
//! The kernel decides whether a node has room. The figures in `/proc/hpc/nodes` only order the
//! attempts and explain a refusal.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use pure::balance::load::metric;

use crate::error::{Error, Result};
use crate::node::{Node, Status};
use crate::nodes::Nodes;
use crate::process::{Mask, Process};
use crate::size;
use crate::system::System;

/// The largest number of processors that a job can declare.
pub const MAX_CPUS: u32 = 1024;

/// The time between two rounds of attempts.
const RETRY: Duration = Duration::from_secs(1);

/// The speed of the processor on which one process makes a load of 100.
const STANDARD_SPEED: u64 = metric::STANDARD_SPEED as u64;

/// What a job has declared. A field that is 0 is not declared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// The number of processors.
    pub cpus: u32,
    /// The memory in bytes.
    pub memory: u64,
}

impl Resources {
    /// Returns whether anything is declared.
    pub fn is_declared(self) -> bool {
        self != Self::default()
    }

    /// Returns whether a reservation of `self` is at least as large as one of `other`.
    pub fn covers(self, other: Self) -> bool {
        self.cpus.max(1) >= other.cpus && self.memory >= other.memory
    }

    /// Returns the totals of a node that is up.
    fn of(node: &Node) -> Option<Self> {
        Some(Self { cpus: node.cpus?, memory: node.tmem? })
    }
}

impl fmt::Display for Resources {
    /// Describes the reservation, which has at least one processor.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cpus {
            0 | 1 => f.write_str("1 processor")?,
            cpus => write!(f, "{cpus} processors")?,
        }
        match self.memory {
            0 => Ok(()),
            memory => write!(f, " and {} of memory", size::format(memory)),
        }
    }
}

/// The nodes on which a job may start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Candidates {
    /// The home node, and the nodes that a mask allows.
    Allowed(Mask),
    /// Exactly these nodes.
    Named(Nodes),
}

/// The result of trying each candidate once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// This node has accepted the job.
    Reserved(u16),
    /// A node may accept the job later. The text names the request and the obstacles.
    Busy(String),
    /// No candidate can ever hold the job. The text gives the cause and the remedy.
    Impossible(String),
}

/// The reason why a node has not accepted a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    TooSmall,
    Incompatible,
    Down,
    Asleep,
    Full,
    Closed,
    Unreachable,
}

impl Refusal {
    /// Interprets the error of a write with a node number.
    fn from_error(error: &io::Error) -> Option<Self> {
        Some(match Errno::from_raw(error.raw_os_error()?) {
            Errno::ENOSPC => Self::TooSmall,
            Errno::ENOEXEC => Self::Incompatible,
            Errno::EAGAIN => Self::Full,
            Errno::EACCES => Self::Closed,
            Errno::EHOSTUNREACH | Errno::ETIMEDOUT | Errno::EINTR => Self::Unreachable,
            _ => return None,
        })
    }
}

/// The job of a process.
#[derive(Clone, Debug)]
pub struct Job<'a> {
    system: &'a System,
    path: PathBuf,
}

impl System {
    /// Returns the job of the calling process.
    pub fn own_job(&self) -> Job<'_> {
        Job { system: self, path: self.path("proc/self/resources") }
    }
}

impl<'a> Process<'a> {
    /// Returns the job of the process.
    pub fn job(&self) -> Job<'a> {
        Job { system: self.system(), path: self.path("resources") }
    }
}

impl Job<'_> {
    /// Returns the declaration, and the node on which it is reserved. On a kernel without the
    /// file, nothing is declared.
    pub fn read(&self) -> Result<(Resources, Option<u16>)> {
        let text = match fs::read_to_string(&self.path).map_err(|error| self.explain(error)) {
            Err(Error::Missing(_) | Error::NoKernel) => return Ok((Resources::default(), None)),
            other => other?,
        };
        let mut words = text.split_whitespace();
        let mut parse = || {
            let (cpus, memory) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
            let node: u16 = words.next()?.parse().ok()?;
            Some((Resources { cpus, memory }, (node != 0).then_some(node)))
        };
        parse().ok_or_else(|| Error::format(&self.path, "expected processors, bytes and a node"))
    }

    /// Makes the process a new job that sees `resources`, without a reservation.
    pub fn declare(&self, Resources { cpus, memory }: Resources) -> Result<()> {
        self.write(&format!("{cpus} {memory}\n"))?.map_err(|error| self.explain(error))
    }

    /// Makes the process a new job, with `resources` reserved on the best candidate that has room
    /// now. Nothing changes unless the outcome is [`Outcome::Reserved`].
    pub fn try_reserve(&self, resources: Resources, candidates: &Candidates) -> Result<Outcome> {
        Search::new(resources, candidates).round(self.system, |id| self.reserve_on(resources, id))
    }

    /// Like [`Self::try_reserve`], but waits for room, and returns the node. `announce` gets one
    /// message when the wait begins. The wait fails as soon as `gives_up` returns true.
    pub fn reserve(
        &self,
        resources: Resources,
        candidates: &Candidates,
        announce: impl FnOnce(&str),
        gives_up: impl Fn() -> bool,
    ) -> Result<u16> {
        let attempt = |id| self.reserve_on(resources, id);
        let pause = || {
            thread::sleep(RETRY);
            !gives_up()
        };
        Search::new(resources, candidates).wait(self.system, attempt, announce, pause)
    }

    fn reserve_on(&self, resources: Resources, id: u16) -> Result<Option<Refusal>> {
        match self.write(&format!("{} {} {id}\n", resources.cpus, resources.memory))? {
            Ok(()) => Ok(None),
            Err(error) => Refusal::from_error(&error).map(Some).ok_or_else(|| self.explain(error)),
        }
    }

    /// Writes one request. The inner error is that of the write, whose `EACCES` is about the node
    /// and not about the caller's rights.
    fn write(&self, request: &str) -> Result<io::Result<()>> {
        let file = OpenOptions::new().write(true).truncate(true).open(&self.path);
        Ok(file.map_err(|error| self.explain(error))?.write(request.as_bytes()).map(drop))
    }

    fn explain(&self, error: io::Error) -> Error {
        if error.raw_os_error() == Some(Errno::ENODEV as i32) {
            Error::Off
        } else if self.system.require_openmosix().is_err() {
            Error::NoKernel
        } else if error.kind() == ErrorKind::NotFound && self.path.with_file_name("").is_dir() {
            Error::Missing("reservations of processors and memory; boot a newer one".into())
        } else {
            Error::io(&self.path, error)
        }
    }
}

/// The search for a node.
struct Search<'a> {
    resources: Resources,
    candidates: &'a Candidates,
    /// The nodes that were worth waiting for in the last round. They remain so while they are down.
    awaited: BTreeSet<u16>,
}

impl<'a> Search<'a> {
    fn new(resources: Resources, candidates: &'a Candidates) -> Self {
        Self { resources, candidates, awaited: BTreeSet::new() }
    }

    /// Repeats [`Self::round`] while a node may accept the job later and `pause` returns true.
    fn wait(
        mut self,
        system: &System,
        mut attempt: impl FnMut(u16) -> Result<Option<Refusal>>,
        announce: impl FnOnce(&str),
        mut pause: impl FnMut() -> bool,
    ) -> Result<u16> {
        let mut announce = Some(announce);
        loop {
            let wanted = match self.round(system, &mut attempt)? {
                Outcome::Reserved(id) => return Ok(id),
                Outcome::Impossible(cause) => return Err(Error::NoRoom(cause)),
                Outcome::Busy(wanted) => wanted,
            };
            if let Some(announce) = announce.take() {
                announce(&format!("waiting for {wanted}"));
            }
            if !pause() {
                return Err(Error::NoRoom(format!("stopped waiting for {wanted}")));
            }
        }
    }

    /// Calls `attempt` for the candidates, best first, until one accepts.
    fn round(
        &mut self,
        system: &System,
        mut attempt: impl FnMut(u16) -> Result<Option<Refusal>>,
    ) -> Result<Outcome> {
        let me = system.me()?.ok_or(Error::Off)?;
        let mut refused = Vec::new();
        for node in self.ranked(system, me)? {
            let is_small = Resources::of(&node).is_some_and(|it| !it.covers(self.resources));
            let refusal = match node.up.then(|| attempt(node.id)).transpose()? {
                Some(None) => return Ok(Outcome::Reserved(node.id)),
                // These answers do not tell whether the node is large enough.
                Some(Some(Refusal::Closed | Refusal::Unreachable)) if is_small => Refusal::TooSmall,
                Some(Some(refusal)) => refusal,
                None if self.awaited.contains(&node.id) => Refusal::Unreachable,
                None if node.asleep => Refusal::Asleep,
                None => Refusal::Down,
            };
            refused.push((node, refusal));
        }
        let temporary = [
            (Refusal::Full, "full"),
            (Refusal::Closed, "closed to guests"),
            (Refusal::Unreachable, "unreachable"),
        ];
        self.awaited = temporary.iter().flat_map(|(it, _)| ids(&refused, *it)).collect();
        if self.awaited.is_empty() {
            return Ok(Outcome::Impossible(self.explain(&refused)));
        }
        let obstacles: Vec<String> =
            temporary.iter().filter_map(|(it, state)| clause(&refused, *it, state)).collect();
        Ok(Outcome::Busy(format!("{} ({})", self.resources, obstacles.join("; "))))
    }

    /// Returns the candidates by their idle processors, with home first among equals. Quiet nodes
    /// come last.
    fn ranked(&self, system: &System, me: u16) -> Result<Vec<Node>> {
        let mut nodes = system.nodes()?;
        match self.candidates {
            Candidates::Allowed(mask) => nodes.retain(|it| it.id == me || mask.allows(it.id)),
            Candidates::Named(named) => {
                nodes.retain(|node| named.ids().any(|id| id == node.id));
                if nodes.is_empty() {
                    return Err(Error::NoNode(named.ids().next().unwrap_or_default()));
                }
            }
        }
        nodes.sort_by_key(|node| {
            let is_quiet = node.id != me && node.status.0 & Status::QUIET != 0;
            (is_quiet, Reverse(idle_processors(node)), node.id != me)
        });
        Ok(nodes)
    }

    /// Explains why no candidate can ever hold the job.
    fn explain(&self, refused: &[(Node, Refusal)]) -> String {
        let is_restricted = *self.candidates != Candidates::Allowed(Mask::Any);
        let (mut causes, mut remedies) = (Vec::new(), Vec::new());
        let small = refused.iter().filter(|(_, refusal)| *refusal == Refusal::TooSmall);
        let sizes = small.filter_map(|(node, _)| Some((node.id, Resources::of(node)?)));
        // Among the nodes with enough processors, memory is what is missing.
        let rank = |(id, size): &(u16, Resources)| {
            (size.cpus.min(self.resources.cpus), size.memory, size.cpus, Reverse(*id))
        };
        if let Some((id, size)) = sizes.max_by_key(rank) {
            let limits = match size.covers(self.resources) {
                true => ", but it keeps a reserve, and its openmosix.slice may set a limit",
                false => "",
            };
            causes.push(format!("the largest, node {id}, has {size}{limits}"));
            remedies.push("request less");
        }
        causes.extend(clause(refused, Refusal::Incompatible, "incompatible"));
        causes.extend(clause(refused, Refusal::Down, "down"));
        causes.extend(clause(refused, Refusal::Asleep, "asleep"));
        if refused.iter().any(|(_, refusal)| *refusal != Refusal::TooSmall) {
            remedies.push("see 'openmosix status'");
        }
        remedies.push(if is_restricted { "allow other nodes" } else { "add a larger node" });
        format!(
            "no {}node can provide {}: {}; {}",
            if is_restricted { "allowed " } else { "" },
            self.resources,
            causes.join("; "),
            remedies.join(", or ")
        )
    }
}

/// Returns the number of idle processors, rounded so that noise in the load does not break a tie.
fn idle_processors(node: &Node) -> u64 {
    let cpus = u64::from(node.cpus.unwrap_or(0));
    // The load is per processor, and relative to the standard speed.
    let load = node.load.unwrap_or(0).saturating_mul(node.speed.unwrap_or(STANDARD_SPEED));
    let running_percent = load.saturating_mul(cpus) / STANDARD_SPEED;
    cpus.saturating_sub((running_percent + 50) / 100)
}

fn ids(refused: &[(Node, Refusal)], refusal: Refusal) -> BTreeSet<u16> {
    refused.iter().filter(|(_, it)| *it == refusal).map(|(node, _)| node.id).collect()
}

/// Returns a clause such as "nodes 2-3 are full" for the nodes with `refusal`, if there are any.
fn clause(refused: &[(Node, Refusal)], refusal: Refusal, state: &str) -> Option<String> {
    let ids = ids(refused, refusal);
    match ids.len() {
        0 => None,
        1 => Some(format!("node {} is {state}", Nodes::from(ids))),
        _ => Some(format!("nodes {} are {state}", Nodes::from(ids))),
    }
}

#[cfg(test)]
mod tests;
