// SPDX-License-Identifier: GPL-2.0-only
//! The lines of `/proc/hpc/events`: migrations and membership changes.

use serde::{Deserialize, Serialize};

use crate::place::Place;

/// One line of the kernel's event log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum Event {
    /// A migration has ended.
    Migration(Migration),
    /// `execve()` has ended a guest, which leaves the process at home.
    Exec(Exec),
    /// The membership state of a node has changed.
    Node(Membership),
    /// The reader was too slow.
    Missed {
        /// The number of events that it has missed.
        count: u64,
    },
}

/// The process that an event is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The process id.
    pub pid: u32,
    /// The real user id.
    pub uid: u32,
    /// The name.
    pub comm: String,
}

/// The outcome of a migration, as reported by the home node of the process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The sequence number of the event.
    pub seq: u64,
    /// Milliseconds since the epoch.
    pub time_ms: u64,
    /// The process.
    #[serde(flatten)]
    pub process: Subject,
    /// The source.
    pub from: Place,
    /// The destination.
    pub to: Place,
    /// `ok` or `failed`.
    pub result: String,
    /// The number of bytes sent.
    pub bytes: u64,
    /// The freeze time in microseconds.
    pub freeze_us: u64,
    /// The total duration in microseconds.
    pub total_us: u64,
    /// The cause of a failure.
    pub reason: Option<String>,
}

/// A process that has returned home by executing a new program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exec {
    /// The sequence number of the event.
    pub seq: u64,
    /// Milliseconds since the epoch.
    pub time_ms: u64,
    /// The process.
    #[serde(flatten)]
    pub process: Subject,
    /// The node on which the old program ran.
    pub from: u16,
}

/// A change in the state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The sequence number of the event.
    pub seq: u64,
    /// Milliseconds since the epoch.
    pub time_ms: u64,
    /// The node number.
    pub node: u16,
    /// The new state, such as `up` or `down`.
    pub state: String,
    /// The cause, if the kernel names one.
    pub reason: Option<String>,
}

impl Event {
    /// Parses a line. Ignores unknown fields, and returns `None` for an unknown type.
    pub fn parse(line: &str) -> Option<Self> {
        let (words, reason) = line.split_once(" reason=").unwrap_or((line, ""));
        let reason = (!reason.is_empty()).then(|| reason.to_string());
        let (kind, fields) = words.split_once(' ')?;
        let text = |name: &str| {
            fields.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
        };
        let number = |name| text(name)?.parse::<u64>().ok();
        let process = || {
            let (pid, uid) = (text("pid")?.parse().ok()?, text("uid")?.parse().ok()?);
            Some(Subject { pid, uid, comm: unescape(text("comm")?)? })
        };
        Some(match kind {
            "exec" => Self::Exec(Exec {
                seq: number("seq")?,
                time_ms: number("time_ms")?,
                process: process()?,
                from: text("from")?.parse().ok()?,
            }),
            "migration" => Self::Migration(Migration {
                seq: number("seq")?,
                time_ms: number("time_ms")?,
                process: process()?,
                from: text("from")?.parse().ok()?,
                to: text("to")?.parse().ok()?,
                result: text("result")?.into(),
                bytes: number("bytes")?,
                freeze_us: number("freeze_us")?,
                total_us: number("total_us")?,
                reason,
            }),
            "node" => Self::Node(Membership {
                seq: number("seq")?,
                time_ms: number("time_ms")?,
                node: text("node")?.parse().ok()?,
                state: text("state")?.into(),
                reason,
            }),
            "missed" => Self::Missed { count: number("count")? },
            _ => return None,
        })
    }

    /// Returns the sequence number and the time. A report of missed events has neither.
    pub fn stamp(&self) -> Option<(u64, u64)> {
        match self {
            Self::Migration(it) => Some((it.seq, it.time_ms)),
            Self::Exec(it) => Some((it.seq, it.time_ms)),
            Self::Node(it) => Some((it.seq, it.time_ms)),
            Self::Missed { .. } => None,
        }
    }

    /// Returns the process that the event is about.
    pub fn process(&self) -> Option<&Subject> {
        match self {
            Self::Migration(Migration { process, .. }) | Self::Exec(Exec { process, .. }) => {
                Some(process)
            }
            Self::Node(_) | Self::Missed { .. } => None,
        }
    }
}

/// Decodes the `\xNN` escapes in a name.
fn unescape(word: &str) -> Option<String> {
    let mut parts = word.split("\\x");
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (hex, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_with_an_escaped_name_and_a_new_field() {
        let line = r"migration seq=7 time_ms=5 pid=42 uid=9 comm=a\x20reason\x3d\xc3\xa9\xff from=0 to=2 result=failed bytes=1 freeze_us=2 total_us=3 new=1 reason=link lost";
        let Some(Event::Migration(it)) = Event::parse(line) else { panic!("{line}") };
        assert_eq!((it.process.comm.as_str(), it.to), ("a reason=é\u{fffd}", Place::Node(2)));
        assert_eq!(it.reason.as_deref(), Some("link lost"));
    }

    #[test]
    fn other_lines() {
        let up = Event::parse("node seq=1 time_ms=2 node=3 state=up reason=").unwrap();
        assert!(matches!(up, Event::Node(Membership { node: 3, reason: None, .. })));
        let exec = Event::parse("exec seq=1 time_ms=2 pid=3 uid=4 comm=sh from=5").unwrap();
        assert_eq!((exec.stamp(), exec.process().map(|it| it.uid)), (Some((1, 2)), Some(4)));
        assert_eq!(Event::parse("missed count=12"), Some(Event::Missed { count: 12 }));
        for line in ["", "future seq=1", "node seq=1", "missed count=-1"] {
            assert_eq!(Event::parse(line), None, "{line}");
        }
    }
}
