// SPDX-License-Identifier: GPL-2.0-only

//! How programs have behaved before, which decides on their placement at `execve()`.
//!
//! A *program* is an executable under one command name and one user.

use super::{
    gain::AwayTime,
    load::process::Rates,
    start::StartCost, //
};
use crate::{
    backoff::Backoff,
    wire::private::MAX_DEFERRED_BYTES, //
};

/// The most CPU time that is remembered, so that one long run is soon outweighed.
const MAX_CPU_US: u64 = 60_000_000;

/// The number of runs over which a history averages. The runs of a compiler vary widely.
const AVERAGED_RUNS: u8 = 4;

/// A run that has computed for less than this inverse part of its life counts as a short one. An
/// editor or a daemon gains nothing on another node, and would stay there while it waits.
const IDLE_RATIO: u64 = 200;

/// So does a run that has wanted a processor for less than this inverse part of its life, such as a
/// light stage of a pipeline. Its slot would count as the load of a whole process.
pub(super) const LIGHT_RATIO: u64 = 4;

/// The losing runs in a row after which a program stays home.
const STAY_RUNS: u8 = 3;

/// Such a program stays home for the CPU time of this many starts, and twice as long after each
/// further loss, up to [`MAX_STAY_MS`].
const STAY_STARTS: u64 = 1_000;
const MAX_STAY_MS: u64 = 600_000;

/// The CPU time after which a process is judged by its own behaviour, not by its program's losses.
const OWN_TRIAL_US: u64 = 10_000_000;

/// The calls that count for a process that has waited for children. A guest creates each child on
/// two nodes, and its program starts at home, so `make` and shells are better there.
pub const CHILD_CALLS: u64 = 200;

/// The reads and the writes of a process.
#[derive(Clone, Copy, Debug, Default)]
pub struct IoCounts {
    /// The read calls and the write calls, and their bytes.
    pub calls: [u64; 2],
    pub bytes: [u64; 2],
    /// The process can read from a descriptor that a guest's node could not serve from its cache.
    pub reads_at_home: bool,
    /// Its writes are taken to go to [private files](crate::local::private).
    pub writes_files: bool,
    /// Its reads are taken to return what it has written to such files.
    pub updates_files: bool,
}

impl IoCounts {
    /// Returns the reads and writes that have followed `before`.
    pub fn since(&self, before: &Self) -> Self {
        let rise = |now: [u64; 2], then: [u64; 2]| {
            [
                now[0].saturating_sub(then[0]),
                now[1].saturating_sub(then[1]),
            ]
        };
        Self {
            calls: rise(self.calls, before.calls),
            bytes: rise(self.bytes, before.bytes),
            ..*self
        }
    }

    /// Returns an estimate of the calls that a guest would forward.
    pub fn forwarded_calls(&self) -> u64 {
        let [reads, mut writes] = self.calls;
        if self.writes_files {
            writes = writes.min(writes / 32 + self.bytes[1] / MAX_DEFERRED_BYTES as u64);
        }
        writes.saturating_add(if self.reads_at_home { reads } else { 0 })
    }

    /// Returns an estimate of the bytes that a node with empty caches would fetch for the reads.
    pub fn fetched_bytes(&self) -> u64 {
        let [read, written] = self.bytes;
        match self.updates_files && !self.reads_at_home {
            true => read.min(written.max(read / 32)),
            false => read,
        }
    }

    /// Returns an estimate of the bytes that would cross the network in a further run. A node
    /// already has most of the files that a program reads again and again, such as headers.
    fn forwarded_bytes(&self) -> u64 {
        let (read, written) = (self.fetched_bytes(), self.bytes[1]);
        written.saturating_add(if self.reads_at_home { read } else { read / 4 })
    }
}

/// One run of a program, from `execve()` or `fork()` to its exit.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgramRun {
    pub cpu_us: u64,
    pub age_us: u64,
    /// The time for which the process has waited for a processor, if it has only run at home.
    pub queued_us: Option<u64>,
    /// The totals of the process, if it has exited away from home.
    pub away: Option<AwayTime>,
    /// At its exit, the process would have had a processor of its home node to itself.
    pub is_alone: bool,
    /// The most bytes of memory that the process has used.
    pub peak: u64,
    pub has_children: bool,
    pub io: IoCounts,
}

impl ProgramRun {
    /// Returns whether the process has mostly slept.
    fn is_idle(&self) -> bool {
        let is_light =
            |queued_us| self.cpu_us.saturating_add(queued_us) < self.age_us / LIGHT_RATIO;
        self.cpu_us < self.age_us / IDLE_RATIO || self.queued_us.is_some_and(is_light)
    }
}

