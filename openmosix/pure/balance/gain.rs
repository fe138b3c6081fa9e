// SPDX-License-Identifier: GPL-2.0-only

//! Measures whether a migration pays.
//!
//! A forwarded call costs about the same CPU time on both nodes. The time that a deputy uses is
//! therefore spent once more by its guest, and only the rest of the guest's time is work that the
//! home node has been relieved of. A migration loses if the deputy uses more than that rest.

use crate::backoff::Backoff;

/// One measurement covers this much CPU time of deputy and guest together, or this much time in
/// round trips. On a loaded home node, a process that loses gets little CPU time.
const WINDOW_MS: u64 = 500;

/// The least CPU time of a measurement. A few clock ticks say nothing.
const MIN_CPU_MS: u64 = 100;

/// The [weight](AwayTime::loss_weight) of one loss.
pub(super) const LOSS: u8 = 4;

/// The weight of the losing measurements that undo a migration. A single one may only
/// cover the start of a program.
const UNDO_WEIGHT: u8 = 2 * LOSS;

/// The highest weight. Each measurement that gains cancels one loss, so a single one does not end
/// a series: the guest's time is reported later than the deputy's, and may arrive all at once.
const MAX_WEIGHT: u8 = UNDO_WEIGHT + 2 * LOSS;

/// The time for which a process stays home after a loss: 1 to 64 minutes.
const BACKOFF_MS: Backoff = Backoff::new(60_000, 64 * 60_000);

/// CPU time that a process has used while it was away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AwayTime {
    /// The time of the guest and the deputy together.
    pub total_ms: u64,
    /// The time of the deputy.
    pub home_ms: u64,
    /// Most round trips have filled the caches of the guest's node.
    pub is_filling: bool,
}

impl AwayTime {
    /// Returns the CPU time that the process would have used at home.
    pub fn useful_ms(self) -> u64 {
        let overhead_ms = self.home_ms.saturating_mul(2);
        self.total_ms
            .saturating_sub(overhead_ms)
            .max(self.total_ms / 3)
    }

    /// Returns whether the process has cost its home node more time than it would have at home.
    pub fn is_loss(self) -> bool {
        self.home_ms > self.useful_ms()
    }

    /// Returns how much a loss counts. Filling the caches also serves the processes that follow.
    pub(super) fn loss_weight(self) -> u8 {
        if self.is_filling {
            1
        } else {
            LOSS
        }
    }
}

/// The measurements of one process.
#[derive(Clone, Copy, Debug, Default)]
pub struct GainMeter {
    window: AwayTime,
    waited_ms: u64,
    losing_weight: u8,
    /// The number of migrations that have lost.
    losses: u32,
    stays_until_ms: u64,
}

impl GainMeter {
    /// Adds the time that the process has used away since the last call, and the time that it has
    /// waited in round trips.
    pub fn add(&mut self, used: AwayTime, waited_ms: u64) {
        self.window.total_ms = self.window.total_ms.saturating_add(used.total_ms);
        self.window.home_ms = self.window.home_ms.saturating_add(used.home_ms);
        self.waited_ms = self.waited_ms.saturating_add(waited_ms);
        let total_ms = self.window.total_ms;
        if total_ms >= MIN_CPU_MS && total_ms.max(self.waited_ms) >= WINDOW_MS {
            self.waited_ms = 0;
            let window = AwayTime {
                is_filling: used.is_filling,
                ..core::mem::take(&mut self.window)
            };
            self.losing_weight = if window.is_loss() {
                (self.losing_weight + window.loss_weight()).min(MAX_WEIGHT)
            } else {
                self.losing_weight.saturating_sub(LOSS)
            };
        }
    }

    /// Records that the process is called home. If it is losing, it will stay there for a while,
    /// whatever is measured until it arrives.
    pub fn undo(&mut self, now_ms: u64) {
        if self.losing_weight >= UNDO_WEIGHT && now_ms >= self.stays_until_ms {
            self.stays_until_ms = BACKOFF_MS.until(now_ms, self.losses);
            self.losses = self.losses.saturating_add(1);
        }
    }

    /// Records that the process is at home. If it was losing, it stays for a while.
    pub fn at_home(&mut self, now_ms: u64) {
        self.undo(now_ms);
        (self.window, self.waited_ms, self.losing_weight) = (AwayTime::default(), 0, 0);
    }

    /// Returns whether the process belongs at home, because it loses or has recently lost.
    pub fn loses(&self, now_ms: u64) -> bool {
        self.losing_weight >= UNDO_WEIGHT || now_ms < self.stays_until_ms
    }
}
