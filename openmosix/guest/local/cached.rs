// SPDX-License-Identifier: GPL-2.0-only

//! The calls on [cached descriptors](crate::local::cached).
//!
//! Attributes and contents are valid under the same rules as the answers of the name cache. The
//! contents are in this node's page cache, keyed by their lease, so all guests of a home node share
//! them. A call that cannot be completed here is forwarded, and its reply hands the descriptor over
//! again.

use super::{
    names::{
        self,
        report_difference,
        with_cache, //
    },
    outgoing::{
        CallPurpose,
        OutgoingCall, //
    },
    LocalCalls, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    local::cached::{
        CachedDescriptor,
        DescriptorCall, //
    },
    names::{
        cache::CachedAnswer,
        lookup::LookupKind, //
    },
    sys::{
        cpu,
        descriptors::CachedContent,
        machine::now_ms,
        mm::PAGE,
        uaccess::User, //
    },
    syscall::{
        self,
        nr,
        request::{
            COUNT_LEN,
            LEN_LEN, //
        },
        Args,
        CallOp,
        Memory,
        TransferStart,
        UserMemory, //
    },
    wire::{
        call::{
            Handover,
            HandoverFlag,
            Reply,
            ReplyFlag, //
        },
        codec::Reader,
        journal::Deferred, //
    }, //
};
use core::ops::Range;
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// The buffer of a read that only fills the cache. No program can map this address.
const NO_BUFFER: u64 = 1 << 62;

/// The header of a cached part of a directory: the next position, and the length.
const LISTING_HEADER: usize = 2 * size_of::<u64>();

/// Returns the output of a successful call that has one buffer.
fn output<'a>(reply: &Reply<'a>) -> Option<&'a [u8]> {
    let is_valid = reply.flags.contains(ReplyFlag::Answered) && reply.result >= 0;
    reply.data.get(COUNT_LEN + LEN_LEN..).filter(|_| is_valid)
}

/// The answer that this node has for a call.
struct LocalAnswer<'a> {
    result: i64,
    /// The output, and its user address.
    data: &'a [u8],
    buffer: u64,
    /// The file position after the call, if the call moves it.
    position: Option<u64>,
}

impl<'a> LocalAnswer<'a> {
    /// Returns an answer without output.
    fn plain(result: i64, position: Option<u64>) -> Self {
        Self {
            result,
            data: &[],
            buffer: 0,
            position,
        }
    }

    /// Returns the answer of a call that returns the length of its output.
    fn with_data(data: &'a [u8], buffer: u64, position: Option<u64>) -> Self {
        Self {
            data,
            buffer,
            ..Self::plain(data.len() as i64, position)
        }
    }
}

/// The bytes of a regular file that a read returns, and their destination.
struct CachedRead {
    range: Range<u64>,
    buffer: u64,
    /// The call moves the file position.
    advances: bool,
}

/// The use of the reply to a [`CacheMiss`].
enum MissAction {
    /// The call reads these whole pages. Cache them, and answer the program's read from them.
    Fetch(Range<u64>, CachedRead),
    /// Cache the listing as this part of the directory.
    Store(u64),
    /// Compare the reply with the answer that this node would have given.
    Verify {
        result: i64,
        data: KVVec<u8>,
        position: u64,
    },
}

/// A call on a cached descriptor that needs a round trip.
pub(super) struct CacheMiss {
    fd: u32,
    /// The descriptor before the round trip.
    before: CachedDescriptor,
    action: MissAction,
}

impl CacheMiss {
    /// Returns the call to forward for the program's call `nr`.
    pub(super) fn into_call<'a>(
        self,
        nr: u32,
        args: &Args,
        buffer: &'a mut KVVec<u8>,
    ) -> OutgoingCall<'a> {
        let call = match &self.action {
            MissAction::Fetch(pages, _) => {
                let len = pages.end - pages.start;
                let args = [self.fd.into(), NO_BUFFER, len, pages.start, 0, 0];
                OutgoingCall::without_memory(nr!(pread64), &args, buffer)
            }
            _ => OutgoingCall::new(nr, args, buffer),
        };
        call.for_purpose(CallPurpose::Miss(self))
    }
}

/// The result of [`LocalCalls::try_cached`].
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost each call an allocation"
)]
pub(super) enum CachedAttempt {
    Done(i64),
    Miss(CacheMiss),
    /// The cache is of no use for the call.
    Unsuitable,
}

