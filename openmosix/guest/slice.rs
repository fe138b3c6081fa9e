// SPDX-License-Identifier: GPL-2.0-only

//! The limit of `openmosix.slice` on tasks, which must not fail a job that would succeed at home.

use crate::sys::guest::slice_number;

/// The tasks that other guests may create between a check and the `clone()` that follows it: this
/// number, or this inverse part of the limit.
const TASK_MARGIN: u64 = 16;
const TASK_MARGIN_PART: u64 = 8;

/// Returns whether a guest can create a task without reaching the limit on tasks.
pub(super) fn has_room_for_task() -> bool {
    slice_number(c"pids.max").is_none_or(|max| {
        let room = max.saturating_sub(slice_number(c"pids.current").unwrap_or(0));
        room > TASK_MARGIN.max(max / TASK_MARGIN_PART)
    })
}
