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

use super::codec::{
    message,
    record,
    Field,
    Malformed,
    Reader,
    Records, //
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

/// Declares records that C shares.
macro_rules! shared_records {
    ( $( $(#[$meta:meta])* pub struct $name:ident { $($fields:tt)* } )* ) => { $(
        record! {
            $(#[$meta])*
            #[derive(Default)]
            #[repr(C)]
            pub struct $name { $($fields)* }
        }

        const _: () = assert!(size_of::<$name>() == <$name as Field<'static>>::MIN, "padding");
    )* };
}

shared_records! {
    /// A timestamp, as `struct timespec64`.
    pub struct FileTime {
        seconds: i64,
        nanoseconds: i64,
    }

    /// The timestamps that a write lease delegates to its holder.
    pub struct FileTimes {
        atime: FileTime,
        mtime: FileTime,
        ctime: FileTime,
    }

    /// The result of `statfs()`. `bavail` and `ffree` include the caller's quotas.
    pub struct FileSystemStatus {
        blocks: u64,
        bfree: u64,
        bavail: u64,
        files: u64,
        ffree: u64,
        bsize: u32,
        frsize: u32,
        namelen: u32,
        flags: u32,
        maxbytes: u64,
    }

    /// The result of `statx()`. Absent if `mode` is zero.
    pub struct FileAttributes {
        /// Equal for two files of the server if and only if their `st_dev` is.
        device: u64,
        ino: u64,
        size: u64,
        blocks: u64,
        times: FileTimes,
        btime: FileTime,
        mode: u32,
        nlink: u32,
        uid: u32,
        gid: u32,
        rdev: u32,
        blksize: u32,
        attributes: u32,
        flags: u32,
    }

    /// Ends the lease on a handle and reduces the handle's access. Idempotent.
    pub struct HandleRelease {
        /// Zero if there is nothing to release.
        handle: u64,
        /// The access that remains, a [`level`].
        keep: u32,
        /// Non-zero if the server has to store `times`.
        has_times: u16,
        /// Non-zero if the client keeps its pages, and will ask whether the file has changed.
        watches: u16,
        times: FileTimes,
    }

    /// The parameters of an operation.
    pub struct FileRequest {
        code: u16,
        umask: u16,
        flags: u32,
        at: ObjectName,
        to: ObjectName,
        handle: u64,
        handle2: u64,
        pos: u64,
        pos2: u64,
        len: u64,
        mode: u32,
        rdev: u32,
        uid: u32,
        gid: u32,
        times: FileTimes,
        /// A set of [`option`] bits.
        options: u64,
        /// Leases of the client that the operation does not recall.
        exempt: [u64; 4],
        /// Processed before the operation, whatever its result.
        release: HandleRelease,
    }

    /// The state of one file after an operation.
    pub struct FileDescription {
        attr: FileAttributes,
        /// A new handle that the client has to release, or zero.
        handle: u64,
        /// The lease on that handle, a [`level`]. It has the handle's number.
        lease: u64,
    }

    /// The result of an operation.
    pub struct FileReply {
        /// A non-negative result or a negative error number.
        result: i64,
        pos: u64,
        /// Increases with each reply of the server.
        ticket: u64,
        /// The server's real time, in nanoseconds.
        time: i64,
        /// With [`option::LOGGED`], the modification time of the target before the operation, or
        /// zero if another program has changed it meanwhile. For a greeting, the earliest time that
        /// this boot can have given a file. For a restoring `Getattr`, the first change time of a
        /// file that another node's recovery has found, or the latest possible time if a program
        /// has removed it since.
        before: FileTime,
        /// The name of `found`.
        object: ObjectName,
        /// The file that `at` or `handle` refers to.
        target: FileDescription,
        /// The file that the operation found or created.
        found: FileDescription,
    }

    /// A byte-range lock.
    pub struct RangeLock {
        owner: u64,
        start: u64,
        end: u64,
        pid: i32,
        kind: u32,
    }
}

/// Levels of access.
pub mod level {
    pub const NONE: u32 = 0;
    pub const READ: u32 = 1;
    pub const WRITE: u32 = 2;
}

/// Bits of [`FileRequest::options`].
pub mod option {
    /// The client would like a lease on the target.
    pub const LEASE_TARGET: u64 = 1;
    /// The client would like a lease on the file that is found or created.
    pub const LEASE_FOUND: u64 = 2;
    /// The operation fills or writes back the cache, and fails unless `handle` still has its lease.
    pub const UNDER_LEASE: u64 = 4;
    /// The server keeps the file that is found accessible for some seconds, even without a name.
    pub const RETAIN: u64 = 8;
    /// A read or write uses the `handle` of node `pos2`, through its share `handle2`.
    pub const SHARED: u64 = 16;
    /// The client regains a file that it had open. The owner may, whatever the file's mode is now.
    pub const REOPEN: u64 = 32;
    /// The client restores a change or a lock that a restart of the server has lost.
    pub const RESTORE: u64 = 64;
    /// The client keeps this change of a file's content until it is on the disk.
    pub const LOGGED: u64 = 128;
    /// The removal or rename deletes a file that the client has open.
    pub const ORPHANS: u64 = 256;
    /// A restoring write without a lease gives the file the `times` of the request.
    pub const KEEP_TIMES: u64 = 512;
}

message! {
    /// Ends the wait for a lock.
    pub struct Cancel {
    }

    /// A request. The frame's sequence number identifies it within its slot.
    pub struct Operation<'a> {
        /// Chosen by the client. Each new session has the next number.
        session: u64,
        /// A set of `Operation::…` bits.
        flags: u16,
        /// The replay slot, if the operation needs one.
        slot: u16,
        /// The maximum size of the reply's data; at most [`BULK`](super::BULK).
        room: u32,
        /// The caller's user.
        uid: u32,
        /// The caller's group.
        gid: u32,
        /// The caller's capabilities.
        caps: u64,
        /// The number of supplementary groups in `rest`, four bytes each.
        groups: u32,
        /// The size of the first name, including its terminator; zero if there is none.
        name: u16,
        /// The size of the second name.
        name2: u16,
        /// The parameters.
        request: FileRequest,
        /// Groups, names and data.
        rest: &'a [u8],
    }

    /// The reply to an [`Operation`].
    pub struct Outcome<'a> {
        /// The result.
        reply: FileReply,
        /// Data.
        data: &'a [u8],
    }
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
    /// The reply's data consists of whole pages; the last one is padded with zeros.
    pub const PAGES: u16 = 1;
    /// The client waits for this server without a limit.
    pub const HARD: u16 = 2;

    /// Takes `rest` apart.
    pub fn parts(&self) -> Result<OperationParts<'a>, Malformed> {
        let groups = self.groups as usize;
        if groups > GROUPS || self.room as usize > super::BULK || usize::from(self.slot) >= SLOTS {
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
