// SPDX-License-Identifier: GPL-2.0-only
//! `mps`: processes, as `ps` shows them, and where they run.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Parser;
use mosix::process::Snapshot;
use mosix::{Error, Result, System, user};

use crate::cli::Program;
use crate::output::{Format, Table, or_dash, window};

/// List processes and the nodes on which they run
///
/// NODE is the current node of the process (0 is the home node). NMIGS is its number of migrations.
/// LOCK shows whether it is locked to that node. WHY is the load balancer's reason for the
/// placement; see "mosctl why". CANTMOVE lists the stay reasons that currently prevent migration.
///
/// By default, mps lists the caller's processes on the current terminal. User and PID selections
/// are additive. On a terminal, lines are truncated to its width.
///
/// BSD-style options work as in ps(1): a selects all processes that have a terminal, x all of the
/// caller's processes, and ax all processes; u adds columns, and w disables truncation.
#[derive(Parser, Debug)]
#[command(name = "mps", version)]
pub struct Mps {
    /// Select all processes
    #[arg(short = 'e', visible_short_alias = 'A', long = "all")]
    all: bool,

    /// Add the user, the parent PID and the full command line (also -l)
    #[arg(short, long, short_alias = 'l', overrides_with = "full")]
    full: bool,

    /// Select processes by user name or ID
    #[arg(short, long = "user", value_name = "USER", value_delimiter = ',')]
    users: Vec<String>,

    /// Select processes by PID
    #[arg(short, long = "pid", value_name = "PID", value_delimiter = ',')]
    pids: Vec<u32>,

    /// Show only processes that run away from their home node
    #[arg(short, long)]
    away: bool,

    /// Do not truncate lines to the terminal width
    #[arg(short, long)]
    wide: bool,

    /// Process IDs, or BSD-style options such as ax or aux
    #[arg(value_name = "PID|aux")]
    words: Vec<Word>,

    #[command(flatten)]
    format: Format,
}

/// A word on the command line without a dash.
#[derive(Clone, Debug)]
enum Word {
    /// A process.
    Pid(u32),
    /// Letters as `ps` has them from BSD, which mean something together.
    Letters(String),
}

impl FromStr for Word {
    type Err = String;

    fn from_str(word: &str) -> std::result::Result<Self, String> {
        if !word.is_empty() && word.bytes().all(|letter| b"axuw".contains(&letter)) {
            return Ok(Self::Letters(word.into()));
        }
        let wrong = "expected a PID or a combination of the letters a, x, u and w";
        word.parse().map(Self::Pid).map_err(|_| wrong.into())
    }
}

/// Which processes to show.
enum Selection {
    All,
    /// Those that have a terminal.
    OnTerminals,
    /// Those of a user on a terminal.
    Mine(u32, Option<String>),
    /// Those of some users, and some others.
    Some(Vec<u32>, Vec<u32>),
}

impl Program for Mps {
    fn modernise(mut args: Vec<OsString>) -> Vec<OsString> {
        // A dash before aux means the processes of user x only if there is one, as for ps.
        for arg in args.iter_mut().skip(1).filter(|arg| *arg == "-aux" || *arg == "-ax") {
            if arg == "-ax" || user::number("x").is_none() {
                *arg = arg.to_string_lossy().trim_start_matches('-').into();
            }
        }
        args
    }

    fn run(mut self, system: &System) -> Result<()> {
        let mut letters = String::new();
        for word in &self.words {
            match word {
                Word::Pid(pid) => self.pids.push(*pid),
                Word::Letters(some) => letters.push_str(some),
            }
        }
        self.full |= letters.contains('u');
        self.wide |= letters.contains('w');
        let selection = self.selection(system, &letters)?;
        let mut processes = system.processes_without_args()?;
        processes.retain(|process| selection.has(process) && (!self.away || is_away(process)));
        // The command line of a migrated process comes from its node, which may not respond.
        if self.full || !letters.is_empty() || !self.format.is_table() {
            processes = system.with_args(processes)?;
        }
        if let (true, Selection::Some(_, pids)) = (processes.is_empty(), &selection)
            && let (Some(pid), false) = (pids.first(), self.away)
        {
            return Err(Error::NoProcess(*pid));
        }
        self.format.print("processes", &processes, || {
            let table =
                if self.full { full(&processes) } else { short(&processes, !letters.is_empty()) };
            table.within(if self.wide { None } else { window() })
        })
    }
}

