// SPDX-License-Identifier: GPL-2.0-only

//! Validation of file replies. The client uses only those that have passed [`FileReply::check`].

use super::{
    file_ops::{
        ensure,
        offset,
        OpCode, //
    },
    files::{
        level,
        FileDescription,
        FileReply,
        FileRequest, //
    },
    Malformed, //
};

impl FileDescription {
    fn check(&self) -> Result<(), Malformed> {
        let attr = &self.attr;
        let max_lease = match attr.mode >> 12 {
            0o10 => level::WRITE,
            0o04 => level::READ,
            0o01 | 0o02 | 0o06 | 0o12 | 0o14 => level::NONE,
            0 if attr.mode == 0 => level::NONE,
            _ => return Err(Malformed),
        };
        offset(attr.size)?;
        offset(self.handle)?;
        ensure(attr.times.are_valid() && attr.btime.is_valid())?;
        ensure(self.lease <= max_lease.into() && (self.lease == 0 || self.handle != 0))
    }
}

impl FileReply {
    /// The result if the server does not know the session. It is not an error number.
    pub const NO_SESSION: i64 = -4096;

    /// The result of a lock request whose wait was cancelled: `-ERESTARTSYS`.
    pub const CANCELLED: i64 = -512;

    /// Validates the reply to `request`, which carried `sent` bytes of data and had `room` for the
    /// reply's `received` bytes.
    pub fn check(
        &self,
        request: &FileRequest,
        sent: usize,
        room: usize,
        received: usize,
    ) -> Result<(), Malformed> {
        self.target.check()?;
        self.found.check()?;
        offset(self.pos)?;
        ensure(received <= room && self.time >= 0 && self.before.is_valid())?;
        let code = OpCode::from_number(request.code).ok_or(Malformed)?;
        let Ok(result) = usize::try_from(self.result) else {
            return ensure(match self.result {
                Self::CANCELLED => request.waits() || code == OpCode::Withdraw,
                Self::NO_SESSION | -511..=-1 => true,
                _ => false,
            });
        };
        ensure(match code {
            OpCode::Getxattr | OpCode::Listxattr if room == 0 => result <= i32::MAX as usize,
            OpCode::Getxattr
            | OpCode::GetUsers
            | OpCode::Listxattr
            | OpCode::Locate
            | OpCode::Read
            | OpCode::Readdir
            | OpCode::Readlink => result == received,
            OpCode::Statfs | OpCode::Getflags | OpCode::Lock => result == room && received == room,
            OpCode::Write => result <= sent,
            OpCode::Lease => result <= 1,
            OpCode::Copy => result as u64 <= request.len,
            OpCode::Seek | OpCode::Clone | OpCode::Poll | OpCode::Withdraw => true,
            OpCode::Create | OpCode::Tmpfile => {
                self.found.handle != 0 && self.found.attr.mode >> 12 == 0o10
            }
            OpCode::Open | OpCode::Duplicate => result == 0 && self.target.handle != 0,
            OpCode::Root | OpCode::Parent => result == 0 && self.found.attr.mode >> 12 == 0o04,
            _ => result == 0,
        })
    }
}
