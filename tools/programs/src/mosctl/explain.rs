// SPDX-License-Identifier: GPL-2.0-only
//! Where a process is, why, and how it came there.

use std::io::ErrorKind;

use mosix::migration::Move;
use mosix::overview::Warning;
use mosix::process::Process;
use mosix::why::{self, Account};
use mosix::{Error, Place, Result, System, stay};
use serde::Serialize;

use crate::output::{Format, Table, bytes, duration, or_dash, print, say};

/// Show where a process runs.
pub fn place(system: &System, pid: u32) -> Result<()> {
    match system.process(pid)?.place()? {
        Place::Home => print("home\n"),
        Place::Node(id) => print(&format!("{id}\n")),
    }
}

/// A process that wants more processors than this has several threads that compute.
const SEVERAL: f64 = 1.1;

/// All that is known of the reasons.
#[derive(Serialize)]
struct Why {
    pid: u32,
    #[serde(flatten)]
    account: Option<Account>,
    cantmove: Vec<Reason>,
    /// The nodes that their processors rule out, if the balancer has found no target.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    processors: Vec<Warning>,
}

/// A stay reason and its meaning.
#[derive(Serialize)]
struct Reason {
    name: String,
    meaning: Option<&'static str>,
}

/// Show why a process is where it is.
pub fn why(system: &System, pid: u32, format: &Format) -> Result<()> {
    let why = Why::of(system, pid)?;
    if !format.is_table() || format.is_plain() {
        return format.print("why", &why, || why.decisions(word));
    }
    print(&why.text())
}

/// Why a process is where it is, and what was decided for it, in plain words.
pub fn explanation(system: &System, pid: u32) -> Result<String> {
    Ok(Why::of(system, pid)?.text())
}

