// SPDX-License-Identifier: GPL-2.0-only

//! Direct file access: the descriptors of a deputy, and the buffers of its guest.

use super::{
    checked,
    inode::MfsFile,
    vfs::VfsFile, //
};
use crate::local::direct::DataCall;
use kernel::{
    bindings,
    prelude::*,
    types::NotThreadSafe, //
};

/// The properties of a [`RemoteDescriptor`].
pub(crate) type RemoteInfo = bindings::mfs_direct;

/// A descriptor of the current task that is a regular file of another node.
///
/// # Invariants
///
/// `mfs_direct_get()` has filled the structure in, and the task has not closed any descriptor since.
pub(crate) struct RemoteDescriptor(RemoteInfo, NotThreadSafe);

impl RemoteDescriptor {
    /// Runs `work` on `fd`, if it is such a file. `work` must not execute system calls.
    pub(crate) fn with<R>(
        fd: u32,
        lock_position: bool,
        work: impl FnOnce(&Self) -> R,
    ) -> Option<R> {
        let mut info = RemoteInfo::default();
        // SAFETY: `info` is valid for writes.
        let is_found = unsafe { bindings::mfs_direct_get(fd, lock_position, &mut info) };
        // INVARIANT: Only a system call of this task could close the file, because `fdget()` takes a
        // reference if the table is shared.
        is_found.then(|| work(&Self(info, NotThreadSafe)))
    }

    /// Returns the properties at the time of [`Self::with`].
    pub(crate) fn info(&self) -> &RemoteInfo {
        &self.0
    }

    /// Returns the open file.
    pub(crate) fn file(&self) -> &MfsFile {
        // SAFETY: By the type invariant this is an open regular file of oMFS.
        unsafe { &*self.0.file.cast() }
    }

    /// Makes the checks that precede a transfer of `len` bytes.
    pub(crate) fn verify(&self, write: bool, position: u64, len: usize) -> Result {
        // SAFETY: By the type invariant.
        let result =
            unsafe { bindings::mfs_direct_verify(self.0.file, write, position as i64, len) };
        checked(result as i64).map(drop)
    }

    /// Prepares for writes of the guest in session `generation` that may go unreported.
    pub(crate) fn expect_writes(&self, generation: u32) {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_direct_expect_writes(self.0.file, generation) };
    }

    /// Accounts reads or writes of the guest in session `generation`, and notifies watchers.
    pub(crate) fn count(&self, write: bool, calls: u64, bytes: u64, generation: u32) {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_direct_count(self.0.file, write, calls, bytes, generation) };
    }

    /// Sets the file position, if it is valid.
    pub(crate) fn seek(&self, position: u64) {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_direct_seek(self.0.file, position as i64) };
    }
}

impl Drop for RemoteDescriptor {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_direct_put(&mut self.0) };
    }
}

/// The user memory that a call of the current task reads or writes.
///
/// # Invariants
///
/// `mfs_import_buffers()` has filled the structure in. If the length is not 0, it has succeeded.
pub(crate) struct UserBuffers(bindings::mfs_buffers, usize);

impl Drop for UserBuffers {
    fn drop(&mut self) {
        // SAFETY: By the type invariant the pointer is null or owned.
        unsafe { bindings::kfree(self.0.iov.cast()) };
    }
}

impl UserBuffers {
    /// Returns the buffers of `call`, unless they are empty or its arguments are invalid.
    pub(crate) fn new(call: &DataCall) -> Option<Self> {
        let mut raw = bindings::mfs_buffers::default();
        // SAFETY: `raw` is valid for writes, and the function validates the user addresses.
        let len = unsafe {
            bindings::mfs_import_buffers(
                call.addr,
                call.count,
                call.is_vector,
                call.is_write,
                &mut raw,
            )
        };
        // INVARIANT: Buffers without a length are only dropped.
        Some(Self(raw, usize::try_from(len).unwrap_or(0))).filter(|it| it.1 > 0)
    }

    /// Returns the total length.
    pub(crate) fn size(&self) -> usize {
        self.1
    }

    /// Returns whether all of the memory is accessible.
    pub(crate) fn is_accessible(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_check_buffers(&self.0) }
    }

    /// Copies the bytes from offset `skip` on into `data` for a write, or out of it for a read.
    /// Returns their number.
    pub(crate) fn copy(&self, skip: usize, data: &mut [u8]) -> usize {
        let data = bindings::kvec {
            iov_base: data.as_mut_ptr().cast(),
            iov_len: data.len(),
        };
        // SAFETY: `data` is valid for reads and writes, and the function validates the rest.
        unsafe { bindings::mfs_copy_buffers(&self.0, skip, data) }
    }

    /// Reads or writes at most `len` bytes of a file of this node, and advances `position`.
    pub(crate) fn transfer(
        &self,
        file: &VfsFile,
        position: &mut i64,
        len: usize,
        flags: u32,
    ) -> i64 {
        // SAFETY: The file is open, and the function validates the user addresses.
        unsafe { bindings::mfs_vfs_transfer(file.as_ptr(), position, &self.0, len, flags) as i64 }
    }
}
