// SPDX-License-Identifier: GPL-2.0-only

//! Cached descriptors: the open files that a guest reads from its own node's page cache.
//!
//! Home hands a descriptor over if the file is open for reading only and no other descriptor shares
//! the open file. From then on the guest keeps the file position.

use super::private::PrivateUse;
use crate::{
    names::cache::ThreadView,
    syscall::{
        self,
        Args,
        CallOp,
        PathCall,
        PathQuery,
        ReadWrite,
        TransferStart, //
    },
    wire::{
        call::{
            Handover,
            HandoverFlag,
            STAT_LEN, //
        },
        journal::Deferred,
        private::{
            PrivateAccess,
            PrivateFile, //
        },
        Flags,
        PAGE, //
    }, //
};
use core::ops::Range;

/// The most bytes that a local read returns.
const MAX_READ: u64 = 512 << 10;

/// The bounds of the readahead, and the size up to which a file is fetched as a whole.
const READAHEAD: (u64, u64) = (16 << 10, 256 << 10);
const SMALL_FILE: u64 = 64 << 10;

/// A position to which every file system can seek.
pub(super) const MAX_SEEK: u64 = i32::MAX as u64;

/// The end of user memory on every node.
const USER_END: u64 = (1 << 47) - PAGE as u64;

/// A read or a write with one buffer, whose arguments are valid on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlainTransfer {
    pub fd: u32,
    pub is_write: bool,
    pub buffer: u64,
    pub count: u64,
    /// The position, unless the call uses that of the file.
    pub offset: Option<u64>,
}

impl PlainTransfer {
    /// Recognises a call.
    pub fn parse(nr: u32, args: &Args) -> Option<Self> {
        let [fd, buffer, count, offset, ..] = *args;
        let CallOp::Transfer(transfer) = syscall::operation(nr) else {
            return None;
        };
        let offset = (transfer.start == TransferStart::Offset).then_some(offset);
        let is_valid = is_buffer(buffer, count) && offset.is_none_or(|offset| offset < 1 << 62);
        (is_valid && !transfer.is_vector).then_some(Self {
            fd: fd as u32,
            is_write: transfer.is_write,
            buffer,
            count,
            offset,
        })
    }
}

fn is_buffer(buffer: u64, count: u64) -> bool {
    count <= MAX_SEEK && buffer <= USER_END - count
}

/// A call on a descriptor that may be answered locally.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescriptorCall {
    /// `read()`, or `pread64()` with its offset.
    Read {
        buffer: u64,
        count: u64,
        offset: Option<u64>,
    },
    /// `getdents64()`.
    List {
        buffer: u64,
        count: u64,
    },
    /// `fstat()`.
    Stat {
        buffer: u64,
    },
    /// `lseek()`.
    Seek {
        offset: i64,
        whence: u32,
    },
    /// `TCGETS` or `TCGETS2`, with which a program asks whether the file is a terminal.
    TerminalQuery,
    Close,
}

impl DescriptorCall {
    /// Recognises a call, and returns its descriptor too. `is_empty` checks the string at an
    /// address.
    pub fn parse(nr: u32, args: &Args, is_empty: impl FnOnce(u64) -> bool) -> Option<(u32, Self)> {
        const AT_EMPTY_PATH: u32 = 0x1000;
        const TCGETS: [u32; 2] = [0x5401, 0x802c_542a];

        let [fd, buffer, count, fourth, ..] = *args;
        let call = match syscall::operation(nr) {
            CallOp::Transfer(it) if !it.is_write => Self::Read {
                buffer,
                count,
                offset: PlainTransfer::parse(nr, args)?.offset,
            },
            CallOp::List if is_buffer(buffer, count) && count <= MAX_READ => {
                Self::List { buffer, count }
            }
            CallOp::Stat => Self::Stat { buffer },
            CallOp::Lookup(PathCall {
                has_dir: true,
                query: PathQuery::StatWithFlags,
            }) if fourth as u32 == AT_EMPTY_PATH && is_empty(buffer) => {
                Self::Stat { buffer: count }
            }
            CallOp::Seek => Self::Seek {
                offset: buffer as i64,
                whence: count as u32,
            },
            CallOp::Ioctl if TCGETS.contains(&(buffer as u32)) => Self::TerminalQuery,
            CallOp::Close => Self::Close,
            _ => return None,
        };
        Some((fd as u32, call))
    }

    /// Returns whether the answer depends on the attributes or the contents of the file.
    pub fn uses_inode(self) -> bool {
        const SEEK_END: u32 = 2;

        match self {
            Self::Close | Self::TerminalQuery => false,
            Self::Seek { whence, .. } => whence == SEEK_END,
            Self::Read { .. } | Self::List { .. } | Self::Stat { .. } => true,
        }
    }
}

fn is_plain_read(transfer: ReadWrite) -> bool {
    !transfer.is_write && !transfer.is_vector
}

/// Returns whether the reply to a call may hand a descriptor over.
pub fn may_hand_over(nr: u32) -> bool {
    handed_over(nr, &[0; 6], 0).is_some()
}

/// Returns the descriptor that the reply to a call may hand over.
pub fn handed_over(nr: u32, args: &Args, result: i64) -> Option<u32> {
    let opened = u32::try_from(result).ok()?;
    match syscall::operation(nr) {
        CallOp::Lookup(call) if call.query == PathQuery::Open => Some(opened),
        CallOp::Transfer(it) if is_plain_read(it) => Some(args[0] as u32),
        CallOp::List | CallOp::Stat => Some(args[0] as u32),
        _ => None,
    }
}

