// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix`: begin a cluster, join or leave it, look at it, and empty a node.

use std::io::{self, BufRead, IsTerminal};
use std::time::Duration;

use clap::{Parser, Subcommand};
use mosix::interrupt::Interrupt;
use mosix::leave::Left;
use mosix::overview::{Overview, Warning};
use mosix::token::Token;
use mosix::{Error, Result, System};
use serde::Serialize;

use crate::cli::{Program, seconds};
use crate::level::{self, LevelOptions};
use crate::nproc::Nproc;
use crate::output::{Format, Json, Table, print, say};
use crate::selftest::SelftestOptions;
use crate::timeouts::MigrationTimeouts;
use crate::{maintain, random, web};

/// Create, join, inspect and leave a cluster, or drain a node
///
/// To create a cluster, run "sudo openmosix init" on one machine. It prints the join command to run
/// on each of the other machines.
#[derive(Parser, Debug)]
#[command(name = "openmosix", version, arg_required_else_help = true)]
pub struct Openmosix {
    #[command(subcommand)]
    word: Word,
}

#[derive(Subcommand, Debug)]
enum Word {
    /// Create a cluster and print the join command for other machines
    ///
    /// Creates the cluster key and openmosix.conf, and enables openMosix at boot. On a node that is
    /// already in a cluster, init prints the join command of that cluster.
    ///
    /// The nodes of a cluster share their files under /mfs, unless a UID has different names on
    /// them. See FILE SHARING in openmosix(7).
    Init {
        #[command(flatten)]
        own: Own,
        #[command(flatten)]
        format: Format,
    },
    /// Join a cluster now and at every boot
    ///
    /// If the processors of the nodes prevent migration, join shows the level that would allow it.
    /// On a terminal it offers to set that level, as "openmosix level" does. It never reboots.
    ///
    /// The nodes of a cluster share their files under /mfs, unless a UID has different names on
    /// them. See FILE SHARING in openmosix(7).
    Join {
        /// Name or address of a cluster node [default: the node that created the token]
        host: Option<String>,
        /// Token printed by "openmosix init"; it contains the cluster key, so keep it secret
        /// [default: read from standard input]
        #[arg(short, long, num_args = 1..)]
        token: Vec<String>,
        #[command(flatten)]
        own: Own,
        #[command(flatten)]
        format: Format,
    },
    /// Drain this node and leave the cluster permanently
    ///
    /// Undoes init or join: switches openMosix off, disables it at boot, and removes
    /// /etc/openmosix/key and the membership lines of openmosix.conf. If draining does not finish,
    /// the node remains a member.
    Leave {
        /// Give up after SECONDS if processes remain, as Ctrl-C does
        #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
        timeout: Option<Duration>,
    },
    /// Show the state of this node and the cluster, with warnings
    Status(Format),
    /// Print a link that opens the cluster page with the caller's rights
    ///
    /// The link works once, within ten minutes. The page is served by omd(8), by default on the
    /// loopback address only. To open it on another computer, forward its port with "ssh -L".
    Web(Json),
    /// Print the number of processors that a job started on this node can use
    ///
    /// Counts the processors in the caller's CPU affinity mask, plus those of every other node that
    /// is up, compatible, neither blocked nor quiet, and allowed by the caller's node mask. Counts
    /// only this node if stay or lstay is set, if balancing or openMosix is off, or if the kernel
    /// has no openMosix.
    ///
    /// Use the result as a number of processes, not of threads: all threads of a process run on one
    /// node. See also mosrun --wide.
    Nproc(Format),
    /// Set a processor level that all nodes have in common, from the next boot
    ///
    /// Works out which registers, such as those of AVX-512, not all nodes have, and adds the kernel
    /// parameter that turns them off to this node's GRUB configuration. Prints which nodes must run
    /// the command too and reboot, and which features they lose.
    Level(LevelOptions),
    /// Test migration to other nodes, and print the results for a bug report
    ///
    /// Migrates a short probe to each node and back. The probe checks its clocks, thread-local
    /// storage, memory, a private file mapping, and its general and vector registers. The vector
    /// check is named after the width that ran: sse2, avx2 or avx512. Other registers, such as
    /// those of x87, MXCSR and the AVX-512 masks, are not checked.
    ///
    /// The report also shows the versions, each node's processor, the round trip of a forwarded
    /// system call and the link rate. It contains host names, but no addresses or keys. Any user
    /// can run the test.
    ///
    /// A node that is down or refuses the probe is listed with the reason and the remedy. The exit
    /// status is 0 only if at least one node was tested and no check failed.
    Selftest(SelftestOptions),
    /// Migrate all guests away and recall local processes; the node stays drained until resume
    Drain {
        #[command(flatten)]
        timeouts: MigrationTimeouts,
        #[command(flatten)]
        format: Format,
    },
    /// Accept guests again and allow local processes to migrate
    Resume,
    /// Prepare this node for suspend or hibernation (run by openmosix-sleep.service)
    ///
    /// Announces the sleep to the other nodes and migrates all guests away. Local processes stay on
    /// the nodes where they run, and wait there for this node when they next need it. If the
    /// announcement fails or the kernel does not support it, they are recalled as by drain.
    ///
    /// This command does not suspend the machine. It does nothing while openMosix is off.
    Sleep(MigrationTimeouts),
    /// Undo sleep (run by openmosix-sleep.service)
    ///
    /// Withdraws the announcement, and restores block and lstay to their values before "openmosix
    /// sleep". A node that was drained stays drained.
    Wake,
    /// Keep users and addresses current, and inhibit sleep (run by openmosix-maintain.service)
    ///
    /// Runs until it is terminated. Tells the kernel of changes to /etc/passwd, looks the
    /// configured host names up every 15 seconds, and holds a sleep inhibitor while this node has
    /// guests or its processes are away. Inhibits a shutdown while a guest cannot return home.
    /// Also applies the settings "guests = idle" and "offload = battery" of openmosix.conf(5).
    Maintain,
}

