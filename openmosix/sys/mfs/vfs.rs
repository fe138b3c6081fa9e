// SPDX-License-Identifier: GPL-2.0-only

//! VFS operations on the files of this node, with the credentials of the current task.

use super::{
    checked,
    Mirror, //
};
pub(crate) use crate::sys::vfs::{
    VfsInode,
    VfsPath, //
};
use crate::{
    lease::table::FileKey,
    sys::pages::Held,
    wire::{
        files::{
            FileAttributes,
            FileTime,
            FileTimes,
            ObjectName,
            RangeLock, //
        },
        PAGE, //
    },
};
use core::ptr::{
    self,
    NonNull, //
};
use kernel::{
    bindings,
    prelude::*,
    types::Opaque, //
};

impl VfsInode {
    /// Returns a hash that differs for a later file at the same address.
    pub(crate) fn fingerprint(&self) -> FileKey {
        // SAFETY: The inode is valid. Any value of the field will do.
        let generation = unsafe { (&raw const (*self.0.get()).i_generation).read_volatile() };
        self.key() ^ (u64::from(generation) << 32)
    }

    pub(crate) fn superblock(&self) -> &VfsSuper {
        // SAFETY: The superblock of an inode never changes and outlives it. `VfsSuper` is transparent.
        unsafe { &*(*self.0.get()).i_sb.cast() }
    }
}

/// A file that is open on behalf of a client. Dropping it releases the locks taken through it.
///
/// # Invariants
///
/// It owns the reference that a function of `fs/mfs/server/` has returned.
pub(crate) struct VfsFile(NonNull<bindings::file>);

// SAFETY: The file is in no descriptor table, so any task may use and close it.
unsafe impl Send for VfsFile {}
// SAFETY: The VFS synchronises operations on a file.
unsafe impl Sync for VfsFile {}

impl VfsFile {
    /// Returns the path by which the file was opened.
    pub(crate) fn path(&self) -> &VfsPath {
        // SAFETY: An open file keeps its path, and `VfsPath` is transparent.
        unsafe { &*bindings::mfs_vfs_path(self.as_ptr()).cast() }
    }

    pub(super) fn as_ptr(&self) -> *mut bindings::file {
        self.0.as_ptr()
    }

    /// Reads up to `len` bytes without copying. Returns their number and their pages.
    pub(crate) fn read_pages(&self, pos: i64, len: usize) -> Result<(i64, Held)> {
        let mut done = 0;
        // SAFETY: The function reads at most `len` bytes, and stores one referenced page for each
        // page of the bytes that it reports.
        let pages = unsafe {
            Held::get(len.div_ceil(PAGE), |pages| {
                done = bindings::mfs_vfs_read_pages(self.as_ptr(), pos, len, pages);
                usize::try_from(done).map_or(done, |bytes| bytes.div_ceil(PAGE) as isize)
            })
        }?;
        Ok((done as i64, pages))
    }

    /// Shares `len` bytes of `source` with this file.
    pub(crate) fn clone_range(
        &self,
        pos: i64,
        source: &Self,
        source_pos: i64,
        len: i64,
        may_shorten: bool,
    ) -> Result<i64> {
        let flags = if may_shorten {
            bindings::REMAP_FILE_CAN_SHORTEN
        } else {
            0
        };
        // SAFETY: Both files are open, and the function checks the ranges.
        checked(unsafe {
            bindings::vfs_clone_file_range(
                source.as_ptr(),
                source_pos,
                self.as_ptr(),
                pos,
                len,
                flags,
            )
        })
    }
}

impl Drop for VfsFile {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::mfs_vfs_close(self.as_ptr()) };
    }
}

/// A superblock of any file system.
#[repr(transparent)]
pub(crate) struct VfsSuper(Opaque<bindings::super_block>);

/// Converts an argument for C. Pointers stay valid for the lifetime in `Self`.
trait VfsArgument {
    type Raw;

    fn raw(self) -> Self::Raw;
}

macro_rules! arguments {
    ( $( $type:ty => $raw:ty, |$value:ident| $convert:expr; )* ) => { $(
        impl VfsArgument for $type {
            type Raw = $raw;

            fn raw(self) -> $raw {
                let $value = self;
                $convert
            }
        }
    )* };
}

