// SPDX-License-Identifier: GPL-2.0-only

//! The home node's side of private files.
//!
//! C header:
//! [`include/linux/openmosix/private_file.h`](srctree/include/linux/openmosix/private_file.h)

use super::vfs::VfsPath;
use core::ptr::NonNull;
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// The state of an open file that no other descriptor refers to.
pub(crate) type PrivateInfo = bindings::openmosix_private_file;

safe_calls! {
    /// Updates the access time of `fd` as a read would.
    replay_access = openmosix_replay_access(fd: u32);
}

/// Returns the path of `fd`, if it may become a private file.
pub(crate) fn path(fd: u32) -> Option<VfsPath> {
    let mut path = bindings::path::default();
    // SAFETY: `path` is valid for writes.
    let is_found = unsafe { bindings::openmosix_private_path(fd, &mut path) };
    // INVARIANT: On success the function has taken a reference to the path of an open file.
    is_found.then(|| VfsPath(path))
}

/// Describes `fd`, if it is still at `path` and may still be a private file.
pub(crate) fn describe(fd: u32, path: &VfsPath) -> Option<PrivateInfo> {
    let mut info = PrivateInfo::default();
    // SAFETY: By the invariant of `VfsPath`; `info` is valid for writes.
    unsafe { bindings::openmosix_describe_private(fd, &path.0, &mut info) }.then_some(info)
}

/// Returns whether the disk and the quotas of a file are far from full.
pub(crate) fn has_space(path: &VfsPath) -> bool {
    // SAFETY: By the invariant of `VfsPath`.
    unsafe { bindings::openmosix_has_space_to_defer(&path.0) }
}

/// Writes `data` to `fd` at `offset`. Returns the number of bytes, which is not 0.
pub(crate) fn replay_write(fd: u32, offset: u64, data: &[u8]) -> Result<usize> {
    let from = data.as_ptr().cast();
    // SAFETY: The function reads `data` within its length.
    let done = unsafe { bindings::openmosix_replay_write(fd, offset, from, data.len()) };
    to_result(done).map(|()| done as usize)
}

/// Disk space and quota that become free when this is dropped.
///
/// # Invariants
///
/// The pointer is the only reference to a file from `openmosix_reserve_space()`.
pub(crate) struct SpaceReserve(NonNull<bindings::file>);

// SAFETY: Any task may close the file.
unsafe impl Send for SpaceReserve {}

impl SpaceReserve {
    /// Takes `bytes` from the disk and the quotas of the file at `path`.
    pub(crate) fn new(path: &VfsPath, bytes: u32) -> Option<Self> {
        // SAFETY: By the invariant of `VfsPath`.
        NonNull::new(unsafe { bindings::openmosix_reserve_space(&path.0, bytes) }).map(Self)
    }
}

impl Drop for SpaceReserve {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_release_space(self.0.as_ptr()) };
    }
}