#[derive(clap::Args, Debug)]
struct Own {
    /// Node number of this node, 1 to 65535 [default: the last two bytes of its address]
    #[arg(short, long, value_name = "ID", value_parser = clap::value_parser!(u16).range(1..))]
    id: Option<u16>,
}

impl Program for Openmosix {
    const SECTION: u8 = 8;

    fn run(self, system: &System) -> Result<()> {
        match self.word {
            Word::Init { own, format } => init(system, own.id, &format),
            Word::Join { host, token, own, format } => join(system, host, token, own.id, &format),
            Word::Leave { timeout } => leave(system, timeout),
            Word::Status(format) => status(system, &format).map_err(|it| system.explain_kernel(it)),
            Word::Web(json) => web::print_link(system, &json),
            Word::Nproc(format) => {
                let nproc = Nproc::count(system, "openmosix");
                show(&format, "nproc", &nproc, || format!("{}\n", nproc.cpus))
            }
            Word::Level(options) => options.run(system),
            Word::Selftest(options) => options.run(system),
            Word::Drain { timeouts, format } => drain(system, timeouts, &format),
            Word::Resume => system.resume(),
            Word::Sleep(timeouts) => {
                let (limit, is_hopeless) = timeouts.start(system);
                system.sleep(limit, is_hopeless, |message| say("openmosix", message))
            }
            Word::Wake => system.wake(),
            Word::Maintain => maintain::run(system),
        }
    }
}

/// How others join.
#[derive(Serialize)]
struct Invitation {
    id: u16,
    host: String,
    token: String,
    command: String,
}

fn init(system: &System, id: Option<u16>, format: &Format) -> Result<()> {
    let (id, token) = system.begin(id, &random::bytes::<32>()?)?;
    enable(system);
    let name = system.name(id).filter(|name| name != "localhost");
    let address = token.addresses.first().map(ToString::to_string);
    let Some(host) = name.or(address) else {
        return Err(Error::Me("this machine has no IP address that other nodes can reach".into()));
    };
    let token = token.to_string();
    let command = format!("sudo openmosix join {host} --token {token}");
    let invitation = Invitation { id, host, token, command };
    let sharing = sharing_advice(system)?;
    show(format, "init", &invitation, || {
        let Invitation { host, command, .. } = &invitation;
        format!(
            "{host} is in a cluster. To add another machine, run on it:\n\n    {command}\n\n{sharing}"
        )
    })
}

fn join(
    system: &System,
    mut host: Option<String>,
    mut words: Vec<String>,
    id: Option<u16>,
    format: &Format,
) -> Result<()> {
    if host.is_none() && words.len() > 1 && read(&words[..words.len() - 1].concat()).is_ok() {
        // The host comes last.
        host = words.pop();
    }
    let token = if words.is_empty() { ask()? } else { read(&words.concat())? };
    system.join(&token, host.as_deref(), id)?;
    enable(system);
    let mut overview = system.overview()?;
    let fit = if overview.warnings.is_empty() { ", all compatible" } else { "" };
    overview.warnings.extend(system.user_conflicts()?);
    let sharing = sharing_advice(system)?;
    show(format, "status", &overview, || {
        let Overview { up, cpus, warnings, .. } = &overview;
        let host = host.as_deref().map_or(String::new(), |host| format!(" {host}"));
        let (nodes, processors) = (count(*up, "node"), count(*cpus, "processor"));
        format!("joined{host}; {nodes}, {processors}{fit}\n{sharing}{}", told(warnings))
    })?;
    // The node has joined, so a failure to set the level is only reported.
    if format.is_table()
        && let Err(error) = level::offer(system)
    {
        say("openmosix", error);
    }
    Ok(())
}

