// SPDX-License-Identifier: GPL-2.0-only

//! The records of `/proc/PID/changes`.
//!
//! They pass between the kernel and the recorder of a saved job, never between nodes. A write
//! transfers one [`RecorderCommand`]. A read returns either notices, or one request followed by its
//! data. See Documentation/openmosix/internals/changes.rst.

use super::{
    Code,
    Flags,
    Wire, //
};

/// The maximum size of the data of a request.
pub const MAX_DATA: usize = 64 << 10;
/// The `start` of a write that appends.
pub const APPEND: u64 = i64::MAX as u64;
/// The `descriptors` of an event that has none.
pub const NO_DESCRIPTOR: i32 = -1;

/// A request for which a task waits, or a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct RecorderEvent {
    /// The request or the notice.
    pub kind: Code<RecorderEventKind>,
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

    /// Returns an event without descriptors and names.
    pub fn new(
        kind: impl Into<Code<RecorderEventKind>>,
        object: u32,
        start: u64,
        length: u64,
    ) -> Self {
        Self {
            kind: kind.into(),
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

/// The kind of a [`RecorderEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum RecorderEventKind {
    /// Request: a name is about to be created.
    Create = 1,
    /// Request: a name is about to be created, or its file to be truncated.
    Replace = 2,
    /// Request: a name is about to be removed.
    Remove = 3,
    /// Request: the first name is about to replace the second one, or to be exchanged with it.
    Rename = 4,
    /// Request: the attributes of a file or directory are about to change, or it gains a name.
    Attributes = 5,
    /// Request: a range is about to be written, and it begins below the watch's limit.
    Write = 6,
    /// Request: a range is about to be truncated, punched or mapped.
    Rewrite = 7,
    /// Request: may this write be skipped? The data is its beginning.
    Repeat = 8,
    /// Notice: the job has written this range of a log.
    Wrote = 9,
    /// Notice: a task outside the job has changed the contents of a watched file.
    Foreign = 10,
    /// Notice: the job has read a log, possibly before the watch began.
    Read = 11,
    /// Request: a saved job of the user may need `length` bytes, and its disk lacks them or inodes.
    /// A reply other than 0 makes the task wait, and ask again.
    Space = 12,
    /// Request: the recorder replies with the bytes that it could free on that disk.
    Kept = 13,
    /// Notice: the job has looked up the name of a watched log, other than to open it.
    Lookup = 15,
}

/// A command to the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct RecorderCommand {
    /// The command.
    pub kind: CommandKind,
    /// A thread id or a descriptor, depending on `kind`.
    pub value: u32,
    /// The recorder's number for the file, or 0 to end the watch.
    pub object: u32,
    /// The options of a watch.
    pub flags: Flags<WatchFlag>,
    /// The offset from which on a write needs no request, a size, or a reply.
    pub limit: u64,
}

impl RecorderCommand {
    /// The size of a command in bytes.
    pub const SIZE: usize = <Self as super::codec::Field<'static>>::MIN;
}

/// The kind of a [`RecorderCommand`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum CommandKind {
    /// Adds the thread `value`, and all tasks that it creates from now on, to the job.
    Enrol = 1,
    /// Starts the requests. The caller's credentials decide which tasks may make them.
    Start = 2,
    /// Watches the file behind the descriptor `value`.
    Watch = 3,
    /// Lets the task of the last request continue, with the reply `limit`. Unless that is 0, a
    /// write is skipped, which the log has up to that offset.
    Reply = 4,
    /// Fails with `EBUSY` if the file behind `value` has a shared mapping that may be written.
    CheckUnmapped = 5,
    /// Fails with `EBUSY` if opening the file behind `value` would break a lease.
    CheckUnleased = 6,
    /// Fails with `EBUSY` if the file behind `value` is open for writing.
    CheckClosed = 7,
    /// Fails with `EBUSY` unless the caller may add `limit` bytes to the file behind `value`, and
    /// `object` inodes to its file system.
    CheckSpace = 8,
    /// Fails with `EBUSY` if a process holds a lock on the file behind `value`.
    CheckUnlocked = 9,
    /// Fails with `EBUSY` if a system call holds the inode lock of the file behind `value`.
    CheckIdle = 10,
    /// Subscribes to requests for space, because the record now has some to free.
    OfferSpace = 11,
    /// Announces that tasks may have to wait for space on the file system behind `value`.
    /// Recalls the user's processes whose writeback may need that space, and then fails with `EBUSY`.
    /// Fails with `ECANCELED` if they exceed the free memory, or one has just failed to return.
    GuardCopies = 12,
    /// Fails with the error of a writeback of the file behind `value` that no `fsync()` has reported.
    CheckWriteback = 13,
}

/// The options of [`CommandKind::Watch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum WatchFlag {
    /// Sends [`RecorderEventKind::Wrote`] and [`RecorderEventKind::Read`] for the file.
    Track = 1,
    /// Sends [`RecorderEventKind::Repeat`] and [`RecorderEventKind::Lookup`] for the file.
    Replay = 2,
    /// The file is older than the record, so a failed lookup of its name concerned another file.
    Old = 4,
}
