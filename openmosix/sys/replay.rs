// SPDX-License-Identifier: GPL-2.0-only

//! Layout changes that a guest makes first and its deputy replays.
//!
//! C header:
//! [`include/linux/openmosix/descriptors.h`](srctree/include/linux/openmosix/descriptors.h)

use kernel::bindings;

/// The kinds of mappings that only home may change: all but private memory and mapped files.
pub(crate) const SPECIAL_KINDS: u32 = !(1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_ANON
    | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FILE
    | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHARED);

safe_calls! {
    /// Returns whether nothing could refuse the replay of the current task's layout changes.
    may_defer_layout = openmosix_may_defer_layout() -> bool;
    /// Returns the address below which the current task's mappings are placed.
    mmap_base = openmosix_mmap_base() -> usize;
    /// Sets that address for the current guest.
    set_mmap_base = openmosix_set_mmap_base(base: usize);
    /// Chooses the address for `len` bytes of a new mapping. Returns 0 if there is no room.
    find_room = openmosix_find_room(hint: usize, len: usize) -> usize;
}

/// Runs `work` without the limits on the address space and the data of the current process.
pub(crate) fn without_limits<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: Acts on `current`.
    let lifted = unsafe { bindings::openmosix_lift_limits() };
    let result = work();
    // SAFETY: Acts on `current`.
    unsafe { bindings::openmosix_restore_limits(lifted) };
    result
}
