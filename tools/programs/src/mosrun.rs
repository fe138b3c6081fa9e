// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun`: start a program on a node, or with a lock, a mask or a decay of its own.
//!
//! `mosrun` tells the kernel what holds for itself, asks to be moved with its next `execve`, and
//! becomes the program. Process number, parent, terminal and exit status are the program's own.
//! Only with `-A` does it remain, as the supervisor of a second instance that does the above.

mod io_uring;
mod reserve;
mod supervise;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, ErrorKind, IsTerminal};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use clap::{ArgGroup, Parser, ValueHint};
use clap_complete::ArgValueCandidates;
use mosix::nodes::Nodes;
use mosix::own::{Decay, Holds};
use mosix::process::Mask;
use mosix::resources::Candidates;
use mosix::{Error, Place, Result, System};

use crate::cli::{Program, nodes, place};
use crate::complete;
use crate::output::say;
use crate::random;
use crate::wide;
use reserve::Reservation;
use supervise::Checkpoints;

/// Other names of the program, and the options that they stand for.
pub const WRAPPERS: &[(&str, &[&str])] = &[
    ("nomig", &["-L"]),
    ("runhome", &["-h"]),
    ("runon", &[]),
    ("cpujob", &["-c"]),
    ("iojob", &["-i"]),
    ("nodecay", &["-n"]),
    ("slowdecay", &["-s"]),
    ("fastdecay", &["-f"]),
];

/// A hint for people who did not say that they want a program locked.
const LOCKED: &str =
    "is locked to its initial node; use -l to allow migration, -L to hide this note";

/// Options whose value may be the next word.
const WITH_VALUE: &[&str] = &[
    "-N",
    "--node",
    "-j",
    "--pick",
    "--nodes",
    "--except",
    "-t",
    "--interval",
    "-d",
    "--decay",
    "-A",
    "--auto",
    "-C",
    "--file",
    "--lost",
    "--cpus",
    "--mem",
];

