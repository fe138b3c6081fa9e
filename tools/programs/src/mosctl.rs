// SPDX-License-Identifier: GPL-2.0-only
//! `mosctl`: ask about nodes, guests and processes, and steer this node.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use clap_complete::ArgValueCandidates;
use mosix::leave::Leave;
use mosix::nodes::Nodes;
use mosix::{Error, Result, System};

use crate::cli::{Program, node, nodes, seconds};
use crate::complete;
use crate::migrate::Migrate;
use crate::mps::Mps;
use crate::output::{Format, say};

mod ask;
pub mod explain;
mod steer;

/// Words of the program `openmosix`, which people look for here, too.
const ELSEWHERE: [&str; 8] = ["init", "join", "leave", "level", "nproc", "web", "drain", "resume"];

/// Query cluster nodes, guests and processes, and control this node
///
/// Specify a node by number or name; the default is this node. Queries need no privileges. Changing
/// a node setting requires root. Controlling a process requires its owner or root.
///
/// This help lists the ten most common commands. See mosctl(1) for all commands, including those
/// kept for compatibility with older versions.
#[derive(Parser, Debug)]
#[command(name = "mosctl", version, arg_required_else_help = true)]
pub struct Mosctl {
    #[command(subcommand)]
    word: Word,
}

#[derive(Subcommand, Debug)]
enum Word {
    /// Show whether a node is up, and which switches are set
    Status(Which),
    /// List all nodes with their status, speed, load and memory
    Nodes(Format),
    /// List processes and their nodes (same as mps)
    Ps(Mps),
    /// Explain the placement of a process: balancer decisions and stay reasons
    Why {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
        #[command(flatten)]
        format: Format,
    },
    /// Migrate a process to another node or home (same as migrate)
    Move(Migrate),
    /// Show all settings of this node, show one, or change one (set block yes)
    Set {
        /// Setting name, optionally followed by a new value
        #[arg(value_name = "NAME [VALUE]")]
        words: Vec<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Apply openmosix.conf: join the cluster and load the settings
    Apply {
        /// Configuration file to apply
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Validate the file without applying it
        #[arg(short, long)]
        check: bool,
    },
    /// List the guests (processes of other nodes) running on this node
    Guests(Format),
    /// Refuse new guests (block), migrate all guests away, and wait for completion
    ///
    /// A guest that fits on no other node keeps running here, and is named on standard error. So is
    /// a home node that is asleep, whose guests cannot leave until it wakes.
    Expel(Waiting),
    /// Keep local processes at home (lstay), recall them all, and wait for completion
    ///
    /// A process whose memory does not fit at home stays away, and is named on standard error.
    Bring(Waiting),

    /// Show the number and address of a node
    Whois {
        /// Node number, IP address or host name
        name: Option<String>,
    },
    /// Test whether a node is reachable: print yes (exit status 0) or no (exit status 3)
    Isup(Which),
    /// Show the load of a node; 100 is one process on a CPU of yardstick speed
    Getload(Which),
    /// Show the CPU speed of a node
    Getspeed(Which),
    /// Show the free and total memory of a node, in bytes
    Getmem(Which),
    /// Show the free memory of a node as reported by Linux, in bytes
    Getfree(Which),
    /// Show the usable CPU time of a node in percent; memory stalls reduce it
    Getutil(Which),
    /// List all nodes (same as node list)
    Getnodes(Format),
    /// Query cluster nodes
    #[command(subcommand)]
    Node(List),
    /// Query the guests running on this node
    #[command(subcommand)]
    Guest(List),
    /// Show the openMosix version of the running kernel
    Version,
    /// Show the number of refused connections, by reason
    Refused(Format),

    /// Stop automatic migration of all processes away from this node
    Stay,
    /// Allow automatic migration away from this node again
    Nostay,
    /// Stop automatic migration of local processes; guests can still leave
    Lstay,
    /// Allow automatic migration of local processes again
    Nolstay,
    /// Refuse new guests
    Block,
    /// Accept guests again; also cancels expel
    Noblock,
    /// Stop querying other nodes; their balancers then send no processes here
    Quiet,
    /// Query other nodes again, and receive processes from their balancers
    Noquiet,
    /// Export this node's files to other nodes (requires oMFS)
    Mfs,
    /// Stop exporting this node's files (requires oMFS)
    Nomfs,
    /// Mount /mfs with the option that openmosix.conf selects, unless it is mounted (requires oMFS)
    Mount,
    /// Show or set the access of other nodes to this node's files (requires oMFS)
    ///
    /// A new policy replaces the previous one. The default is rw,root_squash: all nodes can read
    /// and write with the permissions of their users, and remote root is mapped to the user
    /// "nobody".
    Export {
        /// rw or ro, root_squash or no_root_squash, an optional node list such as 1,3-5, and
        /// optional folders such as /srv
        policy: Vec<String>,
    },

    /// Show all settings of this node, or the speed and limits that another node publishes
    #[command(visible_alias = "gettune")]
    Settings {
        /// Node number or name
        #[arg(value_name = "NODE", value_parser = node, add = ArgValueCandidates::new(complete::nodes))]
        id: Option<u16>,
        #[command(flatten)]
        format: Format,
    },
    /// Set the CPU speed of this node; 10000 is the standard CPU, 0 measures the speed
    Setspeed {
        /// CPU speed
        speed: String,
    },
    /// Show the yardstick: the CPU speed at which a load of 100 is one process
    Getyard,
    /// Set the yardstick of this machine; it affects only how loads are displayed
    Setyard {
        /// A CPU speed, "this" (the speed of this node), or "standard" (10000)
        #[arg(value_name = "SPEED|this|standard")]
        speed: String,
    },
    /// Show the decay interval in seconds, and the slow and fast decay rates in per mille
    Getdecay,
    /// Set how fast the usage statistics of processes decay
    Setdecay {
        /// Decay interval in seconds
        interval: String,
        /// Per mille retained per interval by slow decay
        #[arg(requires = "fast")]
        slow: Option<String>,
        /// Per mille retained per interval by fast decay
        fast: Option<String>,
    },
    /// Show or set the maximum load of this node; above it, processes are migrated away
    Loadlimit(Limit),
    /// Show or set the maximum CPU usage in percent; above it, processes are migrated away
    Cpulimit(Limit),
    /// Show or set the maximum number of guests; 0 is the kernel default
    Maxguests {
        /// Maximum number of guests
        #[arg(value_name = "MAX")]
        most: Option<String>,
    },
    /// Show or set how long guests wait for a sleeping home node before they are killed
    ///
    /// The default is unlimited. Guests always wait at least 100 seconds, as in any outage. A new
    /// limit also applies to home nodes that are already asleep.
    Maxsleep {
        /// Seconds, a time such as 30m, 8h or 2d, or "unlimited" (also 0)
        time: Vec<String>,
    },
    /// Show or set when all CPUs of this node count as slow, so that jobs prefer an idle other node
    Offload {
        /// battery (the default: while the node runs on battery), yes or no
        when: Option<String>,
    },
    /// Show or set whether MemoryMax= and CPUQuota= ignore what processes use on other nodes
    ///
    /// For memory, a change applies from the next departure of each process. A process that exceeds
    /// the memory limit of its control group cannot return home.
    Exemptremote {
        /// yes or no (the default)
        value: Option<String>,
    },
    /// Show or set the load balancing policy: off, on, or exec (place every program at exec)
    Balance {
        /// off, on or exec
        policy: Option<String>,
    },

    /// Show where a process runs: home or a node number
    Where {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
    },
    /// Show the last migration of a process: stage, size, timings and failure reason
    Last {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
        #[command(flatten)]
        format: Format,
    },
    /// Lock a process to its current node; future children inherit the lock
    Lock {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
    },
    /// Unlock a process so that it can migrate automatically
    Unlock {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
    },
    /// Show or set the nodes to which a process can migrate automatically; home is always allowed
    Mask {
        /// Process ID
        #[arg(add = ArgValueCandidates::new(complete::processes))]
        pid: u32,
        /// Allow only these nodes, such as 1,3-5
        #[arg(value_parser = nodes)]
        nodes: Option<Nodes>,
        /// Allow all nodes except these
        #[arg(long, value_name = "NODES", value_parser = nodes, conflicts_with = "nodes")]
        not: Option<Nodes>,
        /// Allow all nodes
        #[arg(long, conflicts_with_all = ["nodes", "not"])]
        any: bool,
    },
    /// Any other word
    #[command(external_subcommand)]
    Other(Vec<String>),
}

#[derive(Subcommand, Debug)]
enum List {
    /// List all entries
    List(Format),
}

#[derive(clap::Args, Debug)]
struct Which {
    /// Node number or name [default: this node]
    #[arg(value_name = "NODE", value_parser = node, add = ArgValueCandidates::new(complete::nodes))]
    id: Option<u16>,
}

#[derive(clap::Args, Debug)]
struct Waiting {
    /// Stop waiting after SECONDS, as Ctrl-C does; the migrations continue
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
}

#[derive(clap::Args, Debug)]
struct Limit {
    /// New limit; 0 is unlimited
    limit: Option<String>,
    /// Processes that count towards the limit [default: unchanged]
    whose: Option<Whose>,
}

/// What a limit counts.
#[derive(ValueEnum, Clone, Copy, Debug)]
enum Whose {
    /// All processes running on this node
    Total,
    /// Processes whose home is this node
    Local,
    /// Guests
    Guests,
}

impl Waiting {
    /// Runs `expel` or `bring`, and names the processes that cannot move.
    fn leave(self, system: &System, leave: Leave) -> Result<()> {
        system.leave(leave, self.timeout, |process| say("mosctl", process))
    }
}

impl Program for Mosctl {
    const LISTED: &'static [&'static str] =
        &["status", "nodes", "ps", "why", "move", "set", "apply", "guests", "expel", "bring"];

