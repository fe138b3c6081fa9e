// SPDX-License-Identifier: GPL-2.0-only
//! `chpoxctl`: the command of the chpox module, which saves a job when it receives a signal.

use std::path::PathBuf;

use checkpoint::watcher::{self, Registration};
use clap::{Parser, Subcommand, ValueHint};
use clap_complete::ArgValueCandidates;
use mosix::{Error, Result, System};

use crate::cli::Program;
use crate::complete;
use crate::output::{Format, Table};

/// Save a job to a checkpoint whenever it is sent a signal
///
/// After "chpoxctl add", the registered signal no longer reaches the process if it is sent with
/// kill(2). Instead a watcher saves the job, as "migrate PID checkpoint" does. ld-chpox restarts
/// the job; register it again afterwards. A registration ends with its process.
///
/// A checkpoint always contains the job's children, programs and libraries, so FLAGS and the
/// library commands are accepted and have no effect. /proc/chpox and the dump files of the chpox
/// module are not supported.
#[derive(Parser, Debug)]
#[command(name = "chpoxctl", version)]
pub struct Chpoxctl {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Register a process, or change its registration
    Add {
        /// ID of the process
        #[arg(value_parser = clap::value_parser!(u32).range(1..),
              add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
        /// Signal that requests a checkpoint, by number or name; 31 is customary
        #[arg(value_parser = watcher::parse_signal)]
        signal: u32,
        /// Flags of the chpox module, such as 9; no effect
        flags: u32,
        /// Checkpoint that each save replaces
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
    },
    /// End the registration of a process
    Del {
        /// ID of the process
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
    },
    /// End all registrations of the caller; root ends those of all users
    Clear,
    /// List the registered processes
    List {
        #[command(flatten)]
        format: Format,
    },
    /// No effect: every library of the job is saved
    Addlib {
        /// Path of a library
        file: PathBuf,
    },
    /// No effect: every library of the job is saved
    Dellib {
        /// Path of a library
        file: PathBuf,
    },
    /// No effect: every library of the job is saved
    Clearlibs,
    /// Print nothing: there is no list of libraries
    #[command(alias = "liblist")]
    Listlibs,
}

impl Program for Chpoxctl {
    fn run(self, system: &System) -> Result<()> {
        match self.action {
            Action::Add { pid, signal, file, .. } => {
                system.require_openmosix()?;
                system.process(pid)?;
                checkpoint::defer_to_previous("chpoxctl")?;
                Ok(watcher::add(pid, signal, &file)?)
            }
            Action::Del { pid } => match watcher::list()?.iter().find(|it| it.pid == pid) {
                Some(registration) => Ok(registration.remove()?),
                None => Err(Error::NotFound(format!("process {pid} is not registered"))),
            },
            Action::Clear => Ok(watcher::list()?.iter().try_for_each(Registration::remove)?),
            Action::List { format } => {
                let all = watcher::list()?;
                format.print("registrations", &all, || {
                    let mut table = Table::new(&[">PID", ">SIGNAL", "FILE"]);
                    for it in &all {
                        table.row([it.pid.to_string(), it.signal.to_string(), it.file.clone()]);
                    }
                    table
                })
            }
            Action::Addlib { .. }
            | Action::Dellib { .. }
            | Action::Clearlibs
            | Action::Listlibs => Ok(()),
        }
    }
}
