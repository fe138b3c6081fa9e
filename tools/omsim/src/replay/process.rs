// SPDX-License-Identifier: GPL-2.0-only
//! The life of a replayed process, and what it costs away from home.
//!
//! The costs are instruction counts from the lab, at 1.2 ns per kernel instruction.

use std::collections::VecDeque;

use pure::balance::admission::Offer;
use pure::balance::gain::{AwayTime, GainMeter};

use super::{Event, Replay};
use crate::job::{SECOND, Time};

/// The cost of an operation that involves the home node and the guest's node.
#[derive(Clone, Copy)]
pub(super) struct Exchange {
    /// CPU time on each node, in microseconds.
    pub(super) home_us: u64,
    guest_us: u64,
    round_trips: u64,
}

/// A start, together with the exit that ends it.
pub(super) const START: Exchange = Exchange { home_us: 500, guest_us: 2_000, round_trips: 1 };
/// Any other migration, without its memory.
const MIGRATION: Exchange = Exchange { round_trips: 5, ..START };
/// A guest's `fork()`.
const FORK: Exchange = Exchange { home_us: 500, guest_us: 800, round_trips: 3 };
/// A forwarded call.
const CALL: Exchange = Exchange { home_us: 50, guest_us: 50, round_trips: 1 };

/// Bytes that a node sends or receives in a microsecond of CPU time.
const BYTES_PER_US: u64 = 1_000;

/// The forwarded calls of every program beside its writes, such as those of the dynamic linker.
const BASE_CALLS: u64 = 28;
/// Microseconds after which a guest renews its name cache with a call.
const LEASE_US: u64 = 100_000;
/// The calls that accompany a read of a file that the node has not cached: its open and a lookup.
const COLD_CALLS: u64 = 2;
/// Bytes of a cold file that one round trip fetches.
const FETCH: u64 = 256 << 10;
/// The bytes of its mapped files that a program fetches, as a percentage of those that it uses.
const FETCHED_PERCENT: u64 = 160;

/// CPU time before `execve()` returns, in microseconds.
const EXEC_US: u64 = 400;
/// Bytes of memory at that time.
const EXEC_BYTES: u64 = 24 << 10;
/// A process migrates and makes calls between slices of its CPU time. A slice has this many
/// microseconds, or a share of a long process.
const SLICE_US: u64 = 10_000;
const MAX_SLICES: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Uses microseconds of CPU time on the node of the process.
    Compute(u64),
    /// The same in the deputy.
    Serve(u64),
    /// Waits for round trips, and for bytes to cross the link of the home node.
    Transfer {
        round_trips: u64,
        bytes: u64,
    },
    /// Ends the work that the driver does for a job.
    Launched,
    Exec,
    /// Ends a migration.
    Land,
}

/// A migration that has been decided.
#[derive(Clone, Copy)]
pub(super) struct Move {
    pub(super) to: usize,
    /// A program that follows its guest has none.
    pub(super) offer: Option<Offer>,
}

#[derive(Default)]
pub(super) struct Process {
    pub(super) record: usize,
    pub(super) home: usize,
    pub(super) at: usize,
    parent: Option<usize>,
    steps: VecDeque<Step>,
    children_started: usize,
    pub(super) born: Time,
    /// The time of the last migration or refusal.
    pub(super) moved: Option<Time>,
    pub(super) refused: Option<Time>,
    pub(super) moving: Option<Move>,
    pub(super) slot: Option<usize>,
    /// The part of the recorded CPU time that is done.
    pub(super) done_us: u64,
    /// All CPU time, and the part of it that was spent in `execve()` and in the deputy.
    pub(super) cpu_us: u64,
    pub(super) home_us: u64,
    /// The forwarded calls and their bytes, and the round trips that have filled caches.
    pub(super) calls: u64,
    pub(super) bytes: u64,
    pub(super) fills: u64,
    pub(super) gain: GainMeter,
    /// The process is using a CPU as a deputy.
    pub(super) is_serving: bool,
}

impl Process {
    pub(super) fn is_away(&self) -> bool {
        self.at != self.home
    }

    pub(super) fn totals(&self) -> AwayTime {
        let Self { cpu_us: total_us, home_us, calls, fills, .. } = *self;
        AwayTime { total_us, home_us, calls, fills }
    }

    /// Returns whether the process only waits for a child.
    pub(super) fn is_waiting(&self) -> bool {
        self.children_started > 0
    }

    fn exchange(&mut self, cost: Exchange, count: u64, bytes: u64) {
        if count > 0 || bytes > 0 {
            self.steps.extend([
                Step::Compute(cost.guest_us * count + bytes / BYTES_PER_US),
                Step::Serve(cost.home_us * count + bytes / BYTES_PER_US),
                Step::Transfer { round_trips: cost.round_trips * count, bytes },
            ]);
        }
    }
}

