// SPDX-License-Identifier: GPL-2.0-only

//! Home's record of the per-process state of a guest. The deputies of all threads share it.

use super::local::ThreadHolds;
use crate::{
    process::{
        clock::ClockBase,
        Process, //
    },
    sys::{
        atomic::fetch_max,
        clocks,
        task, //
    },
    wire::call::{
        CallTotals,
        ResourceLimits, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        SpinLock, //
    },
};

/// The settings and descriptors that a guest has received, and the totals that it has reported.
#[pin_data]
pub(crate) struct GuestMirror {
    /// `None` while a call of the guest changes the limits.
    #[pin]
    limits: SpinLock<Option<ResourceLimits>>,
    /// The [`ClockBase`] of the guest's clocks. Setting the time changes the first part, and a
    /// sleep the second.
    pub(super) boot_time_ns: Atomic<i64>,
    pub(super) slept_ns: Atomic<i64>,
    local_calls: Atomic<u64>,
    overhead_ns: Atomic<u64>,
    #[pin]
    pub(super) holds: ThreadHolds,
}

impl GuestMirror {
    /// Creates the record of a new guest.
    pub(crate) fn new(limits: ResourceLimits, base: ClockBase) -> Result<Arc<Self>> {
        let mirror = pin_init!(Self {
            limits <- new_spinlock!(Some(limits), "GuestMirror::limits"),
            boot_time_ns: Atomic::new(base.boot_time_ns),
            slept_ns: Atomic::new(base.slept_ns),
            local_calls: Atomic::new(0),
            overhead_ns: Atomic::new(0),
            holds <- ThreadHolds::new(),
        });
        Arc::pin_init(mirror, GFP_KERNEL)
    }

    /// Creates the record of a child, which inherits the settings.
    pub(super) fn fork(&self) -> Result<Arc<Self>> {
        let base = ClockBase {
            boot_time_ns: self.boot_time_ns.load(Relaxed),
            slept_ns: self.slept_ns.load(Relaxed),
        };
        Self::new(self.limits(), base)
    }

    /// Returns the limits that the guest has, or receives with the next reply.
    pub(super) fn limits(&self) -> ResourceLimits {
        self.limits.lock().unwrap_or_else(task::resource_limits)
    }

    /// Runs a call that sets a limit. The guest makes one such call at a time, and applies the
    /// limits in its reply.
    pub(super) fn change_limits<T>(&self, call: impl FnOnce() -> T) -> T {
        *self.limits.lock() = None;
        let result = call();
        *self.limits.lock() = Some(task::resource_limits());
        result
    }

    /// Returns whether another process has changed the limits or the real-time clock.
    pub(super) fn is_outdated(&self) -> bool {
        let is_changed = |limits| limits != task::resource_limits();
        self.boot_time_ns.load(Relaxed) != clocks::boot_time_ns()
            || self.limits.lock().is_some_and(is_changed)
    }

    /// Adds the increase of the guest's totals to the counters of `process`.
    pub(super) fn report(&self, process: &Process, totals: CallTotals) {
        let increase = |old, total: u64| total.saturating_sub(fetch_max(old, total));
        process.calls().add_reported(CallTotals {
            local_calls: increase(&self.local_calls, totals.local_calls),
            overhead_ns: increase(&self.overhead_ns, totals.overhead_ns),
        });
    }
}