/// A cached descriptor and its number.
struct OpenDescriptor {
    fd: u32,
    descriptor: CachedDescriptor,
}

impl OpenDescriptor {
    fn miss(&self, action: MissAction) -> CachedAttempt {
        CachedAttempt::Miss(CacheMiss {
            fd: self.fd,
            before: self.descriptor,
            action,
        })
    }
}

impl LocalCalls {
    pub(super) fn descriptor(&self, fd: u32) -> Option<CachedDescriptor> {
        let view = self.view().filter(|_| caching::mode() != CacheMode::Off)?;
        self.with_table(|table| table.cached(fd, &view))
    }

    /// Returns whether this node knows of no change of the file.
    fn is_leased(&self, descriptor: &CachedDescriptor) -> bool {
        with_cache(|cache| Some(cache.has_leases(&descriptor.view, &descriptor.file))) == Some(true)
    }

    fn is_current(&self, descriptor: &CachedDescriptor) -> bool {
        // Home pauses the guest before a private file changes.
        if descriptor.private.is_some() {
            return true;
        }
        let (home, view, now_ms) = (self.home(), &descriptor.view, now_ms());
        let is_valid = with_cache(|cache| {
            Some(cache.is_fresh(home, view, now_ms) && cache.has_leases(view, &descriptor.file))
        });
        is_valid == Some(true) && now_ms < descriptor.expires_ms
    }

    /// Returns descriptor `fd` if it is cached, and its attributes and contents may be used.
    pub(super) fn current_descriptor(&self, fd: u32) -> Option<CachedDescriptor> {
        self.descriptor(fd).filter(|it| self.is_current(it))
    }

    /// Returns the descriptor that `reply` has handed over, if its file is unchanged since the miss.
    fn unchanged(&self, miss: &CacheMiss, reply: &Reply<'_>) -> Option<CachedDescriptor> {
        let (before, now) = (&miss.before, self.descriptor(miss.fd)?);
        let is_leased = || {
            reply.file.is_some()
                && now.view.continues(&before.view)
                && self.is_leased(before)
                && !reply.flags.contains(ReplyFlag::DescriptorsLost)
        };
        let is_same = (now.file.leases, now.size) == (before.file.leases, before.size);
        (is_same && (before.private.is_some() || is_leased())).then_some(now)
    }

    /// Completes an `open()` with `flags` from its cached answer. Returns the new descriptor.
    pub(super) fn open(&self, answer: &CachedAnswer, flags: u32) -> Result<Option<u32>> {
        let (Some(file), Some(view)) = (answer.opened(), self.view()) else {
            return Ok(None);
        };
        let fd = self.with_table(|table| table.open(file, view, answer.expires_ms));
        if let Some(fd) = fd {
            let (lease, pin) = (file.leases[0], file.pin);
            self.record(Deferred::Open {
                fd,
                flags,
                lease,
                pin,
            })?;
        }
        Ok(fd)
    }

    /// Handles a call whose first argument is a cached descriptor.
    #[inline(never)]
    pub(super) fn try_cached(&self, nr: u32, args: &Args) -> Result<CachedAttempt> {
        let is_empty = |path| User.string_len(path, 1) == Ok(0);
        let Some((fd, call)) = DescriptorCall::parse(nr, args, is_empty) else {
            return Ok(CachedAttempt::Unsuitable);
        };
        let Some(descriptor) = self.descriptor(fd) else {
            return Ok(CachedAttempt::Unsuitable);
        };
        if !descriptor.serves(call) || call.uses_inode() && !self.is_current(&descriptor) {
            return Ok(CachedAttempt::Unsuitable);
        }
        let open = &OpenDescriptor { fd, descriptor };
        match call {
            DescriptorCall::Close => {
                self.change_table(|table| table.close(fd));
                self.record(Deferred::Close { fd })?;
                Ok(CachedAttempt::Done(0))
            }
            DescriptorCall::TerminalQuery => {
                self.answer(open, LocalAnswer::plain(ENOTTY.to_errno().into(), None))
            }
            DescriptorCall::Seek { offset, whence } => match descriptor.seek_target(offset, whence)
            {
                Some(to) => self.answer(open, LocalAnswer::plain(to as i64, Some(to))),
                None => Ok(CachedAttempt::Unsuitable),
            },
            DescriptorCall::Stat { buffer } => {
                let stat = LocalAnswer::with_data(&descriptor.file.stat, buffer, None);
                self.answer(open, LocalAnswer { result: 0, ..stat })
            }
            DescriptorCall::Read {
                buffer,
                count,
                offset,
            } => match descriptor.read_range(count, offset) {
                Some(range) => self.read(open, range, buffer, offset.is_none()),
                None => Ok(CachedAttempt::Unsuitable),
            },
            DescriptorCall::List { buffer, count } => self.list(open, buffer, count),
        }
    }

