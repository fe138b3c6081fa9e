// SPDX-License-Identifier: GPL-2.0-only
//! The events of this node: a copy of the kernel's log that any number of clients can follow.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use mosix::System;
use mosix::event::Event;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::state::Daemon;

/// The number of events that the daemon keeps.
const CAPACITY: usize = 8192;
/// The maximum number of events that one call of [`EventLog::next`] returns.
const MAX_BATCH: usize = 256;

/// A position in the log of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The boot id of the node. Sequence numbers start again at each boot.
    pub boot: String,
    /// The sequence number of the last event that the client has received.
    pub seq: u64,
}

/// The point from which a client follows the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Start {
    After(Cursor),
    /// `count` events before the moment that lies `ago` in the past.
    Backlog {
        count: usize,
        ago: Duration,
    },
}

impl Start {
    /// Converts a point that is relative to `then` to one that is relative to the present.
    pub fn aged(&self, then: Instant) -> Self {
        match *self {
            Self::After(_) => self.clone(),
            Self::Backlog { count, ago } => {
                Self::Backlog { count, ago: ago.saturating_add(then.elapsed()) }
            }
        }
    }
}

pub struct EventLog {
    boot: String,
    events: watch::Sender<VecDeque<Event>>,
}

fn seq(event: &Event) -> u64 {
    event.stamp().map_or(0, |(seq, _)| seq)
}

impl EventLog {
    pub fn new(system: &System) -> Self {
        let boot = fs::read_to_string(system.path("proc/sys/kernel/random/boot_id"));
        Self { boot: boot.unwrap_or_default().trim().into(), events: watch::Sender::default() }
    }

    /// Appends an event. Missed events need no entry: they are a gap in the sequence numbers.
    fn push(&self, event: Event) {
        self.events.send_modify(|events| {
            if events.len() == CAPACITY {
                events.pop_front();
            }
            events.push_back(event);
        });
    }

    pub fn cursor(&self, start: &Start) -> Cursor {
        let events = self.events.borrow();
        let seq = match start {
            Start::After(cursor) if cursor.boot == self.boot => cursor.seq,
            Start::After(_) => 0,
            Start::Backlog { count, ago } => {
                let since = u128::from(now_ms()).saturating_sub(ago.as_nanos().div_ceil(1_000_000));
                let is_recent = |event: &&Event| {
                    !ago.is_zero() && event.stamp().is_some_and(|(_, time)| since <= time.into())
                };
                let recent = events.iter().rev().take_while(is_recent).count();
                match events.iter().rev().nth(recent.saturating_add(*count)) {
                    Some(event) => seq(event),
                    None => events.front().map_or(0, |event| seq(event).saturating_sub(1)),
                }
            }
        };
        Cursor { boot: self.boot.clone(), seq }
    }

    /// Waits for events after `cursor`, returns them, and advances the cursor. Cancellation loses
    /// no event.
    pub async fn next(&self, cursor: &mut Cursor) -> Vec<Event> {
        let mut receiver = self.events.subscribe();
        let has_news =
            |events: &VecDeque<Event>| events.back().is_some_and(|it| seq(it) > cursor.seq);
        let Ok(events) = receiver.wait_for(has_news).await else { return Vec::new() };
        let first = events.partition_point(|event| seq(event) <= cursor.seq);
        let mut batch = Vec::new();
        for event in events.range(first..).take(MAX_BATCH) {
            if let count @ 1.. = seq(event).saturating_sub(cursor.seq + 1) {
                batch.push(Event::Missed { count });
            }
            cursor.seq = seq(event);
            batch.push(event.clone());
        }
        batch
    }
}

fn copy_events(daemon: &Daemon, path: &Path) -> io::Result<()> {
    let file = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    // An earlier daemon may have written the events that exist now to the journal.
    let mut is_live = false;
    for line in BufReader::new(&file).lines() {
        if line.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            fcntl(&file, FcntlArg::F_SETFL(OFlag::empty()))?;
            is_live = true;
            continue;
        }
        let line = line?;
        let Some(event) = Event::parse(&line) else { continue };
        daemon.counters.count(&event);
        if event.stamp().is_some() {
            daemon.events.push(event);
        }
        if is_live {
            // The kernel has escaped the user's text.
            daemon.log(&line);
        }
    }
    Ok(())
}

/// Copies the kernel's events to the log, the metrics and the journal.
pub fn read_forever(daemon: &Daemon) {
    let path = daemon.system.hpc("events");
    let cause =
        copy_events(daemon, &path).map_or_else(|it| it.to_string(), |()| "end of file".into());
    daemon.log(&format!("{}: {cause}; events are unavailable", path.display()));
}

/// Returns the milliseconds since the epoch.
pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(sequence: impl IntoIterator<Item = u64>) -> EventLog {
        let log = EventLog::new(&System::at("/nonexistent"));
        for seq in sequence {
            log.push(Event::parse(&format!("node seq={seq} time_ms=1 node=2 state=up")).unwrap());
        }
        log
    }

    #[tokio::test]
    async fn overwritten_events_and_gaps_are_counted() {
        let log = log((1..=9000).chain([9011]));
        let (mut cursor, mut missed, mut received) =
            (Cursor { boot: "".into(), seq: 5 }, vec![], 0);
        while cursor.seq < 9011 {
            for event in log.next(&mut cursor).await {
                match event {
                    Event::Missed { count } => missed.push(count),
                    _ => received += 1,
                }
            }
        }
        assert_eq!((missed, received), (vec![9001 - CAPACITY as u64 - 5, 10], CAPACITY));
    }

    #[test]
    fn starting_points() {
        let log = log(11..=20);
        let backlog = |count, ago| log.cursor(&Start::Backlog { count, ago }).seq;
        assert_eq!([0, 3, usize::MAX].map(|count| backlog(count, Duration::ZERO)), [20, 17, 10]);
        assert_eq!(backlog(0, Duration::MAX), 10);
        let after =
            |boot: &str| log.cursor(&Start::After(Cursor { boot: boot.into(), seq: 15 })).seq;
        assert_eq!((after(""), after("an earlier boot")), (15, 0));
    }
}
