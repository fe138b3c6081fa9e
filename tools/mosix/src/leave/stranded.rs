// SPDX-License-Identifier: GPL-2.0-only
//! Processes that cannot leave or return, because no node has room or their home is asleep.

use std::collections::{BTreeMap, HashSet};
use std::fmt::{self, Write};
use std::time::{Duration, Instant};

use super::Leave;
use crate::error::{Error, Result};
use crate::place::Place;
use crate::size;
use crate::system::System;

/// The time between two searches, each of which reads a file of every process.
const INTERVAL: Duration = Duration::from_secs(1);

/// Processes that cannot leave their current node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stranded(Cause);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cause {
    NoRoom(Oversized),
    /// All guests of one home.
    HomeAsleep {
        home: u16,
        label: String,
        guests: usize,
    },
}

impl Stranded {
    /// Returns the home node and, for a single process, its PID there.
    fn key(&self) -> (u16, Option<u32>) {
        match &self.0 {
            Cause::NoRoom(process) => (process.home, Some(process.pid)),
            Cause::HomeAsleep { home, .. } => (*home, None),
        }
    }
}

impl fmt::Display for Stranded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Cause::NoRoom(process) => process.fmt(f),
            Cause::HomeAsleep { label, guests, .. } => write!(
                f,
                "{label} is asleep, so {} cannot leave; wake that node, because a shutdown of \
                 this one kills its guests",
                if *guests == 1 { "its guest".into() } else { format!("its {guests} guests") }
            ),
        }
    }
}

/// A process that fits nowhere but on its current node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Oversized {
    home: u16,
    /// The PID on the home node.
    pid: u32,
    name: String,
    /// The memory in bytes.
    size: u64,
    /// The node where a process of this node runs; `None` for a guest.
    away_on: Option<u16>,
    /// The obstacle at home is the limit of its control group.
    exceeds_cgroup: bool,
}

impl fmt::Display for Oversized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { home, pid, .. } = self;
        // The owner of the process chooses the name, and root reads it on a terminal.
        let name = self.name.replace(char::is_control, "?");
        write!(f, "process {pid} ({name}) of node {home} uses {}", size::format(self.size))?;
        match self.away_on {
            Some(node) if self.exceeds_cgroup => write!(
                f,
                " on node {node}, more than its control group allows at home; raise MemoryMax="
            )?,
            Some(node) => write!(f, " on node {node} and does not fit at home; free memory here")?,
            None => write!(f, " and fits on no other node; make room on one")?,
        }
        write!(
            f,
            ", wait for the process to finish, or save and end it with 'migrate {pid} chkexit' on \
             node {home} (for a job of several processes, name the first)"
        )
    }
}

/// The prospects of the guests if this node shuts down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GuestMobility {
    /// The memory in bytes of the guests whose home is awake, and whose eviction has not failed.
    pub movable: u64,
    /// A guest may have nowhere to go. Only its home is certain to accept it, if that is awake and
    /// has room: other nodes may be blocked, incompatible or excluded by a mask.
    pub is_at_risk: bool,
}

impl System {
    /// Returns which guests can leave.
    pub fn guest_mobility(&self) -> Result<GuestMobility> {
        let mut mobility = GuestMobility::default();
        let mut sizes = BTreeMap::<u16, Vec<u64>>::new();
        for guest in self.guests()? {
            let is_stuck = self.is_asleep(guest.home) || self.fits_nowhere(guest.pid);
            // A transfer uses up its target's room, so the size does not show that it is in vain.
            mobility.movable += if is_stuck { 0 } else { guest.stats.resident };
            mobility.is_at_risk |= is_stuck || !self.fits_home(guest.pid);
            sizes.entry(guest.home).or_default().push(guest.stats.resident);
        }
        mobility.is_at_risk |= sizes.iter().any(|(home, sizes)| !self.has_room(*home, sizes));
        Ok(mobility)
    }

    /// Returns whether the home node of a guest has room for it alone. An older kernel does not say.
    fn fits_home(&self, pid: u32) -> bool {
        !self.read_hpc(format!("remote/{pid}/fits_home")).is_ok_and(|value| value == "0")
    }

    /// Returns whether a node has the free memory for processes of these sizes together, and for
    /// the kernel's largest reserve.
    fn has_room(&self, node: u16, sizes: &[u64]) -> bool {
        let memory = |file| self.number_hpc::<u64>(&format!("nodes/{node}/{file}")).unwrap_or(0);
        let reserve = if sizes.len() > 1 { memory("rmem") / 16 } else { 0 };
        sizes.iter().sum::<u64>() + reserve <= memory("mem")
    }

    /// Returns whether the eviction of a guest has found no node.
    fn fits_nowhere(&self, pid: u32) -> bool {
        let eviction = self.read_hpc(format!("remote/{pid}/eviction"));
        eviction.is_ok_and(|text| text.ends_with(" nowhere"))
    }

