// SPDX-License-Identifier: GPL-2.0-only

//! The home node's side of local pipes.
//!
//! C header: [`include/linux/openmosix/pipes.h`](srctree/include/linux/openmosix/pipes.h)

use core::ptr::NonNull;
use kernel::{
    alloc::flags::__GFP_NOWARN,
    bindings,
    error::to_result,
    prelude::*,
    sync::aref::ARef,
    task::Task, //
};

/// An end of a pipe that has one descriptor for each end.
pub(crate) type PipeInfo = bindings::openmosix_pipe;

/// Describes `fd`, if it may become an end of a local pipe.
pub(crate) fn describe(fd: u32) -> Option<PipeInfo> {
    let mut info = PipeInfo::default();
    // SAFETY: `info` is valid for writes.
    unsafe { bindings::openmosix_describe_pipe(fd, &mut info) }.then_some(info)
}

/// Appends the content of the pipe `fd`, which has up to `capacity` bytes, to `to`. Returns its length.
pub(crate) fn append_content(fd: u32, capacity: usize, to: &mut KVVec<u8>) -> Option<usize> {
    to.reserve(capacity, GFP_KERNEL | __GFP_NOWARN).ok()?;
    let spare = to.spare_capacity_mut().as_mut_ptr().cast();
    // SAFETY: There is room for `capacity` bytes. A result that is not negative is the number of
    // those that have been written.
    unsafe {
        let len = usize::try_from(bindings::openmosix_peek_pipe(fd, spare, capacity)).ok()?;
        to.inc_len(len);
        Some(len)
    }
}

/// Replaces the content of the pipe `fd`, which must have `key`.
pub(crate) fn refill(fd: u32, key: u64, content: &[u8]) -> Result {
    let from = content.as_ptr().cast();
    // SAFETY: The function reads `content` within its length.
    to_result(unsafe { bindings::openmosix_refill_pipe(fd, key, from, content.len()) })
}

/// Returns whether a signal is pending for `task`, even a blocked one, or the task is exiting.
pub(crate) fn has_queued_signals(task: &Task) -> bool {
    // SAFETY: A task keeps its `signal_struct` for as long as it exists.
    unsafe { bindings::openmosix_has_queued_signals(task.as_ptr()) }
}

/// Returns the stage of a shell's pipeline that has the other end of `fd`.
pub(crate) fn neighbour(fd: u32) -> Option<ARef<Task>> {
    // SAFETY: The function returns NULL or a task with a reference, which the result takes over.
    unsafe {
        let task = NonNull::new(bindings::openmosix_pipe_neighbour(fd))?;
        Some(ARef::from_raw(task.cast()))
    }
}