/// Run a program on a given node or with a given migration policy
///
/// Without -ID, --node, --pick or -h, the program starts on the caller's current node. If the
/// migration fails or the program cannot run remotely, it runs on the home node. All settings apply
/// to the program, persist across execve(2), and are inherited by children. -E and -R restrict this
/// for the decay options (-c, -i, -n, -s, -f, -t).
///
/// -l, -L and -k control the lock explicitly. Otherwise, -ID, --node, --pick and -h lock the
/// program; --nodes, --except, --wide, --no-io-uring and -A unlock it; a decay option alone leaves
/// the lock unchanged; and with none of these options the program is locked. When mosrun locks a
/// program without -L and standard error is a terminal, it prints a note.
///
/// With --cpus or --mem, mosrun reserves processors and memory on the node with the most idle
/// processors that has room, which can be the home node, and the whole job runs there. If all nodes
/// that are large enough are full, mosrun says so and waits; if there is none, it fails. -ID,
/// --node, --pick, -h and a node mask restrict the choice. The program is locked only with -L.
/// Inside a job that has a reservation, mosrun never waits: if no node has room, the program shares
/// that reservation, or mosrun fails if it is too small.
///
/// With -A, mosrun saves the job before its first instruction and then periodically. When a node
/// that runs a part of the job is lost, mosrun ends the rest and restarts the job from the last
/// checkpoint. Files are rolled back; terminal output and network traffic since then happen twice.
/// The job keeps its Landlock sandbox and its seccomp filters.
///
/// Aliases: nomig (mosrun -L), runhome (mosrun -h), runon ID (mosrun -ID), cpujob (mosrun -c),
/// iojob (mosrun -i), nodecay (mosrun -n), slowdecay (mosrun -s) and fastdecay (mosrun -f).
#[derive(Parser, Debug)]
#[command(
    name = "mosrun",
    version,
    disable_help_flag = true,
    override_usage = "\
    mosrun [-{h|ID|jLIST} [-F]] [-{l|L|k}] [-{c|i|n|s|f|-t SECONDS -d RATE} [-{e|E}] [-{r|R}]]
           [--cpus N] [--mem SIZE] [-A MINUTES [-C FILE]] [--wide] [--no-io-uring] [-z]
           [--] CMD [ARG]...",
    group = ArgGroup::new("where"),
    group = ArgGroup::new("lock-or-not"),
    group = ArgGroup::new("how"),
    group = ArgGroup::new("mask"),
)]
pub struct Mosrun {
    /// Start the program on this node, given by number or name (also -ID)
    #[arg(short = 'N', long, value_name = "NODE", value_parser = place, group = "where",
          add = ArgValueCandidates::new(complete::nodes))]
    node: Option<Place>,

    /// Start the program on the home node
    #[arg(short = 'h', long, group = "where")]
    home: bool,

    /// Start the program on a random node from LIST, such as -j1,3-5
    #[arg(short = 'j', long, value_name = "LIST", value_parser = nodes, group = "where")]
    pick: Option<Nodes>,

    /// Start the program on the current node if the target is unreachable
    #[arg(short = 'F', long)]
    fallback: bool,

    /// Allow the program to migrate automatically
    #[arg(short = 'l', long, group = "lock-or-not")]
    unlock: bool,

    /// Lock the program to the node on which it starts
    #[arg(short = 'L', long, group = "lock-or-not")]
    lock: bool,

    /// Leave the inherited lock unchanged
    #[arg(short = 'k', long, group = "lock-or-not")]
    keep: bool,

    /// Restrict automatic migration to these nodes, such as 1,3-5; home is always allowed
    #[arg(long, value_name = "LIST", value_parser = nodes, group = "mask")]
    nodes: Option<Nodes>,

    /// Exclude these nodes from automatic migration
    #[arg(long, value_name = "LIST", value_parser = nodes, group = "mask")]
    except: Option<Nodes>,

    #[command(flatten)]
    reservation: Reservation,

    /// Make nproc, Python, make, ninja and cargo size their jobs for the cluster
    ///
    /// Sets OPENMOSIX_NPROC, PYTHON_CPU_COUNT, CARGO_BUILD_JOBS, CMAKE_BUILD_PARALLEL_LEVEL and -j
    /// in MAKEFLAGS to the result of "openmosix nproc", or to N with --cpus. Puts wrappers for nproc
    /// and ninja first in PATH, and a sitecustomize module for joblib first in PYTHONPATH. Variables
    /// that are already set and explicit -j options take precedence. OMP_NUM_THREADS and the CPU
    /// affinity do not change.
    #[arg(long)]
    wide: bool,

    /// Make io_uring unavailable, so that programs such as Node.js can migrate
    ///
    /// A seccomp filter makes io_uring_setup(2) fail with ENOSYS in CMD and its descendants. As with
    /// any filter, set-user-ID programs such as sudo gain no privileges. A checkpoint keeps the filter.
    #[arg(long)]
    no_io_uring: bool,

    /// Treat the program as CPU-bound: the balancer ignores its traffic with the home node
    #[arg(short = 'c', long, group = "how")]
    cpu_job: bool,

    /// Treat the program as I/O-bound: the balancer keeps it on the home node
    #[arg(short = 'i', long, group = "how")]
    io_job: bool,

    /// Never decay the program's usage statistics
    #[arg(short = 'n', long, group = "how")]
    no_decay: bool,

    /// Decay the program's usage statistics slowly
    #[arg(short = 's', long, group = "how")]
    slow_decay: bool,

    /// Decay the program's usage statistics quickly
    #[arg(short = 'f', long, group = "how")]
    fast_decay: bool,

    /// Custom decay interval, up to 3600 seconds
    #[arg(short = 't', long, value_name = "SECONDS", group = "how", requires = "decay",
          value_parser = clap::value_parser!(u32).range(1..=3600))]
    interval: Option<u32>,

    /// Custom decay rate: per mille retained per interval
    #[arg(short = 'd', long, value_name = "RATE", requires = "interval",
          value_parser = clap::value_parser!(u32).range(..=1000))]
    decay: Option<u32>,

    /// Keep the decay policy when CMD executes another program (default)
    #[arg(short = 'e', long)]
    over_exec: bool,

    /// Reset the decay policy when CMD executes another program
    #[arg(short = 'E', long, conflicts_with = "over_exec", requires = "how")]
    until_exec: bool,

    /// Let children inherit the decay policy (default)
    #[arg(short = 'r', long)]
    inherit: bool,

    /// Do not let children inherit the decay policy
    #[arg(short = 'R', long, conflicts_with = "inherit", requires = "how")]
    no_inherit: bool,

    #[command(flatten)]
    checkpoints: Checkpoints,

    /// Pass the first ARG to the program as its name (argument 0)
    #[arg(short = 'z', long)]
    zero: bool,

    /// Print help
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,

    /// Program to run, and its arguments
    #[arg(required = true, trailing_var_arg = true, value_name = "CMD",
          value_hint = ValueHint::CommandWithArguments)]
    command: Vec<OsString>,
}

