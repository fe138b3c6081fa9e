// SPDX-License-Identifier: GPL-2.0-only
//! Finds memory for a job before it is loaded, and gives it its resources back.
//!
//! A job that fits into home's free memory is loaded there. Otherwise some processes are *remote*:
//! they migrate with a few pages, and receive the others on their node.

mod assignment;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use mosix::System;
use mosix::resources::{Candidates, Job, Outcome, Resources};

use super::Report;
use crate::error::{Error, Result, refuse};
use crate::manifest::{Manifest, Process};
use crate::signals;
use assignment::{Assignment, allows, assign, with_tables};
use survey::{Capacity, Survey};

/// The time between two searches.
const POLL: Duration = Duration::from_secs(1);
/// The time for which a search fails before the user is told. Free memory is reported with a delay.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The time for which a job waits while it occupies memory on other nodes. Two such jobs could
/// wait for each other.
const PARTIAL_TIME: Duration = Duration::from_secs(120);

/// Returns whether the kernel has reservations, and accepts pages after a migration.
fn is_supported(system: &System) -> bool {
    system.path("proc/self/resources").exists()
}

fn named(nodes: BTreeSet<u16>) -> Candidates {
    Candidates::Named(nodes.into())
}

fn impossible(shortage: &str) -> Error {
    Error::new(format_args!("{shortage}; restart it on a larger node, or add one to the cluster"))
}

/// Fails if the job would not fit into this cluster even if all nodes were idle.
pub(crate) fn check_size(manifest: &Manifest) -> Result<()> {
    let system = System::at("/");
    if is_supported(&system) {
        assign(manifest, &Survey::take(&system)?.total, None).map_err(|it| impossible(&it))?;
    }
    Ok(())
}

/// Where the processes of a job are loaded.
#[derive(Default, Debug)]
pub(super) struct Placement {
    remote: Assignment,
    /// The reservation that the job inherits from its parent, and its node.
    reserved: Option<(Resources, u16)>,
    /// The declaration of the caller, which applies to the processes that have none.
    inherited: Resources,
    /// Whether the search has made the reservation.
    is_own: bool,
    /// Whether a remote process has received its memory.
    has_begun: bool,
}

/// The result of one search.
#[derive(Debug)]
enum Verdict {
    /// The job can be loaded. The text, if any, is the reason why it has lost its reservation.
    Ready(Placement, Option<String>),
    /// The job must wait for what the text names.
    Busy(String),
}

/// One search for memory and processors.
struct Search<'a> {
    manifest: &'a Manifest,
    survey: Survey,
    /// The declaration of the caller, and the node of its reservation.
    inherited: (Resources, Option<u16>),
    /// Whether the job waits for nodes that are down.
    is_patient: bool,
}

