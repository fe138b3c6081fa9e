// SPDX-License-Identifier: GPL-2.0-only

//! Direct descriptors: the oMFS files that a guest reads and writes without a round trip home.
//!
//! They cache nothing: each call goes to the file's server.

use super::cached::MAX_SEEK;
use crate::{
    names::cache::ThreadView,
    syscall::{
        self,
        Args,
        CallOp,
        PathQuery,
        TransferStart, //
    },
    wire::{
        direct::{
            DirectFile,
            Transferred, //
        },
        journal::{
            Deferred,
            DirectProgress, //
        },
    },
};

/// The bytes from which a transfer is worth a second round trip home.
pub const MIN_TRANSFER: u64 = 16 << 10;

/// How long a descriptor is used after the sending of the call that has handed it over. This bounds
/// the delay of a new limit or fanotify mark, and stops a guest that is cut off from home.
const TERM_MS: u64 = 1_000;

/// A call that reads or writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataCall {
    pub fd: u32,
    pub is_write: bool,
    /// The position, unless the call uses that of the file.
    pub offset: Option<u64>,
    /// The address and length of the buffer, or of an array of `struct iovec`.
    pub addr: u64,
    pub count: u64,
    pub is_vector: bool,
}

impl DataCall {
    /// Recognises a call. Calls with `RWF_*` flags are left to the home node.
    pub fn parse(nr: u32, args: &Args) -> Option<Self> {
        let [fd, addr, count, offset, _, flags] = *args;
        let CallOp::Transfer(transfer) = syscall::operation(nr) else {
            return None;
        };
        let offset = match transfer.start {
            TransferStart::Position => None,
            TransferStart::Either if flags as u32 != 0 => return None,
            TransferStart::Either if offset == u64::MAX => None,
            _ => Some(i64::try_from(offset).ok()? as u64),
        };
        Some(Self {
            fd: fd as u32,
            is_write: transfer.is_write,
            offset,
            addr,
            count,
            is_vector: transfer.is_vector,
        })
    }
}

/// Returns the descriptor that the reply to a call describes with `ReplyFlag::IsDirect`.
pub fn described(nr: u32, args: &Args, result: i64) -> Option<u32> {
    match syscall::operation(nr) {
        CallOp::Lookup(call) if call.query == PathQuery::Open => u32::try_from(result).ok(),
        CallOp::Create => u32::try_from(result).ok(),
        _ => DataCall::parse(nr, args).map(|call| call.fd),
    }
}

/// The descriptors that are likely to be direct files. A wrong guess only costs time.
#[derive(Clone, Copy, Default)]
pub struct DirectHints {
    /// Masks, by the number modulo 64.
    known: u64,
    direct: u64,
}

impl DirectHints {
    fn bit(fd: u32) -> u64 {
        1 << (fd % u64::BITS)
    }

    /// Records the reply to a call.
    pub fn learn(&mut self, nr: u32, args: &Args, result: i64, is_direct: bool) {
        if syscall::operation(nr) == CallOp::Duplicate {
            self.known &= !Self::bit(args[1] as u32);
        } else if let Some(bit) = described(nr, args, result).map(Self::bit) {
            self.known |= bit;
            self.direct = self.direct & !bit | if is_direct { bit } else { 0 };
        }
    }

    /// Returns whether `fd` is a direct file, if a reply has said so.
    pub fn get(&self, fd: u32) -> Option<bool> {
        (self.known & Self::bit(fd) != 0).then_some(self.direct & Self::bit(fd) != 0)
    }
}

/// A descriptor that home has handed over.
#[derive(Clone, Copy)]
pub(super) struct DirectDescriptor {
    /// The file, with the position that home has.
    file: DirectFile,
    view: ThreadView,
    expires_ms: u64,
    /// The position, and the calls that home does not know of.
    progress: DirectProgress,
    /// The last of those calls is a write in doubt.
    is_in_doubt: bool,
}

impl DirectDescriptor {
    /// Describes descriptor `fd`, which the reply to a call sent at `sent_ms` has handed over.
    pub(super) fn new(fd: u32, file: DirectFile, view: ThreadView, sent_ms: u64) -> Self {
        Self {
            file,
            view,
            expires_ms: sent_ms + TERM_MS,
            progress: DirectProgress::new(fd, file.position),
            is_in_doubt: false,
        }
    }

    /// Returns whether the descriptor is of use to a thread that has `view`.
    pub(super) fn is_valid(&self, view: &ThreadView, now_ms: u64) -> bool {
        self.view.continues(view) && now_ms < self.expires_ms
    }

    /// Returns the file, with the position at which `call` starts, if it needs no round trip.
    pub(super) fn begin(&self, call: &DataCall, now_ms: u64) -> Option<DirectFile> {
        let file = DirectFile {
            position: call.offset.unwrap_or(self.progress.position),
            ..self.file
        };
        (now_ms < self.expires_ms && file.permits(call.is_write)).then_some(file)
    }

    /// Records the result of a call for which [`Self::begin`] has returned a file.
    pub(super) fn complete(&mut self, call: &DataCall, done: &Transferred) {
        self.progress
            .add(call.is_write, call.offset.is_none(), done);
        if done.result == Transferred::IN_DOUBT {
            self.is_in_doubt = true;
            // Home orders the next access after the write.
            self.expires_ms = 0;
        }
    }

    /// Completes an `lseek()` that succeeds on every file system, and returns the new position.
    pub(super) fn seek(&mut self, offset: i64, whence: u32) -> Option<u64> {
        let position = &mut self.progress.position;
        let base = *[0, *position].get(whence as usize)?;
        let limit = MAX_SEEK.max(*position);
        *position = base.checked_add_signed(offset).filter(|to| *to <= limit)?;
        Some(*position)
    }

    /// Returns the entry that brings home up to date, if home is behind.
    pub(super) fn take_change(&mut self) -> Option<Deferred> {
        let DirectProgress { fd, position, .. } = self.progress;
        let known = DirectProgress::new(fd, self.file.position);
        let progress = core::mem::replace(&mut self.progress, DirectProgress::new(fd, position));
        self.file.position = position;
        if core::mem::take(&mut self.is_in_doubt) {
            return Some(Deferred::DirectInDoubt(progress));
        }
        (progress != known).then_some(Deferred::Direct(progress))
    }
}
