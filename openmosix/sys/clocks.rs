// SPDX-License-Identifier: GPL-2.0-only

//! The clocks of a guest, and the sleep of its home node.
//!
//! C header: [`include/linux/openmosix/clocks.h`](srctree/include/linux/openmosix/clocks.h)

use kernel::{
    bindings,
    error::to_result,
    prelude::*,
    task::Task, //
};

/// The nanoseconds by which the clocks of a home node are ahead of another node's.
pub(crate) type ClockOffsets = bindings::openmosix_offsets;

safe_calls! {
    /// Freezes the current task, which holds no locks, if this node is going to sleep.
    freeze_for_sleep = openmosix_freeze_for_sleep();
}

/// Makes the kernel report each sleep and wake-up. Called once, during initialization.
pub(crate) fn watch_sleep() -> Result {
    // SAFETY: The notifier is static, and registering it twice only fails.
    to_result(unsafe { bindings::openmosix_register_sleep() })
}

/// Returns the nanoseconds for which this node has slept since it booted.
pub(crate) fn slept_ns() -> i64 {
    // SAFETY: This may be called anywhere.
    unsafe { bindings::ktime_mono_to_any(0, bindings::tk_offsets_TK_OFFS_BOOT) }
}

/// Returns `CLOCK_REALTIME` minus `CLOCK_BOOTTIME` in nanoseconds, which changes only when the time
/// is set. The caller is not frozen in between.
pub(crate) fn boot_time_ns() -> i64 {
    super::task::realtime_offset_ns().wrapping_sub(slept_ns())
}

/// Gives the current guest the clocks of its home node, before it has an address space.
pub(crate) fn set(ahead: &ClockOffsets) -> Result {
    // SAFETY: Acts on `current`; `ahead` is valid for reads.
    to_result(unsafe { bindings::openmosix_set_clocks(ahead) })
}

/// Makes a guest read the clocks at home that must not go back.
pub(crate) fn stop(thread: &Task) {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_stop_clocks(thread.as_ptr()) };
}

/// Returns whether [`stop`] is in effect for a guest.
pub(crate) fn are_stopped(thread: &Task) -> bool {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_clocks_stopped(thread.as_ptr()) }
}

/// Undoes [`stop`], with the offsets after the wake-up `epoch` of the home node. With the epoch 0,
/// this sets only the time of day.
pub(crate) fn restart(thread: &Task, ahead: &ClockOffsets, epoch: u32) -> Result {
    // SAFETY: The reference keeps the task alive; `ahead` is valid for reads.
    to_result(unsafe { bindings::openmosix_restart_clocks(thread.as_ptr(), ahead, epoch) })
}
