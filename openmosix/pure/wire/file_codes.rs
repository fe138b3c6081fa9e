// SPDX-License-Identifier: GPL-2.0-only

//! The codes, properties and flags of file operations.

use super::Wire;

/// Values of `FileRequest::flags`.
pub mod flag {
    pub const LOCK_TEST: u32 = 1;
    pub const LOCK_WAIT: u32 = 2;
    pub const LOCK_FLOCK: u32 = 4;
    pub const LEASE_WRITE: u32 = 1;
    /// Recall conflicting leases instead of refusing.
    pub const LEASE_REQUIRED: u32 = 2;
    /// Wait for a recall before replying.
    pub const POLL_WAIT: u32 = 1;
    /// In a poll: the client has no change in flight, and sends none.
    pub const POLL_QUIET: u32 = 4;
    /// Commit the whole file system of the object.
    pub const COMMIT_ALL: u32 = 1;
    /// The commit that the server has demanded has failed.
    pub const COMMIT_FAILED: u32 = 2;
    /// The data is the sender's table of users.
    pub const USERS_TABLE: u32 = 1;
    /// The sender shares files with the receiver only if their users do not conflict.
    pub const USERS_STRICT: u32 = 2;
}

/// Bits of the result of a poll.
pub mod polled {
    /// The term has been renewed.
    pub const RENEWED: i64 = 1;
    /// The server is being switched off, and waits for a quiet poll.
    pub const CLOSING: i64 = 2;
}

/// The operation modifies the file system.
pub(super) const MODIFIES: u8 = 1;
/// The operation changes the state of the session.
pub(super) const STATEFUL: u8 = 2;
/// The operation reads or writes file content, which the client's own cache must not bypass.
pub(super) const CONTENT: u8 = 4;

/// `FileRequest::code`; `enum mfs_code` in C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u16)]
pub enum OpCode {
    Root = 1,
    Lookup = 2,
    Getattr = 3,
    Access = 4,
    Readlink = 5,
    Statfs = 6,
    Open = 7,
    Create = 8,
    Tmpfile = 9,
    /// Releases handles and their leases. Any other request can carry one release.
    Release = 10,
    Read = 11,
    Write = 12,
    Readdir = 13,
    Fsync = 14,
    Seek = 15,
    Fallocate = 16,
    Copy = 17,
    Clone = 18,
    Lock = 19,
    Mkdir = 20,
    Mknod = 21,
    Symlink = 22,
    Link = 23,
    Unlink = 24,
    Rmdir = 25,
    Rename = 26,
    Chmod = 27,
    Chown = 28,
    Utimes = 29,
    Truncate = 30,
    Getxattr = 31,
    Setxattr = 32,
    Removexattr = 33,
    Listxattr = 34,
    Getflags = 35,
    Setflags = 36,
    /// Requests a lease on an open file. Other requests can ask for one in `options`.
    Lease = 37,
    /// Renews the lease term, and may wait for recalls. The result has 1 if the term was renewed.
    /// The data lists the recalled leases, 8 bytes each.
    Poll = 38,
    /// Opens a session, whose number the client chooses. The reply identifies the server's boot,
    /// and gives its time.
    Hello = 39,
    /// Does nothing, with the slot and `seq` of an abandoned request. The server executes whichever
    /// of the two arrives first, and sends its reply to both.
    Withdraw = 40,
    Duplicate = 41,
    Syncfs = 42,
    Parent = 43,
    Share = 44,
    Revoke = 45,
    SetUsers = 46,
    GetUsers = 47,
    Commit = 48,
    Exclusive = 49,
    Locate = 50,
    Sweep = 51,
    Committed = 52,
}

impl OpCode {
    /// Returns whether the operation has one of `properties`.
    pub(super) fn has(self, properties: u8) -> bool {
        let own = match self {
            Self::Lookup
            | Self::Open
            | Self::Fsync
            | Self::Lock
            | Self::Lease
            | Self::Withdraw
            | Self::Duplicate
            | Self::Syncfs
            | Self::Share => STATEFUL,
            Self::Write | Self::Fallocate | Self::Copy | Self::Clone | Self::Truncate => {
                MODIFIES | CONTENT
            }
            Self::Create
            | Self::Tmpfile
            | Self::Mkdir
            | Self::Mknod
            | Self::Symlink
            | Self::Link
            | Self::Unlink
            | Self::Rmdir
            | Self::Rename
            | Self::Chmod
            | Self::Chown
            | Self::Utimes
            | Self::Setxattr
            | Self::Removexattr
            | Self::Setflags => MODIFIES,
            Self::Read | Self::Seek => CONTENT,
            Self::Root
            | Self::Getattr
            | Self::Access
            | Self::Readlink
            | Self::Statfs
            | Self::Release
            | Self::Readdir
            | Self::Getxattr
            | Self::Listxattr
            | Self::Getflags
            | Self::Poll
            | Self::Hello
            | Self::Parent
            | Self::Revoke
            | Self::SetUsers
            | Self::GetUsers
            | Self::Commit
            | Self::Exclusive
            | Self::Locate
            | Self::Sweep
            | Self::Committed => 0,
        };
        own & properties != 0
    }
}
