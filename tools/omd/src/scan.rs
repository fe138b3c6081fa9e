// SPDX-License-Identifier: GPL-2.0-only
//! The processes whose home is this node.
//!
//! Reading the command line of a migrated process waits for the node where it runs. Command lines
//! are therefore read by one helper thread per node, and a scan uses those that it has in time.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use mosix::process::Snapshot;
use mosix::{Place, Result, System};

use crate::state::lock;

/// The time for which a scan waits for command lines.
const ARGS_WAIT: Duration = Duration::from_millis(250);
/// The age at which the command line of a migrated process is read again.
const AWAY_MAX_AGE: Duration = Duration::from_secs(30);
/// The length in bytes beyond which a command line is cut.
const MAX_ARGS: usize = 1024;

/// Identifies a program: the process id and the name.
type Key = (u32, String);

#[derive(Default)]
struct CommandLines {
    known: HashMap<Key, (Instant, Vec<String>)>,
    /// The nodes for which a helper is running.
    busy: HashSet<Place>,
}

/// Scans for one user, whose credentials the calling thread has.
#[derive(Clone, Default)]
pub struct Scanner(Arc<Mutex<CommandLines>>);

fn key(process: &Snapshot) -> Key {
    (process.pid, process.comm.clone())
}

/// Returns whether `/proc` shows the calling thread the processes of other users, which `hidepid`
/// prevents.
pub fn sees_other_users(system: &System) -> bool {
    File::open(system.path("proc/1/stat")).is_ok()
}

impl Scanner {
    /// Returns the entries of `mps -e`, without the guests of this node.
    pub fn scan(&self, system: &System) -> Result<Vec<Snapshot>> {
        let mut processes = system.processes_without_args()?;
        processes.retain(|process| !process.cantmove.iter().any(|reason| reason == "guest"));
        // A thread can always see its own process.
        if !sees_other_users(system) {
            processes.retain(|process| process.pid != std::process::id());
        }

        let (done, helpers) = mpsc::channel::<()>();
        for (place, keys) in self.claim(&processes) {
            let (scanner, system, done) = (self.clone(), system.clone(), done.clone());
            let helper = move || {
                scanner.read_args(&system, place, keys);
                drop(done);
            };
            if std::thread::Builder::new().spawn(helper).is_err() {
                lock(&self.0).busy.remove(&place);
            }
        }
        drop(done);
        // Nothing is sent: the wait ends when the last helper drops its sender.
        let _ = helpers.recv_timeout(ARGS_WAIT);

        let lines = lock(&self.0);
        for process in &mut processes {
            if let Some((_, args)) = lines.known.get(&key(process)) {
                process.args.clone_from(args);
            }
        }
        Ok(processes)
    }

    /// Forgets the processes that have ended, and returns the work for new helpers.
    fn claim(&self, processes: &[Snapshot]) -> BTreeMap<Place, Vec<Key>> {
        let mut lines = lock(&self.0);
        let alive: HashSet<Key> = processes.iter().map(key).collect();
        lines.known.retain(|key, _| alive.contains(key));
        let mut work: BTreeMap<Place, Vec<Key>> = BTreeMap::new();
        for process in processes {
            let place = process.node.unwrap_or(Place::Home);
            let is_old = |(time, _): &(Instant, _)| time.elapsed() > AWAY_MAX_AGE;
            let is_due = place == Place::Home || lines.known.get(&key(process)).is_none_or(is_old);
            if is_due && !lines.busy.contains(&place) {
                work.entry(place).or_default().push(key(process));
            }
        }
        lines.busy.extend(work.keys());
        work
    }

    fn read_args(&self, system: &System, place: Place, keys: Vec<Key>) {
        for key in keys {
            if let Ok(args) = system.process(key.0).and_then(|process| process.args()) {
                lock(&self.0).known.insert(key, (Instant::now(), shorten(args)));
            }
        }
        lock(&self.0).busy.remove(&place);
    }
}

/// Cuts a command line to [`MAX_ARGS`] bytes, and marks the cut with an ellipsis.
fn shorten(args: Vec<String>) -> Vec<String> {
    let (mut kept, mut room) = (Vec::new(), MAX_ARGS);
    for arg in args {
        if arg.len() >= room {
            let start = (0..room).rev().find_map(|end| arg.get(..end)).unwrap_or_default();
            kept.push(format!("{start}…"));
            break;
        }
        room -= arg.len() + 1;
        kept.push(arg);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_command_lines_are_cut_between_characters() {
        assert_eq!(shorten(vec!["a".into(), "b".into()]), ["a", "b"]);
        let cut = shorten(vec!["a".into(), "é".repeat(MAX_ARGS), "b".into()]);
        assert_eq!(cut, ["a".to_string(), "é".repeat(MAX_ARGS / 2 - 2) + "…"]);
        assert_eq!(shorten(vec![String::new(); 9 * MAX_ARGS]).len(), MAX_ARGS + 1);
    }
}
