// SPDX-License-Identifier: GPL-2.0-only

//! The interface to the C part of oMFS.
//!
//! C header: [`include/linux/mfs.h`](srctree/include/linux/mfs.h)

pub(crate) mod call;
pub(crate) mod direct;
pub(crate) mod entry;
pub(crate) mod inode;
pub(crate) mod task;
pub(crate) mod vfs;

use crate::wire::{
    file_ops::{
        flag,
        OpCode,
        FILE_FLAGS, //
    },
    files::{
        FileAttributes,
        FileDescription,
        FileOption,
        FileReply,
        FileRequest,
        FileSystemStatus,
        FileTime,
        FileTimes,
        ObjectName,
        RangeLock, //
    },
    BULK, //
};
use core::mem::offset_of;
use kernel::{
    bindings,
    prelude::*, //
};

/// A type with the layout of a C structure.
///
/// # Safety
///
/// Both types have the same size and alignment and no padding, and every bit pattern is valid.
unsafe trait Mirror {
    type C;
}

macro_rules! mirrors {
    ( $( $rust:ty = $c:ident [ $($field:ident)* ]; )* ) => { $(
        // SAFETY: Both consist of integers only. The assertions compare their layouts, and
        // `wire::files` excludes padding.
        unsafe impl Mirror for $rust {
            type C = bindings::$c;
        }

        const _: () = {
            assert!(size_of::<$rust>() == size_of::<bindings::$c>());
            assert!(align_of::<$rust>() == align_of::<bindings::$c>());
            $( assert!(offset_of!($rust, $field) == offset_of!(bindings::$c, $field)); )*
        };
    )* };
}

mirrors! {
    ObjectName = mfs_object [];
    FileTime = timespec64 [];
    FileTimes = mfs_times [atime mtime ctime];
    FileAttributes = mfs_attr [device ino size blocks times btime mode nlink uid gid rdev blksize flags];
    FileRequest = mfs_request [
        code umask flags at to handle handle2 pos pos2 len mode rdev uid gid times options release
    ];
    FileSystemStatus = mfs_statfs [blocks bavail frsize];
    FileDescription = mfs_description [attr handle lease];
    FileReply = mfs_reply [result pos ticket time before object target found];
    RangeLock = mfs_lock [owner start end pid kind];
}

const _: () = {
    assert!(bindings::MFS_DATA as usize == BULK);
    assert!(size_of::<bindings::mfs_flags>() == FILE_FLAGS);
    assert!(bindings::MFS_UNDER_LEASE as u64 == FileOption::UnderLease as u64);
    assert!(bindings::MFS_RETAIN as u64 == FileOption::Retain as u64);
    assert!(bindings::MFS_LOCK_TEST == flag::LOCK_TEST);
    assert!(bindings::MFS_LOCK_WAIT == flag::LOCK_WAIT);
    assert!(bindings::MFS_LOCK_FLOCK == flag::LOCK_FLOCK);
    // The last member of each run of consecutive codes.
    assert!(bindings::mfs_code_MFS_STATFS == OpCode::Statfs as u32);
    assert!(bindings::mfs_code_MFS_TMPFILE == OpCode::Tmpfile as u32);
    assert!(bindings::mfs_code_MFS_SETFLAGS == OpCode::Setflags as u32);
    assert!(bindings::mfs_code_MFS_PARENT == OpCode::Parent as u32);
    assert!(bindings::mfs_code_MFS_EXCLUSIVE == OpCode::Exclusive as u32);
};

/// In [`FileAttributes::flags`]: the server maps the client's root to nobody.
pub(crate) const SQUASHED: u32 = bindings::MFS_SQUASHED;

/// The kinds of local access that differ from a plain one: see `mfs_admit()`.
pub(crate) const ACCESS_METADATA: u32 = bindings::MFS_ACCESS_METADATA;
pub(crate) const ACCESS_COUNTED: u32 = bindings::MFS_ACCESS_COUNTED;

/// The kinds of change by a program without a log; see `<linux/mfs.h>`.
pub(crate) const UNLOGGED_ANY: u32 = bindings::MFS_UNLOGGED_ANY;
pub(crate) const UNLOGGED_NAME: u32 = bindings::MFS_UNLOGGED_NAME;
pub(crate) const UNLOGGED_NOT_APPEND: u32 = bindings::MFS_UNLOGGED_NOT_APPEND;

/// In open flags: the file is opened by `execve()`.
pub(crate) const OPEN_EXEC: u32 = 1 << 5;

/// Waits until the servers have all dirty data of this node, or until the task is killed.
pub(crate) fn write_back_all() {
    // SAFETY: The function has no preconditions.
    unsafe { bindings::mfs_write_back_all() }
}

/// Converts a C result that is a non-negative value or a negative error number.
pub(crate) fn checked(result: i64) -> Result<i64> {
    if result < 0 {
        Err(Error::from_errno(result as i32))
    } else {
        Ok(result)
    }
}
