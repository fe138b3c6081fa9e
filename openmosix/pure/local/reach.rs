// SPDX-License-Identifier: GPL-2.0-only

//! The descriptors that a forwarded call may affect, and that must therefore be at home before it.

use crate::syscall::{
    self,
    Args,
    CallOp,
    SocketData,
    TransferStart, //
};

/// A set of descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallReach {
    Nothing,
    One(u32),
    All,
}

impl CallReach {
    /// Returns the files that a call may share or close, or whose position it may use.
    pub fn of_files(nr: u32, args: &Args) -> Self {
        match syscall::operation(nr) {
            CallOp::Transfer(it) if it.start == TransferStart::Offset => Self::Nothing,
            CallOp::Transfer(_) | CallOp::Seek | CallOp::List | CallOp::Close | CallOp::Fcntl => {
                Self::One(args[0] as u32)
            }
            CallOp::Inert
            | CallOp::Lookup(_)
            | CallOp::Stat
            | CallOp::Map
            | CallOp::Send(SocketData::Buffer)
            | CallOp::Receive(_)
            | CallOp::Connect
            | CallOp::Accept
            | CallOp::Wait { .. }
            | CallOp::Sleep { .. }
            | CallOp::Poll
            | CallOp::WaitId
            | CallOp::Futex
            | CallOp::ThreadId
            | CallOp::RobustList
            | CallOp::Usage
            | CallOp::Random
            | CallOp::Clock(_) => Self::Nothing,
            _ => Self::All,
        }
    }

    /// Returns the pipes that a call may share or close, or whose content it may depend on.
    pub fn of_pipes(nr: u32, args: &Args) -> Self {
        match syscall::operation(nr) {
            CallOp::Poll | CallOp::Wait { .. } => Self::All,
            _ => Self::of_files(nr, args),
        }
    }

    /// Returns whether the set has `fd`.
    pub fn includes(self, fd: u32) -> bool {
        self == Self::All || self == Self::One(fd)
    }
}