impl Mps {
    fn selection(&self, system: &System, letters: &str) -> Result<Selection> {
        let number = |name: &String| {
            user::number(name).ok_or_else(|| Error::Usage(format!("unknown user '{name}'")))
        };
        let mut users = self.users.iter().map(number).collect::<Result<Vec<_>>>()?;
        let (a, x) = (letters.contains('a'), letters.contains('x'));
        if x {
            users.push(user::myself());
        }
        if self.all || a && x {
            Ok(Selection::All)
        } else if a {
            Ok(Selection::OnTerminals)
        } else if users.is_empty() && self.pids.is_empty() {
            let tty = system.my_terminal()?;
            Ok(Selection::Mine(user::myself(), tty))
        } else {
            Ok(Selection::Some(users, self.pids.clone()))
        }
    }
}

impl Selection {
    fn has(&self, process: &Snapshot) -> bool {
        match self {
            Self::All => true,
            Self::OnTerminals => process.tty.is_some(),
            Self::Mine(uid, tty) => process.uid == *uid && process.tty == *tty,
            Self::Some(users, pids) => users.contains(&process.uid) || pids.contains(&process.pid),
        }
    }
}

fn is_away(process: &Snapshot) -> bool {
    process.node.is_some_and(|node| node.number() != 0)
}

/// The table of a few columns, with names or, as `ps` has it after letters, whole command lines.
fn short(processes: &[Snapshot], args: bool) -> Table {
    let mut table = Table::new(&[
        ">PID", ">NODE", ">NMIGS", "LOCK", "WHY", "CANTMOVE", "S", "TTY", ">TIME", "CMD",
    ]);
    for it in processes {
        let command = if args { command_line(it) } else { it.comm.clone() };
        table.row([it.pid.to_string()].into_iter().chain(facts(it)).chain([command]));
    }
    table
}

fn full(processes: &[Snapshot]) -> Table {
    let mut table = Table::new(&[
        "USER", ">PID", ">PPID", ">NODE", ">NMIGS", "LOCK", "WHY", "CANTMOVE", "S", "TTY", ">TIME",
        "CMD",
    ]);
    for it in processes {
        let who = [it.user.clone(), it.pid.to_string(), it.ppid.to_string()];
        table.row(who.into_iter().chain(facts(it)).chain([command_line(it)]));
    }
    table
}

/// The columns that both tables have.
fn facts(it: &Snapshot) -> [String; 8] {
    let reasons = (!it.cantmove.is_empty()).then(|| it.cantmove.join(","));
    [
        or_dash(it.node.map(|node| node.number())),
        or_dash(it.nmigs),
        lock(it).to_string(),
        or_dash(it.why.clone().filter(|why| !why.is_empty())),
        or_dash(reasons),
        it.state.to_string(),
        it.tty.clone().unwrap_or("?".into()),
        clock(it.time),
    ]
}

/// Whether a process is locked, as a word.
pub fn lock(it: &Snapshot) -> &'static str {
    match it.lock {
        Some(true) => "yes",
        Some(false) => "no",
        None => "-",
    }
}

/// The whole command line, or the name of a thread of the kernel.
pub fn command_line(it: &Snapshot) -> String {
    if it.args.is_empty() { format!("[{}]", it.comm) } else { it.args.join(" ") }
}

/// CPU time as `ps` writes it.
pub fn clock(time: Duration) -> String {
    let seconds = time.as_secs();
    let (days, hours) = (seconds / 86400, seconds / 3600 % 24);
    let days = if days > 0 { format!("{days}-") } else { String::new() };
    format!("{days}{hours:02}:{:02}:{:02}", seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time() {
        assert_eq!(clock(Duration::from_secs(59)), "00:00:59");
        assert_eq!(clock(Duration::from_secs(86400 + 3661)), "1-01:01:01");
    }
}