    fn modernise(args: Vec<OsString>) -> Vec<OsString> {
        if args.get(1).is_some_and(|word| word == "ps") { Mps::modernise(args) } else { args }
    }

    fn run(self, system: &System) -> Result<()> {
        match self.word {
            Word::Nodes(format) => ask::nodes(system, &format.plain()),
            Word::Guests(format) => ask::guests(system, &format.plain()),
            Word::Ps(mps) => mps.run(system),
            Word::Move(migrate) => migrate.run(system),
            Word::Set { words, format } => steer::assign(system, &words, &format.plain()),
            Word::Whois { name } => ask::whois(system, name.as_deref()),
            Word::Status(Which { id }) => ask::status(system, id),
            Word::Isup(Which { id }) => ask::is_up(system, id),
            Word::Getload(Which { id }) => ask::load(system, id),
            Word::Getspeed(Which { id }) => ask::fact(system, id, |node| node.speed),
            Word::Getmem(Which { id }) => ask::memory(system, id),
            Word::Getfree(Which { id }) => ask::fact(system, id, |node| node.rmem),
            Word::Getutil(Which { id }) => ask::fact(system, id, |node| node.util),
            Word::Getnodes(format) | Word::Node(List::List(format)) => ask::nodes(system, &format),
            Word::Guest(List::List(format)) => ask::guests(system, &format),
            Word::Version => ask::version(system),
            Word::Refused(format) => ask::refused(system, &format),
            Word::Stay => steer::switch(system, "stay", true),
            Word::Nostay => steer::switch(system, "stay", false),
            Word::Lstay => steer::switch(system, "lstay", true),
            Word::Nolstay => steer::switch(system, "lstay", false),
            Word::Block => steer::switch(system, "block", true),
            Word::Noblock => steer::switch(system, "block", false),
            Word::Quiet => steer::switch(system, "quiet", true),
            Word::Noquiet => steer::switch(system, "quiet", false),
            Word::Mfs => steer::switch(system, "nomfs", false),
            Word::Nomfs => steer::switch(system, "nomfs", true),
            Word::Mount => system.mount_files(),
            Word::Export { policy } => {
                // The shell has removed the quotes around a folder with spaces.
                let escaped = |word: &String| match word.starts_with('/') && !word.contains(',') {
                    true => mosix::export::escape(word),
                    false => word.clone(),
                };
                let words: Vec<String> = policy.iter().map(escaped).collect();
                let policy = (!words.is_empty()).then(|| words.join(" "));
                steer::get_or_set(system, "export", policy)
            }
            Word::Expel(waiting) => waiting.leave(system, Leave::Expel),
            Word::Bring(waiting) => waiting.leave(system, Leave::Bring),
            Word::Settings { id, format } => steer::settings(system, id, &format),
            Word::Setspeed { speed } => steer::set(system, "speed", &speed),
            Word::Getyard => steer::yard(system),
            Word::Setyard { speed } => steer::set_yard(system, &speed),
            Word::Getdecay => steer::decay(system),
            Word::Setdecay { interval, slow, fast } => {
                let values = [
                    ("decay-interval", Some(interval)),
                    ("slow-decay", slow),
                    ("fast-decay", fast),
                ];
                steer::set_all(system, values)
            }
            Word::Loadlimit(it) => steer::limit(system, "loadlimit", "llimitmode", it),
            Word::Cpulimit(it) => steer::limit(system, "cpulimit", "climitmode", it),
            Word::Maxguests { most } => steer::get_or_set(system, "maxguests", most),
            Word::Maxsleep { time } => {
                steer::get_or_set(system, "maxsleep", (!time.is_empty()).then(|| time.join(" ")))
            }
            Word::Offload { when } => steer::get_or_set(system, "offload", when),
            Word::Exemptremote { value } => steer::get_or_set(system, "exemptremote", value),
            Word::Balance { policy } => steer::get_or_set(system, "balance", policy),
            Word::Apply { file, check } => steer::apply(system, file.as_ref(), check),
            Word::Where { pid } => explain::place(system, pid),
            Word::Why { pid, format } => explain::why(system, pid, &format),
            Word::Last { pid, format } => explain::last(system, pid, &format),
            Word::Lock { pid } => system.process(pid)?.lock(true),
            Word::Unlock { pid } => system.process(pid)?.lock(false),
            Word::Mask { pid, nodes, not, any } => steer::mask(system, pid, nodes, not, any),
            Word::Other(words) => Err(hand_over(&words)),
        }
    }
}

/// Become the program `openmosix` if the word is one of its own; why that cannot be.
fn hand_over(words: &[String]) -> Error {
    let word = words.first().map_or("", String::as_str);
    if ELSEWHERE.contains(&word) {
        let source = Command::new("openmosix").args(words).exec();
        if source.kind() != ErrorKind::NotFound {
            return Error::Exec { command: "openmosix".into(), source };
        }
    }
    Error::Usage(format!("unknown command '{word}'; see mosctl --help"))
}
