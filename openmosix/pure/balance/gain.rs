// SPDX-License-Identifier: GPL-2.0-only

//! Measures whether a migration pays.
//!
//! A forwarded call costs about the same CPU time on both nodes. The time that a deputy uses is
//! therefore spent once more by its guest, and only the rest of the guest's time is work that the
//! home node has been relieved of. A migration loses if the deputy uses more than that rest.

use super::{
    start::StartCost,
    PERIOD_MS, //
};
use crate::backoff::Backoff;

/// The forwarded calls after which a deputy takes a measurement.
pub const MEASURE_CALLS: u64 = 64;

/// The calls that a loss must last. Fewer may be the start of a program, or a burst of output.
const LOSS_CALLS: u64 = 256;

/// The round trips with which a process may fill the caches of a node without being judged.
const FREE_FILLS: u64 = 1_024;

/// Beyond those, the deputy's time counts with this inverse weight while it fills caches, because
/// that work also serves the processes that follow.
const FILL_DISCOUNT: u64 = 4;

/// The most gain that a process can save for later losses, and the loss that needs no further
/// evidence. The time of threads that make no calls is reported once in a period.
const PERIOD_US: u64 = PERIOD_MS * 1_000;

/// The time for which a process stays home after a loss: 1 to 64 minutes.
const BACKOFF_MS: Backoff = Backoff::new(60_000, 64 * 60_000);

/// The CPU time and the round trips of a process while it is away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AwayTime {
    /// The time of the guest and the deputy together.
    pub total_us: u64,
    /// The time of the deputy.
    pub home_us: u64,
    /// The forwarded calls.
    pub calls: u64,
    /// The calls and page fetches whose results the guest's node caches.
    pub fills: u64,
}

impl AwayTime {
    /// Returns the CPU time that the process would have used at home.
    pub fn useful_us(self) -> u64 {
        self.relief_us().max(self.total_us / 3)
    }

    /// Returns whether the process has cost its home node more time than it would have at home.
    pub fn is_loss(self) -> bool {
        self.burden_us() > self.relief_us()
    }

    /// Adds a start, as if it were a forwarded call that takes so long at home.
    pub fn with_start(self, start: StartCost) -> Self {
        Self {
            total_us: self.total_us.saturating_add(2 * start.home_us()),
            home_us: self.home_us.saturating_add(start.home_us()),
            ..self
        }
    }

    fn relief_us(self) -> u64 {
        self.total_us.saturating_sub(self.home_us.saturating_mul(2))
    }

    fn burden_us(self) -> u64 {
        self.home_us / if self.is_filling() { FILL_DISCOUNT } else { 1 }
    }

    fn is_filling(self) -> bool {
        self.fills > self.calls / 2
    }

    fn since(self, before: Self) -> Self {
        Self {
            total_us: self.total_us.saturating_sub(before.total_us),
            home_us: self.home_us.saturating_sub(before.home_us),
            calls: self.calls.saturating_sub(before.calls),
            fills: self.fills.saturating_sub(before.fills),
        }
    }
}

/// The account of what one process gains and loses for its home node.
#[derive(Clone, Copy, Debug, Default)]
pub struct GainMeter {
    /// The first and the latest measurement on the current node.
    measured: Option<(AwayTime, AwayTime)>,
    /// The balance of the account. At least one of them is 0.
    credit_us: u64,
    debt_us: u64,
    /// The calls since the account was last free of debt.
    debt_calls: u64,
    is_losing: bool,
    /// The number of migrations that have lost.
    losses: u32,
    stays_until_ms: u64,
}

impl GainMeter {
    /// Takes the running totals of a process that is away, and whose return would cost `undo_us`.
    /// Returns whether the process has just begun to lose.
    pub fn measure(&mut self, totals: AwayTime, undo_us: u64, has_threads: bool) -> bool {
        let (first, latest) = self.measured.unwrap_or((totals, totals));
        self.measured = Some((first, totals));
        let used = totals.since(latest);
        if used.is_filling() && used.is_loss() && totals.since(first).fills <= FREE_FILLS {
            return false;
        }
        let credit_us = self.credit_us.saturating_add(used.relief_us());
        let debt_us = self.debt_us.saturating_add(used.burden_us());
        let most_debt_us = undo_us.saturating_add(2 * PERIOD_US);
        self.credit_us = credit_us.saturating_sub(debt_us).min(PERIOD_US);
        self.debt_us = debt_us.saturating_sub(credit_us).min(most_debt_us);
        self.debt_calls = match self.debt_us {
            0 => 0,
            _ => self.debt_calls.saturating_add(used.calls),
        };
        let is_certain = self.debt_calls >= LOSS_CALLS && !has_threads;
        let limit_us = undo_us.saturating_add(if is_certain { 0 } else { PERIOD_US });
        let was_losing = core::mem::replace(&mut self.is_losing, self.debt_us > limit_us);
        self.is_losing && !was_losing
    }

    /// Records that the process is called home. If it is losing, it will stay there for a while,
    /// whatever is measured until it arrives.
    pub fn undo(&mut self, now_ms: u64) {
        if self.is_losing && now_ms >= self.stays_until_ms {
            self.stays_until_ms = BACKOFF_MS.until(now_ms, self.losses);
            self.losses = self.losses.saturating_add(1);
        }
    }

    /// Closes the account of a process that has migrated or is at home. If it was losing, it
    /// belongs at home for a while.
    pub fn close(&mut self, now_ms: u64) {
        self.undo(now_ms);
        *self = Self {
            losses: self.losses,
            stays_until_ms: self.stays_until_ms,
            ..Self::default()
        };
    }

    /// Returns whether the process belongs at home, because it loses or has recently lost.
    pub fn loses(&self, now_ms: u64) -> bool {
        self.is_losing || now_ms < self.stays_until_ms
    }
}
