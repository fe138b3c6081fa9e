// SPDX-License-Identifier: GPL-2.0-only
//! Processes that cannot leave or return, because no node has room for them.

use std::collections::HashSet;
use std::fmt::{self, Write};
use std::time::{Duration, Instant};

use super::Leave;
use crate::error::Error;
use crate::place::Place;
use crate::size;
use crate::system::System;

/// The time between two searches, each of which reads a file of every process.
const INTERVAL: Duration = Duration::from_secs(1);

/// A process that fits nowhere but on its current node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stranded {
    home: u16,
    /// The PID on the home node.
    pid: u32,
    name: String,
    /// The memory in bytes.
    size: u64,
    /// The node where a process of this node runs; `None` for a guest.
    away_on: Option<u16>,
}

impl fmt::Display for Stranded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { home, pid, .. } = self;
        // The owner of the process chooses the name, and root reads it on a terminal.
        let name = self.name.replace(char::is_control, "?");
        write!(f, "process {pid} ({name}) of node {home} uses {}", size::format(self.size))?;
        match self.away_on {
            Some(node) => write!(f, " on node {node} and does not fit at home; free memory here")?,
            None => write!(f, " and fits on no other node; make room on one")?,
        }
        write!(
            f,
            ", wait for the process to finish, or save and end it with 'migrate {pid} chkexit' on \
             node {home}"
        )
    }
}

impl System {
    /// Returns the processes that hold up `leave` for lack of room. Processes that cannot be read,
    /// for example because they have just ended, are omitted.
    pub(super) fn stranded(&self, leave: Leave) -> Vec<Stranded> {
        match leave {
            Leave::Expel => self.stranded_guests(),
            Leave::Bring => {
                let pids: Vec<u32> = self.numbered("proc").unwrap_or_default();
                pids.into_iter().filter_map(|pid| self.stranded_away(pid)).collect()
            }
        }
    }

    fn stranded_guests(&self) -> Vec<Stranded> {
        let mut guests = self.guests().unwrap_or_default();
        guests.retain(|guest| {
            let eviction = self.read_hpc(format!("remote/{}/eviction", guest.pid));
            eviction.is_ok_and(|text| text.ends_with(" nowhere"))
        });
        let stranded = guests.into_iter().map(|guest| Stranded {
            home: guest.home,
            pid: guest.home_pid,
            name: guest.comm,
            size: guest.stats.resident,
            away_on: None,
        });
        stranded.collect()
    }

    fn stranded_away(&self, pid: u32) -> Option<Stranded> {
        let process = self.process(pid).ok()?;
        let Place::Node(node) = process.place().ok()? else { return None };
        let size = process.account().ok()?.too_large_for_home?;
        let (home, name) = (self.me().ok()??, process.name().ok()?);
        Some(Stranded { home, pid, name, size, away_on: Some(node) })
    }
}

/// Finds stranded processes during a wait, and reports each once.
pub(super) struct Watch<'a> {
    system: &'a System,
    leaves: &'a [Leave],
    reported: HashSet<(u16, u32)>,
    searched: Option<Instant>,
}

impl<'a> Watch<'a> {
    pub(super) fn new(system: &'a System, leaves: &'a [Leave]) -> Self {
        Self { system, leaves, reported: HashSet::new(), searched: None }
    }

    /// Returns all processes that are stranded now.
    pub(super) fn all(&self) -> Vec<Stranded> {
        self.leaves.iter().flat_map(|leave| self.system.stranded(*leave)).collect()
    }

    /// Returns the stranded processes that no earlier call has returned.
    pub(super) fn newly_stranded(&mut self) -> Vec<Stranded> {
        if self.searched.is_some_and(|time| time.elapsed() < INTERVAL) {
            return Vec::new();
        }
        let mut found = self.all();
        found.retain(|process| self.reported.insert((process.home, process.pid)));
        self.searched = Some(Instant::now());
        found
    }

    /// Returns the error for an unfinished wait: `summary`, and a line per stranded process.
    pub(super) fn error(&self, mut summary: String) -> Error {
        for process in self.all() {
            let _ = write!(summary, "\n  {process}");
        }
        Error::Left(summary)
    }
}

#[cfg(test)]
mod tests {
    use fake::Tree;

    use super::*;
    use crate::process::page_size;

    #[test]
    fn a_guest_is_reported_once_and_again_in_the_error() {
        let tree = Tree::cluster();
        for pid in 96..=99 {
            tree.guest(pid, 2, &format!("12{pid} x\u{1b}z"));
        }
        // Guest 96 has no such file, as on an older kernel.
        for (pid, state) in [(97, "none"), (98, "expel pending"), (99, "expel nowhere")] {
            tree.write(&format!("proc/hpc/remote/{pid}/eviction"), &format!("{state}\n"));
        }
        let system = System::at(tree.root());
        let mut watch = Watch::new(&system, &[Leave::Expel]);
        let line = format!(
            "process 1299 (x?z) of node 2 uses {} and fits on no other node; make room on one, \
             wait for the process to finish, or save and end it with 'migrate 1299 chkexit' on \
             node 2",
            size::format(256 * page_size())
        );
        let [found] = &watch.newly_stranded()[..] else { panic!("{:?}", watch.all()) };
        assert_eq!(found.to_string(), line);
        watch.searched = None;
        assert_eq!(watch.newly_stranded(), []);
        assert_eq!(watch.error("left".into()).to_string(), format!("left\n  {line}"));
    }

    #[test]
    fn bring_fails_if_the_kernel_leaves_a_process_away() {
        let tree = Tree::cluster();
        for pid in [41, 42] {
            tree.process(pid, 0, "xz");
            tree.write(&format!("proc/{pid}/where"), "2\n");
        }
        tree.write("proc/42/why", "node: 2\nwhy: best\ntoo_large_for_home: 629145600\n");
        let system = System::at(tree.root());
        let line = "\n  process 42 (xz) of node 1 uses 600.0 MiB on node 2 and does not fit at \
            home; free memory here, wait for the process to finish, or save and end it with \
            'migrate 42 chkexit' on node 1";
        let error = system.leave(Leave::Bring, None, |_| ()).unwrap_err().to_string();
        assert_eq!(error, format!("1 process is still away{line}"));
        assert!(system.drain(None, || false, |_| ()).unwrap_err().to_string().ends_with(line));
        system.leave(Leave::Expel, None, |_| ()).unwrap();
    }
}
