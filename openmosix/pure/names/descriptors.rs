// SPDX-License-Identifier: GPL-2.0-only

//! Local descriptors: the open files that a guest reads without a round trip.
//!
//! Home owns the descriptor table. It hands a descriptor over with the reply to a call, if the file
//! is open for reading only and nobody shares the open file. From then on the guest keeps the file
//! position, and returns it with the journal before each call that it forwards.
//!
//! # Invariants
//!
//! Every call that could share or close a descriptor, or move its position, is forwarded only after
//! the table has [forgotten](DescriptorTable::forget_before) that descriptor.

use super::{
    cache::ThreadView,
    nr, //
};
use crate::{
    syscall::Args,
    wire::{
        call::Handover,
        journal::Deferred,
        PAGE, //
    }, //
};
use core::ops::Range;

/// The most descriptors in a table. A new one replaces the oldest.
const MAX_LOCAL: usize = 8;

/// The most entries that [`DescriptorTable::take_changes`] returns.
pub const MAX_CHANGES: usize = MAX_LOCAL + 1;

/// The most bytes that a local read returns.
const MAX_READ: u64 = 512 << 10;

/// The bounds of the readahead, and the size up to which a file is fetched as a whole.
const READAHEAD: (u64, u64) = (16 << 10, 256 << 10);
const SMALL_FILE: u64 = 64 << 10;

/// A position to which every file system can seek.
pub(super) const MAX_SEEK: u64 = i32::MAX as u64;

/// The end of user memory on every node.
const USER_END: u64 = (1 << 47) - PAGE as u64;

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
        let is_buffer = count <= MAX_SEEK && buffer <= USER_END - count;
        let call = match nr {
            nr::READ if is_buffer => Self::Read {
                buffer,
                count,
                offset: None,
            },
            nr::PREAD if is_buffer && fourth < 1 << 62 => Self::Read {
                buffer,
                count,
                offset: Some(fourth),
            },
            nr::GETDENTS if is_buffer && count <= MAX_READ => Self::List { buffer, count },
            nr::FSTAT => Self::Stat { buffer },
            nr::NEWFSTATAT if fourth as u32 == AT_EMPTY_PATH && is_empty(buffer) => {
                Self::Stat { buffer: count }
            }
            nr::LSEEK => Self::Seek {
                offset: buffer as i64,
                whence: count as u32,
            },
            nr::IOCTL if TCGETS.contains(&(buffer as u32)) => Self::TerminalQuery,
            nr::CLOSE => Self::Close,
            _ => return None,
        };
        Some((fd as u32, call))
    }
}

/// Returns whether the reply to a call may hand a descriptor over.
pub fn may_hand_over(nr: u32) -> bool {
    handed_over(nr, &[0; 6], 0).is_some()
}

