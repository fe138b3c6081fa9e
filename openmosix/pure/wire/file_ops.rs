// SPDX-License-Identifier: GPL-2.0-only

//! Validation of file requests. The server executes only a [`FileOp`].

use super::{
    codec,
    direct::DirectAccess,
    file_codes::{
        CONTENT,
        MODIFIES,
        STATEFUL, //
    },
    files::{
        level,
        FileOption,
        FileRequest,
        FileTime,
        FileTimes,
        HandleRelease,
        OperationParts,
        RangeLock, //
    },
    id::NodeId,
    Flags,
    Malformed,
    Records, //
};
use core::ffi::CStr;

pub use super::file_codes::{
    flag,
    polled,
    OpCode, //
};

const NAME_MAX: usize = 255;
const XATTR_SIZE_MAX: usize = 1 << 16;
const UTIME_OMIT: i64 = (1 << 30) - 2;
const UTIME_NOW: i64 = (1 << 30) - 1;
const SEEK_DATA: u32 = 3;
const SEEK_HOLE: u32 = 4;
const O_ACCMODE: u32 = 3;

/// [`RangeLock::kind`] of an unlock request.
pub const F_UNLCK: u32 = 2;

/// [`RangeLock::kind`] of a read lock.
pub const F_RDLCK: u32 = 0;

/// The size of `struct mfs_flags`.
pub const FILE_FLAGS: usize = 32;

/// The reason why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidFileRequest {
    UnknownCode,
    InvalidArgument,
    NameTooLong,
}

impl From<Malformed> for InvalidFileRequest {
    fn from(_: Malformed) -> Self {
        Self::InvalidArgument
    }
}