/// Returns what this node shares, and how to change that.
fn sharing_advice(system: &System) -> Result<String> {
    Ok(system.sharing()?.map_or(String::new(), |sharing| {
        format!(
            "files: {sharing}\n    to change this, add a line to /etc/openmosix/openmosix.conf and \
             run 'sudo mosctl apply':\n      export = ro /srv    share only these folders, \
             read-only\n      nomfs = yes         share nothing\n"
        )
    }))
}

fn leave(system: &System, timeout: Option<Duration>) -> Result<()> {
    if system.me()?.is_some() {
        let interrupt = Interrupt::hold()?;
        let drained = system.drain(timeout, || interrupt.came(), |left| say("openmosix", left));
        drained.map_err(|error| match error {
            Error::Left(what) => Error::Left(format!("this node remains in the cluster: {what}")),
            other => other,
        })?;
    }
    print(match system.resign()? {
        true => "left the cluster; openMosix is off, also after a reboot\n",
        false => "this node is not in a cluster\n",
    })
}

fn read(text: &str) -> Result<Token> {
    text.parse().map_err(Error::Usage)
}

/// Read the token from standard input, which may have it on several lines.
fn ask() -> Result<Token> {
    let input = io::stdin();
    if input.is_terminal() {
        say("openmosix", "paste the token printed by 'openmosix init':");
    }
    let mut text = String::new();
    loop {
        let more = input.lock().read_line(&mut text);
        let more = more.map_err(|error| Error::io("standard input", error))?;
        match read(&text) {
            Err(_) if more > 0 => (),
            done => return done,
        }
    }
}

/// Take part at each start.
fn enable(system: &System) {
    if let Err(why) = system.enable() {
        say("openmosix", why);
    }
}

fn status(system: &System, format: &Format) -> Result<()> {
    let mut overview = system.overview()?;
    overview.warnings.extend(system.network_warnings()?);
    let files = system.sharing()?.map_or(String::new(), |sharing| format!("files: {sharing}\n"));
    let notes = listed("note", &overview.notes);
    show(format, "status", &overview, || {
        let Overview { id, name, nodes, up, cpus, guests, away, warnings, .. } = &overview;
        let Some(id) = id else { return told(warnings) };
        let name = name.as_deref().map_or(String::new(), |name| format!(" ({name})"));
        format!(
            "this is node {id}{name}\n{up} of {} up, with {}\n{} here, {} away\n{files}{notes}{}",
            if *nodes == 1 { "1 node is".into() } else { format!("{nodes} nodes are") },
            count(*cpus, "processor"),
            count(*guests, "guest"),
            count(*away, "local process"),
            told(warnings)
        )
    })
}

fn drain(system: &System, timeouts: MigrationTimeouts, format: &Format) -> Result<()> {
    let interrupt = Interrupt::hold()?;
    let (limit, is_hopeless) = timeouts.start(system);
    system.drain(limit, || interrupt.came() || is_hopeless(), |left| say("openmosix", left))?;
    show(format, "drain", &Left::default(), || {
        "node drained: no guests remain and all local processes are at home; run 'openmosix \
         resume' to undo\n"
            .into()
    })
}

/// Print JSON, or else a text for people.
fn show<T: Serialize>(
    format: &Format,
    name: &'static str,
    value: &T,
    text: impl FnOnce() -> String,
) -> Result<()> {
    if format.is_table() { print(&text()) } else { format.print(name, value, || Table::new(&[])) }
}

fn told(warnings: &[Warning]) -> String {
    listed("warning", warnings)
}

fn listed(label: &str, items: &[Warning]) -> String {
    items.iter().map(|Warning { what, cure }| format!("{label}: {what}\n    {cure}\n")).collect()
}

/// So many of something.
fn count(number: impl ToString, what: &str) -> String {
    let number = number.to_string();
    let many = match what.strip_suffix("ss") {
        _ if number == "1" => what.to_string(),
        Some(_) => format!("{what}es"),
        None => format!("{what}s"),
    };
    format!("{number} {many}")
}
