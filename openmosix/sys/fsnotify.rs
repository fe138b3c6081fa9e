// SPDX-License-Identifier: GPL-2.0-only

//! Watching the files that an address space maps.
//!
//! C header: [`include/linux/openmosix/watch.h`](srctree/include/linux/openmosix/watch.h)

use super::{
    mm::AddressSpace,
    vfs::VfsInode, //
};
use core::ptr::NonNull;
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// A file mapping affected by file events: its range, the length that was never truncated, whether
/// the content changed, and new stay reasons.
pub(crate) type Area = bindings::openmosix_area;

/// A watch on the files that a migrated process maps.
///
/// # Invariants
///
/// The pointer refers to a valid watch that this value owns.
pub(crate) struct FileWatch(NonNull<bindings::openmosix_watch>);

// SAFETY: Any task may use and destroy a watch.
unsafe impl Send for FileWatch {}
// SAFETY: The C functions do their own locking.
unsafe impl Sync for FileWatch {}

/// Initializes the state that all watches share.
pub(crate) fn start() -> Result {
    // SAFETY: Called once, before there is any watch.
    to_result(unsafe { bindings::openmosix_watch_start() })
}

/// Makes every watch on `inode` report a change.
pub(crate) fn invalidate(inode: &VfsInode) {
    // SAFETY: The inode is valid.
    unsafe { bindings::openmosix_watch_invalidate(inode.0.get()) };
}

impl FileWatch {
    /// Watches all files that `mm` maps.
    pub(crate) fn new(mm: &AddressSpace) -> Result<Self> {
        // SAFETY: The only requirement is a context that may sleep.
        let watch = unsafe { bindings::openmosix_watch_new() };
        // INVARIANT: The new watch is ours.
        let watch = NonNull::new(watch).map(Self).ok_or(ENOMEM)?;
        watch.cover(mm, 0, u64::MAX)?;
        Ok(watch)
    }

    /// Adds the files mapped in a range to the watch.
    pub(crate) fn cover(&self, mm: &AddressSpace, start: u64, end: u64) -> Result {
        // SAFETY: By the type invariant; the reference keeps the address space alive.
        to_result(unsafe {
            bindings::openmosix_watch_range(
                self.0.as_ptr(),
                mm.as_ptr(),
                start as usize,
                end as usize,
            )
        })
    }

    /// Returns whether an event has occurred since [`FileWatch::take`].
    pub(crate) fn has_events(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_watch_has_events(self.0.as_ptr()) }
    }

    /// Returns whether a watched file may be open for writing.
    pub(crate) fn is_open(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_watch_is_open(self.0.as_ptr()) }
    }

    /// Snapshots the pending events for [`FileWatch::next`]. Returns false if there is nothing to
    /// check.
    pub(crate) fn take(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_watch_take(self.0.as_ptr()) }
    }

    /// Returns the number of times that [`FileWatch::take`] has found events.
    pub(crate) fn takes(&self) -> u32 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_watch_takes(self.0.as_ptr()) }
    }

    /// Returns the next affected mapping that ends above `from`.
    pub(crate) fn next(&self, mm: &AddressSpace, from: u64) -> Option<Area> {
        let mut area = Area::default();
        // SAFETY: By the type invariant; the reference keeps the address space alive, and `area` is
        // valid for writes.
        unsafe {
            bindings::openmosix_watch_next(self.0.as_ptr(), mm.as_ptr(), from as usize, &mut area)
        }
        .then_some(area)
    }

    /// Runs `wait`, during which file events wake the current task.
    pub(crate) fn during<T>(&self, wait: impl FnOnce() -> T) -> T {
        // SAFETY: By the type invariant. The current task outlives its registration, which is
        // removed below.
        unsafe { bindings::openmosix_watch_sleep(self.0.as_ptr(), true) };
        let result = wait();
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_watch_sleep(self.0.as_ptr(), false) };
        result
    }
}

impl Drop for FileWatch {
    fn drop(&mut self) {
        // SAFETY: By the type invariant we own the watch, and no other users remain.
        unsafe { bindings::openmosix_watch_end(self.0.as_ptr()) };
    }
}
