// SPDX-License-Identifier: GPL-2.0-only

//! How programs have behaved before, which decides on their placement at `execve()`.
//!
//! A *program* is an executable under one command name and one user.

use super::{
    gain::{
        AwayTime,
        LOSS, //
    },
    load::process::Rates, //
};

/// Milliseconds of CPU time below which a program is not worth placing when it starts.
const SHORT_MS: u64 = 250;

/// The most CPU time that is remembered, so that one long run is soon outweighed.
const MAX_CPU_MS: u64 = 60_000;

/// The weight of the losing runs in a row after which a program stays home.
const STAY_WEIGHT: u8 = 3 * LOSS;

/// The time for which such a program stays home.
const LOSS_MS: u64 = 600_000;

/// The CPU time after which a process is judged by its own behaviour, not by its program's losses.
const OWN_TRIAL_MS: u64 = 10_000;

/// Estimates how much of what a program has read and written would cross the network.
///
/// Home cannot tell the reads of files, which a guest's node answers, from those of pipes. A program
/// for which the estimate is too low is measured to lose.
pub fn forwarded([read, written]: [u64; 2]) -> u64 {
    written.saturating_add(read / 4)
}

/// One run of a program, from `execve()` or `fork()` to its exit.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgramRun {
    pub cpu_ms: u64,
    /// The deputy's part of the CPU time, if the process has exited away from home.
    pub home_ms: Option<u64>,
    /// As in [`AwayTime`].
    pub is_filling: bool,
    /// At its exit, the process would have had a processor of its home node to itself.
    pub is_alone: bool,
    /// The calls that a guest would forward, and their bytes.
    pub calls: u64,
    pub bytes: u64,
}

/// The summary of the earlier runs of a program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProgramHistory {
    /// The CPU time of a typical run, and its calls and bytes.
    cpu_ms: u64,
    calls: u64,
    bytes: u64,
    losing_weight: u8,
    stays_until_ms: u64,
}

impl ProgramHistory {
    /// Returns the history of a program that only computes for `cpu_ms`.
    pub fn computing(cpu_ms: u64) -> Self {
        Self {
            cpu_ms,
            ..Self::default()
        }
    }

    /// Returns whether the program is worth placing when it starts.
    pub fn is_long(&self) -> bool {
        self.cpu_ms >= SHORT_MS
    }

    /// Returns the CPU time that a process which has used `used_ms` is expected to use from now on.
    ///
    /// Beyond the typical time, or without a history, a process has an even chance of running as
    /// long again.
    pub fn remaining_ms(&self, used_ms: u64) -> u64 {
        self.cpu_ms.abs_diff(used_ms)
    }

    /// Returns whether a process that has used `used_ms` still looks like the earlier runs.
    pub fn covers(&self, used_ms: u64) -> bool {
        used_ms <= self.cpu_ms.saturating_mul(2)
    }

    /// Returns the rates of a new process.
    pub fn rates(&self) -> Rates {
        let per_second = |count: u64| count.saturating_mul(1_000) / self.cpu_ms.max(1);
        Rates {
            share: 1_000,
            calls: per_second(self.calls),
            bytes: per_second(self.bytes),
            ..Rates::default()
        }
    }

    /// Returns whether a process that has used `used_ms` stays home, because others have lost.
    pub fn loses(&self, now_ms: u64, used_ms: u64) -> bool {
        now_ms < self.stays_until_ms && used_ms < OWN_TRIAL_MS
    }

    /// Records a run that has ended.
    pub fn add(&mut self, now_ms: u64, run: &ProgramRun) {
        let away = run.home_ms.map(|home_ms| AwayTime {
            total_ms: run.cpu_ms,
            home_ms,
            is_filling: run.is_filling,
        });
        let used_ms = away.map_or(run.cpu_ms, AwayTime::useful_ms).max(1);
        let cpu_ms = used_ms.min(MAX_CPU_MS);
        // Only a busy node places programs. The short runs with which a build tests its compiler
        // beforehand say nothing of those that follow.
        if run.is_alone && cpu_ms < self.cpu_ms {
            return;
        }
        let scaled = |count: u64| count.saturating_mul(cpu_ms) / used_ms.max(1);
        let is_first = self.cpu_ms == 0;
        let mix = |old: u64, new: u64| {
            if is_first {
                new
            } else {
                old.saturating_add(new).div_ceil(2)
            }
        };
        self.calls = mix(self.calls, scaled(run.calls));
        self.bytes = mix(self.bytes, scaled(run.bytes));
        self.cpu_ms = mix(self.cpu_ms, cpu_ms);
        if let Some(away) = away {
            let weight = self.losing_weight.saturating_add(away.loss_weight());
            self.losing_weight = if away.is_loss() { weight } else { 0 };
            if self.losing_weight >= STAY_WEIGHT {
                self.lose(now_ms);
            }
        }
    }

    /// Records that running the program away from home has lost.
    pub fn lose(&mut self, now_ms: u64) {
        self.stays_until_ms = now_ms.saturating_add(LOSS_MS);
    }
}