impl Program for Mosrun {
    const EXIT_STATUS: &'static str =
        "  125  mosrun itself failed, or a restarted job may have skipped work
  126  CMD was found but could not be started
  127  CMD was not found
  otherwise that of CMD";
    const USAGE: u8 = 125;

    fn modernise(mut args: Vec<OsString>) -> Vec<OsString> {
        if matches!(&args[..], [_, option] if option == "-h") {
            // Nothing is to be started at home: that is somebody who looks for help.
            args[1] = "--help".into();
        }
        let name = args.first().map(Path::new).and_then(|path| path.file_name()?.to_str());
        let wrapper = WRAPPERS.iter().find(|(wrapper, _)| name == Some(*wrapper));
        if let Some((name, options)) = wrapper {
            args.splice(1..1, options.iter().map(OsString::from));
            let is_option = |arg: &OsString| arg.to_str().is_some_and(|arg| arg.starts_with('-'));
            if let Some(id) = args.get_mut(1).filter(|id| *name == "runon" && !is_option(id)) {
                let mut option = OsString::from("--node=");
                option.push(&id);
                *id = option;
            }
        }
        let mut index = 1;
        while let Some(arg) = args.get(index).and_then(|arg| arg.to_str()) {
            if !arg.starts_with('-') || arg == "--" {
                break;
            }
            // A value follows in a word of its own.
            let step = if WITH_VALUE.contains(&arg) { 2 } else { 1 };
            if let Some(modern) = modern_option(arg) {
                args[index] = modern.into();
            }
            index += step;
        }
        args
    }

    fn run(self, system: &System) -> Result<()> {
        let is_supervised = checkpoint::supervisor::is_supervised();
        if !is_supervised {
            self.checkpoints.supervise(system, &self.command[0])?;
        }
        // Without openMosix there is nothing but home, and nobody moves.
        if self.wants_nodes() || system.require_openmosix().is_ok() {
            self.tell(system)?;
        }
        let mut words = self.command.into_iter();
        let program = words.next().unwrap_or_default();
        let mut command = Command::new(&program);
        if let Some(name) = self.zero.then(|| words.next()).flatten() {
            command.arg0(name);
        }
        if let Some(cpus) = self.reservation.cpus {
            wide::replace_inherited_count(&mut command, cpus);
        }
        if self.wide {
            // The count depends on the node mask and the reservation, which `tell` has just set.
            wide::configure(&mut command, system, self.reservation.cpus);
        }
        if self.no_io_uring {
            io_uring::disable()
                .map_err(|error| Error::format("--no-io-uring", error.to_string()))?;
        }
        if is_supervised {
            checkpoint::supervisor::stop_at_exec(&mut command)?;
        }
        let source = command.args(words).exec();
        Err(Error::Exec { command: program.to_string_lossy().into(), source })
    }

