// SPDX-License-Identifier: GPL-2.0-only

//! The limits of `openmosix.slice`, which must not fail a job that would succeed at home.

use crate::sys::{
    guest::slice_number,
    machine, //
};

/// The tasks that other guests may create between a check and the `clone()` that follows it: this
/// number, or this inverse part of the limit.
const TASK_MARGIN: u64 = 16;
const TASK_MARGIN_PART: u64 = 8;

/// Returns whether the balancers of other nodes may send guests. They know only the memory of the
/// machine, and a guest that exceeds a smaller hard limit is killed.
pub(crate) fn takes_balanced_guests() -> bool {
    let is_limited = slice_number(c"memory.max").is_some_and(|max| max < machine::memory());
    if is_limited {
        kernel::pr_warn_once!(
            "openmosix.slice has a MemoryMax=, so only guests that users place are accepted\n"
        );
    }
    !is_limited
}

/// Returns whether a guest can create a task without reaching the limit on tasks.
pub(super) fn has_room_for_task() -> bool {
    slice_number(c"pids.max").is_none_or(|max| {
        let room = max.saturating_sub(slice_number(c"pids.current").unwrap_or(0));
        room > TASK_MARGIN.max(max / TASK_MARGIN_PART)
    })
}