impl Search<'_> {
    /// Returns the caller's reservation if it can serve the job, as that of `mosrun -A` does.
    fn reusable(&self) -> Option<(Resources, u16)> {
        let (resources, node) = self.inherited;
        let is_same = self.manifest.reservation().is_none_or(|(_, saved)| saved == resources);
        node.filter(|it| is_same && self.survey.cpus.contains_key(it)).map(|it| (resources, it))
    }

    /// `reserve` tries to reserve resources on one of some nodes.
    fn run(
        mut self,
        reserve: impl FnOnce(Resources, BTreeSet<u16>) -> Result<Outcome>,
    ) -> Result<Verdict> {
        let mut placement = Placement {
            inherited: self.inherited.0,
            reserved: self.reusable(),
            ..Placement::default()
        };
        let mut loss = None;
        if let Some((resources, node)) = placement.reserved {
            // The node does not report the reserved memory as free.
            self.survey.free.nodes.entry(node).and_modify(|it| *it = resources.memory.max(*it));
        } else if let Some((process, resources)) = self.manifest.reservation() {
            match self.renew(process, resources, reserve)? {
                Outcome::Reserved(node) => {
                    (placement.reserved, placement.is_own) = (Some((resources, node)), true);
                }
                Outcome::Busy(wanted) => return Ok(Verdict::Busy(wanted)),
                Outcome::Impossible(cause) => loss = Some(cause),
            }
        }
        let preferred = placement.reserved.map(|(_, node)| node);
        let shortage = match assign(self.manifest, &self.survey.free, preferred) {
            Ok(remote) => return Ok(Verdict::Ready(Placement { remote, ..placement }, loss)),
            Err(shortage) => shortage,
        };
        match assign(self.manifest, &self.survey.total, preferred) {
            Ok(_) => Ok(Verdict::Busy(format!("free memory: {shortage}"))),
            Err(shortage) if self.is_patient && self.survey.is_incomplete => {
                Ok(Verdict::Busy(format!("a node that is down: {shortage}")))
            }
            Err(shortage) => Err(impossible(&shortage)),
        }
    }

    /// Makes the saved reservation of `process` on a node that also has room for its pages.
    fn renew(
        &self,
        process: &Process,
        resources: Resources,
        reserve: impl FnOnce(Resources, BTreeSet<u16>) -> Result<Outcome>,
    ) -> Result<Outcome> {
        let Survey { me, free, total, cpus, .. } = &self.survey;
        let candidates = |capacity: &Capacity| -> BTreeSet<u16> {
            let is_suitable = |node: &u16| {
                let is_used =
                    |it: Assignment| it.get(&process.identity.id).is_none_or(|it| it == node);
                cpus[node] >= resources.cpus
                    && (Some(*node) == *me || allows(process, *node))
                    && assign(self.manifest, capacity, Some(*node)).is_ok_and(is_used)
            };
            cpus.keys().copied().filter(is_suitable).collect()
        };
        let (now, ever) = (candidates(free), candidates(total));
        let is_final = now.is_superset(&ever);
        let outcome = match now.is_empty() {
            true => Outcome::Impossible(format!("no node can provide {resources}")),
            false => reserve(resources, now)?,
        };
        Ok(match outcome {
            Outcome::Impossible(_) if !is_final => {
                Outcome::Busy(format!("{resources} on a node with room for {process}"))
            }
            outcome => outcome,
        })
    }
}

impl Placement {
    /// Waits until the job fits. If it had a reservation, the process `pid` then has one, which
    /// its children inherit. A job that `is_patient` also waits for nodes that are down.
    pub(super) fn find(
        manifest: &Manifest,
        pid: u32,
        is_patient: bool,
        mut note: impl FnMut(String),
    ) -> Result<(Self, Option<String>)> {
        let system = System::at("/");
        if !is_supported(&system) {
            let loss = manifest.reservation().map(|_| "the running kernel has none".into());
            return Ok((Self::default(), loss));
        }
        let (job, begin, mut has_noted) = (system.process(pid)?.job(), Instant::now(), false);
        loop {
            let survey = Survey::take(&system)?.within_own_groups(&system);
            let search = Search { manifest, survey, inherited: job.read()?, is_patient };
            if search.inherited.1.is_some() && search.reusable().is_none() {
                // The job must not wait for the reservation that it replaces.
                job.declare(search.inherited.0)?;
            }
            match search.run(|resources, nodes| Ok(job.try_reserve(resources, &named(nodes))?))? {
                Verdict::Ready(placement, loss) => return Ok((placement, loss)),
                Verdict::Busy(wanted) if !has_noted && begin.elapsed() >= QUIET_TIME => {
                    has_noted = true;
                    note(format!("waiting for {wanted}"));
                }
                Verdict::Busy(_) => {}
            }
            signals::sleep_interruptibly(POLL)?;
        }
    }

    /// Takes the reservation away from a process that is not part of the job.
    pub(super) fn exclude(&self, pid: u32) -> Result<()> {
        if self.is_own {
            System::at("/").process(pid)?.job().declare(self.inherited)?;
        }
        Ok(())
    }