/// Returns the descriptor that the reply to a call may hand over.
pub fn handed_over(nr: u32, args: &Args, result: i64) -> Option<u32> {
    let opened = u32::try_from(result).ok()?;
    match nr {
        nr::OPEN | nr::OPENAT => Some(opened),
        nr::READ | nr::PREAD | nr::GETDENTS | nr::FSTAT => Some(args[0] as u32),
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
pub struct LocalDescriptor {
    fd: u32,
    /// The file, with the position that home has.
    pub file: Handover,
    /// The view under which `file` is valid, and the time until which it is.
    pub view: ThreadView,
    pub expires_ms: u64,
    pub position: u64,
    /// The bytes that the latest reads have returned in sequence.
    sequence: (u64, u64),
}

impl LocalDescriptor {
    /// Describes descriptor `fd`.
    pub fn new(fd: u32, file: Handover, view: ThreadView, expires_ms: u64) -> Self {
        Self {
            fd,
            file,
            view,
            expires_ms,
            position: file.position,
            sequence: (0, 0),
        }
    }

    /// Returns the bytes of a regular file that a read returns, unless they are too many.
    pub fn read_range(&self, count: u64, offset: Option<u64>) -> Option<Range<u64>> {
        let start = offset.unwrap_or(self.position);
        let len = count.min(self.file.size().saturating_sub(start));
        let is_possible = len <= MAX_READ && start < 1 << 62 && !self.file.has(Handover::DIRECTORY);
        is_possible.then_some(start..start + len)
    }

    /// Returns the pages to fetch for a read that the cache cannot answer. The readahead grows
    /// while the program reads in sequence.
    pub fn fetch_range(&self, read: &Range<u64>) -> Range<u64> {
        let ((first, next), size) = (self.sequence, self.file.size());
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

    /// Returns the position after an `lseek()` that succeeds on every file system.
    pub fn seek_target(&self, offset: i64, whence: u32) -> Option<u64> {
        let size = self.file.size();
        let base = *[0, self.position, size].get(whence as usize)?;
        let is_possible = |to: &u64| *to <= size.max(MAX_SEEK) && i64::try_from(*to).is_ok();
        let is_regular = !self.file.has(Handover::DIRECTORY);
        base.checked_add_signed(offset)
            .filter(|to| is_regular && is_possible(to))
    }
}

/// The local descriptors of a process.
#[derive(Default)]
pub struct DescriptorTable {
    /// The newest first.
    slots: [Option<LocalDescriptor>; MAX_LOCAL],
    /// The numbers below 64 that a cached open may use, as a mask.
    free: u64,
    /// The fields of the next [`Deferred::Reads`].
    reads: (u64, u64),
}

impl DescriptorTable {
    /// Returns descriptor `fd`, if it is local to a thread that has `view`.
    pub fn get(&self, fd: u32, view: &ThreadView) -> Option<LocalDescriptor> {
        let mut descriptors = self.slots.iter().flatten();
        descriptors
            .find(|it| it.fd == fd && it.view.continues(view))
            .copied()
    }

    fn slot(&mut self, fd: u32) -> Option<&mut Option<LocalDescriptor>> {
        self.slots
            .iter_mut()
            .find(|slot| slot.is_some_and(|it| it.fd == fd))
    }

    /// Sets the free numbers that a reply has reported.
    pub fn set_free(&mut self, free: u64) {
        self.free = free;
    }

    /// Adds a descriptor that a reply has handed over. Home has all positions at that time.
    pub fn insert(&mut self, mut descriptor: LocalDescriptor) {
        if let Some(old) = self.slot(descriptor.fd).and_then(Option::take) {
            descriptor.sequence = old.sequence;
        }
        let unused = self.slots.iter().position(Option::is_none);
        self.slots.copy_within(..unused.unwrap_or(MAX_LOCAL - 1), 1);
        self.slots[0] = Some(descriptor);
    }

    /// Returns the number that a cached open would return.
    ///
    /// The last free number is not used, because cached failures assume that there is one.
    pub fn next_free(&self) -> Option<u32> {
        let has_room = self.slots.iter().any(Option::is_none);
        (has_room && self.free.count_ones() > 1).then(|| self.free.trailing_zeros())
    }

    /// Completes a cached open, and returns its descriptor.
    pub fn open(&mut self, file: Handover, view: ThreadView, expires_ms: u64) -> Option<u32> {
        let fd = self.next_free()?;
        self.free &= self.free - 1;
        self.insert(LocalDescriptor::new(fd, file, view, expires_ms));
        Some(fd)
    }

    /// Completes a `close()`.
    pub fn close(&mut self, fd: u32) {
        self.forget(fd);
        // Home reports no numbers to a process that must not use cached opens.
        if self.free != 0 && self.free.ilog2() > fd {
            self.free |= 1 << fd;
        }
    }

    /// Sets the position of `fd`. Returns `false` if the descriptor is not local.
    pub fn seek(&mut self, fd: u32, position: u64) -> bool {
        let descriptor = self.slot(fd).and_then(Option::as_mut);
        descriptor.map(|it| it.position = position).is_some()
    }

    /// Records a read of the program that has returned `range`, and what home has read for it.
    pub fn count_read(&mut self, fd: u32, range: &Range<u64>, fetched: Option<u64>) {
        let (calls, bytes) = &mut self.reads;
        *calls = calls.wrapping_add(fetched.is_none().into());
        *bytes = bytes
            .wrapping_add(range.end - range.start)
            .wrapping_sub(fetched.unwrap_or(0));
        if let Some(Some(it)) = self.slot(fd) {
            let (first, next) = it.sequence;
            it.sequence = (
                if range.start == next {
                    first
                } else {
                    range.start
                },
                range.end,
            );
        }
    }

    /// Returns the entries that bring home up to date.
    pub fn take_changes(&mut self) -> impl Iterator<Item = Deferred> + '_ {
        let (calls, bytes) = core::mem::take(&mut self.reads);
        let moved = self
            .slots
            .iter_mut()
            .flatten()
            .filter(|it| it.position != it.file.position);
        let seeks = moved.map(|it| {
            it.file.position = it.position;
            Deferred::Seek {
                fd: it.fd,
                position: it.position,
            }
        });
        seeks.chain(((calls, bytes) != (0, 0)).then_some(Deferred::Reads { calls, bytes }))
    }

    fn forget(&mut self, fd: u32) {
        if let Some(slot) = self.slot(fd) {
            *slot = None;
        }
    }

    /// Forgets all descriptors. Must follow [`Self::take_changes`].
    pub fn forget_all(&mut self) {
        self.slots.fill(None);
        self.free = 0;
    }

    /// Forgets the descriptors that a forwarded call may affect. Must follow
    /// [`Self::take_changes`].
    pub fn forget_before(&mut self, nr: u32, args: &Args) {
        match nr {
            nr::READ | nr::READV | nr::GETDENTS | nr::LSEEK | nr::CLOSE | nr::FCNTL => {
                self.forget(args[0] as u32);
            }
            _ if nr::keeps_descriptors(nr) => {}
            _ => self.forget_all(),
        }
    }
}