    fn status(error: &Error) -> u8 {
        match error {
            Error::Exec { source, .. } if source.kind() == ErrorKind::NotFound => 127,
            Error::Exec { .. } => 126,
            _ => 125,
        }
    }
}

impl Mosrun {
    /// Whether the options need a cluster.
    fn wants_nodes(&self) -> bool {
        self.node.is_some_and(|node| node != Place::Home)
            || self.pick.is_some()
            || self.mask().is_some()
            || self.reservation.is_wanted()
    }

    /// Tell the kernel what holds for the program, and last where it starts.
    fn tell(&self, system: &System) -> Result<()> {
        if let Some(decay) = self.decay() {
            let holds = Holds { over_exec: !self.until_exec, for_children: !self.no_inherit };
            system.decay_myself(decay, holds)?;
        }
        if let Some(mask) = self.mask() {
            system.mask_myself(&mask)?;
        }
        let target = if self.reservation.is_wanted() {
            self.reservation.make(system, &self.candidates(system)?)?;
            None
        } else {
            self.target(system)?
        };
        if let Some(locked) = self.locked() {
            system.lock_myself(locked)?;
            // Not for -L, which asks for it, nor for scripts, whose output stays as it was.
            if locked && !self.lock && io::stderr().is_terminal() {
                let program = self.command.first().map_or("".into(), |it| it.to_string_lossy());
                say("mosrun", format_args!("{program} {LOCKED}"));
            }
        }
        target.map_or(Ok(()), |target| system.go_with_exec(target))
    }

    /// Returns the nodes that a reservation may use. As for `migrate`, a node that is named
    /// overrides the mask.
    fn candidates(&self, system: &System) -> Result<Candidates> {
        let me = system.me()?.ok_or(Error::Off)?;
        let only = |id| Candidates::Named(BTreeSet::from([id]).into());
        Ok(match (&self.pick, self.home.then_some(Place::Home).or(self.node)) {
            (Some(nodes), _) => Candidates::Named(nodes.clone()),
            (None, Some(Place::Home)) => only(me),
            (None, Some(Place::Node(id))) => only(id),
            (None, None) => Candidates::Allowed(system.own_mask()?),
        })
    }

    fn mask(&self) -> Option<Mask> {
        let only = self.nodes.clone().map(Mask::Only);
        only.or_else(|| self.except.clone().map(Mask::Not))
    }

    /// Whether to lock or unlock; `None` keeps the lock as it is.
    fn locked(&self) -> Option<bool> {
        let decays = self.cpu_job || self.io_job || self.no_decay || self.slow_decay;
        let decays = decays || self.fast_decay || self.interval.is_some();
        let placed = self.home || self.node.is_some() || self.pick.is_some();
        match (self.unlock, self.lock, self.keep) {
            (true, ..) => Some(false),
            (_, true, _) => Some(true),
            (.., true) => None,
            // The reservation keeps the job on its node.
            _ if self.reservation.is_wanted() => Some(false),
            _ if placed => Some(true),
            _ if self.wide || self.no_io_uring => Some(false),
            _ if self.mask().is_some() || self.checkpoints.are_wanted() => Some(false),
            _ => (!decays).then_some(true),
        }
    }

    fn decay(&self) -> Option<Decay> {
        match *self {
            Self { cpu_job: true, .. } => Some(Decay::CpuJob),
            Self { io_job: true, .. } => Some(Decay::IoJob),
            Self { no_decay: true, .. } => Some(Decay::None),
            Self { slow_decay: true, .. } => Some(Decay::Slow),
            Self { fast_decay: true, .. } => Some(Decay::Fast),
            Self { interval: Some(seconds), decay: Some(keep), .. } => {
                Some(Decay::Own { seconds, keep })
            }
            _ => None,
        }
    }

