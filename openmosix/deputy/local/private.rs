// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of [private files](crate::local::private): their leases and their disk space.

use super::{
    FinishedCall,
    LocalPermit, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    grants::{
        exclusive::ExclusiveHold,
        pins::PermitHandle, //
    },
    lease::LeaseMode,
    local::{
        cached::PlainTransfer,
        reach::CallReach, //
    },
    sys::{
        private_file::{
            self,
            PrivateInfo,
            SpaceReserve, //
        },
        recorder::is_recorded, //
    },
    wire::private::{
        PrivateAccess,
        PrivateFile,
        WriteHeader,
        MAX_DEFERRED_BYTES,
        MAX_PRIVATE_FILES, //
    }, //
};
use core::mem::take;

/// The space for the deferred writes to a file, and for the metadata that they need.
const RESERVE_BYTES: u32 = MAX_DEFERRED_BYTES as u32 + (128 << 10);

/// A file on which the deputy holds an exclusive lease.
struct LeasedFile {
    fd: u32,
    lease: ExclusiveHold,
    reserve: Option<SpaceReserve>,
    /// The use that the current permit allows.
    usage: Option<LeaseMode>,
    /// That permit allows reads.
    is_readable: bool,
    /// See [`PrivateFile::written`].
    written: [u64; 2],
}

impl LeasedFile {
    fn describe(&self) -> Option<PrivateInfo> {
        private_file::describe(self.fd, &self.lease.path)
    }

    fn may_defer(&self) -> bool {
        let may_defer = |info: PrivateInfo| info.may_defer;
        caching::mode() != CacheMode::WriteThrough
            && self.describe().is_some_and(may_defer)
            && private_file::has_space(&self.lease.path)
    }

    /// Notes the bytes that `call` has changed. Returns `None` if they are not known.
    fn note_change(&mut self, call: &FinishedCall<'_>) -> Option<()> {
        if !self.lease.take_changed() {
            return Some(());
        }
        let (write, len) = call
            .transfer
            .filter(|(it, _)| it.is_write && it.fd == self.fd)?;
        let info = self.describe()?;
        let end = match write.offset {
            _ if info.appends => info.size,
            Some(offset) => offset + len,
            None => info.position,
        };
        let (start, [first, last]) = (end.checked_sub(len)?, self.written);
        self.written = match first < last {
            true => [start.min(first), end.max(last)],
            false => [start, end],
        };
        Some(())
    }

    /// Puts the lease to use. Returns `None` if it has been lost.
    fn begin(&mut self) -> Option<PrivateFile> {
        if self.reserve.is_some() && !self.may_defer() {
            self.reserve = None;
        }
        // The lease comes first: it covers what is read after it.
        self.usage = Some(self.lease.begin(LeaseMode::new(self.reserve.is_some()))?);
        let info = self.describe()?;
        self.is_readable = info.is_readable;
        let defers = self.usage == Some(LeaseMode::Write) && info.may_defer && !info.is_frozen;
        Some(PrivateFile {
            fd: self.fd,
            access: PrivateAccess::Read.only_if(info.is_readable)
                | PrivateAccess::Write.only_if(defers)
                | PrivateAccess::Append.only_if(info.appends),
            lease: self.lease.id,
            size: info.size,
            position: info.position,
            written: take(&mut self.written),
        })
    }
}

/// The private files of a process.
#[derive(Default)]
pub(super) struct PrivateFiles {
    slots: [Option<LeasedFile>; MAX_PRIVATE_FILES],
    /// The bytes of deferred writes that the current permit still allows.
    room: usize,
}

impl PrivateFiles {
    fn files(&mut self) -> impl Iterator<Item = &mut LeasedFile> {
        self.slots.iter_mut().flatten()
    }