impl Replay<'_> {
    pub(super) fn process(&mut self, pid: usize) -> &mut Process {
        self.processes.get_mut(&pid).expect("no event outlives its process")
    }

    /// Returns the bytes that a migration of the process would transfer.
    pub(super) fn resident(&self, process: &Process) -> u64 {
        let record = &self.trace.records[process.record];
        let done = process.done_us.saturating_sub(EXEC_US) as f64 / record.cpu_us as f64;
        EXEC_BYTES + (record.memory as f64 * done.sqrt()) as u64
    }

    /// Creates a process on the node of its parent. Without one, the driver is the parent.
    pub(super) fn fork(&mut self, record: usize, home: usize, parent: Option<usize>) {
        let at = parent.map_or(home, |parent| self.processes[&parent].at);
        let mut process = Process { record, home, at, parent, born: self.now, ..<_>::default() };
        let records = &self.trace.records;
        if parent.is_none() {
            let driver_us = records[0].cpu_us / self.trace.jobs().len() as u64;
            process.steps.extend([Step::Serve(driver_us), Step::Launched]);
        }
        if process.is_away() {
            process.exchange(FORK, 1, 0);
            self.guest_born(at);
        }
        if records[record].executes {
            process.done_us = EXEC_US.min(records[record].cpu_us / 2);
            process.steps.extend([Step::Serve(process.done_us), Step::Exec]);
        }
        self.last_pid += 1;
        self.processes.insert(self.last_pid, process);
        self.after(0, Event::Wake(self.last_pid));
    }

    /// Runs a process until it has to wait.
    pub(super) fn advance(&mut self, pid: usize) {
        loop {
            match self.process(pid).steps.pop_front() {
                Some(Step::Compute(us)) => return self.compute(pid, us, false),
                Some(Step::Serve(us)) => return self.compute(pid, us, true),
                Some(Step::Transfer { round_trips, bytes }) => {
                    let (home, now) = (self.process(pid).home, self.now);
                    let link_busy = &mut self.nodes[home].link_busy;
                    let sending = (bytes as f64 * SECOND as f64 / self.setup.rate as f64) as Time;
                    *link_busy = now.max(*link_busy) + sending;
                    let delay = *link_busy - now + round_trips * self.setup.round_trip_us;
                    return self.after(delay, Event::Wake(pid));
                }
                Some(Step::Launched) => {
                    let process = self.process(pid);
                    // That was the time of the driver.
                    (process.cpu_us, process.home_us) = (0, 0);
                    let home = process.home;
                    self.nodes[home].is_launching = false;
                    self.start_job(home);
                }
                Some(Step::Exec) => self.exec(pid),
                Some(Step::Land) => self.land(pid),
                None if self.plan(pid) => {}
                None => return self.spawn_or_exit(pid),
            }
        }
    }

    fn compute(&mut self, pid: usize, us: u64, is_at_home: bool) {
        let process = self.processes.get_mut(&pid).expect("the process is running");
        let node = if is_at_home { process.home } else { process.at };
        let machine = &mut self.nodes[node].machine;
        let used_us = (us as f64 / machine.speed()) as u64;
        process.is_serving = is_at_home && process.is_away();
        process.cpu_us += used_us;
        process.home_us += if is_at_home { used_us } else { 0 };
        self.report.busy[node] += used_us as f64 / SECOND as f64;
        machine.add(self.now, pid, us as f64 / SECOND as f64);
        self.schedule(node);
    }

    /// Queues a migration that is due, or the next slice. Returns `false` if there is neither.
    fn plan(&mut self, pid: usize) -> bool {
        if self.process(pid).is_away() && self.process(pid).moving.is_none() {
            self.measure(pid);
        }
        let process = &self.processes[&pid];
        let record = &self.trace.records[process.record];
        if let Some(Move { to, .. }) = process.moving {
            let hops = u64::from(process.is_away()) + u64::from(to != process.home);
            let bytes = hops * self.resident(process);
            if self.depart(pid) {
                let process = self.process(pid);
                let cost = if process.done_us <= EXEC_US { START } else { MIGRATION };
                process.exchange(cost, hops, bytes);
                process.steps.push_back(Step::Land);
            }
            return true;
        }
        let slice_us = SLICE_US.max(record.cpu_us / MAX_SLICES);
        let (from, to) = (process.done_us, record.cpu_us.min(process.done_us + slice_us));
        if from == to {
            return false;
        }
        let until = |total: u64, us: u64| (total as f64 * us as f64 / record.cpu_us as f64) as u64;
        let part = |total: u64| until(total, to) - until(total, from);
        let key = [process.at, process.home, record.program];
        let process = self.processes.get_mut(&pid).expect("the process is running");
        process.done_us = to;
        process.steps.push_back(Step::Compute(to - from));
        if process.is_away() {
            let calls = part(BASE_CALLS + record.io.calls[1] + record.cpu_us / LEASE_US);
            let bytes = part(record.io.bytes[1]);
            // All runs of a program read the same files, in the same order.
            let cached = self.cached.entry(key).or_default();
            let miss = |cached: &mut u64, total: u64| {
                let missed = until(total, to).saturating_sub(*cached).min(part(total));
                *cached += missed;
                missed
            };
            let cold_calls = COLD_CALLS * miss(&mut cached.0, record.io.calls[0]);
            let cold_bytes =
                miss(&mut cached.1, record.io.bytes[0] + record.mapped * FETCHED_PERCENT / 100);
            let fills = cold_calls + cold_bytes / FETCH;
            process.exchange(CALL, calls + fills, bytes + cold_bytes);
            process.calls += calls + fills;
            process.bytes += bytes;
            process.fills += fills;
        }
        true
    }

    /// Starts the next child of a process that has done its own work, or ends the process.
    fn spawn_or_exit(&mut self, pid: usize) {
        let trace = self.trace;
        let process = self.process(pid);
        let (home, parent) = (process.home, process.parent);
        if let Some(&child) = trace.records[process.record].children.get(process.children_started) {
            process.children_started += 1;
            return self.fork(child, home, Some(pid));
        }
        self.exit(pid);
        self.processes.remove(&pid);
        match parent {
            Some(parent) => self.after(0, Event::Wake(parent)),
            None => self.end_job(home),
        }
    }
}
