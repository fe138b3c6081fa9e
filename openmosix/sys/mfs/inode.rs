// SPDX-License-Identifier: GPL-2.0-only

//! Inodes and open files of the oMFS client.

use super::{
    checked,
    entry::{
        FileSystem,
        Omfs, //
    },
};
use crate::wire::files::{
    FileAttributes,
    FileTimes,
    ObjectName, //
};
use core::{
    ops::Deref,
    ptr::{
        self,
        NonNull, //
    },
};
use kernel::{
    bindings,
    cred::Credential,
    fs::LocalFile,
    new_spinlock,
    prelude::*,
    str::CString,
    sync::{
        Arc,
        SpinLock, //
    },
    types::Opaque, //
};

/// The Rust state of an inode. C frees it an RCU grace period after eviction.
pub(super) struct InodeAttachment {
    pub(super) weak: WeakInode,
    pub(super) state: <Omfs as FileSystem>::InodeState,
}

/// An entry of a directory.
pub(crate) struct FilePlace {
    pub(crate) dir: ObjectName,
    pub(crate) name: CString,
}

/// The inode of a node's file.
///
/// # Invariants
///
/// It has an [`InodeAttachment`].
#[repr(transparent)]
pub(crate) struct MfsInode(Opaque<bindings::inode>);

impl MfsInode {
    pub(super) fn as_ptr(&self) -> *mut bindings::inode {
        self.0.get()
    }

    pub(super) fn attachment(&self) -> &InodeAttachment {
        // SAFETY: By the type invariant; the attachment lives as long as the inode.
        unsafe { &*bindings::mfs_inode_state(self.as_ptr()).cast() }
    }

    /// Returns the state that [`FileSystem::new_inode`] has created.
    pub(crate) fn state(&self) -> &<Omfs as FileSystem>::InodeState {
        &self.attachment().state
    }

    /// Returns the server's name for the file.
    pub(crate) fn object(&self) -> ObjectName {
        // SAFETY: The inode is valid, and both types have the same layout. C may replace the first
        // word concurrently.
        unsafe {
            bindings::mfs_inode_object(self.as_ptr())
                .cast::<ObjectName>()
                .read_volatile()
        }
    }

    /// Returns one of the file's names, if it has one in the cache and there is memory.
    pub(crate) fn place(&self) -> Option<FilePlace> {
        let mut name = [0u8; bindings::NAME_MAX as usize + 1];
        let mut dir = ObjectName::default();
        // SAFETY: The inode is valid, `ObjectName` mirrors the C structure, and `name` has the size
        // that the function requires.
        let len = unsafe {
            bindings::mfs_inode_place(self.as_ptr(), (&raw mut dir).cast(), name.as_mut_ptr())
        };
        let name = CStr::from_bytes_until_nul(&name).ok().filter(|_| len > 0)?;
        let name = name.try_into().ok()?;
        Some(FilePlace { dir, name })
    }

