// SPDX-License-Identifier: GPL-2.0-only

//! The descriptors of a deputy, and the file contents that a guest's node has cached.
//!
//! C header:
//! [`include/linux/openmosix/descriptors.h`](srctree/include/linux/openmosix/descriptors.h)

use super::vfs::VfsPath;
use crate::wire::{
    id::NodeId,
    pages::FileRef,
    PAGE, //
};
use kernel::{
    alloc::flags::__GFP_NOWARN,
    bindings,
    error::to_result,
    prelude::*, //
};

/// The properties of an open file that a guest needs to read it.
pub(crate) type DescriptorInfo = bindings::openmosix_open_file;

safe_calls! {
    /// Returns whether no other process shares the current descriptor table.
    owns_table = openmosix_owns_descriptors() -> bool;
    /// Returns the numbers below 64 that a cached open may use, as a mask.
    free_numbers = openmosix_free_descriptors() -> u64;
    /// Has the current task release the pins of a deleted file before its call returns.
    unpin_on_return = openmosix_unpin_on_return(lease: u64);
    /// Adds to the counters of reads or writes in `/proc/PID/io`.
    count_io = openmosix_count_io(is_write: bool, calls: u64, bytes: u64);
}

/// Returns the path of `fd`, if it is of the kind that becomes a cached descriptor. With
/// `unshared`, it must also be the only reference to the open file.
pub(crate) fn path(fd: u32, unshared: bool) -> Option<VfsPath> {
    let mut path = bindings::path::default();
    // SAFETY: `path` is valid for writes.
    let is_found = unsafe { bindings::openmosix_descriptor_path(fd, unshared, &mut path) };
    // INVARIANT: On success the function has taken a reference to the path of an open file.
    is_found.then(|| VfsPath(path))
}

/// Describes `fd`, unless reading it has an effect on this node.
pub(crate) fn describe(fd: u32) -> Option<DescriptorInfo> {
    let mut info = DescriptorInfo::default();
    // SAFETY: `info` is valid for writes.
    unsafe { bindings::openmosix_describe_descriptor(fd, &mut info) }.then_some(info)
}

/// Appends the first `len` bytes of the described file `fd` to `to`. Returns whether that succeeded.
pub(crate) fn append_content(fd: u32, len: usize, to: &mut KVVec<u8>) -> bool {
    if to.reserve(len, GFP_KERNEL | __GFP_NOWARN).is_err() {
        return false;
    }
    let spare = to.spare_capacity_mut().as_mut_ptr().cast();
    // SAFETY: There is room for `len` bytes, all of which are written on success.
    unsafe { bindings::openmosix_read_content(fd, spare, len).then(|| to.inc_len(len)) }.is_some()
}

/// Opens `path` as descriptor `fd`, which must be the lowest free one.
pub(crate) fn reopen(path: &VfsPath, fd: u32, flags: u32) -> Result {
    // SAFETY: By the invariant of `VfsPath`.
    to_result(unsafe { bindings::openmosix_reopen(&path.0, fd, flags) })
}

/// Bytes of a home node in this node's page cache, which change only in a private file. Reclaim may
/// drop any of the pages.
#[derive(Clone, Copy)]
pub(crate) struct CachedContent {
    pub(crate) home: NodeId,
    /// The lease under which the bytes were read.
    pub(crate) lease: u64,
    /// Distinguishes the contents under one lease, from each other and from those of mappings.
    pub(crate) part: u64,
}

impl CachedContent {
    fn file_ref(&self, offset: u64) -> bindings::openmosix_file_ref {
        let (file, version, page) = (self.part, self.lease, offset / PAGE as u64);
        FileRef {
            file,
            version,
            page,
        }
        .into()
    }

    /// Returns `len` bytes at `offset`, if all their pages are cached.
    pub(crate) fn read(&self, offset: u64, len: usize) -> Option<KVVec<u8>> {
        let mut bytes = KVVec::<u8>::with_capacity(len, GFP_KERNEL).ok()?;
        let (file_ref, to) = (self.file_ref(offset), bytes.as_mut_ptr().cast());
        let skipped = offset as usize % PAGE;
        // SAFETY: `bytes` has room for `len` bytes, all of which are written on success.
        unsafe {
            let home = self.home.get();
            to_result(bindings::openmosix_read_cached(
                home, &file_ref, skipped, to, len,
            ))
            .ok()?;
            bytes.inc_len(len);
        }
        Some(bytes)
    }

    /// Caches the bytes from `offset`, a multiple of the page size, if there is memory for them.
    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) {
        let (file_ref, from) = (self.file_ref(offset), bytes.as_ptr().cast());
        // SAFETY: The function reads `bytes` within its length.
        unsafe { bindings::openmosix_write_cached(self.home.get(), &file_ref, from, bytes.len()) };
    }

    /// Applies a write at `offset` to a private file that had `size` bytes.
    pub(crate) fn update(&self, offset: u64, bytes: &[u8], size: u64) {
        let (home, file_ref, from) = (self.home.get(), self.file_ref(0), bytes.as_ptr().cast());
        // SAFETY: The function reads `bytes` within its length.
        unsafe {
            bindings::openmosix_update_cached(home, &file_ref, offset, from, bytes.len(), size);
        }
    }

    /// Drops the pages that have any of the bytes from `start` to `end`.
    pub(crate) fn forget(&self, [start, end]: [u64; 2]) {
        // SAFETY: The function accepts any values.
        unsafe {
            bindings::openmosix_forget_cached(self.home.get(), &self.file_ref(0), start, end)
        };
    }
}
