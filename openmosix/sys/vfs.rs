// SPDX-License-Identifier: GPL-2.0-only

//! Paths and inodes of this node, and the marks that leases leave on inodes.
//!
//! C header: [`include/linux/openmosix/names.h`](srctree/include/linux/openmosix/names.h)

use crate::lease::table::FileKey;
use kernel::{
    bindings,
    types::Opaque, //
};

/// A mount and a positive dentry.
///
/// # Invariants
///
/// The path holds a reference to both.
#[repr(transparent)]
pub(crate) struct VfsPath(pub(super) bindings::path);

// SAFETY: Any task may use and put a path.
unsafe impl Send for VfsPath {}
// SAFETY: A path is immutable.
unsafe impl Sync for VfsPath {}

impl VfsPath {
    /// Returns the inode.
    pub(crate) fn inode(&self) -> &VfsInode {
        // SAFETY: The dentry keeps its inode while the path has a reference to it.
        unsafe { &*bindings::openmosix_path_inode(&self.0).cast() }
    }

    /// Returns a number that no other path has while this one exists.
    pub(crate) fn id(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_path_id(&self.0) }
    }

    /// Returns whether the file has no name.
    pub(crate) fn is_deleted(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_path_is_deleted(&self.0) }
    }

    /// Returns whether a program may need the space of this deleted file at once.
    pub(crate) fn space_matters(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_path_space_matters(&self.0) }
    }

    /// Returns a number that identifies the mount while this path exists.
    pub(crate) fn mount_key(&self) -> usize {
        self.0.mnt as usize
    }

    /// Returns whether this reference changes the effect of unmounting `mount`.
    pub(crate) fn uses_mount(&self, mount: &Self, is_lazy: bool) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_path_uses_mount(&self.0, &mount.0, is_lazy) }
    }
}

impl Clone for VfsPath {
    fn clone(&self) -> Self {
        // SAFETY: By the type invariant.
        unsafe { bindings::path_get(&self.0) };
        Self(self.0)
    }
}

impl Drop for VfsPath {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::path_put(&self.0) };
    }
}

/// The kinds of leases for which local accesses to an inode consult the lease table.
#[derive(Clone, Copy)]
pub(crate) struct LeaseMarks {
    pub(crate) blocking: bool,
    pub(crate) nonblocking: bool,
}

/// An inode of any file system.
#[repr(transparent)]
pub(crate) struct VfsInode(pub(super) Opaque<bindings::inode>);

impl VfsInode {
    /// Returns a number that identifies the inode while it is in memory.
    pub(crate) fn key(&self) -> FileKey {
        self.0.get() as FileKey
    }

    /// Replaces the marks. Fully ordered. The caller holds the lease table's lock.
    pub(crate) fn set_marks(&self, marks: LeaseMarks) {
        let bits = u32::from(marks.blocking) * bindings::OPENMOSIX_MARK_BLOCKING
            + u32::from(marks.nonblocking) * bindings::OPENMOSIX_MARK_NONBLOCKING;
        // SAFETY: The inode is valid.
        unsafe { bindings::openmosix_set_marks(self.0.get(), bits) }
    }

    /// Returns whether no change of the inode is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        // SAFETY: The inode is valid.
        unsafe { bindings::openmosix_inode_is_idle(self.0.get()) }
    }

    /// Returns whether the file is open for writing.
    pub(crate) fn has_writers(&self) -> bool {
        // SAFETY: The inode is valid.
        unsafe { bindings::openmosix_inode_has_writers(self.0.get()) }
    }
}
