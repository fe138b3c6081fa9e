// SPDX-License-Identifier: GPL-2.0-only

//! Applies the CPU bandwidth limit (`cpu.max`) of a control group to its migrated threads.
//!
//! The CPU time of a guest becomes a debt of its thread. The deputy repays the debt from the
//! runtime of the group, for which it competes with the local tasks and with other deputies. While
//! the debt exceeds one slice, the guest stays paused.

use super::Deputy;
use crate::{
    cluster::settings::exempts_remote,
    process::Process,
    sys::{
        machine::now_ns,
        task,
        wait::{
            poll_paced,
            Deadline, //
        },
    },
};
use kernel::{
    sync::atomic::Relaxed,
    time::NSEC_PER_MSEC, //
};

/// The bounds of a slice in milliseconds. Between them, a slice is the quota of one period.
const MIN_SLICE_MS: u64 = 10;
const MAX_SLICE_MS: u64 = 50;

/// The slices between two polls of an idle guest.
const IDLE_SLICES: u64 = 10;

/// Milliseconds between two repayments while the group has runtime left. The scheduler hands out
/// runtime to local tasks in portions of the same size.
const REPAY_MS: u32 = 5;

/// Milliseconds for which throttling may delay a signal.
const MAX_SIGNAL_DELAY_MS: i64 = 1_000;

/// The bandwidth state of a deputy. The debt is part of the thread, so that it survives migration.
#[derive(Clone, Copy, Default)]
pub(super) struct BandwidthState {
    /// The time of the last repayment on the monotonic clock.
    repaid_ns: i64,
    /// The guest's last report showed no new CPU time.
    is_idle: bool,
}

/// Returns the milliseconds that a guest may run on credit, or `None` without a limit.
fn slice_ms() -> Option<u64> {
    let quota_ns = task::cpu_quota();
    (quota_ns > 0 && !exempts_remote())
        .then(|| (quota_ns / NSEC_PER_MSEC as u64).clamp(MIN_SLICE_MS, MAX_SLICE_MS))
}

impl Deputy {
    /// Adds the guest's new CPU time to the debt, and repays as much as possible.
    pub(super) fn charge_bandwidth(&self, used_ns: u64) {
        if slice_ms().is_none() {
            return self.thread.cpu_debt_ns.store(0, Relaxed);
        }
        let now = now_ns();
        let state = BandwidthState {
            repaid_ns: now,
            is_idle: used_ns == 0,
        };
        let before = core::mem::replace(&mut self.state.lock().bandwidth, state);
        // Like a local task, a thread takes runtime no faster than time passes.
        let elapsed_ns = u64::try_from(now - before.repaid_ns).unwrap_or(0);
        let debt_ns = self.debt_ns().saturating_add(used_ns);
        let repaid_ns = task::take_runtime(debt_ns.min(elapsed_ns));
        self.thread.cpu_debt_ns.store(debt_ns - repaid_ns, Relaxed);
    }

    fn debt_ns(&self) -> u64 {
        self.thread.cpu_debt_ns.load(Relaxed)
    }

    /// Returns whether the guest must be throttled. Does not sleep.
    pub(super) fn is_over_quota(&self) -> bool {
        let debt_ms = self.debt_ns() / NSEC_PER_MSEC as u64;
        debt_ms > 0 && slice_ms().is_some_and(|slice_ms| debt_ms > slice_ms)
    }

    /// Returns the milliseconds between polls that the limit requires, if any.
    pub(super) fn bandwidth_poll_ms(&self) -> Option<u32> {
        let is_idle = self.state.lock().bandwidth.is_idle;
        slice_ms().map(|ms| (if is_idle { ms * IDLE_SLICES } else { ms }) as u32)
    }

    /// Waits until the debt is repaid. The guest must be waiting for home. A migration or a signal
    /// ends the wait early, and the debt remains.
    #[inline(never)]
    pub(super) fn repay_debt(&self, process: &Process) {
        if self.debt_ns() == 0 {
            return;
        }
        let signals_ns = now_ns() + MAX_SIGNAL_DELAY_MS * NSEC_PER_MSEC;
        // Each wakeup is charged to the group too, and could use up a small quota.
        let period_ms = || {
            let refill_ms = task::runtime_refill_ns().div_ceil(NSEC_PER_MSEC as u64) as u32;
            refill_ms.max(REPAY_MS)
        };
        let _ = poll_paced(Deadline::NEVER, period_ms, |retries| {
            if retries > 0 {
                self.charge_bandwidth(0);
            }
            let is_over = self.debt_ns() == 0
                || self.requested_recall(process).is_some()
                || kernel::current!().signal_pending() && now_ns() >= signals_ns;
            Ok(is_over.then_some(()))
        });
        self.state.lock().bandwidth.is_idle = false;
    }
}
