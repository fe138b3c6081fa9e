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
    /// Returns whether only the current task can change its descriptor table.
    owns_table = openmosix_owns_descriptors() -> bool;
    /// Returns the numbers below 64 that a cached open may use, as a mask.
    free_numbers = openmosix_free_descriptors() -> u64;
    /// Has the current task release the pins of a deleted file before its call returns.
    unpin_on_return = openmosix_unpin_on_return(lease: u64);
    /// Returns whether `fd` is a file to which appends are all but certain to succeed.
    may_defer_writes = openmosix_may_defer_writes(fd: u32) -> bool;
    /// Adds to the counters of reads in `/proc/PID/io`.
    count_reads = openmosix_count_reads(calls: u64, bytes: u64);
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

/// Writes the data of so many deferred `calls` to `fd`. Returns the number of bytes, which is not 0.
pub(crate) fn replay_write(fd: u32, data: &[u8], calls: u32) -> Result<usize> {
    // SAFETY: The function reads `data` within its length.
    let done =
        unsafe { bindings::openmosix_replay_write(fd, data.as_ptr().cast(), data.len(), calls) };
    to_result(done).map(|()| done as usize)
}

/// Immutable bytes of a home node in this node's page cache. Reclaim may drop any of the pages.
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
}