fn kvec(base: *mut u8, len: usize) -> bindings::kvec {
    bindings::kvec {
        iov_base: base.cast(),
        iov_len: len,
    }
}

arguments! {
    bool => bool, |value| value;
    u16 => u16, |value| value;
    u32 => u32, |value| value;
    i32 => i32, |value| value;
    u64 => u64, |value| value;
    i64 => i64, |value| value;
    usize => usize, |value| value;
    &mut i64 => *mut i64, |value| value;
    &CStr => *const c_char, |name| name.as_char_ptr();
    &[u8] => bindings::kvec, |data| kvec(data.as_ptr().cast_mut(), data.len());
    // A null buffer asks the attribute functions for the size.
    &mut [u8] => bindings::kvec, |buffer| match buffer.len() {
        0 => kvec(ptr::null_mut(), 0),
        len => kvec(buffer.as_mut_ptr(), len),
    };
    &VfsPath => *const bindings::path, |path| &path.0;
    Option<&VfsPath> => *const bindings::path, |path| path.map_or(ptr::null(), |path| &path.0);
    &VfsFile => *mut bindings::file, |file| file.as_ptr();
    &VfsInode => *mut bindings::inode, |inode| inode.0.get();
    &VfsSuper => *mut bindings::super_block, |sb| sb.0.get();
}

impl<T: Mirror> VfsArgument for &T {
    type Raw = *const T::C;

    fn raw(self) -> Self::Raw {
        ptr::from_ref(self).cast()
    }
}

impl<T: Mirror> VfsArgument for &mut T {
    type Raw = *mut T::C;

    fn raw(self) -> Self::Raw {
        ptr::from_mut(self).cast()
    }
}

