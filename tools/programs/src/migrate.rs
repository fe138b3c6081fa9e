// SPDX-License-Identifier: GPL-2.0-only
//! `migrate`: move a process to another node or back home, or save its job to a checkpoint.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use checkpoint::save::{self, Afterwards, Request};
use clap::{Parser, ValueHint};
use clap_complete::ArgValueCandidates;
use mosix::migration::{Arrival, Move, Pending, Verdict};
use mosix::process::Process;
use mosix::{Error, Place, Result, System, why};

use crate::cli::{Program, seconds};
use crate::complete;
use crate::output::{Json, bytes, duration, print, say};
use crate::progress::Progress;

/// The targets that save the job, each with the job's state afterwards and a description.
pub const SAVES: [(&str, Afterwards, &str); 3] = [
    ("checkpoint", Afterwards::Continue, "save the job"),
    ("chkstop", Afterwards::Stop, "save the job, and stop it"),
    ("chkexit", Afterwards::Exit, "save the job, and end it"),
];

/// Migrate a process to another node, or save it to a checkpoint
///
/// Waits until the migration completes or fails, and reports the result. If the migration fails,
/// the process continues on its current node. Users can migrate their own processes; root can
/// migrate any process.
///
/// All threads of the process migrate together, as does its family (the processes that share memory
/// with it). A migration between two remote nodes is relayed through the home node, which does not
/// need to hold the memory.
///
/// The placement is persistent: the process stays on the target until "migrate PID balance" returns
/// it to the load balancer. The balancer then decides immediately, and migrate reports the chosen
/// node or the reason for staying.
///
/// If the process cannot migrate, or with "balance" is not allowed to migrate automatically,
/// migrate fails and prints the reason.
///
/// "checkpoint" saves the job to a file from which mosrestore restarts it, and prints the name of
/// the file. The job is the process, the other commands of its pipeline, and their descendants. It
/// is frozen during the save, wherever it runs. Afterwards "chkstop" leaves it stopped, and
/// "chkexit" kills it. If the save fails, the job continues and a previous checkpoint is intact.
#[derive(Parser, Debug)]
#[command(name = "migrate", version)]
pub struct Migrate {
    /// ID of the process to migrate
    #[arg(value_parser = clap::value_parser!(u32).range(1..),
          add = ArgValueCandidates::new(complete::processes))]
    pid: u32,

    /// Target: a node number or name, home, balance (the load balancer chooses), checkpoint,
    /// chkstop or chkexit
    #[arg(value_name = "TARGET", add = ArgValueCandidates::new(complete::targets))]
    target: String,

    /// Stop waiting after SECONDS; a migration remains pending, and a save is abandoned
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,

    /// Request the migration and exit without waiting
    #[arg(short, long, conflicts_with = "timeout")]
    no_wait: bool,

    /// Write the checkpoint to FILE, and not to a new file in ~/.local/state/openmosix
    ///
    /// If FILE is on NFS or a similar file system, the data that the job later deletes is kept in
    /// /var/tmp, or in the directory that the environment variable OPENMOSIX_KEEP_DIR names.
    #[arg(short = 'C', long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,

    #[command(flatten)]
    json: Json,
}

impl Program for Migrate {
    fn run(self, system: &System) -> Result<()> {
        system.require_openmosix()?;
        let process = system.process(self.pid)?;
        if let Some(afterwards) = self.save_request(system)? {
            return self.save(afterwards);
        }
        let (target, pending) = if self.target == "balance" {
            match self.balance(process)? {
                Some((target, pending)) => (target, Some(pending)),
                None => return Ok(()),
            }
        } else {
            let target = system.as_seen_here(system.place(&self.target)?)?;
            system.require_reachable(target)?;
            (target, process.request(target)?)
        };
        let arrival = match pending {
            None => Arrival::Already,
            Some(_) if self.no_wait => return Ok(()),
            Some(pending) => {
                let hint =
                    |hint: &str| say("migrate", format_args!("process {}: {hint}", self.pid));
                pending.wait(self.timeout, hint)?
            }
        };
        let name = if let Place::Node(id) = target { system.name(id) } else { None };
        // Behind all else, where no script is used to something else.
        let name = name.map_or(String::new(), |name| format!("; {target} is {name}"));
        print(&format!("{}{name}\n", self.report(target, &arrival)))
    }
}

impl Migrate {
    /// Returns the state of the job after the save, if the target asks for one.
    fn save_request(&self, system: &System) -> Result<Option<Afterwards>> {
        let has_options = self.file.is_some() || self.json.is_wanted();
        let is_node = || {
            let nodes = system.nodes().unwrap_or_default();
            nodes.iter().any(|node| node.name.as_ref() == Some(&self.target))
        };
        let usage = |text: &str| Err(Error::Usage(text.into()));
        match SAVES.iter().find(|(word, ..)| word.eq_ignore_ascii_case(&self.target)) {
            None if has_options => usage("-C and --json need checkpoint, chkstop or chkexit"),
            None => Ok(None),
            // A node keeps its name.
            Some(_) if !has_options && is_node() => Ok(None),
            Some(_) if self.no_wait => usage("migrate itself writes the checkpoint; omit -n"),
            Some((_, afterwards, _)) => Ok(Some(*afterwards)),
        }
    }

    fn save(&self, afterwards: Afterwards) -> Result<()> {
        checkpoint::supervisor::stay_at_home()?;
        checkpoint::defer_to_previous("migrate")?;
        let file = self.file.clone().map_or_else(|| save::file_for_process(self.pid), Ok)?;
        let begin = Instant::now();
        let is_cancelled = || self.timeout.is_some_and(|timeout| begin.elapsed() > timeout);
        let request = Request {
            pid: self.pid,
            file: &file,
            afterwards,
            is_early: false,
            is_cancelled: &is_cancelled,
        };
        let saved = save::save(&request, &mut Progress::new("migrate", "saving"))?;
        if saved.has_outside_stream && std::io::stderr().is_terminal() {
            say(
                "migrate",
                "the job has a pipe or socket to the outside; mosrestore replaces it with its own stream",
            );
        }
        saved.caveat().into_iter().for_each(|it| say("migrate", it));
        self.json.print("checkpoint", &saved, || format!("{}\n", saved.file))
    }

    /// Leave the process to the balancer; where it goes, unless it stays.
    fn balance<'a>(&self, process: Process<'a>) -> Result<Option<(Place, Pending<'a>)>> {
        match process.balance()? {
            Verdict::Goes(target, pending) => Ok(Some((target, pending))),
            Verdict::Stays(word) => {
                let reason = why::meaning(&word).unwrap_or(&word);
                print(&format!("process {} stays where it is: {reason}\n", self.pid))?;
                Ok(None)
            }
        }
    }

    fn report(&self, target: Place, arrival: &Arrival) -> String {
        let pid = self.pid;
        match arrival {
            Arrival::Already if target == Place::Home => format!("process {pid} is at home"),
            Arrival::Already => format!("process {pid} is already on {target}"),
            Arrival::Moved(None) => format!("process {pid} moved to {target}"),
            Arrival::Moved(Some(Move { bytes: sent, total_us, freeze_us, .. })) => format!(
                "process {pid} moved to {target}: {} in {}, freeze time {}",
                bytes(*sent),
                duration(*total_us),
                duration(*freeze_us)
            ),
        }
    }
}
