// SPDX-License-Identifier: GPL-2.0-only

//! Operations on the files of another node.
//!
//! ```text
//! client                    server
//!   Operation      ────▶
//!   Cancel         ────▶          optional, while the operation waits for a lock
//!                  ◀────    Outcome
//! ```
//!
//! A connection for these messages is a *lane*. It carries one operation at a time. The records
//! have the layout of their counterparts in `include/linux/mfs.h`, which lists the fields that each
//! operation uses. [`super::file_ops`] validates them.

use super::{
    codec::{
        Field,
        Reader, //
    },
    Flags,
    Malformed,
    Records,
    Wire,
    BULK,
    MAX_FIELDS, //
};
use core::ffi::CStr;

/// The size of a [`FileReply`].
pub const ANSWER: usize = <FileReply as Field<'static>>::MIN;

/// The maximum number of supplementary groups.
pub const GROUPS: usize = 1 << 16;

/// The maximum size of a name.
pub const NAME: usize = 4096;

/// The number of replay slots of a session.
pub const SLOTS: usize = 4096;

/// The persistent, authenticated name of a file. Only its server interprets it.
pub type ObjectName = [u64; 8];

/// The part of an [`ObjectName`] that identifies the file. The rest changes with the cluster key.
pub type ObjectKey = [u64; 7];

/// Returns the identity of the file that `object` names.
pub fn object_key(object: &ObjectName) -> ObjectKey {
    let [_, key @ ..] = *object;
    key
}

/// A timestamp, as `struct timespec64`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileTime {
    pub seconds: i64,
    pub nanoseconds: i64,
}

/// The timestamps that a write lease delegates to its holder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileTimes {
    pub atime: FileTime,
    pub mtime: FileTime,
    pub ctime: FileTime,
}

/// The result of `statfs()`. `bavail` and `ffree` include the caller's quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileSystemStatus {
    pub blocks: u64,
    pub bfree: u64,
    pub bavail: u64,
    pub files: u64,
    pub ffree: u64,
    pub bsize: u32,
    pub frsize: u32,
    pub namelen: u32,
    pub flags: u32,
    pub maxbytes: u64,
}

/// The result of `statx()`. Absent if `mode` is zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileAttributes {
    /// Equal for two files of the server if and only if their `st_dev` is.
    pub device: u64,
    pub ino: u64,
    pub size: u64,
    pub blocks: u64,
    pub times: FileTimes,
    pub btime: FileTime,
    pub mode: u32,
    pub nlink: u32,
    pub uid: u32,
    pub gid: u32,
    pub rdev: u32,
    pub blksize: u32,
    pub attributes: u32,
    pub flags: u32,
}

/// Ends the lease on a handle and reduces the handle's access. Idempotent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct HandleRelease {
    /// Zero if there is nothing to release.
    pub handle: u64,
    /// The access that remains, a [`level`].
    pub keep: u32,
    /// Non-zero if the server has to store `times`.
    pub has_times: u16,
    /// Non-zero if the client keeps its pages, and will ask whether the file has changed.
    pub watches: u16,
    pub times: FileTimes,
}

/// The parameters of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileRequest {
    pub code: u16,
    pub umask: u16,
    pub flags: u32,
    pub at: ObjectName,
    pub to: ObjectName,
    pub handle: u64,
    pub handle2: u64,
    pub pos: u64,
    pub pos2: u64,
    pub len: u64,
    pub mode: u32,
    pub rdev: u32,
    pub uid: u32,
    pub gid: u32,
    pub times: FileTimes,
    /// The options that any operation may have.
    pub options: Flags<FileOption>,
    /// Leases of the client that the operation does not recall.
    pub exempt: [u64; 4],
    /// Processed before the operation, whatever its result.
    pub release: HandleRelease,
}

/// The state of one file after an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileDescription {
    pub attr: FileAttributes,
    /// A new handle that the client has to release, or zero.
    pub handle: u64,
    /// The lease on that handle, a [`level`]. It has the handle's number.
    pub lease: u64,
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct FileReply {
    /// A non-negative result or a negative error number.
    pub result: i64,
    pub pos: u64,
    /// Increases with each reply of the server.
    pub ticket: u64,
    /// The server's real time, in nanoseconds.
    pub time: i64,
    /// With [`FileOption::Logged`], the modification time of the target before the operation, or
    /// zero if another program has changed it meanwhile. For a greeting, the earliest time that
    /// this boot can have given a file. For a restoring `Getattr`, the first change time of a
    /// file that another node's recovery has found, or the latest possible time if a program
    /// has removed it since.
    pub before: FileTime,
    /// The name of `found`.
    pub object: ObjectName,
    /// The file that `at` or `handle` refers to.
    pub target: FileDescription,
    /// The file that the operation found or created.
    pub found: FileDescription,
}