/// Wraps C functions that accept any valid arguments, keep no pointer to them, and write only
/// through those that are declared `&mut`. A function that yields a `path` or a `file` stores it
/// through one more argument, with a reference, if it succeeds.
macro_rules! vfs_calls {
    ( $( $(#[$meta:meta])* $name:ident = $c:ident($($arg:ident: $type:ty),*) -> $kind:tt; )* ) => { $(
        $(#[$meta])*
        pub(crate) fn $name($($arg: $type),*) -> vfs_calls!(@type $kind) {
            // SAFETY: The argument types guarantee what the listed functions require.
            unsafe { vfs_calls!(@call $kind $c $($arg)*) }
        }
    )* };

    (@type count) => { Result<i64> };
    (@type path) => { Result<VfsPath> };
    (@type file) => { Result<(VfsFile, i64)> };
    (@type $plain:ty) => { $plain };

    (@call count $c:ident $($arg:ident)*) => {
        checked(bindings::$c($($arg.raw()),*).try_into().map_err(|_| EOVERFLOW)?)
    };
    (@call path $c:ident $($arg:ident)*) => {{
        let mut path = bindings::path::default();
        checked(bindings::$c($($arg.raw(),)* &mut path) as i64).map(|_| VfsPath(path))
    }};
    (@call file $c:ident $($arg:ident)*) => {{
        let mut file = ptr::null_mut();
        let result = checked(bindings::$c($($arg.raw(),)* &mut file) as i64)?;
        Ok((VfsFile(NonNull::new(file).ok_or(EIO)?), result))
    }};
    (@call $plain:tt $c:ident $($arg:ident)*) => { bindings::$c($($arg.raw()),*) };
}

vfs_calls! {
    /// Sets the key that authenticates object names.
    set_secret = mfs_vfs_set_secret(low: u64, high: u64) -> ();
    root = mfs_vfs_root() -> path;
    /// Fails with `EKEYREJECTED` for a forged name, with `ENODEV` if its disk is not mounted, and
    /// with `ESTALE` if the file is gone.
    decode = mfs_vfs_decode(object: &ObjectName) -> path;
    /// Writes a file, or its `whole` file system, to the disk.
    commit = mfs_vfs_commit(object: &ObjectName, whole: bool) -> count;
    /// Like [`commit`], but leaves a write error of the file for the commit by its writer.
    commit_early = mfs_vfs_commit_early(object: &ObjectName, whole: bool) -> count;
    /// Returns the monotonic time of the last change of `kind` by a program without a log, and zero
    /// if the disk has it. The caller knows that for all changes up to `synced_at`.
    unlogged_at = mfs_vfs_unlogged_at(inode: &VfsInode, kind: u32, synced_at: i64) -> i64;
    /// Makes the next sync write the times that a failed write has set. Fails with `EOPNOTSUPP` if
    /// the file system needs no such help, and with `EBUSY` if it is frozen.
    dirty_times = mfs_vfs_dirty_times(path: &VfsPath) -> count;
    /// Calls [`dirty_times`] if an unlogged write may have failed, and counts that as a new change.
    note_unbuffered = mfs_vfs_note_unbuffered(path: &VfsPath) -> count;
    is_mounted = mfs_vfs_is_mounted(object: &ObjectName) -> bool;
    /// Returns a number that changes with each mount and unmount that clients can see.
    mounts_version = mfs_vfs_mounts_version() -> u64;
    /// Returns whether the file system of `object` is mounted, and has stopped writing after an error.
    has_failed = mfs_vfs_has_failed(object: &ObjectName) -> bool;
    encode = mfs_vfs_encode(path: &VfsPath, object: &mut ObjectName) -> count;
    /// Fails with `ENOENT` if the path is not connected to the root.
    absolute_name = mfs_vfs_absolute_name(path: &VfsPath, buffer: &mut [u8]) -> count;
    /// Returns one of the cached names of a file. Fails with `ENOENT` after the last.
    alias = mfs_vfs_alias(path: &VfsPath, index: u32) -> path;
    /// Like [`absolute_name`], from the root of the mount.
    mount_name = mfs_vfs_mount_name(path: &VfsPath, buffer: &mut [u8]) -> count;

    /// Returns the link count of a regular file, and `u32::MAX` for any other.
    links = mfs_vfs_links(inode: &VfsInode) -> u32;
    /// Returns the topmost directory into which a file can be linked. Fails with `EOPNOTSUPP` if
    /// the file system does not outlast a reboot.
    volume = mfs_vfs_volume(path: &VfsPath) -> path;
    /// Iterates over the exported mounts. The cursor starts at zero.
    next_mount = mfs_vfs_next_mount(cursor: &mut i64) -> path;
    /// Has the programs that delete an open file on this file system call `mfs_keep_deleted()`.
    watch_deletions = mfs_vfs_watch_deletions(inode: &VfsInode) -> ();
    /// Like [`link`], also for a file without a name.
    relink = mfs_vfs_relink(dir: &VfsPath, name: &CStr, file: &VfsPath) -> count;

    lookup = mfs_vfs_lookup(dir: &VfsPath, name: &CStr) -> path;
    parent = mfs_vfs_parent(dir: &VfsPath) -> path;
    /// The result is 1 if the file is new.
    create = mfs_vfs_create(dir: &VfsPath, name: &CStr, flags: u32, mode: u32, umask: u16) -> file;
    tmpfile = mfs_vfs_tmpfile(dir: &VfsPath, flags: u32, mode: u32, umask: u16) -> file;
    mkdir = mfs_vfs_mkdir(dir: &VfsPath, name: &CStr, mode: u32, umask: u16) -> count;
    mknod = mfs_vfs_mknod(dir: &VfsPath, name: &CStr, mode: u32, umask: u16, rdev: u32) -> count;
    symlink = mfs_vfs_symlink(dir: &VfsPath, name: &CStr, target: &CStr) -> count;
    link = mfs_vfs_link(dir: &VfsPath, name: &CStr, file: &VfsPath) -> count;
    remove = mfs_vfs_remove(dir: &VfsPath, name: &CStr, directory: bool) -> count;
    rename = mfs_vfs_rename(
        dir: &VfsPath, name: &CStr, new_dir: &VfsPath, new_name: &CStr, flags: u32
    ) -> count;

    getattr = mfs_vfs_getattr(path: &VfsPath, attr: &mut FileAttributes) -> count;
    mtime = mfs_vfs_mtime(path: &VfsPath, mtime: &mut FileTime) -> ();
    is_owner = mfs_vfs_is_owner(path: &VfsPath) -> bool;
    touch_atime = touch_atime(path: &VfsPath) -> ();
    access = mfs_vfs_access(path: &VfsPath, mask: u32, read_only: bool) -> count;
    readlink = mfs_vfs_readlink(path: &VfsPath, buffer: &mut [u8]) -> count;
    statfs = mfs_vfs_statfs(path: &VfsPath, buffer: &mut [u8]) -> count;
    syncfs = mfs_vfs_syncfs(path: &VfsPath) -> count;
    chmod = mfs_vfs_chmod(path: &VfsPath, mode: u32) -> count;
    chown = mfs_vfs_chown(path: &VfsPath, uid: u32, gid: u32) -> count;
    utimes = mfs_vfs_utimes(path: &VfsPath, times: &FileTimes) -> count;
    truncate = vfs_truncate(path: &VfsPath, size: i64) -> count;
    getxattr = mfs_vfs_getxattr(path: &VfsPath, name: &CStr, buffer: &mut [u8]) -> count;
    setxattr = mfs_vfs_setxattr(path: &VfsPath, name: &CStr, value: &[u8], flags: u32) -> count;
    removexattr = mfs_vfs_removexattr(path: &VfsPath, name: &CStr) -> count;
    listxattr = mfs_vfs_listxattr(path: &VfsPath, buffer: &mut [u8]) -> count;
    getflags = mfs_vfs_getflags(path: &VfsPath, buffer: &mut [u8]) -> count;
    setflags = mfs_vfs_setflags(path: &VfsPath, data: &[u8]) -> count;

    open = mfs_vfs_open(path: &VfsPath, flags: u32) -> file;
    /// Opens without a permission check. `wait` applies to the leases of local programs.
    reopen = mfs_vfs_reopen(path: &VfsPath, write: bool, wait: bool) -> file;
    /// Returns whether the file is open for writing, or for reading if `write` is false.
    permits = mfs_vfs_permits(file: &VfsFile, write: bool) -> bool;
    /// Returns whether the file was opened by `execve()`.
    is_executed = mfs_vfs_is_executed(file: &VfsFile) -> bool;
    read = mfs_vfs_read(file: &VfsFile, pos: i64, buffer: &mut [u8]) -> count;
    write = mfs_vfs_write(file: &VfsFile, pos: &mut i64, data: &[u8], flags: u32) -> count;
    readdir = mfs_vfs_readdir(file: &VfsFile, pos: &mut i64, buffer: &mut [u8]) -> count;
    seek = vfs_llseek(file: &VfsFile, pos: i64, whence: i32) -> count;
    fsync = vfs_fsync_range(file: &VfsFile, start: i64, end: i64, data_only: i32) -> count;
    ftruncate = mfs_vfs_ftruncate(file: &VfsFile, size: i64) -> count;
    fallocate = mfs_vfs_fallocate(file: &VfsFile, mode: u32, pos: i64, len: i64) -> count;
    copy = vfs_copy_file_range(
        source: &VfsFile, source_pos: i64, file: &VfsFile, pos: i64, len: usize, flags: u32
    ) -> count;
    /// Sets a lock, or overwrites `lock` with the result of a test.
    lock = mfs_vfs_lock(file: &VfsFile, node: u16, lock: &mut RangeLock, flags: u32) -> count;
    /// Returns whether a request has conflicted with a lock of `node` since the last call.
    take_lock_conflict = mfs_vfs_take_lock_conflict(node: u16) -> bool;
    has_lock_waiters = mfs_vfs_has_lock_waiters(file: &VfsFile) -> bool;
    /// Returns whether `node` has an exclusive lock on only a part of the file.
    has_range_lock = mfs_vfs_has_range_lock(inode: &VfsInode, node: u16) -> bool;
    /// Records whether `node` logs its changes, for the tests of its locks.
    set_hard = mfs_vfs_set_hard(node: u16, is_hard: bool) -> ();
    /// Returns whether local programs store to a mapping of the file, and no client has a lock on it.
    has_unpublished_mapping = mfs_vfs_has_unpublished_mapping(inode: &VfsInode) -> bool;
    sync_disk = mfs_vfs_sync_disk(file: &VfsFile) -> count;
    /// Identifies a disk, also across an unmount.
    disk_key = mfs_vfs_disk_key(sb: &VfsSuper) -> u64;
    /// Tells a mounted disk from its block-level clones.
    device_key = mfs_vfs_device_key(sb: &VfsSuper) -> u64;
    /// Returns whether another mounted disk has the same [`disk_key`].
    has_clone = mfs_vfs_has_clone(sb: &VfsSuper) -> bool;
    /// Returns whether a reboot destroys the files of a file system.
    is_volatile = mfs_vfs_is_volatile(sb: &VfsSuper) -> bool;
    /// Reads the record of the lock holders on a disk, like [`getxattr`].
    read_holders = mfs_vfs_read_holders(sb: &VfsSuper, buffer: &mut [u8]) -> count;
    /// Replaces that record. Fails with `EAGAIN` if the disk is frozen or read-only.
    write_holders = mfs_vfs_write_holders(sb: &VfsSuper, record: &[u8]) -> count;
    sync_holders = mfs_vfs_sync_holders(sb: &VfsSuper) -> count;
    /// Calls [`visit_disk`](super::entry::FileSystem::visit_disk) if `device` is mounted, or else
    /// `disk`, unless that is zero.
    visit_disk = mfs_vfs_visit_disk(device: u64, disk: u64) -> ();
    /// Marks a shared mapping on the disk as being updated by node `writer`, which keeps no log.
    set_intent = mfs_vfs_set_intent(file: &VfsFile, writer: u16) -> ();
    /// Returns the boot in which an update of the file has begun and not ended, or zero.
    intent = mfs_vfs_intent(file: &VfsFile) -> u64;
    /// Returns whether the file has had a lock since it has entered the inode cache.
    has_had_locks = mfs_vfs_has_had_locks(inode: &VfsInode) -> bool;
    /// Identifies a file in the history of locks, also across an unmount.
    history_key = mfs_vfs_history_key(inode: &VfsInode) -> u64;
    /// Writes all of `data`, and stores the client's `times`.
    write_back = mfs_vfs_write_back(file: &VfsFile, pos: i64, data: &[u8], times: &FileTimes) -> count;
    /// Recalls the leases that conflict with an access, for a call whose own hook cannot fail.
    recall = __openmosix_recall_leases(inode: &VfsInode, write: bool) -> count;
    start_writeback = mfs_vfs_start_writeback(file: &VfsFile, pos: i64, len: usize) -> ();
    /// Selects whether writes leave the timestamps to [`set_times`].
    delegate_times = mfs_vfs_delegate_times(file: &VfsFile, delegated: bool) -> ();
    set_times = mfs_vfs_set_times(file: &VfsFile, times: &FileTimes) -> ();

    /// Returns the earliest time that this boot can have given a file, however the clock was set.
    boot_time = mfs_vfs_boot_time(time: &mut FileTime) -> ();

    is_directory = mfs_vfs_is_directory(inode: &VfsInode) -> bool;
    is_leasable = mfs_vfs_is_leasable(path: &VfsPath, write: bool, required: bool) -> bool;
    /// Returns whether the disk and the quotas have room for all that a writer of the file may cache.
    has_headroom = mfs_vfs_has_headroom(path: &VfsPath) -> bool;
    /// With `or_freezing`, this includes the recalls that precede a freeze or a remount.
    is_frozen = mfs_vfs_is_frozen(inode: &VfsInode, or_freezing: bool) -> bool;
    /// Returns whether the programs that have the file open for writing are idle.
    is_settled = mfs_vfs_is_settled(inode: &VfsInode) -> bool;
    /// Returns whether more than the given numbers of opens conflict with a lease.
    has_other_opens = mfs_vfs_has_other_opens(
        inode: &VfsInode, write: bool, readers: u32, writers: u32
    ) -> bool;
    /// Removes local mappings that conflict with a lease. Returns false if pages are pinned.
    unmap = mfs_vfs_unmap(file: &VfsFile, write: bool) -> bool;
    /// Returns whether `path` is below `mount`, or without one, whether it is on `sb`.
    pins_mount = mfs_vfs_pins_mount(path: &VfsPath, sb: &VfsSuper, mount: Option<&VfsPath>) -> bool;
    /// Returns whether `path` is on `mount`, or on a copy to which its unmount propagates.
    blocks_umount = mfs_vfs_blocks_umount(path: &VfsPath, mount: &VfsPath) -> bool;
}

/// Returns the modification time in nanoseconds, or 0 if the file system fails.
#[inline(never)]
pub(crate) fn mtime_ns(path: &VfsPath) -> i128 {
    let mut time = FileTime::default();
    mtime(path, &mut time);
    time.to_ns()
}