/// What the balancer says; a kernel without one says nothing.
fn account(process: &Process) -> Result<Option<Account>> {
    match process.account() {
        Ok(account) => Ok(Some(account)),
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

impl Why {
    fn of(system: &System, pid: u32) -> Result<Self> {
        let process = system.process(pid)?;
        let names = process.cantmove()?;
        let cantmove =
            names.into_iter().map(|name| Reason { meaning: stay::meaning(&name), name }).collect();
        let account = account(&process)?;
        let has_no_target = account.as_ref().is_some_and(|it| it.why == "nowhere");
        let processors = if has_no_target { system.processor_refusals() } else { Vec::new() };
        Ok(Self { pid, account, cantmove, processors })
    }

    /// All of it.
    fn text(&self) -> String {
        format!("{}{}", self.sentences(), self.decisions(Place::to_string).render(true))
    }

    /// In plain words.
    fn sentences(&self) -> String {
        use std::fmt::Write;
        let mut text = String::new();
        let pid = self.pid;
        if let Some(account) = &self.account {
            let place = on(account.node.unwrap_or(Place::Home));
            let place = match account.since_ms {
                Some(ms) => format!("has been {place} for {}", ago(ms)),
                None => format!("is {place}"),
            };
            let _ = writeln!(text, "process {pid} {place}: {}", meaning(&account.why));
            if let Some(wants) = account.wants.filter(|wants| *wants > SEVERAL) {
                let _ = writeln!(text, "CPU demand: {wants:.1} CPUs");
            }
            if let Some(cost) = account.cost {
                let _ = write!(text, "cost: {} on the current node", price(cost));
                if let (Some(best), Some(cost)) = (account.best, account.best_cost) {
                    let _ = write!(text, ", {} {}", price(cost), on(best));
                }
                text.push('\n');
            }
            if let Some(calls) = calls(account) {
                let _ = writeln!(text, "system calls as a guest: {calls}");
            }
            if let Some(size) = account.too_large_for_home.map(bytes) {
                let (obstacle, remedy) = match account.exceeds_cgroup {
                    true => ("exceed the limit of its control group", "that limit is raised"),
                    false => ("do not fit there", "the home node has room"),
                };
                let _ = writeln!(
                    text,
                    "the process cannot return home: its {size} of memory {obstacle}\n  \
                     bring and drain leave it where it is until {remedy}"
                );
            }
            if let Some(size) = account.waits_for_memory.map(bytes) {
                let _ = writeln!(
                    text,
                    "the process is paused until a node has room for the {size} of its job\n  \
                     run 'openmosix resume' on its node if that is drained, or free memory"
                );
            }
            text.push_str(&unmet_needs(account));
            if let Some(word) = &account.cache_off {
                let _ =
                    writeln!(text, "the name cache is off: {} ({word})", why::cache_obstacle(word));
            }
        }
        for Warning { what, cure } in &self.processors {
            let _ = writeln!(text, "{what}\n  {cure}");
        }
        if self.cantmove.is_empty() {
            let forbids = |account: &Account| why::forbids(&account.why);
            let by_itself = if self.account.as_ref().is_some_and(forbids) {
                ", but not automatically"
            } else {
                ""
            };
            let _ = writeln!(text, "the process can migrate{by_itself}");
        }
        for Reason { name, meaning } in &self.cantmove {
            let _ = match meaning {
                Some(meaning) => {
                    writeln!(text, "the process cannot migrate: it {meaning} ({name})")
                }
                None => writeln!(text, "the process cannot migrate: {name}"),
            };
            if let Some(remedy) = stay::remedy(name) {
                let _ = writeln!(text, "  {remedy}");
            }
        }
        text
    }

    /// The decisions; `at` writes places.
    fn decisions(&self, at: fn(&Place) -> String) -> Table {
        let decided = self.account.iter().flat_map(|account| &account.decided);
        let mut table = Table::new(&[">AGO", "FROM", "TO", "RESULT", "WHY"]);
        for it in decided {
            table.row([
                ago(it.ago_ms),
                at(&it.from),
                it.to.as_ref().map_or("stay".into(), at),
                or_dash(Some(&it.result).filter(|result| !result.is_empty())),
                meaning(&it.why),
            ]);
        }
        if table.is_empty() { Table::new(&[]) } else { table }
    }
}

/// Returns the lines about what a process that is away needs its home node for.
fn unmet_needs(account: &Account) -> String {
    let refused = account.refused_away.iter().map(|call| {
        format!("its call of {call} has failed with ENOMEM, because it works only at home\n")
    });
    let awaited = account
        .waits_for_home
        .iter()
        .map(|need| format!("a thread is waiting, because its {need} works only at home\n"));
    let accesses = account.accesses_at_home.iter().map(|count| {
        format!("it has made {count} accesses to shared memory at home, each a round trip\n")
    });
    let lines: String = accesses.chain(refused).chain(awaited).collect();
    // A process that fits at home makes accesses too, to small objects.
    let has_need = account.refused_away.is_some() || account.waits_for_home.is_some();
    if lines.is_empty() || !(has_need || account.too_large_for_home.is_some()) {
        return lines;
    }
    lines + "  make room on the home node, or start the job from a node with enough memory\n"
}

/// Describes the share of forwarded system calls and their cost, if the kernel reports them.
fn calls(account: &Account) -> Option<String> {
    let forwarded = account.calls_forwarded?;
    let total = account.calls_local?.saturating_add(forwarded);
    if total == 0 {
        return Some("none".into());
    }
    let percent = 100.0 * forwarded as f64 / total as f64;
    let cost = account.calls_overhead_us.map(|us| format!(", which added {}", duration(us)));
    Some(format!("{forwarded} of {total} forwarded ({percent:.1}%){}", cost.unwrap_or_default()))
}

/// A place as one word, which is also how it is typed.
fn word(place: &Place) -> String {
    match place {
        Place::Home => "home".into(),
        Place::Node(id) => id.to_string(),
    }
}

/// Where that is, in a sentence.
fn on(place: Place) -> String {
    match place {
        Place::Home => "at home".into(),
        Place::Node(_) => format!("on {place}"),
    }
}

/// A cost as people read it.
fn price(cost: f64) -> String {
    if cost.is_finite() { format!("{cost:.2}") } else { why::BEYOND.into() }
}

fn meaning(word: &str) -> String {
    why::meaning(word).unwrap_or(if word.is_empty() { "no reason reported" } else { word }).into()
}

/// A time as people say it.
pub fn ago(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0..60 => format!("{:.1} s", ms as f64 / 1e3),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// Show the last move of a process.
pub fn last(system: &System, pid: u32, format: &Format) -> Result<()> {
    let last = system.process(pid)?.last_move()?;
    if last.is_none() && format.is_table() {
        say("mosctl", format_args!("process {pid} has never migrated"));
        return Ok(());
    }
    format.print("move", &last, || {
        last.as_ref().map_or(Table::new(&[]), |last| move_table(last, format.is_plain()))
    })
}

/// The facts of a move. There are several words in a cell unless it is to be `plain`.
fn move_table(last: &Move, plain: bool) -> Table {
    let mut table = Table::new(&["WHAT", "VALUE"]);
    let mut fact = |name: &str, value: String| table.row([name.to_string(), value]);
    let at: fn(&Place) -> String = if plain { word } else { Place::to_string };
    fact("from", at(&last.from));
    fact("to", at(&last.to));
    fact("stage", last.stage.clone());
    fact("result", last.result.clone());
    fact("reason", or_dash(last.reason.clone()));
    if plain {
        fact("pages", last.pages.to_string());
        fact("sent", bytes(last.bytes));
    } else {
        fact("sent", format!("{} pages, {}", last.pages, bytes(last.bytes)));
    }
    fact("prepare", duration(last.prepare_us));
    fact("copy", duration(last.copy_us));
    fact("freeze", duration(last.freeze_us));
    fact("commit", duration(last.commit_us));
    fact("total", duration(last.total_us));
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        assert_eq!(ago(12_340), "12.3 s");
        assert_eq!(ago(61_000), "1 min 1 s");
        assert_eq!(ago(7_260_000), "2 h 1 min");
    }
}