    /// Returns the file's `st_dev` on this node.
    pub(crate) fn device(&self) -> u32 {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_inode_device(self.as_ptr()) }
    }

    /// Returns the number of the file's names.
    pub(crate) fn names(&self) -> u32 {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_inode_names(self.as_ptr()) }
    }

    /// Returns whether the file is shared memory under locks, and the disk may lack its stores.
    pub(crate) fn has_unsynced_stores(&self) -> bool {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_has_unsynced_stores(self.as_ptr()) }
    }

    /// Returns whether the cache has taken an append since the previous call.
    pub(crate) fn take_appends(&self) -> bool {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_take_appends(self.as_ptr()) }
    }

    /// Takes a reference, unless the inode or its superblock is being destroyed. Does not sleep.
    pub(crate) fn grab(&self) -> Option<InodeRef> {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_grab_inode(self.as_ptr()) }.then(|| InodeRef(self.into()))
    }

    /// Stores attributes. Size and times are kept if they are `delegated`. Does not sleep.
    pub(crate) fn set_attributes(&self, attr: &FileAttributes, delegated: bool) {
        // SAFETY: The inode is valid, and `FileAttributes` mirrors the C structure.
        unsafe {
            bindings::mfs_set_attributes(self.as_ptr(), ptr::from_ref(attr).cast(), delegated)
        };
    }

    /// Returns the timestamps if they were changed locally. Does not sleep.
    pub(crate) fn take_times(&self) -> Option<FileTimes> {
        let mut times = FileTimes::default();
        // SAFETY: The inode is valid, and `FileTimes` mirrors the C structure.
        unsafe { bindings::mfs_take_times(self.as_ptr(), (&raw mut times).cast()) }.then_some(times)
    }

    /// Breaks the leases that local programs hold with `F_SETLEASE`.
    pub(crate) fn break_user_leases(&self, wait: bool) {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_break_user_leases(self.as_ptr(), wait) };
    }

    /// Removes the file's pages from all page tables.
    pub(crate) fn unmap(&self) {
        // SAFETY: The inode is valid.
        unsafe { bindings::mfs_unmap(self.as_ptr()) };
    }

    /// Writes dirty data back if the pages are worth keeping without a lease, and returns whether
    /// they are. Fails if the task is killed, or data waits for space.
    pub(crate) fn retain_pages(&self) -> Result<bool> {
        // SAFETY: The inode is valid.
        checked(unsafe { bindings::mfs_retain_pages(self.as_ptr()) } as i64).map(|it| it != 0)
    }

    /// Writes dirty data back and empties the cache. Fails like [`Self::retain_pages`].
    pub(crate) fn invalidate(&self) -> Result {
        // SAFETY: The inode is valid.
        checked(unsafe { bindings::mfs_invalidate(self.as_ptr()) } as i64).map(drop)
    }
}

/// A counted reference to an inode and its superblock. Dropping it may sleep.
pub(crate) struct InodeRef(NonNull<MfsInode>);

// SAFETY: Any task may use and put an inode.
unsafe impl Send for InodeRef {}

impl Deref for InodeRef {
    type Target = MfsInode;

    fn deref(&self) -> &MfsInode {
        // SAFETY: The reference keeps the inode alive.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for InodeRef {
    fn drop(&mut self) {
        // SAFETY: `MfsInode::grab()` has taken this reference.
        unsafe { bindings::mfs_put_inode(self.as_ptr()) };
    }
}

struct InodePointer(*const MfsInode);

// SAFETY: The pointer is only used to take a reference, which any task may do.
unsafe impl Send for InodePointer {}

/// A reference to an inode that does not prevent its eviction.
///
/// # Invariants
///
/// The pointer is null or valid.
#[derive(Clone)]
pub(crate) struct WeakInode(Arc<SpinLock<InodePointer>>);

impl WeakInode {
    pub(super) fn new() -> Result<Self> {
        Arc::pin_init(
            new_spinlock!(InodePointer(ptr::null()), "WeakInode"),
            GFP_KERNEL,
        )
        .map(Self)
    }

    /// # Safety
    ///
    /// `inode` is null, or stays valid until the next call.
    pub(super) unsafe fn set(&self, inode: *const MfsInode) {
        self.0.lock().0 = inode;
    }

    /// See [`MfsInode::grab`].
    pub(crate) fn grab(&self) -> Option<InodeRef> {
        let pointer = self.0.lock();
        // SAFETY: By the type invariant; eviction needs the lock.
        unsafe { pointer.0.as_ref() }?.grab()
    }
}

/// An open file of an [`MfsInode`].
///
/// # Invariants
///
/// It has the state that [`FileSystem::open`] or [`FileSystem::open_created`] has returned.
#[repr(transparent)]
pub(crate) struct MfsFile(LocalFile);

impl MfsFile {
    pub(super) fn as_ptr(&self) -> *mut bindings::file {
        self.0.as_ptr()
    }

    /// Returns the Rust state of the file.
    pub(crate) fn state(&self) -> &<Omfs as FileSystem>::FileState {
        // SAFETY: By the type invariant; the state is freed when the file is released.
        unsafe { &*bindings::mfs_file_state(self.as_ptr()).cast() }
    }

    /// Returns the inode.
    pub(crate) fn inode(&self) -> &MfsInode {
        // SAFETY: An open file keeps its inode.
        unsafe { &*(*self.as_ptr()).f_inode.cast() }
    }

    /// Returns the credentials with which the file was opened.
    pub(crate) fn cred(&self) -> &Credential {
        self.0.cred()
    }
}
