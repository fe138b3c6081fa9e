// SPDX-License-Identifier: GPL-2.0-only
//! `migrate`: move a process to another node or back home.

use std::time::Duration;

use clap::Parser;
use clap_complete::ArgValueCandidates;
use mosix::migration::{Arrival, Move, Pending, Verdict};
use mosix::process::Process;
use mosix::{Place, Result, System, why};

use crate::cli::{Program, seconds};
use crate::complete;
use crate::output::{bytes, duration, print, say};

/// Migrate a process to another node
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
#[derive(Parser, Debug)]
#[command(name = "migrate", version)]
pub struct Migrate {
    /// ID of the process to migrate
    #[arg(value_parser = clap::value_parser!(u32).range(1..),
          add = ArgValueCandidates::new(complete::processes))]
    pid: u32,

    /// Target: a node number or name, home, or balance (the load balancer chooses)
    #[arg(value_name = "NODE|home|balance", add = ArgValueCandidates::new(complete::places))]
    target: String,

    /// Stop waiting after SECONDS; the request remains pending
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,

    /// Request the migration and exit without waiting
    #[arg(short, long, conflicts_with = "timeout")]
    no_wait: bool,
}

impl Program for Migrate {
    fn run(self, system: &System) -> Result<()> {
        system.require_openmosix()?;
        let process = system.process(self.pid)?;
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
