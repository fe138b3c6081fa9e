// SPDX-License-Identifier: GPL-2.0-only

//! Private files: the files that a guest reads and writes on its own node, because it is their only
//! user.
//!
//! Home holds an [exclusive lease](crate::lease::exclusive) on each, and lists them in every reply.
//! The guest reads them like [cached descriptors](super::cached). A write goes to the cached pages,
//! and to a log that precedes every other message on its way home.

use super::cached::PlainTransfer;
use crate::wire::{
    private::{
        PrivateAccess,
        PrivateFile,
        WriteHeader,
        MAX_DEFERRED_BYTES,
        MAX_GROWTH, //
    },
    Flags,
    PAGE, //
};

/// The forwarded reads and writes after which a file is worth a lease.
const WORTH_TRANSFERS: u8 = 4;

/// The descriptors that [`TransferCounts`] tells apart.
const COUNTED: usize = 32;

/// The state of a cached descriptor that is a private file.
#[derive(Clone, Copy, Debug)]
pub struct PrivateUse {
    pub access: Flags<PrivateAccess>,
    /// The size up to which the file may grow.
    limit: u64,
    /// The end of the latest write, if that is within a page.
    partial_end: Option<u64>,
    /// Home does not know of the latest read.
    pub(super) is_accessed: bool,
}

impl PrivateUse {
    /// Describes a file that a reply has listed.
    pub fn new(file: &PrivateFile) -> Self {
        Self {
            access: file.access,
            limit: file.size.saturating_add(MAX_GROWTH),
            partial_end: None,
            is_accessed: false,
        }
    }

    /// Returns the place of a write to a file with this size and position, if it may be deferred.
    pub(super) fn place(
        &self,
        call: &PlainTransfer,
        size: u64,
        position: u64,
    ) -> Option<WriteHeader> {
        let offset = match self.access.contains(PrivateAccess::Append) {
            true => size,
            false => call.offset.unwrap_or(position),
        };
        let (fd, len) = (call.fd, u32::try_from(call.count).ok()?);
        let write = WriteHeader { fd, len, offset };
        (self.access.contains(PrivateAccess::Write) && len > 0 && write.end() <= self.limit)
            .then_some(write)
    }
}

/// The writes that a guest may still defer until its next reply. Home has reserved their disk space.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteBudget {
    bytes: u64,
    pages: u64,
}

impl WriteBudget {
    pub(super) const FULL: Self = Self {
        bytes: MAX_DEFERRED_BYTES as u64,
        pages: (MAX_DEFERRED_BYTES / PAGE) as u64,
    };

    /// Takes a write to `file` from the budget. Changes nothing if it does not fit.
    pub(super) fn charge(&mut self, file: &mut PrivateUse, write: &WriteHeader) -> Option<()> {
        let (page, end) = (PAGE as u64, write.end());
        let pages = end.div_ceil(page) - write.offset / page;
        let is_continued = file.partial_end == Some(write.offset);
        *self = Self {
            bytes: (self.bytes).checked_sub(u64::from(write.len) + WriteHeader::LEN as u64)?,
            pages: (self.pages).checked_sub(pages.saturating_sub(is_continued.into()))?,
        };
        file.partial_end = (end % page != 0).then_some(end);
        Some(())
    }
}

/// Counts the forwarded reads and writes of each descriptor. A collision only costs time.
#[derive(Clone, Copy, Default)]
pub struct TransferCounts([u8; COUNTED]);

impl TransferCounts {
    fn of(&mut self, fd: u32) -> Option<&mut u8> {
        self.0.get_mut(fd as usize % COUNTED)
    }

    /// Counts a call. Returns `true` at intervals, when home is to try a handover.
    pub fn add(&mut self, fd: u32) -> bool {
        self.of(fd).is_some_and(|count| {
            *count = (*count + 1) % WORTH_TRANSFERS;
            *count == 0
        })
    }

    /// Starts again, for a descriptor that has been closed or put to another use.
    pub fn reset(&mut self, fd: u32) {
        self.of(fd).map(core::mem::take);
    }
}