/// The summary of the earlier runs of a program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProgramHistory {
    /// The CPU time of a typical run, and its calls and bytes.
    cpu_us: u64,
    calls: u64,
    bytes: u64,
    /// The bytes of memory of a large run.
    peak: u64,
    /// The number of runs in these averages, up to [`AVERAGED_RUNS`].
    runs: u8,
    /// The losing runs, and the stays at home, since a run has last gained.
    losing_runs: u8,
    stays: u8,
    stays_until_ms: u64,
}

impl ProgramHistory {
    /// Returns the history of a program that only computes for `cpu_us`.
    pub fn computing(cpu_us: u64) -> Self {
        Self {
            cpu_us,
            runs: 1,
            ..Self::default()
        }
    }

    /// Returns the history of a program of which only an unfinished `run` is known.
    pub fn so_far(run: &ProgramRun) -> Self {
        let mut history = Self::default();
        history.average(run);
        history
    }

    /// Returns whether the program is worth a start on a node that has other work.
    pub fn is_long(&self, start: StartCost) -> bool {
        self.cpu_us >= start.worth_us()
    }

    /// Returns whether the program may be worth a start on an idle processor.
    pub fn is_placeable(&self, start: StartCost) -> bool {
        self.cpu_us >= start.least_us()
    }

    /// Returns the CPU time that a process which has used `used_us` is expected to use from now on.
    ///
    /// Beyond the typical time, or without a history, a process has an even chance of running as
    /// long again.
    pub fn remaining_us(&self, used_us: u64) -> u64 {
        self.cpu_us.abs_diff(used_us)
    }

    /// Returns whether a process that has used `used_us` still looks like the earlier runs.
    pub fn covers(&self, used_us: u64) -> bool {
        used_us <= self.cpu_us.saturating_mul(2)
    }

    /// Returns the bytes of memory that a new process may come to use.
    pub fn peak(&self) -> u64 {
        self.peak
    }

    /// Returns the rates of a new process.
    pub fn rates(&self) -> Rates {
        let per_second = |count: u64| count.saturating_mul(1_000_000) / self.cpu_us.max(1);
        Rates {
            share: 1_000,
            calls: per_second(self.calls),
            bytes: per_second(self.bytes),
            ..Rates::default()
        }
    }

    /// Returns whether a process that has used `used_us` stays home, because others have lost.
    pub fn loses(&self, now_ms: u64, used_us: u64) -> bool {
        now_ms < self.stays_until_ms && used_us < OWN_TRIAL_US
    }

    /// Records a run that has ended.
    pub fn add(&mut self, now_ms: u64, run: &ProgramRun, start: StartCost) {
        // The CPU time of a process omits its start, which matters for a short one.
        match run.away.map(|away| away.with_start(start).is_loss()) {
            Some(true) => {
                self.losing_runs = self.losing_runs.saturating_add(1);
                if self.losing_runs >= STAY_RUNS {
                    self.lose(now_ms, start);
                }
            }
            Some(false) => (self.losing_runs, self.stays) = (0, 0),
            None => {}
        }
        self.average(run);
    }

    fn average(&mut self, run: &ProgramRun) {
        let used_us = run.away.map_or(run.cpu_us, AwayTime::useful_us).max(1);
        let cpu_us = if run.is_idle() {
            1
        } else {
            used_us.min(MAX_CPU_US)
        };
        // Only a busy node places programs. The short runs with which a build tests its compiler
        // beforehand say nothing of those that follow.
        if run.is_alone && !run.is_idle() && cpu_us < self.cpu_us {
            return;
        }
        self.runs = AVERAGED_RUNS.min(self.runs.saturating_add(1));
        let runs = u64::from(self.runs);
        let mix = |old: u64, new: u64| old.saturating_mul(runs - 1).saturating_add(new) / runs;
        let scaled = |count: u64| count.saturating_mul(cpu_us) / used_us;
        let spawning = u64::from(run.has_children) * CHILD_CALLS;
        // The estimate does not know of local pipes.
        let measured = run.away.map_or(u64::MAX, |away| away.calls);
        let calls = (run.io.forwarded_calls().min(measured)).saturating_add(spawning);
        self.calls = mix(self.calls, scaled(calls));
        self.bytes = mix(self.bytes, scaled(run.io.forwarded_bytes()));
        self.cpu_us = mix(self.cpu_us, cpu_us);
        self.peak = mix(self.peak, run.peak).max(run.peak);
    }

    /// Records that running the program away from home has lost. Processes that were away at the
    /// same time count as one loss.
    pub fn lose(&mut self, now_ms: u64, start: StartCost) {
        if now_ms >= self.stays_until_ms {
            let first_ms = start.cpu_us().saturating_mul(STAY_STARTS) / 1_000;
            let backoff = Backoff::new(first_ms, MAX_STAY_MS);
            self.stays_until_ms = backoff.until(now_ms, self.stays.into());
            self.stays = self.stays.saturating_add(1);
        }
    }
}
