// SPDX-License-Identifier: GPL-2.0-only

//! The functions that `fs/mfs/` calls.
//!
//! Each one converts its arguments and calls a method of [`FileSystem`], which the oMFS module
//! implements for [`Omfs`].

use super::{
    call::FileCall,
    inode::{
        InodeAttachment,
        MfsFile,
        MfsInode,
        WeakInode, //
    },
    vfs::{
        VfsFile,
        VfsInode,
        VfsPath,
        VfsSuper, //
    },
};
use crate::lease::LeaseId;
use core::ptr;
use kernel::{
    bindings,
    prelude::*,
    sync::Arc, //
};

/// The only implementor of [`FileSystem`].
pub(crate) struct Omfs;

type AnyServer = <Omfs as FileSystem>::Server;
type AnyFileState = Pin<KBox<<Omfs as FileSystem>::FileState>>;

/// An argument from C.
trait FromC {
    type Raw;

    /// # Safety
    ///
    /// `raw` represents a valid `Self` for the duration of the entry point.
    unsafe fn from_c(raw: Self::Raw) -> Self;
}

/// A result for C.
trait IntoC {
    type Raw;

    fn into_c(self) -> Self::Raw;
}

macro_rules! from_c {
    ( $( $type:ty = |$value:ident: $raw:ty| $convert:expr; )* ) => { $(
        impl FromC for $type {
            type Raw = $raw;

            #[allow(unused_unsafe, reason = "integers need no conversion")]
            unsafe fn from_c($value: $raw) -> Self {
                // SAFETY: By the safety requirements; all wrappers are transparent.
                unsafe { $convert }
            }
        }
    )* };
}

from_c! {
    bool = |value: bool| value;
    u16 = |value: u16| value;
    u32 = |value: u32| value;
    u64 = |value: u64| value;
    Error = |error: c_long| Error::from_errno(error as i32);
    &'static AnyServer = |server: *const c_void| &*server.cast();
    AnyFileState = |state: *mut c_void| KBox::into_pin(KBox::from_raw(state.cast()));
    &mut FileCall<'_> = |call: *mut bindings::mfs_call| &mut *call.cast();
    &MfsInode = |inode: *mut bindings::inode| &*inode.cast();
    &MfsFile = |file: *mut bindings::file| &*file.cast();
    &VfsInode = |inode: *mut bindings::inode| &*inode.cast();
    &VfsSuper = |sb: *mut bindings::super_block| &*sb.cast();
    Option<&VfsPath> = |path: *const bindings::path| path.cast::<VfsPath>().as_ref();
}

macro_rules! into_c {
    ( $( $raw:ty = |$value:ident: $type:ty| $convert:expr; )* ) => { $(
        impl IntoC for $type {
            type Raw = $raw;

            fn into_c(self) -> $raw {
                let $value = self;
                $convert
            }
        }
    )* };
}

into_c! {
    () = |value: ()| value;
    bool = |value: bool| value;
    u16 = |value: u16| value;
    i64 = |value: i64| value;
    u64 = |value: u64| value;
    u64 = |lease: Option<LeaseId>| lease.unwrap_or(0);
    c_long = |result: Result<i64>| result.unwrap_or_else(|error| error.to_errno().into()) as c_long;
    *const c_void = |server: Result<&'static AnyServer>| match server {
        Ok(server) => ptr::from_ref(server).cast(),
        Err(error) => error.to_ptr(),
    };
    *mut c_void = |state: Result<AnyFileState>| match state {
        // SAFETY: The value is not moved; `mfs_close()` pins it again.
        Ok(state) => KBox::into_raw(unsafe { Pin::into_inner_unchecked(state) }).cast(),
        Err(error) => error.to_ptr(),
    };
    *mut bindings::file = |file: Option<Arc<VfsFile>>| match file {
        // SAFETY: The file is open. C owns the new reference.
        Some(file) => unsafe { bindings::get_file(file.as_ptr()) },
        None => ptr::null_mut(),
    };
}

