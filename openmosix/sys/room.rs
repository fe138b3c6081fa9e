// SPDX-License-Identifier: GPL-2.0-only

//! The limits on the memory and the CPU time that a process can get on this node.
//!
//! C header: [`include/linux/openmosix/room.h`](srctree/include/linux/openmosix/room.h)

use kernel::bindings;

/// The tightest memory limit of a control group and its ancestors.
pub(crate) type GroupMemory = bindings::openmosix_group_memory;

safe_calls! {
    /// Returns the bytes of unused swap space.
    free_swap = openmosix_free_swap() -> u64;

    /// Returns the bytes of the largest mapping that the overcommit heuristic allows.
    commit_limit = openmosix_commit_limit() -> u64;

    /// Returns the hundredths of a CPU that guests may use, or `u32::MAX` without a limit.
    slice_cpus = openmosix_slice_cpus() -> u32;
}

/// Returns the memory limit of the guests, if there is one. Only workers may call this.
pub(crate) fn slice_memory() -> Option<GroupMemory> {
    let mut memory = GroupMemory::default();
    // SAFETY: `memory` is valid for writes.
    unsafe { bindings::openmosix_slice_memory(&mut memory) };
    (memory.limit != 0).then_some(memory)
}

/// Returns the memory limit of the current task, if there is one.
pub(crate) fn own_group_memory() -> Option<GroupMemory> {
    let mut memory = GroupMemory::default();
    // SAFETY: `memory` is valid for writes.
    unsafe { bindings::openmosix_own_group_memory(&mut memory) };
    (memory.limit != 0).then_some(memory)
}