    /// Completes a call with `answer`. In the verify mode, has it forwarded and compared instead.
    fn answer(&self, open: &OpenDescriptor, answer: LocalAnswer<'_>) -> Result<CachedAttempt> {
        let position = answer.position.unwrap_or(open.descriptor.position);
        if caching::mode() == CacheMode::Verify {
            let (result, mut data) = (answer.result, KVVec::new());
            return Ok(match data.extend_from_slice(answer.data, GFP_KERNEL) {
                Ok(()) => open.miss(MissAction::Verify {
                    result,
                    data,
                    position,
                }),
                Err(_) => CachedAttempt::Unsuitable,
            });
        }
        // The native call decides what a bad buffer means.
        if !answer.data.is_empty() && User.write(answer.buffer, answer.data).is_err() {
            return Ok(CachedAttempt::Unsuitable);
        }
        names::count_hit();
        if position != open.descriptor.position {
            self.set_position(open.fd, position)?;
        }
        Ok(CachedAttempt::Done(answer.result))
    }

    fn set_position(&self, fd: u32, position: u64) -> Result {
        if self.with_table(|table| Some(table.set_position(fd, position))) != Some(true) {
            return self.record(Deferred::Seek { fd, position });
        }
        self.schedule_flush();
        Ok(())
    }

    fn content(&self, file: &Handover, part: u64) -> CachedContent {
        let (home, lease) = (self.home(), file.leases[0]);
        let part = match file.has(HandoverFlag::Threaded) {
            true => self.guest.content_part,
            false => part,
        };
        CachedContent { home, lease, part }
    }

    /// Reads `range` of a regular file, or has the pages around it fetched.
    fn read(
        &self,
        open: &OpenDescriptor,
        range: Range<u64>,
        buffer: u64,
        advances: bool,
    ) -> Result<CachedAttempt> {
        let (descriptor, len) = (&open.descriptor, (range.end - range.start) as usize);
        let Some(data) = self.content(&descriptor.file, 0).read(range.start, len) else {
            if !User.writable(buffer, len) {
                return Ok(CachedAttempt::Unsuitable);
            }
            let pages = descriptor.fetch_range(&range);
            let read = CachedRead {
                range,
                buffer,
                advances,
            };
            return Ok(open.miss(MissAction::Fetch(pages, read)));
        };
        let position = advances.then_some(range.end);
        let attempt = self.answer(open, LocalAnswer::with_data(&data, buffer, position))?;
        if matches!(attempt, CachedAttempt::Done(_)) {
            self.change_table(|table| table.count_read(open.fd, &range, None));
        }
        Ok(attempt)
    }

    /// Reads a directory. The cache has the native answers, by position and size of the buffer.
    fn list(&self, open: &OpenDescriptor, buffer: u64, count: u64) -> Result<CachedAttempt> {
        let descriptor = &open.descriptor;
        let words = [descriptor.file.leases[1], descriptor.position, count];
        let part = with_cache(|cache| Some(cache.key_of(&words))).ok_or(ENODEV)?;
        let content = self.content(&descriptor.file, part);
        let cached = content.read(0, LISTING_HEADER).and_then(|header| {
            let [position, len] = Reader::new(&header).get().ok()?;
            Some((position, content.read(LISTING_HEADER as u64, len as usize)?))
        });
        match cached {
            Some((to, data)) => self.answer(open, LocalAnswer::with_data(&data, buffer, Some(to))),
            None => Ok(open.miss(MissAction::Store(part))),
        }
    }

