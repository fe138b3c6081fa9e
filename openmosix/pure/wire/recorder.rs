// SPDX-License-Identifier: GPL-2.0-only

//! The records of `/proc/PID/changes`.
//!
//! They pass between the kernel and the recorder of a saved job, never between nodes. A write
//! transfers one [`RecorderCommand`]. A read returns either notices, or one request followed by its
//! data. See Documentation/openmosix/internals/changes.rst.

use super::Wire;

/// The maximum size of the data of a request.
pub const MAX_DATA: usize = 64 << 10;
/// The `start` of a write that appends.
pub const APPEND: u64 = i64::MAX as u64;
/// The `descriptors` of an event that has none.
pub const NO_DESCRIPTOR: i32 = -1;

/// A request for which a task waits, or a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct RecorderEvent {
    /// One of `RecorderEvent::…`.
    pub kind: u32,
    /// The recorder's number for a watched file, or 0.
    pub object: u32,
    /// The id of the thread that makes a request.
    pub thread: u32,
    /// A new `O_PATH` descriptor of the file or of the directory.
    pub descriptor: i32,
    /// That of the new directory of a rename.
    pub other_descriptor: i32,
    /// The length of the first name in the data.
    pub name_len: u32,
    /// The first byte of a range, [`APPEND`], or the flags of a rename or an open.
    pub start: u64,
    /// The size of that range in bytes, or 1 if a core dump creates a name.
    pub length: u64,
}

impl RecorderEvent {
    /// The size of an event in bytes.
    pub const SIZE: usize = <Self as super::codec::Field<'static>>::MIN;

    /// Request: a name is about to be created.
    pub const CREATE: u32 = 1;
    /// Request: a name is about to be created, or its file to be truncated.
    pub const REPLACE: u32 = 2;
    /// Request: a name is about to be removed.
    pub const REMOVE: u32 = 3;
    /// Request: the first name is about to replace the second one, or to be exchanged with it.
    pub const RENAME: u32 = 4;
    /// Request: the attributes of a file or directory are about to change, or it gains a name.
    pub const ATTRIBUTES: u32 = 5;
    /// Request: a range is about to be written, and it begins below the watch's limit.
    pub const WRITE: u32 = 6;
    /// Request: a range is about to be truncated, punched or mapped.
    pub const REWRITE: u32 = 7;
    /// Request: may this write be skipped? The data is its beginning.
    pub const REPEAT: u32 = 8;
    /// Notice: the job has written this range of a log.
    pub const WROTE: u32 = 9;
    /// Notice: a task outside the job has changed the contents of a watched file.
    pub const FOREIGN: u32 = 10;
    /// Notice: the job has read a log, possibly before the watch began.
    pub const READ: u32 = 11;
    /// Request: a saved job of the user may need `length` bytes, and its disk lacks them or inodes.
    /// A reply other than 0 makes the task wait, and ask again.
    pub const SPACE: u32 = 12;
    /// Request: the recorder replies with the bytes that it could free on that disk.
    pub const KEPT: u32 = 13;
    /// Notice: the job has looked up the name of a watched log, other than to open it.
    pub const LOOKUP: u32 = 15;

    /// Returns an event without descriptors and names.
    pub fn new(kind: u32, object: u32, start: u64, length: u64) -> Self {
        Self {
            kind,
            object,
            thread: 0,
            descriptor: NO_DESCRIPTOR,
            other_descriptor: NO_DESCRIPTOR,
            name_len: 0,
            start,
            length,
        }
    }
}

/// A command to the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct RecorderCommand {
    /// One of `RecorderCommand::…`.
    pub kind: u32,
    /// A thread id or a descriptor, depending on `kind`.
    pub value: u32,
    /// The recorder's number for the file, or 0 to end the watch.
    pub object: u32,
    /// `RecorderCommand::TRACK`, `RecorderCommand::REPLAY` and `RecorderCommand::OLD`.
    pub flags: u32,
    /// The offset from which on a write needs no request, a size, or a reply.
    pub limit: u64,
}

impl RecorderCommand {
    /// The size of a command in bytes.
    pub const SIZE: usize = <Self as super::codec::Field<'static>>::MIN;

    /// Adds the thread `value`, and all tasks that it creates from now on, to the job.
    pub const ENROL: u32 = 1;
    /// Starts the requests. The caller's credentials decide which tasks may make them.
    pub const START: u32 = 2;
    /// Watches the file behind the descriptor `value`.
    pub const WATCH: u32 = 3;
    /// Lets the task of the last request continue, with the reply `limit`. Unless that is 0, a
    /// write is skipped, which the log has up to that offset.
    pub const REPLY: u32 = 4;
    /// Fails with `EBUSY` if the file behind `value` has a shared mapping that may be written.
    pub const CHECK_UNMAPPED: u32 = 5;
    /// Fails with `EBUSY` if opening the file behind `value` would break a lease.
    pub const CHECK_UNLEASED: u32 = 6;
    /// Fails with `EBUSY` if the file behind `value` is open for writing.
    pub const CHECK_CLOSED: u32 = 7;
    /// Fails with `EBUSY` unless the caller may add `limit` bytes to the file behind `value`, and
    /// `object` inodes to its file system.
    pub const CHECK_SPACE: u32 = 8;
    /// Fails with `EBUSY` if a process holds a lock on the file behind `value`.
    pub const CHECK_UNLOCKED: u32 = 9;
    /// Fails with `EBUSY` if a system call holds the inode lock of the file behind `value`.
    pub const CHECK_IDLE: u32 = 10;
    /// Subscribes to requests for space, because the record now has some to free.
    pub const OFFER_SPACE: u32 = 11;
    /// Announces that tasks may have to wait for space on the file system behind `value`.
    /// Recalls the user's processes whose writeback may need that space, and then fails with `EBUSY`.
    /// Fails with `ECANCELED` if they exceed the free memory, or one has just failed to return.
    pub const GUARD_COPIES: u32 = 12;
    /// Fails with the error of a writeback of the file behind `value` that no `fsync()` has reported.
    pub const CHECK_WRITEBACK: u32 = 13;

    /// Sends [`RecorderEvent::WROTE`] and [`RecorderEvent::READ`] for the file.
    pub const TRACK: u32 = 1;
    /// Sends [`RecorderEvent::REPEAT`] and [`RecorderEvent::LOOKUP`] for the file.
    pub const REPLAY: u32 = 2;
    /// The file is older than the record, so a failed lookup of its name concerned another file.
    pub const OLD: u32 = 4;
}