    /// Returns whether any process is remote.
    pub(super) fn has_remote(&self) -> bool {
        !self.remote.is_empty()
    }

    pub(super) fn is_remote(&self, process: &Process) -> bool {
        self.remote.contains_key(&process.identity.id)
    }

    /// Returns whether a process gets its inherited pages through a fork, and thus shares them.
    pub(super) fn is_fork(&self, process: &Process) -> bool {
        let is_at_home = |id| !self.remote.contains_key(&id);
        let source = process.inherited.as_ref().map(|it| it.source);
        is_at_home(process.identity.id) && source.is_some_and(is_at_home)
    }

    fn declaration(&self, process: &Process) -> Resources {
        process.resources.map_or(self.inherited, Into::into)
    }

    /// Returns the node of the job's reservation, if `process` has a part in it.
    pub(super) fn reserved_node(&self, process: &Process) -> Option<u16> {
        self.reserved.filter(|it| it.0 == self.declaration(process)).map(|it| it.1)
    }

    /// Gives a process its saved declaration, which ends a reservation that only served its load.
    pub(super) fn declare(&self, process: &Process) -> Result<()> {
        let (system, wanted) = (System::at("/"), self.declaration(process));
        let job = system.process(process.identity.id)?.job();
        if self.reserved_node(process).is_some() || job.read()? == (wanted, None) {
            return Ok(());
        }
        match job.declare(wanted) {
            Err(error @ (mosix::Error::Off | mosix::Error::Missing(_))) => {
                Report::Note(format!("the job no longer sees {wanted}: {error}")).send();
                Ok(())
            }
            declared => Ok(declared?),
        }
    }

    /// Returns the node of a remote process. Its memory is reserved there until [`Self::declare`],
    /// unless the job has a reservation, for whose processors a second one could wait forever.
    pub(super) fn admit(&mut self, process: &Process) -> Result<Option<u16>> {
        let Some(&planned) = self.remote.get(&process.identity.id) else { return Ok(None) };
        if self.reserved.is_some() {
            return Ok(Some(planned));
        }
        let system = System::at("/");
        let node = self.reserve(&system.process(process.identity.id)?.job(), process, planned)?;
        self.has_begun = true;
        Ok(Some(node))
    }

    fn reserve(&self, job: &Job<'_>, process: &Process, planned: u16) -> Result<u16> {
        let Survey { total, cpus, .. } = Survey::take(&System::at("/"))?;
        let declared = self.declaration(process);
        let resources = Resources {
            cpus: declared.cpus.min(cpus.get(&planned).copied().unwrap_or(1)),
            memory: with_tables(process.private_size()),
        };
        if let Outcome::Reserved(node) = job.try_reserve(resources, &named([planned].into()))? {
            return Ok(node);
        }
        // Another job has been faster.
        let others = total.nodes.into_keys().filter(|node| allows(process, *node));
        let candidates = named(others.chain([planned]).collect());
        let begin = Instant::now();
        let gives_up = || self.has_begun && begin.elapsed() > PARTIAL_TIME;
        let announce = |text: &str| Report::Note(format!("{process}: {text}")).send();
        Ok(job.reserve(resources, &candidates, announce, gives_up)?)
    }
}

/// Fails unless a remote process has arrived on `node`. `found` is the node on which it is.
pub(super) fn check_arrival(process: &Process, node: u16, found: u32) -> Result<()> {
    if found == u32::from(node) {
        return Ok(());
    }
    let last = System::at("/").process(process.identity.id)?.last_move()?;
    let reason = match last.and_then(|it| it.reason) {
        Some(name) if mosix::stay::meaning(&name).is_some() => mosix::stay::sentence([&*name]),
        Some(words) => words,
        None => "the migration has not begun".into(),
    };
    refuse!("its memory does not fit at home, and it cannot migrate to node {node}: {reason}")
}
