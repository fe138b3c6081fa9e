// SPDX-License-Identifier: GPL-2.0-only

//! Home's record of the per-process state of a guest. The deputies of all threads share it.

use crate::{
    process::Process,
    sys::{
        atomic::fetch_max,
        task, //
    },
    wire::call::{
        CallTotals,
        ResourceLimits, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::Atomic,
        Arc,
        SpinLock, //
    }, //
};

/// The settings that a guest has received, and the totals that it has reported.
#[pin_data]
pub(crate) struct GuestMirror {
    /// `None` while a call of the guest changes the limits.
    #[pin]
    limits: SpinLock<Option<ResourceLimits>>,
    /// `CLOCK_REALTIME` minus `CLOCK_MONOTONIC` in nanoseconds. Setting the clock changes this.
    realtime_offset_ns: i64,
    local_calls: Atomic<u64>,
    overhead_ns: Atomic<u64>,
}

impl GuestMirror {
    /// Creates the record of a new guest.
    pub(crate) fn new(limits: ResourceLimits, realtime_offset_ns: i64) -> Result<Arc<Self>> {
        let mirror = pin_init!(Self {
            limits <- new_spinlock!(Some(limits), "GuestMirror::limits"),
            realtime_offset_ns,
            local_calls: Atomic::new(0),
            overhead_ns: Atomic::new(0),
        });
        Arc::pin_init(mirror, GFP_KERNEL)
    }

    /// Creates the record of a child, which inherits the settings.
    pub(super) fn fork(&self) -> Result<Arc<Self>> {
        Self::new(self.limits(), self.realtime_offset_ns)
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
        self.realtime_offset_ns != task::realtime_offset_ns()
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