    /// Returns the processes that hold up `leave`. Processes that cannot be read, for example
    /// because they have just ended, are omitted.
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
        let mut asleep = BTreeMap::<u16, usize>::new();
        for guest in guests.extract_if(.., |guest| self.is_asleep(guest.home)) {
            *asleep.entry(guest.home).or_default() += 1;
        }
        let asleep = asleep.into_iter().map(|(home, guests)| Cause::HomeAsleep {
            home,
            label: self.names().node(home),
            guests,
        });
        guests.retain(|guest| self.fits_nowhere(guest.pid));
        let oversized = guests.into_iter().map(|guest| Oversized {
            home: guest.home,
            pid: guest.home_pid,
            name: guest.comm,
            size: guest.stats.resident,
            away_on: None,
            exceeds_cgroup: false,
        });
        asleep.chain(oversized.map(Cause::NoRoom)).map(Stranded).collect()
    }

    fn stranded_away(&self, pid: u32) -> Option<Stranded> {
        let process = self.process(pid).ok()?;
        let Place::Node(node) = process.place().ok()? else { return None };
        let account = process.account().ok()?;
        let (size, exceeds_cgroup) = (account.too_large_for_home?, account.exceeds_cgroup);
        let (home, name) = (self.me().ok()??, process.name().ok()?);
        let away_on = Some(node);
        Some(Stranded(Cause::NoRoom(Oversized { home, pid, name, size, away_on, exceeds_cgroup })))
    }
}

/// Finds stranded processes during a wait, and reports each once.
pub(super) struct Watch<'a> {
    system: &'a System,
    leaves: &'a [Leave],
    reported: HashSet<(u16, Option<u32>)>,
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
        found.retain(|stranded| self.reported.insert(stranded.key()));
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
             node 2 (for a job of several processes, name the first)",
            size::format(256 * page_size())
        );
        let [found] = &watch.newly_stranded()[..] else { panic!("{:?}", watch.all()) };
        assert_eq!(found.to_string(), line);
        watch.searched = None;
        assert_eq!(watch.newly_stranded(), []);
        assert_eq!(watch.error("left".into()).to_string(), format!("left\n  {line}"));
    }

    #[test]
    fn the_guests_of_a_sleeping_home_are_reported_together() {
        let tree = Tree::cluster();
        for (pid, home) in [(97, 2), (98, 3), (99, 3)] {
            tree.guest(pid, home, &format!("12{pid} xz"));
        }
        tree.write("proc/hpc/remote/99/eviction", "expel nowhere\n");
        tree.write("proc/hpc/nodes/3/asleep", "1\n");
        let system = System::at(tree.root());
        let line = "\n  node 3 is asleep, so its 2 guests cannot leave; wake that node, because a \
            shutdown of this one kills its guests";
        let error = system.leave(Leave::Expel, None, |_| ()).unwrap_err().to_string();
        assert_eq!(error, format!("1 guest is still here{line}"));
        assert!(system.drain(None, || false, |_| ()).unwrap_err().to_string().ends_with(line));
    }

    #[test]
    fn guests_are_at_risk_unless_their_home_can_take_all_of_them() {
        let size = 256 * page_size();
        let mobility = |guests: u32, file: &str, content: &str| {
            let tree = Tree::cluster();
            for pid in 90..90 + guests {
                tree.guest(pid, 2, &format!("12{pid} xz"));
            }
            tree.write("proc/hpc/nodes/2/rmem", &format!("{}\n", 16 * size));
            tree.write(&format!("proc/hpc/{file}"), &format!("{content}\n"));
            System::at(tree.root()).guest_mobility().unwrap()
        };
        let is_at_risk = |guests, free: u64| {
            let mobility = mobility(guests, "nodes/2/mem", &free.to_string());
            assert_eq!(mobility.movable, u64::from(guests) * size);
            mobility.is_at_risk
        };
        assert!(!is_at_risk(0, 0) && !is_at_risk(1, size) && !is_at_risk(2, 3 * size));
        assert!(is_at_risk(1, size - 1) && is_at_risk(2, 3 * size - 1));
        let movable = GuestMobility { movable: size, is_at_risk: true };
        assert_eq!(mobility(1, "remote/90/fits_home", "0"), movable);
        let stuck = GuestMobility { movable: 0, ..movable };
        assert_eq!(mobility(1, "nodes/2/asleep", "1"), stuck);
        assert_eq!(mobility(1, "remote/90/eviction", "expel nowhere"), stuck);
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
            'migrate 42 chkexit' on node 1 (for a job of several processes, name the first)";
        let error = system.leave(Leave::Bring, None, |_| ()).unwrap_err().to_string();
        assert_eq!(error, format!("1 process is still away{line}"));
        assert!(system.drain(None, || false, |_| ()).unwrap_err().to_string().ends_with(line));
        system.leave(Leave::Expel, None, |_| ()).unwrap();

        tree.write("proc/42/why", "node: 2\nwhy: best\ntoo_large_for_home: 9\nexceeds_cgroup: 1\n");
        let error = system.leave(Leave::Bring, None, |_| ()).unwrap_err().to_string();
        assert!(error.contains("its control group allows at home; raise MemoryMax=,"), "{error}");
    }
}