/// Zeroes the padding in the output of `getdents64()`. The kernel does not write it, so it holds
/// data of earlier calls, which a cached listing would show to other users.
pub fn clear_padding(mut listing: &mut [u8]) {
    /// The offsets of `d_reclen` and `d_name` in `struct linux_dirent64`.
    const LEN_AT: usize = 16;
    const NAME_AT: usize = 19;

    while let Some(&[low, high]) = listing.get(LEN_AT..LEN_AT + 2) {
        let len = usize::from(u16::from_le_bytes([low, high]));
        let Some((record, rest)) = listing.split_at_mut_checked(len).filter(|_| len > NAME_AT)
        else {
            return;
        };
        let padding = record
            .iter_mut()
            .skip(NAME_AT)
            .skip_while(|byte| **byte != 0);
        padding.for_each(|byte| *byte = 0);
        listing = rest;
    }
}

/// A descriptor that home has handed over.
#[derive(Clone, Copy, Debug)]
pub struct CachedDescriptor {
    /// The file, with the position that home has.
    pub file: Handover,
    /// The view under which `file` is valid, and the time until which it is.
    pub view: ThreadView,
    pub expires_ms: u64,
    pub position: u64,
    pub size: u64,
    pub private: Option<PrivateUse>,
    /// The bytes that the latest reads have returned in sequence.
    pub(super) sequence: (u64, u64),
}

impl CachedDescriptor {
    /// Describes a file at the position that home has.
    pub fn new(file: Handover, view: ThreadView, expires_ms: u64) -> Self {
        Self {
            file,
            view,
            expires_ms,
            position: file.position,
            size: file.size(),
            private: None,
            sequence: (0, 0),
        }
    }

    /// Describes a private file. The guest does not have its attributes.
    pub fn private(private: &PrivateFile, view: ThreadView) -> Self {
        let file = Handover {
            flags: Flags::default(),
            leases: [private.lease; 2],
            file: 0,
            pin: 0,
            position: private.position,
            stat: [0; STAT_LEN],
        };
        Self {
            size: private.size,
            private: Some(PrivateUse::new(private)),
            ..Self::new(file, view, u64::MAX)
        }
    }

    /// Returns whether the file is open for reading.
    pub fn is_readable(&self) -> bool {
        (self.private).is_none_or(|it| it.access.contains(PrivateAccess::Read))
    }

    /// Returns whether the guest may complete `call` on this descriptor.
    pub fn serves(&self, call: DescriptorCall) -> bool {
        let has_position = !self.file.has(HandoverFlag::NoPosition);
        match call {
            DescriptorCall::Read { offset, .. } => {
                (has_position || offset.is_some()) && self.is_readable()
            }
            DescriptorCall::Seek { .. } => has_position,
            DescriptorCall::Stat { .. } => self.private.is_none(),
            DescriptorCall::List { .. } | DescriptorCall::Close => {
                self.private.is_none() && !self.file.has(HandoverFlag::Threaded)
            }
            DescriptorCall::TerminalQuery => true,
        }
    }

    /// Returns the bytes of a regular file that a read returns, unless they are too many.
    pub fn read_range(&self, count: u64, offset: Option<u64>) -> Option<Range<u64>> {
        let start = offset.unwrap_or(self.position);
        let len = count.min(self.size.saturating_sub(start));
        let is_possible =
            len <= MAX_READ && start < 1 << 62 && !self.file.has(HandoverFlag::Directory);
        is_possible.then_some(start..start + len)
    }

    /// Returns the pages to fetch for a read that the cache cannot answer. The readahead grows
    /// while the program reads in sequence.
    pub fn fetch_range(&self, read: &Range<u64>) -> Range<u64> {
        let ((first, next), size) = (self.sequence, self.size);
        let start = read.start - read.start % PAGE as u64;
        let ahead = if size <= SMALL_FILE {
            size
        } else if read.start == next {
            (next - first)
                .saturating_mul(2)
                .clamp(READAHEAD.0, READAHEAD.1)
        } else {
            0
        };
        let end = read.end.max(size.min(start + ahead));
        start..end.next_multiple_of(PAGE as u64)
    }

    /// Records a read that has returned `range`.
    pub(super) fn add_read(&mut self, range: &Range<u64>) {
        let (first, next) = self.sequence;
        let first = if range.start == next {
            first
        } else {
            range.start
        };
        self.sequence = (first, range.end);
        if let Some(private) = &mut self.private {
            private.is_accessed = true;
        }
    }

    /// Returns the entry that gives home the position of `fd`, if home lacks it.
    pub(super) fn take_change(&mut self, fd: u32) -> Option<Deferred> {
        let position = self.position;
        let known = core::mem::replace(&mut self.file.position, position);
        (known != position).then_some(Deferred::Seek { fd, position })
    }

    /// Returns the entry that tells home of the reads of a private file, if home lacks it.
    pub(super) fn take_access(&mut self, fd: u32) -> Option<Deferred> {
        core::mem::take(&mut self.private.as_mut()?.is_accessed)
            .then_some(Deferred::Accessed { fd })
    }

    /// Returns the position after an `lseek()` that succeeds on every file system.
    pub fn seek_target(&self, offset: i64, whence: u32) -> Option<u64> {
        let size = self.size;
        let base = *[0, self.position, size].get(whence as usize)?;
        let is_possible = |to: &u64| *to <= size.max(MAX_SEEK) && i64::try_from(*to).is_ok();
        let is_regular = !self.file.has(HandoverFlag::Directory);
        base.checked_add_signed(offset)
            .filter(|to| is_regular && is_possible(to))
    }
}
