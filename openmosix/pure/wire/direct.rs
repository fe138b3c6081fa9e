// SPDX-License-Identifier: GPL-2.0-only

//! Direct file access: a guest reads and writes an oMFS file at the file's server.
//!
//! ```text
//! guest                                  deputy
//!   Call, with `direct_len`  ───────▶    locks the file position
//!                            ◀───────    Redirect, or Declined
//!   reads or writes at the server
//!   Transferred              ───────▶    advances the position
//!                            ◀───────    Reply
//! ```

use super::{
    Flags,
    Malformed,
    Wire, //
};

/// An open file that the home node has shared with the guest's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DirectFile {
    /// The node that stores the file.
    pub server: u16,
    /// The permitted access.
    pub access: Flags<DirectAccess>,
    /// The `RWF_*` flags of each write.
    pub write_flags: u32,
    /// The home node's handle at the server, and the number of the share.
    pub handle: u64,
    pub share: u64,
    /// The file position.
    pub position: u64,
}

impl DirectFile {
    /// Returns whether the file is in append mode.
    pub fn appends(&self) -> bool {
        const RWF_APPEND: u32 = 0x10;
        self.write_flags & RWF_APPEND != 0
    }

    /// Returns the position at which a transfer starts, unless only the server knows it.
    pub fn start(&self, write: bool) -> Option<u64> {
        (!(write && self.appends())).then_some(self.position)
    }

    /// Returns whether the file is open for writing, or for reading if `write` is false.
    pub fn permits(&self, write: bool) -> bool {
        self.access.contains(DirectAccess::needed(write))
    }
}

/// The access to a [`DirectFile`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u16)]
pub enum DirectAccess {
    /// The file is open for reading.
    Read = 1,
    /// The file is open for writing.
    Write = 2,
}

impl DirectAccess {
    /// Returns the access that a write needs, or a read if `write` is false.
    pub fn needed(write: bool) -> Self {
        if write {
            Self::Write
        } else {
            Self::Read
        }
    }
}

/// Has the guest execute its current call at the file's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x54, sender = home)]
pub struct Redirect {
    /// The file, with the position at which the call starts.
    pub file: DirectFile,
}

/// The result of a [`Redirect`]. The reply to the call follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x55, sender = guest, reply = super::call::Reply<'_>)]
pub struct Transferred {
    /// The number of bytes, or a negative error number. With -4096 (no share) or -4097 (bad
    /// buffer), home executes the call. -4098 is a write in doubt.
    pub result: i64,
    /// The position after the last byte.
    pub position: u64,
}

/// Home has not executed a write, and needs it again with its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x56, sender = home)]
pub struct Declined {}

impl Transferred {
    /// Home has to repeat the call: the server is unreachable, or the share has ended.
    pub const UNAVAILABLE: i64 = -4096;

    /// Home has to execute the call: the buffer is inaccessible here, or too large for one append.
    pub const BAD_BUFFER: i64 = -4097;

    /// A write has failed, and the server may still execute it.
    pub const IN_DOUBT: i64 = -4098;

    /// Returns the result for the program, unless the transfer [falls back](Self::falls_back).
    pub fn call_result(&self) -> i64 {
        const EIO: i64 = -5;
        if self.result == Self::IN_DOUBT {
            EIO
        } else {
            self.result
        }
    }

    /// Returns a result without any transferred bytes.
    pub fn failed(result: i64) -> Self {
        Self {
            result,
            position: 0,
        }
    }

    /// Returns whether home has to execute the call itself.
    pub fn falls_back(&self) -> bool {
        matches!(self.result, Self::UNAVAILABLE | Self::BAD_BUFFER)
    }

    /// Validates the result of a transfer of `len` bytes from [`DirectFile::start`].
    pub fn check(&self, len: u64, start: Option<u64>) -> Result<(), Malformed> {
        let is_valid = match u64::try_from(self.result) {
            // The position is not used.
            Ok(0) => true,
            Ok(done) => {
                let began = self.position.checked_sub(done);
                done <= len
                    && i64::try_from(self.position).is_ok()
                    && began.is_some_and(|began| start.is_none_or(|start| start == began))
            }
            // Lower numbers are the kernel's restart codes.
            Err(_) => self.call_result() >= -511 || self.falls_back(),
        };
        is_valid.then_some(()).ok_or(Malformed)
    }
}