    /// Where the program starts; `None` means here.
    fn target(&self, system: &System) -> Result<Option<Place>> {
        let wanted = match (&self.pick, self.node) {
            _ if self.home => vec![Place::Home],
            (Some(nodes), _) => shuffled(nodes.ids().map(Place::Node).collect())?,
            (None, node) => node.into_iter().collect(),
        };
        let is_outage =
            |error: &Error| matches!(error, Error::NodeDown(_) | Error::NodeAsleep(_) | Error::Off);
        let mut refusal = None;
        for target in wanted {
            let target = system.as_seen_here(target)?;
            match system.require_reachable(target) {
                Ok(()) => return Ok(Some(target)),
                // A node that exists and is down tells more than one that does not exist.
                Err(error) if is_outage(&error) => refusal = Some(error),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        match refusal {
            None => Ok(None),
            Some(error) if self.fallback && is_outage(&error) => {
                say("mosrun", format_args!("{error}; starting on the current node"));
                Ok(None)
            }
            Some(error) => Err(error),
        }
    }
}

/// In an order that nobody foresees.
fn shuffled(mut places: Vec<Place>) -> Result<Vec<Place>> {
    for index in (1..places.len()).rev() {
        places.swap(index, (random::number()? % (index as u64 + 1)) as usize);
    }
    Ok(places)
}

/// The modern form of a historic option, if it has one.
fn modern_option(arg: &str) -> Option<String> {
    let digits = arg.strip_prefix('-')?;
    let number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    number.then(|| format!("--node={digits}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn modern(words: &str) -> String {
        let args = words.split(' ').map(OsString::from).collect();
        Mosrun::modernise(args).join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn historic_options_end_where_the_command_begins() {
        assert_eq!(modern("mosrun -12 ls -3 -l"), "mosrun --node=12 ls -3 -l");
        assert_eq!(modern("mosrun -F -h -- -3"), "mosrun -F -h -- -3");
        assert_eq!(modern("mosrun -N 5 -3"), "mosrun -N 5 --node=3");
        assert_eq!(modern("mosrun -t 2 -d 990 -3 ls"), "mosrun -t 2 -d 990 --node=3 ls");
        assert_eq!(modern("mosrun -j1-3,5 ls"), "mosrun -j1-3,5 ls");
        assert_eq!(modern("mosrun --help"), "mosrun --help");
    }

    #[test]
    fn further_names() {
        assert_eq!(modern("/usr/bin/nomig ls -3"), "/usr/bin/nomig -L ls -3");
        assert_eq!(modern("runon 3 ls"), "runon --node=3 ls");
        assert_eq!(modern("runon"), "runon");
        assert_eq!(modern("runon --help"), "runon --help");
        assert_eq!(modern("cpujob -l ls"), "cpujob -c -l ls");
    }

    fn locked(words: &str) -> Option<bool> {
        Mosrun::parse_from(words.split(' ')).locked()
    }

    #[test]
    fn the_lock_by_default() {
        for words in ["mosrun ls", "mosrun -h ls", "mosrun --node=2 -c ls", "mosrun -j1,2 ls"] {
            assert_eq!(locked(words), Some(true), "{words}");
        }
        for words in ["mosrun -c ls", "mosrun -f ls", "mosrun -h -k ls", "mosrun -t 1 -d 9 ls"] {
            assert_eq!(locked(words), None, "{words}");
        }
        for words in ["mosrun -l ls", "mosrun -h -l ls", "mosrun --nodes 1,2 ls"] {
            assert_eq!(locked(words), Some(false), "{words}");
        }
        assert_eq!(locked("mosrun --no-io-uring ls"), Some(false));
        assert_eq!(locked("mosrun -c -L ls"), Some(true));
    }

    #[test]
    fn shuffling_loses_nobody() {
        let places: Vec<Place> = (1..=50).map(Place::Node).collect();
        let mut other = shuffled(places.clone()).unwrap();
        assert_ne!(other, places);
        other.sort();
        assert_eq!(other, places);
    }
}