    /// Uses the reply to call `nr`, which a miss has caused. See [`Self::complete`].
    pub(super) fn complete_miss(
        &self,
        nr: u32,
        miss: &CacheMiss,
        reply: &Reply<'_>,
    ) -> Result<Option<i64>> {
        let unchanged = || self.unchanged(miss, reply).zip(output(reply));
        match &miss.action {
            // The length of the read follows from the old size, so the file must be unchanged.
            MissAction::Fetch(pages, read) => {
                return match unchanged() {
                    Some((now, data)) => self.store_pages(miss.fd, &now, pages.start, data, read),
                    None => Ok(cpu::is_restart(reply.result).then_some(reply.result)),
                }
            }
            MissAction::Store(part) => {
                if let Some((now, data)) = unchanged() {
                    self.store_listing(&now.file, *part, data);
                }
            }
            MissAction::Verify {
                result,
                data,
                position,
            } => self.verify(nr, miss, (*result, data), *position, reply),
        }
        Ok(Some(reply.result))
    }

    /// Caches `data`, which starts at `start` in the file, and answers `read` from it.
    fn store_pages(
        &self,
        fd: u32,
        descriptor: &CachedDescriptor,
        start: u64,
        data: &[u8],
        read: &CachedRead,
    ) -> Result<Option<i64>> {
        let is_end = start + data.len() as u64 == descriptor.size;
        let whole = data.len() - if is_end { 0 } else { data.len() % PAGE };
        self.content(&descriptor.file, 0)
            .write(start, data.get(..whole).unwrap_or_default());
        let (from, to) = (read.range.start - start, read.range.end - start);
        let wanted = data.get(from as usize..to as usize);
        if wanted.is_none_or(|it| User.write(read.buffer, it).is_err()) {
            return Ok(None);
        }
        self.change_table(|table| table.count_read(fd, &read.range, Some(data.len() as u64)));
        if read.advances {
            self.set_position(fd, read.range.end)?;
        }
        Ok(Some((to - from) as i64))
    }

    /// Caches the `content` that has accompanied the opening of `file`, unless that has changed.
    pub(super) fn store_content(&self, file: &Handover, content: &[u8]) {
        let is_leased = |view| with_cache(|cache| Some(cache.has_leases(&view, file)));
        if content.len() as u64 == file.size() && self.view().and_then(is_leased) == Some(true) {
            self.content(file, 0).write(0, content);
        }
    }

    fn store_listing(&self, file: &Handover, part: u64, data: &[u8]) {
        let (position, len) = (file.position.to_le_bytes(), data.len().to_le_bytes());
        let mut bytes = KVVec::new();
        let mut pieces = [&position[..], &len[..], data].into_iter();
        if pieces.all(|piece| bytes.extend_from_slice(piece, GFP_KERNEL).is_ok()) {
            self.content(file, part).write(0, &bytes);
        }
    }

    /// Compares the native reply with the local result, output and position, unless the file has
    /// changed meanwhile.
    fn verify(
        &self,
        nr: u32,
        miss: &CacheMiss,
        (result, local): (i64, &[u8]),
        position: u64,
        reply: &Reply<'_>,
    ) {
        let (operation, before) = (syscall::operation(nr), &miss.before);
        let is_threaded = before.file.has(HandoverFlag::Threaded);
        let is_unchanged = match operation {
            // Another thread may have moved the position, or replaced the descriptor.
            CallOp::Transfer(it) if is_threaded && it.start != TransferStart::Offset => false,
            _ if is_threaded || before.private.is_some() => self.unchanged(miss, reply).is_some(),
            _ => self.view().is_some_and(|it| it.continues(&before.view)) && self.is_leased(before),
        };
        let is_transient = cpu::is_restart(reply.result)
            || [ENOMEM, EFAULT, EIO]
                .iter()
                .any(|it| reply.result == it.to_errno().into());
        // A signal may cut a listing short, and home then does not hand the file over.
        let is_cut = operation == CallOp::List && reply.file.is_none();
        if !is_unchanged || is_transient || is_cut {
            return;
        }
        let kind = match operation {
            CallOp::Stat | CallOp::Lookup(_) => LookupKind::STAT,
            _ => LookupKind::Target,
        };
        let native = output(reply).filter(|_| !local.is_empty());
        let is_same = reply.result == result
            && native.is_none_or(|native| kind.is_same_output(native, local))
            && (is_threaded || reply.file.is_none_or(|file| file.position == position));
        report_difference(is_same, nr, b"", (result, local), reply);
    }
}