macro_rules! entry_points {
    ( $( $(#[$meta:meta])* $c:ident = $name:ident($($arg:ident: $type:ty),*) $(-> $out:ty)?; )* ) => {
        /// The logic of oMFS. Methods may sleep unless they say otherwise.
        pub(crate) trait FileSystem {
            /// A node whose files are mounted.
            type Server: Sync;
            /// The state of an inode. Dropping it must not sleep.
            type InodeState: Send + Sync;
            /// The state of an open file.
            type FileState: Send + Sync;

            /// Creates the state of a new inode.
            fn new_inode(server: &'static AnyServer, inode: WeakInode) -> Result<Self::InodeState>;

            /// Returns the lease of an inode whose cache is empty. Must not allocate.
            fn evict(inode: &MfsInode);

            $( $(#[$meta])* fn $name($($arg: $type),*) $(-> $out)?; )*
        }

        $(
            /// # Safety
            ///
            /// Each argument is valid for the type that the method of [`FileSystem`] declares.
            #[export]
            unsafe extern "C" fn $c($($arg: <$type as FromC>::Raw),*) $(-> <$out as IntoC>::Raw)? {
                $(
                    // SAFETY: By the safety requirements.
                    let $arg = unsafe { FromC::from_c($arg) };
                )*
                Omfs::$name($($arg),*).into_c()
            }
        )*
    };
}

entry_points! {
    /// Returns this node's number, or 0 while openMosix is off. Does not sleep.
    mfs_self = own_node() -> u16;
    /// Returns the lowest node number above `after`, or 0.
    mfs_next_node = next_node(after: u16) -> u16;
    /// Returns whether root of `node` is root here.
    mfs_trusts = trusts(node: u16) -> bool;

    /// Returns whether hard mounts wait for `node` while it is unreachable.
    mfs_is_awaited = is_awaited(node: u16) -> bool;
    /// Registers a mount of a node's file system. A `local` server is called directly.
    mfs_get_server = get_server(node: u16, local: bool, hard: bool) -> Result<&'static AnyServer>;
    /// Unregisters a mount.
    mfs_put_server = put_server(server: &'static AnyServer, hard: bool);
    /// Stops waiting for a server if it is unreachable.
    mfs_abandon_server = abandon_server(server: &'static AnyServer);
    /// Returns a lower bound of the server's real time in nanoseconds. Does not sleep.
    mfs_server_time = server_time(server: &'static AnyServer) -> i64;
    /// Returns whether the server has answered lately. Does not sleep.
    mfs_is_reachable = is_reachable(server: &'static AnyServer) -> bool;
    /// Executes an operation and updates its target. If it finds a file, C passes the call on to
    /// `adopt`, `open_created` or `discard`.
    mfs_call = call(server: &'static AnyServer, call: &mut FileCall<'_>) -> Result<i64>;
    /// Applies the attributes and the lease of the file that `call` has found.
    mfs_adopt = adopt(inode: &MfsInode, call: &mut FileCall<'_>);
    /// Releases the handle of the file that `call` has found, unless it has been adopted.
    mfs_discard = discard(server: &'static AnyServer, call: &mut FileCall<'_>);

    /// Returns the lease under which the cache may be used. Does not sleep.
    mfs_lease = lease(inode: &MfsInode, write: bool) -> Option<LeaseId>;
    /// Returns the lease that dirty data belongs to. Does not sleep.
    mfs_writeback_lease = writeback_lease(inode: &MfsInode) -> Option<LeaseId>;
    /// Returns whether the cached attributes are current. Does not sleep.
    mfs_has_attributes = has_attributes(inode: &MfsInode) -> bool;
    /// Waits while operations on the inode are stalled.
    mfs_wait_responsive = wait_responsive(inode: &MfsInode) -> Result<i64>;
    /// Returns the write lease, and delays its return until `unpin_lease`. Does not sleep.
    mfs_pin_lease = pin_lease(inode: &MfsInode) -> Option<LeaseId>;
    /// Undoes a successful `pin_lease`.
    mfs_unpin_lease = unpin_lease(inode: &MfsInode);
    /// Stops using `lease` and returns it in the background.
    mfs_return_lease = return_lease(inode: &MfsInode, lease: LeaseId);
    /// Reports that a page fault has completed. Does not sleep.
    mfs_fault_done = fault_done(inode: &MfsInode);
    /// Records lost data. If that `is_fatal`, files that are open for writing fail from now on.
    mfs_note_loss = note_loss(inode: &MfsInode, error: Error, is_fatal: bool);
    /// Fails with the cause of a recorded loss, and forgets that loss.
    mfs_take_loss = take_loss(inode: &MfsInode) -> Result<i64>;

    /// Opens a file. `lease` is the one under which permission was checked, or 0.
    mfs_open = open(inode: &MfsInode, flags: u32, lease: LeaseId) -> Result<AnyFileState>;
    /// Like `adopt`, and opens the file that `call` has created.
    mfs_open_created = open_created(inode: &MfsInode, call: &mut FileCall<'_>) -> Result<AnyFileState>;
    /// Closes a file.
    mfs_close = close(state: AnyFileState);
    /// Returns whether the file has lost neither data nor locks. Does not sleep.
    mfs_is_intact = is_intact(file: &MfsFile) -> bool;
    /// Returns whether a recovery has failed to restore a lock of the file. Does not sleep.
    mfs_has_lost_lock = has_lost_lock(file: &MfsFile) -> bool;
    /// Returns a usable lease. Fails with `EAGAIN` if one that is not `required` is unavailable.
    mfs_acquire_lease = acquire_lease(file: &MfsFile, write: bool, required: bool) -> Result<i64>;
    /// Returns the underlying file if the server is local.
    mfs_local_file = local_file(file: &MfsFile) -> Option<Arc<VfsFile>>;

    /// Recalls the leases that conflict with an access. Returns the file's size on a client whose
    /// data waits for space, or 0. Fails with `EAGAIN` after `wait_ms`, and with `ENOSPC` if the
    /// access may not wait for that data.
    mfs_admit = admit(inode: &VfsInode, write: bool, kind: u32, wait_ms: u32) -> Result<i64>;
    /// Ends all leases below `mount`, or without one, the write leases on `sb`.
    mfs_vacate = vacate(sb: &VfsSuper, mount: Option<&VfsPath>);
    /// Links the inode at address `file`, if it still exists, for the hard clients that have it open.
    mfs_keep_deleted = keep_deleted(file: u64);
    /// Returns whether the current task changes files for a hard client, or for the server itself.
    /// Does not sleep.
    mfs_is_logged = is_logged() -> bool;
    /// Returns whether the current task appends to a file for a client. Does not sleep.
    mfs_is_appending = is_appending() -> bool;
    /// Records a lock that a program of this node has taken. May sleep.
    mfs_note_lock = note_lock(inode: &VfsInode, is_exclusive: bool);
    /// Updates the record of the lock holders on `sb`, if that is pending for `device`.
    mfs_visit_disk = visit_disk(sb: &VfsSuper, device: u64);
    /// Returns whether any client would outlast a reboot of this node.
    mfs_has_hard_clients = has_hard_clients() -> bool;
    /// Identifies this boot to the clients.
    mfs_boot = boot() -> u64;
    /// Starts to recall all leases.
    mfs_recall_all = recall_all();
}

/// Returns the attachment for a new inode, or null if memory is short.
///
/// # Safety
///
/// `server` comes from `mfs_get_server()`. The caller attaches the result to `inode` before it
/// passes the inode to any other entry point, and calls `mfs_evict_inode_state()` on eviction.
#[export]
unsafe extern "C" fn mfs_new_inode_state(
    server: *const c_void,
    inode: *mut bindings::inode,
) -> *mut c_void {
    let attach = || -> Result<_> {
        let weak = WeakInode::new()?;
        // SAFETY: By the safety requirements.
        let state = Omfs::new_inode(unsafe { FromC::from_c(server) }, weak.clone())?;
        let attachment = KBox::new(InodeAttachment { weak, state }, GFP_KERNEL)?;
        // SAFETY: Eviction clears the pointer.
        unsafe { attachment.weak.set(inode.cast()) };
        Ok(KBox::into_raw(attachment).cast())
    };
    attach().unwrap_or(ptr::null_mut())
}

/// # Safety
///
/// `inode` is valid and has an attachment.
#[export]
unsafe extern "C" fn mfs_evict_inode_state(inode: *mut bindings::inode) {
    // SAFETY: By the safety requirements.
    let inode: &MfsInode = unsafe { FromC::from_c(inode) };
    // SAFETY: The pointer is null.
    unsafe { inode.attachment().weak.set(ptr::null()) };
    Omfs::evict(inode);
}

/// # Safety
///
/// `state` comes from `mfs_new_inode_state()` and is not used again.
#[export]
unsafe extern "C" fn mfs_free_inode_state(state: *mut c_void) {
    // SAFETY: By the safety requirements.
    drop(unsafe { KBox::<InodeAttachment>::from_raw(state.cast()) });
}