/// A validated request.
#[derive(Clone, Copy, Debug)]
pub enum FileOp<'a> {
    /// Does nothing. It withdraws a request.
    Nothing,
    /// Opens a session.
    Hello {
        /// The boot of the server that the client knew last, or zero.
        boot: u64,
        /// The boot that it has greeted last. It differs after an incomplete recovery.
        greeted: u64,
    },
    Poll {
        wait: bool,
        is_quiet: bool,
    },
    /// Writes the object `at`, or its whole file system, to the disk. The latter may fail with `EBUSY`.
    Commit {
        whole: bool,
    },
    /// Reports the end of the commit that a poll has demanded with the `ticket` in its reply's `pos`.
    Committed {
        ticket: u64,
        has_failed: bool,
    },
    /// Frees the client's deleted files that it has not mentioned in this session.
    Sweep,
    Release(Records<'a, HandleRelease>),
    /// Announces the client's users. The server validates the table.
    SetUsers {
        version: u64,
        flags: u32,
        table: &'a [u8],
    },
    GetUsers,
    Root,
    /// Acts on the object `at`.
    Object(ObjectOp<'a>),
    /// Acts on one name in the directory `at`.
    Entry(&'a CStr, EntryOp<'a>),
    /// Acts on the open file `handle`.
    Handle(HandleOp<'a>),
    /// Reads or writes through a handle that this node has shared with the client.
    Shared(NodeId, HandleOp<'a>),
}

/// The access to an open file that a client grants to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareTerms {
    /// Chosen by the client.
    pub id: u64,
    pub node: NodeId,
    access: Flags<DirectAccess>,
}

impl ShareTerms {
    /// Returns whether the node may write, or read if `write` is false.
    pub fn permits(&self, write: bool) -> bool {
        self.access.contains(DirectAccess::needed(write))
    }
}

/// See [`FileOp::Object`].
#[derive(Clone, Copy, Debug)]
pub enum ObjectOp<'a> {
    Getattr {
        accessed: bool,
    },
    Access {
        mask: u32,
    },
    Readlink,
    Statfs,
    Syncfs,
    Parent,
    /// Returns the path from the root of the mount.
    Locate,
    Open {
        flags: u32,
    },
    Tmpfile {
        flags: u32,
        mode: u32,
    },
    Chmod {
        mode: u32,
    },
    Chown {
        uid: u32,
        gid: u32,
    },
    Utimes(&'a FileTimes),
    Truncate {
        size: i64,
    },
    Getxattr(&'a CStr),
    Setxattr {
        name: &'a CStr,
        value: &'a [u8],
        flags: u32,
    },
    Removexattr(&'a CStr),
    Listxattr,
    Getflags,
    Setflags(&'a [u8; FILE_FLAGS]),
}

/// See [`FileOp::Entry`].
#[derive(Clone, Copy, Debug)]
pub enum EntryOp<'a> {
    Lookup,
    Create {
        flags: u32,
        mode: u32,
    },
    Mkdir {
        mode: u32,
    },
    Mknod {
        mode: u32,
        rdev: u32,
    },
    Symlink {
        target: &'a CStr,
    },
    /// Links the object `to`.
    Link,
    Remove {
        directory: bool,
    },
    /// Moves the entry into the directory `to`.
    Rename {
        new_name: &'a CStr,
        flags: u32,
    },
}

/// See [`FileOp::Handle`].
#[derive(Clone, Copy, Debug)]
pub enum HandleOp<'a> {
    Read {
        pos: i64,
    },
    Write {
        pos: i64,
        data: &'a [u8],
        flags: u32,
    },
    Readdir {
        pos: i64,
    },
    Fsync {
        start: i64,
        end: i64,
        data_only: bool,
    },
    Seek {
        pos: i64,
        whence: u32,
    },
    Truncate {
        size: i64,
    },
    Fallocate {
        mode: u32,
        pos: i64,
        len: i64,
    },
    /// Copies from `handle2`.
    Copy {
        pos: i64,
        source_pos: i64,
        len: i64,
    },
    /// Clones from `handle2`.
    Clone {
        pos: i64,
        source_pos: i64,
        len: i64,
        may_shorten: bool,
    },
    Lock {
        lock: RangeLock,
        flags: u32,
    },
    Lease {
        write: bool,
        required: bool,
    },
    Duplicate,
    /// Checks that no other node has the file open for writing, or with `write`, at all.
    Exclusive {
        write: bool,
    },
    Share(ShareTerms),
    /// Ends a share, and waits for its running operations.
    Revoke {
        id: u64,
    },
}

pub(super) fn ensure(condition: bool) -> Result<(), Malformed> {
    condition.then_some(()).ok_or(Malformed)
}

pub(super) fn offset(value: u64) -> Result<i64, Malformed> {
    value.try_into().map_err(|_| Malformed)
}

fn node(value: u64) -> Result<NodeId, Malformed> {
    value.try_into().ok().and_then(NodeId::new).ok_or(Malformed)
}

fn short_name(name: Option<&CStr>) -> Result<&CStr, InvalidFileRequest> {
    match name.filter(|name| !name.is_empty()).ok_or(Malformed)? {
        name if name.count_bytes() > NAME_MAX => Err(InvalidFileRequest::NameTooLong),
        name => Ok(name),
    }
}

/// Accepts a single path component that stays within its directory.
fn entry_name(name: Option<&CStr>) -> Result<&CStr, InvalidFileRequest> {
    let bytes = name.ok_or(Malformed)?.to_bytes();
    ensure(!matches!(bytes, b"." | b"..") && !bytes.contains(&b'/'))?;
    short_name(name)
}

impl FileTime {
    pub(super) fn is_valid(&self) -> bool {
        (0..1_000_000_000).contains(&self.nanoseconds)
    }

    /// Converts a valid time to nanoseconds.
    pub fn to_ns(self) -> i128 {
        i128::from(self.seconds) * 1_000_000_000 + i128::from(self.nanoseconds)
    }
}

impl FileTimes {
    pub(super) fn are_valid(&self) -> bool {
        self.atime.is_valid() && self.mtime.is_valid() && self.ctime.is_valid()
    }
}

impl HandleRelease {
    /// Validates the record.
    pub fn check(&self) -> Result<(), Malformed> {
        ensure(self.keep <= level::WRITE && self.times.are_valid())
    }
}

impl RangeLock {
    /// Decodes and validates a lock.
    pub fn parse(data: &[u8]) -> Result<Self, Malformed> {
        let lock: Self = codec::decode(data)?;
        ensure(lock.kind <= F_UNLCK && lock.pid != i32::MIN)?;
        ensure(offset(lock.start)? <= offset(lock.end)?)?;
        Ok(lock)
    }
}

impl FileRequest {
    /// Returns whether this is the operation `code`.
    pub fn is(&self, code: OpCode) -> bool {
        self.code == code as u16
    }

    fn has(&self, properties: u8) -> bool {
        OpCode::from_number(self.code).is_some_and(|code| code.has(properties))
    }

    /// Returns whether the operation modifies the file system.
    pub fn modifies(&self) -> bool {
        self.has(MODIFIES)
    }

    /// Returns whether the operation writes at the end of its file, wherever that is.
    pub fn appends(&self) -> bool {
        const RWF_APPEND: u32 = 0x10;
        self.is(OpCode::Write)
            && self.flags & RWF_APPEND != 0
            && !self.wants(FileOption::UnderLease)
    }

    /// Returns whether a read-only export refuses the operation.
    pub fn needs_write_access(&self) -> bool {
        self.modifies()
            || (self.is(OpCode::Open) && self.flags & O_ACCMODE != 0)
            || (self.is(OpCode::Lease) && self.flags & flag::LEASE_WRITE != 0)
            || (self.is(OpCode::Share) && self.flags & DirectAccess::Write as u32 != 0)
    }

    /// Returns whether the operation reads or writes file content.
    pub fn touches_content(&self) -> bool {
        self.has(CONTENT)
    }

    /// Returns whether the operation must be executed at most once. Its reply carries no data.
    pub fn needs_slot(&self) -> bool {
        self.has(MODIFIES | STATEFUL)
            && !(self.is(OpCode::Lock) && self.flags & flag::LOCK_TEST != 0)
    }

    /// Returns whether the operation waits for a lock until it is cancelled.
    pub fn waits(&self) -> bool {
        self.is(OpCode::Lock) && self.flags & flag::LOCK_WAIT != 0
    }

    /// Returns whether one of `options` is set.
    pub fn wants(&self, options: impl Into<Flags<FileOption>>) -> bool {
        self.options.intersects(options.into())
    }

    /// Validates the request together with its names and data.
    pub fn parse<'a>(
        &'a self,
        parts: &OperationParts<'a>,
    ) -> Result<FileOp<'a>, InvalidFileRequest> {
        match self.parse_operation(parts)? {
            op if !self.wants(FileOption::Shared) => Ok(op),
            FileOp::Handle(op @ (HandleOp::Read { .. } | HandleOp::Write { .. }))
                if self.options == FileOption::Shared.into() =>
            {
                Ok(FileOp::Shared(node(self.pos2)?, op))
            }
            _ => Err(InvalidFileRequest::InvalidArgument),
        }
    }

    /// Checks that the operation and the times suit the options.
    fn check_options(&self) -> Result<(), InvalidFileRequest> {
        if self.wants(FileOption::UnderLease) {
            ensure(self.touches_content() && self.handle != 0 && self.times.are_valid())?;
        }
        if self.wants(FileOption::KeepTimes) {
            ensure(
                self.is(OpCode::Write) && self.wants(FileOption::Restore) && self.times.are_valid(),
            )?;
        }
        Ok(())
    }

    fn parse_operation<'a>(
        &'a self,
        parts: &OperationParts<'a>,
    ) -> Result<FileOp<'a>, InvalidFileRequest> {
        use FileOp::{Handle, Object};

        let &Self {
            flags,
            uid,
            gid,
            rdev,
            ..
        } = self;
        let mode = self.mode & 0o177_777;
        let (pos, source_pos, len) = (offset(self.pos), offset(self.pos2), offset(self.len));
        let entry = |op| Ok::<_, InvalidFileRequest>(FileOp::Entry(entry_name(parts.name)?, op));
        self.check_options()?;
        Ok(
            match OpCode::from_number(self.code).ok_or(InvalidFileRequest::UnknownCode)? {
                OpCode::Withdraw => FileOp::Nothing,
                OpCode::Hello => FileOp::Hello {
                    boot: self.pos,
                    greeted: self.pos2,
                },
                OpCode::Poll => FileOp::Poll {
                    wait: flags & flag::POLL_WAIT != 0,
                    is_quiet: flags & flag::POLL_QUIET != 0,
                },
                OpCode::Commit => FileOp::Commit {
                    whole: flags & flag::COMMIT_ALL != 0,
                },
                OpCode::Committed => FileOp::Committed {
                    ticket: self.pos,
                    has_failed: flags & flag::COMMIT_FAILED != 0,
                },
                OpCode::Sweep => FileOp::Sweep,
                OpCode::Release => {
                    let releases = Records::<HandleRelease>::new(parts.data)?;
                    releases.iter().try_for_each(|release| release?.check())?;
                    FileOp::Release(releases)
                }
                OpCode::SetUsers => FileOp::SetUsers {
                    version: self.pos,
                    flags,
                    table: parts.data,
                },
                OpCode::GetUsers => FileOp::GetUsers,
                OpCode::Root => FileOp::Root,

                OpCode::Getattr => Object(ObjectOp::Getattr {
                    accessed: flags != 0,
                }),
                OpCode::Access => Object(ObjectOp::Access { mask: flags }),
                OpCode::Readlink => Object(ObjectOp::Readlink),
                OpCode::Statfs => Object(ObjectOp::Statfs),
                OpCode::Syncfs => Object(ObjectOp::Syncfs),
                OpCode::Parent => Object(ObjectOp::Parent),
                OpCode::Locate => Object(ObjectOp::Locate),
                OpCode::Open => Object(ObjectOp::Open { flags }),
                OpCode::Tmpfile => Object(ObjectOp::Tmpfile { flags, mode }),
                OpCode::Chmod => Object(ObjectOp::Chmod { mode }),
                OpCode::Chown => Object(ObjectOp::Chown { uid, gid }),
                OpCode::Utimes => {
                    for time in [self.times.atime, self.times.mtime] {
                        ensure(
                            time.is_valid() || matches!(time.nanoseconds, UTIME_NOW | UTIME_OMIT),
                        )?;
                    }
                    Object(ObjectOp::Utimes(&self.times))
                }
                OpCode::Truncate if self.handle == 0 => Object(ObjectOp::Truncate { size: len? }),
                OpCode::Getxattr => Object(ObjectOp::Getxattr(short_name(parts.name)?)),
                OpCode::Setxattr => {
                    // XATTR_CREATE and XATTR_REPLACE are the only flags.
                    ensure(parts.data.len() <= XATTR_SIZE_MAX && flags <= 3)?;
                    Object(ObjectOp::Setxattr {
                        name: short_name(parts.name)?,
                        value: parts.data,
                        flags,
                    })
                }
                OpCode::Removexattr => Object(ObjectOp::Removexattr(short_name(parts.name)?)),
                OpCode::Listxattr => Object(ObjectOp::Listxattr),
                OpCode::Getflags => Object(ObjectOp::Getflags),
                OpCode::Setflags => Object(ObjectOp::Setflags(
                    parts.data.try_into().map_err(|_| Malformed)?,
                )),

                OpCode::Lookup => entry(EntryOp::Lookup)?,
                OpCode::Create => entry(EntryOp::Create { flags, mode })?,
                OpCode::Mkdir => entry(EntryOp::Mkdir { mode })?,
                OpCode::Mknod => entry(EntryOp::Mknod { mode, rdev })?,
                OpCode::Symlink => entry(EntryOp::Symlink {
                    target: parts
                        .name2
                        .filter(|name| !name.is_empty())
                        .ok_or(Malformed)?,
                })?,
                OpCode::Link => entry(EntryOp::Link)?,
                OpCode::Unlink => entry(EntryOp::Remove { directory: false })?,
                OpCode::Rmdir => entry(EntryOp::Remove { directory: true })?,
                OpCode::Rename => entry(EntryOp::Rename {
                    new_name: entry_name(parts.name2)?,
                    flags,
                })?,

                OpCode::Read => Handle(HandleOp::Read { pos: pos? }),
                OpCode::Write => Handle(HandleOp::Write {
                    pos: pos?,
                    data: parts.data,
                    flags,
                }),
                OpCode::Readdir => Handle(HandleOp::Readdir { pos: pos? }),
                OpCode::Fsync => Handle(HandleOp::Fsync {
                    start: pos?,
                    end: len?,
                    data_only: flags != 0,
                }),
                OpCode::Seek => {
                    ensure(matches!(flags, SEEK_DATA | SEEK_HOLE))?;
                    // A negative position is valid here, and yields ENXIO.
                    Handle(HandleOp::Seek {
                        pos: self.pos as i64,
                        whence: flags,
                    })
                }
                OpCode::Truncate => Handle(HandleOp::Truncate { size: len? }),
                OpCode::Fallocate => Handle(HandleOp::Fallocate {
                    mode: flags,
                    pos: pos?,
                    len: len?,
                }),
                OpCode::Copy => Handle(HandleOp::Copy {
                    pos: pos?,
                    source_pos: source_pos?,
                    len: len?,
                }),
                OpCode::Clone => Handle(HandleOp::Clone {
                    pos: pos?,
                    source_pos: source_pos?,
                    len: len?,
                    may_shorten: flags != 0,
                }),
                OpCode::Lock => {
                    ensure(flags & flag::LOCK_TEST == 0 || flags & flag::LOCK_FLOCK == 0)?;
                    Handle(HandleOp::Lock {
                        lock: RangeLock::parse(parts.data)?,
                        flags,
                    })
                }
                OpCode::Lease => Handle(HandleOp::Lease {
                    write: flags & flag::LEASE_WRITE != 0,
                    required: flags & flag::LEASE_REQUIRED != 0,
                }),
                OpCode::Duplicate => Handle(HandleOp::Duplicate),
                OpCode::Exclusive => Handle(HandleOp::Exclusive { write: flags != 0 }),
                OpCode::Share => Handle(HandleOp::Share(ShareTerms {
                    id: self.pos,
                    node: node(self.len)?,
                    // The upper half of `flags` is ignored.
                    access: Flags::from_bits(flags as u16),
                })),
                OpCode::Revoke => Handle(HandleOp::Revoke { id: self.pos }),
            },
        )
    }
}
