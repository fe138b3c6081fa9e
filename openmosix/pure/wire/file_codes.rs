// SPDX-License-Identifier: GPL-2.0-only

//! The codes, properties and flags of file operations.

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

macro_rules! op_codes {
    ( $( $name:ident = $number:literal, $properties:expr; )* ) => {
        /// `FileRequest::code`; `enum mfs_code` in C.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OpCode {
            $( $name = $number, )*
        }

        impl OpCode {
            /// Decodes an operation code.
            pub fn new(code: u16) -> Option<Self> {
                match code {
                    $( $number => Some(Self::$name), )*
                    _ => None,
                }
            }

            pub(super) fn has(self, properties: u8) -> bool {
                let own: u8 = match self {
                    $( Self::$name => $properties, )*
                };
                own & properties != 0
            }
        }
    };
}

op_codes! {
    Root = 1, 0;
    Lookup = 2, STATEFUL;
    Getattr = 3, 0;
    Access = 4, 0;
    Readlink = 5, 0;
    Statfs = 6, 0;
    Open = 7, STATEFUL;
    Create = 8, MODIFIES;
    Tmpfile = 9, MODIFIES;
    Release = 10, 0;
    Read = 11, CONTENT;
    Write = 12, MODIFIES | CONTENT;
    Readdir = 13, 0;
    Fsync = 14, STATEFUL;
    Seek = 15, CONTENT;
    Fallocate = 16, MODIFIES | CONTENT;
    Copy = 17, MODIFIES | CONTENT;
    Clone = 18, MODIFIES | CONTENT;
    Lock = 19, STATEFUL;
    Mkdir = 20, MODIFIES;
    Mknod = 21, MODIFIES;
    Symlink = 22, MODIFIES;
    Link = 23, MODIFIES;
    Unlink = 24, MODIFIES;
    Rmdir = 25, MODIFIES;
    Rename = 26, MODIFIES;
    Chmod = 27, MODIFIES;
    Chown = 28, MODIFIES;
    Utimes = 29, MODIFIES;
    Truncate = 30, MODIFIES | CONTENT;
    Getxattr = 31, 0;
    Setxattr = 32, MODIFIES;
    Removexattr = 33, MODIFIES;
    Listxattr = 34, 0;
    Getflags = 35, 0;
    Setflags = 36, MODIFIES;
    Lease = 37, STATEFUL;
    Poll = 38, 0;
    Hello = 39, 0;
    Withdraw = 40, STATEFUL;
    Duplicate = 41, STATEFUL;
    Syncfs = 42, STATEFUL;
    Parent = 43, 0;
    Share = 44, STATEFUL;
    Revoke = 45, 0;
    SetUsers = 46, 0;
    GetUsers = 47, 0;
    Commit = 48, 0;
    Exclusive = 49, 0;
    Locate = 50, 0;
    Sweep = 51, 0;
    Committed = 52, 0;
}
