// SPDX-License-Identifier: GPL-2.0-only

//! The writes to [private files](crate::local::private).
//!
//! They precede every other part of the [journal](super::journal) on their way home.

use super::LocalCalls;
use crate::{
    local::cached::PlainTransfer,
    sys::{
        descriptors::CachedContent,
        lazy_vec::LazyVec,
        uaccess::User, //
    },
    syscall::Memory,
    wire::{
        call::Reply,
        codec::Field,
        private::{
            PrivateAccess,
            PrivateFile,
            WriteHeader,
            Writes,
            MAX_DEFERRED_BYTES,
            MAX_PRIVATE_FILES, //
        },
    }, //
};
use core::mem::take;
use kernel::{
    alloc::{
        flags::__GFP_NOWARN,
        KVVec, //
    },
    prelude::*, //
};

/// The bytes from which the log is sent at once, so that home writes while the guest computes.
const SEND_BYTES: usize = 120 << 10;

/// The writes of one thread that home does not have.
#[derive(Default)]
pub(super) struct WriteLog {
    records: LazyVec<u8>,
    /// The start and the header of the last record.
    last: Option<(usize, WriteHeader)>,
}

impl WriteLog {
    fn reserve(&mut self, len: usize) -> Option<()> {
        let flags = GFP_KERNEL | __GFP_NOWARN;
        self.records.reserve(WriteHeader::LEN + len, flags).ok()
    }

    /// Adds a write for which there is room. One that continues the last record extends it.
    fn push(&mut self, write: WriteHeader, data: &[u8]) -> Result {
        let continues =
            |(_, last): &(_, WriteHeader)| (last.fd, last.end()) == (write.fd, write.offset);
        let (at, header) = match self.last.filter(continues) {
            Some((at, last)) => (
                at,
                WriteHeader {
                    len: last.len + write.len,
                    ..last
                },
            ),
            None => {
                let at = self.records.len();
                self.records.resize(at + WriteHeader::LEN, 0, GFP_KERNEL)?;
                (at, write)
            }
        };
        header.put(&mut self.records.get_mut(at..).ok_or(EINVAL)?)?;
        self.last = Some((at, header));
        Ok(self.records.extend_from_slice(data, GFP_KERNEL)?)
    }
}

impl LocalCalls {
    fn private_content(&self, lease: u64) -> CachedContent {
        let (home, part) = (self.home(), 0);
        CachedContent { home, lease, part }
    }

    /// Returns the data of a write, after it has made room for that in the log.
    fn fetch_data(&self, call: &PlainTransfer) -> Option<KVVec<u8>> {
        let len = Some(call.count as usize).filter(|len| *len <= MAX_DEFERRED_BYTES)?;
        // Without the lock, because a page fault sends the log.
        let mut data = KVVec::zeroed(len, GFP_KERNEL | __GFP_NOWARN).ok()?;
        User.read(call.buffer, &mut data).ok()?;
        self.writes.lock().reserve(len).map(|()| data)
    }

    /// Defers a write to a private file. Returns `None` if the call is to be forwarded.
    #[inline(never)]
    pub(super) fn defer_write(&self, call: &PlainTransfer) -> Result<Option<i64>> {
        let private = self.descriptor(call.fd).and_then(|it| it.private);
        let may_defer = private.is_some_and(|it| it.access.contains(PrivateAccess::Write));
        let Some(data) = may_defer.then(|| self.fetch_data(call)).flatten() else {
            return Ok(None);
        };
        let Some((write, before)) = self.with_table(|table| table.add_write(call)) else {
            return Ok(None);
        };
        if before.is_readable() {
            (self.private_content(before.file.leases[0])).update(write.offset, &data, before.size);
        }
        let mut log = self.writes.lock();
        log.push(write, &data)?;
        let is_due = log.records.len() >= SEND_BYTES;
        drop(log);
        if is_due {
            self.send_writes()?;
        }
        self.schedule_flush();
        Ok(Some(call.count as i64))
    }

    /// Sends the deferred writes, if there are any. Home expects them before any request that
    /// blocks the guest.
    pub(in crate::guest) fn send_writes(&self) -> Result {
        let WriteLog { records, .. } = take(&mut *self.writes.lock());
        if records.is_empty() {
            return Ok(());
        }
        (self.rpc.stream()).send_with(0, &Writes { records: &[] }, &records)
    }

    /// Returns the private files in `reply`, and drops the pages that home has written to.
    pub(super) fn take_private_files(
        &self,
        reply: &Reply<'_>,
    ) -> Result<[Option<PrivateFile>; MAX_PRIVATE_FILES]> {
        let mut files = [None; MAX_PRIVATE_FILES];
        for (slot, file) in files.iter_mut().zip(reply.private.try_iter()) {
            let file = slot.insert(file?);
            self.private_content(file.lease).forget(file.written);
        }
        Ok(files)
    }
}