    fn retain(&mut self, mut keeps: impl FnMut(&mut LeasedFile) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|file| !keeps(file));
        }
    }

    /// Leases the file of `call`, and reserves space if the call writes.
    fn add(&mut self, call: &PlainTransfer, permit: &PermitHandle) -> Option<()> {
        let is_same = |it: &Option<LeasedFile>| it.as_ref().is_some_and(|it| it.fd == call.fd);
        let unused = || self.slots.iter().position(Option::is_none);
        let at = self.slots.iter().position(is_same).or_else(unused)?;
        let slot = self.slots.get_mut(at)?;
        let file = match slot {
            Some(file) => file,
            None => slot.insert(LeasedFile {
                fd: call.fd,
                lease: ExclusiveHold::new(private_file::path(call.fd)?, permit.clone())?,
                reserve: None,
                usage: None,
                is_readable: true,
                written: [0; 2],
            }),
        };
        let is_worth = call.is_write && call.count <= MAX_DEFERRED_BYTES as u64 / 2;
        if is_worth && file.reserve.is_none() && file.may_defer() {
            file.reserve = SpaceReserve::new(&file.lease.path, RESERVE_BYTES);
        }
        Some(())
    }

    /// Returns whether the guest may have deferred writes.
    pub(super) fn expects_writes(&self) -> bool {
        self.room > 0
    }

    /// Takes a write from the current permit. Returns whether the permit allows it.
    pub(super) fn accept(&mut self, write: &WriteHeader) -> bool {
        let is_writable =
            |it: &mut LeasedFile| it.fd == write.fd && it.usage == Some(LeaseMode::Write);
        let room = self.room.checked_sub(WriteHeader::LEN + write.len as usize);
        self.room = room.unwrap_or(0);
        room.is_some() && self.files().any(is_writable)
    }

    /// Frees the space that is reserved for `fd`. Returns whether there was any.
    pub(super) fn release_space(&mut self, fd: u32) -> bool {
        let file = self.files().find(|it| it.fd == fd);
        file.and_then(|it| it.reserve.take()).is_some()
    }

    /// Lets other tasks truncate the files that the guest only writes.
    pub(super) fn stall(&mut self) {
        for file in self.files().filter(|it| !it.is_readable) {
            file.lease.stall();
        }
    }

    /// Ends the use of all leases.
    pub(super) fn end(&mut self) {
        self.room = 0;
        for file in self.files() {
            if file.usage.take().is_some() {
                file.lease.end();
            }
        }
    }

    /// Frees the reserves that must not be kept. Returns whether the permit has to end first.
    pub(super) fn is_outdated(&mut self) -> bool {
        let mut is_outdated = false;
        for file in self
            .files()
            .filter(|it| it.reserve.is_some() && !it.may_defer())
        {
            match file.usage {
                Some(LeaseMode::Write) => is_outdated = true,
                _ => file.reserve = None,
            }
        }
        is_outdated
    }
}

impl LocalPermit {
    /// Gives up the files that a call with `reach` has closed or shared. They must not keep a mount
    /// busy, or a deleted file's space, once that call has returned.
    pub(super) fn drop_closed_files(&self, reach: CallReach) {
        let mut files = self.private.lock();
        files.retain(|it| !reach.includes(it.fd) || it.describe().is_some());
    }

    /// Returns the private files for the reply to `call`. Without a `permit`, the leases stay unused.
    #[inline(never)]
    pub(super) fn list_private_files(
        &self,
        call: &FinishedCall<'_>,
        permit: Option<&PermitHandle>,
    ) -> [Option<PrivateFile>; MAX_PRIVATE_FILES] {
        let (mut files, mut listed) = (self.private.lock(), [None; MAX_PRIVATE_FILES]);
        // A recorder must see each access of its job.
        files.retain(|it| !is_recorded() && it.note_change(call).is_some());
        let Some(permit) = permit else {
            return listed;
        };
        if let Some((transfer, _)) = call.transfer.filter(|_| call.is_frequent && !is_recorded()) {
            files.add(&transfer, permit);
        }
        for (slot, listed) in files.slots.iter_mut().zip(&mut listed) {
            *listed = slot.as_mut().and_then(LeasedFile::begin);
            slot.take_if(|_| listed.is_none());
        }
        if files.files().any(|it| it.usage == Some(LeaseMode::Write)) {
            files.room = MAX_DEFERRED_BYTES;
        }
        listed
    }
}