/// A byte-range lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[repr(C)]
pub struct RangeLock {
    pub owner: u64,
    pub start: u64,
    pub end: u64,
    pub pid: i32,
    pub kind: u32,
}

/// Levels of access.
pub mod level {
    pub const NONE: u32 = 0;
    pub const READ: u32 = 1;
    pub const WRITE: u32 = 2;
}

/// The bits of [`FileRequest::options`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u64)]
pub enum FileOption {
    /// The client would like a lease on the target.
    LeaseTarget = 1,
    /// The client would like a lease on the file that is found or created.
    LeaseFound = 2,
    /// The operation fills or writes back the cache, and fails unless `handle` still has its lease.
    UnderLease = 4,
    /// The server keeps the file that is found accessible for some seconds, even without a name.
    Retain = 8,
    /// A read or write uses the `handle` of node `pos2`, through its share `handle2`.
    Shared = 16,
    /// The client regains a file that it had open. The owner may, whatever the file's mode is now.
    Reopen = 32,
    /// The client restores a change or a lock that a restart of the server has lost.
    Restore = 64,
    /// The client keeps this change of a file's content until it is on the disk.
    Logged = 128,
    /// The removal or rename deletes a file that the client has open.
    Orphans = 256,
    /// A restoring write without a lease gives the file the `times` of the request.
    KeepTimes = 512,
}

/// Ends the wait for a lock. An [`Outcome`] still follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x82, sender = client)]
pub struct Cancel {}

/// A request. The frame's sequence number identifies it within its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x80, sender = client, max = BULK + 4 * GROUPS + MAX_FIELDS, reply = Outcome<'_>)]
pub struct Operation<'a> {
    /// Chosen by the client. Each new session has the next number.
    pub session: u64,
    /// The properties of the request.
    pub flags: Flags<OperationFlag>,
    /// The replay slot, if the operation needs one.
    pub slot: u16,
    /// The maximum size of the reply's data; at most [`BULK`].
    pub room: u32,
    /// The caller's user.
    pub uid: u32,
    /// The caller's group.
    pub gid: u32,
    /// The caller's capabilities.
    pub caps: u64,
    /// The number of supplementary groups in `rest`, four bytes each.
    pub groups: u32,
    /// The size of the first name, including its terminator; zero if there is none.
    pub name: u16,
    /// The size of the second name.
    pub name2: u16,
    /// The parameters.
    pub request: FileRequest,
    /// Groups, names and data.
    pub rest: &'a [u8],
}

/// The reply to an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x81, sender = server, max = BULK + MAX_FIELDS)]
pub struct Outcome<'a> {
    /// The result.
    pub reply: FileReply,
    /// Data.
    pub data: &'a [u8],
}

/// The parts of variable length of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationParts<'a> {
    /// The user's other groups.
    pub groups: Records<'a, u32>,
    /// The first name.
    pub name: Option<&'a CStr>,
    /// The second one.
    pub name2: Option<&'a CStr>,
    /// Data.
    pub data: &'a [u8],
}

impl<'a> Operation<'a> {
    /// Takes `rest` apart.
    pub fn parts(&self) -> Result<OperationParts<'a>, Malformed> {
        let groups = self.groups as usize;
        if groups > GROUPS || self.room as usize > BULK || usize::from(self.slot) >= SLOTS {
            return Err(Malformed);
        }
        let mut from = Reader::new(self.rest);
        let groups = Records::new(from.take(4 * groups)?)?;
        let mut name = |len: u16| match from.take(len.into())? {
            [] => Ok(None),
            name if name.len() > NAME => Err(Malformed),
            name => CStr::from_bytes_with_nul(name)
                .map(Some)
                .map_err(|_| Malformed),
        };
        Ok(OperationParts {
            groups,
            name: name(self.name)?,
            name2: name(self.name2)?,
            data: from.rest(),
        })
    }
}

/// The properties of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u16)]
pub enum OperationFlag {
    /// The reply's data consists of whole pages; the last one is padded with zeros.
    Pages = 1,
    /// The client waits for this server without a limit.
    Hard = 2,
}
