// SPDX-License-Identifier: GPL-2.0-only

//! The calls on [local descriptors](crate::names::descriptors).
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
    thread::GuestThread, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    names::{
        cache::CachedAnswer,
        descriptors::{
            DescriptorCall,
            LocalDescriptor, //
        },
        lookup::LookupKind, //
    },
    sys::{
        cpu::{
            self,
            Regs, //
        },
        descriptors::CachedContent,
        machine::now_ms,
        mm::PAGE,
        uaccess::User, //
    },
    syscall::{
        request::{
            COUNT_LEN,
            LEN_LEN, //
        },
        Args,
        BadAddress,
        Memory,
        UserMemory, //
    },
    wire::{
        call::{
            Handover,
            Reply, //
        },
        codec::Reader,
        journal::Deferred, //
    }, //
};
use core::ops::Range;
use kernel::{
    bindings,
    prelude::*, //
};

/// The buffer of a read that only fills the cache. No program can map this address.
const NO_BUFFER: u64 = 1 << 62;

/// The header of a cached part of a directory: the next position, and the length.
const LISTING_HEADER: usize = 2 * size_of::<u64>();

/// The memory of a call whose output is taken from the reply.
struct NoMemory;

impl Memory for NoMemory {
    fn read(&self, _: u64, _: &mut [u8]) -> Result<(), BadAddress> {
        Err(BadAddress)
    }

    fn write(&mut self, _: u64, _: &[u8]) -> Result<(), BadAddress> {
        Ok(())
    }
}

impl UserMemory for NoMemory {
    fn writable(&self, _: u64, _: usize) -> bool {
        true
    }

    fn string_len(&self, _: u64, _: usize) -> Result<usize, BadAddress> {
        Err(BadAddress)
    }
}

/// Returns the output of a successful call that has one buffer.
fn output<'a>(reply: &Reply<'a>) -> Option<&'a [u8]> {
    let is_valid = reply.flags & Reply::ANSWERED != 0 && reply.result >= 0;
    reply.data.get(COUNT_LEN + LEN_LEN..).filter(|_| is_valid)
}

/// A call and its descriptor.
struct LocalCall<'a> {
    nr: u32,
    args: &'a Args,
    fd: u32,
    descriptor: LocalDescriptor,
}

/// The answer that this node has for a call.
struct LocalAnswer<'a> {
    result: i64,
    /// The output, and its user address.
    data: &'a [u8],
    buffer: u64,
    /// The file position after the call.
    position: u64,
}

impl GuestThread {
    fn descriptor(&self, fd: u32) -> Option<LocalDescriptor> {
        let view = self.view().filter(|_| caching::mode() != CacheMode::Off)?;
        self.with_descriptors(|table| table.get(fd, &view))
    }

    /// Returns whether this node knows of no change of the file.
    fn is_leased(&self, descriptor: &LocalDescriptor) -> bool {
        with_cache(|cache| Some(cache.has_leases(&descriptor.view, &descriptor.file))) == Some(true)
    }

    fn is_current(&self, descriptor: &LocalDescriptor) -> bool {
        let (home, view, now_ms) = (self.guest.origin.node, &descriptor.view, now_ms());
        let is_valid = with_cache(|cache| {
            Some(cache.is_fresh(home, view, now_ms) && cache.has_leases(view, &descriptor.file))
        });
        is_valid == Some(true) && now_ms < descriptor.expires_ms
    }

    /// Returns descriptor `fd` if it is local, and its attributes and contents may be used.
    pub(super) fn current_descriptor(&self, fd: u32) -> Option<LocalDescriptor> {
        self.descriptor(fd).filter(|it| self.is_current(it))
    }

    /// Returns the file that `reply` has handed over, if it is unchanged since `before`.
    fn unchanged_file(&self, before: &LocalDescriptor, reply: &Reply<'_>) -> Option<Handover> {
        let is_same = |file: &Handover| file.leases == before.file.leases;
        let is_same_view = self.view().is_some_and(|view| view.continues(&before.view));
        reply
            .file
            .iter()
            .find(is_same)
            .filter(|_| is_same_view && self.is_leased(before))
    }

    /// Completes an `open()` with `flags` from its cached answer. Returns the new descriptor.
    pub(super) fn open_locally(&self, answer: &CachedAnswer, flags: u32) -> Result<Option<u32>> {
        let (Some(file), Some(view)) = (answer.opened(), self.view()) else {
            return Ok(None);
        };
        let fd = self.with_descriptors(|table| table.open(file, view, answer.expires_ms));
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

    /// Handles a call on a local descriptor. Returns `None` if the call is to be forwarded, possibly
    /// after a round trip that has not helped.
    #[inline(never)]
    pub(super) fn descriptor_call(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<Option<i64>> {
        let is_empty = |path| User.string_len(path, 1) == Ok(0);
        let Some((fd, kind)) = DescriptorCall::parse(nr, args, is_empty) else {
            return Ok(None);
        };
        let Some(descriptor) = self.descriptor(fd) else {
            return Ok(None);
        };
        let call = LocalCall {
            nr,
            args,
            fd,
            descriptor,
        };
        let plain = LocalAnswer {
            result: 0,
            data: &[],
            buffer: 0,
            position: descriptor.position,
        };
        match kind {
            DescriptorCall::Close => {
                self.change_descriptors(|table| table.close(fd));
                self.record(Deferred::Close { fd }).map(|()| Some(0))
            }
            DescriptorCall::TerminalQuery => self.answer(
                &call,
                LocalAnswer {
                    result: ENOTTY.to_errno().into(),
                    ..plain
                },
                regs,
            ),
            DescriptorCall::Seek {
                whence: bindings::SEEK_END,
                ..
            } if !self.is_current(&descriptor) => Ok(None),
            DescriptorCall::Seek { offset, whence } => match descriptor.seek_target(offset, whence)
            {
                Some(position) => self.answer(
                    &call,
                    LocalAnswer {
                        result: position as i64,
                        position,
                        ..plain
                    },
                    regs,
                ),
                None => Ok(None),
            },
            _ if !self.is_current(&descriptor) => Ok(None),
            DescriptorCall::Stat { buffer } => self.answer(
                &call,
                LocalAnswer {
                    data: &descriptor.file.stat,
                    buffer,
                    ..plain
                },
                regs,
            ),
            DescriptorCall::Read {
                buffer,
                count,
                offset,
            } => match descriptor.read_range(count, offset) {
                Some(range) => self.read(&call, buffer, range, offset.is_none(), regs),
                None => Ok(None),
            },
            DescriptorCall::List { buffer, count } => self.list(&call, buffer, count, regs),
        }
    }

    /// Completes a call with `answer`. In the verify mode, forwards it and compares instead.
    fn answer(
        &self,
        call: &LocalCall<'_>,
        answer: LocalAnswer<'_>,
        regs: &mut Regs<'_>,
    ) -> Result<Option<i64>> {
        if caching::mode() == CacheMode::Verify {
            return self.verify(call, &answer, regs).map(Some);
        }
        // The native call decides what a bad buffer means.
        if !answer.data.is_empty() && User.write(answer.buffer, answer.data).is_err() {
            return Ok(None);
        }
        names::count_hit();
        if answer.position != call.descriptor.position {
            self.set_position(call.fd, answer.position)?;
        }
        Ok(Some(answer.result))
    }

    fn set_position(&self, fd: u32, position: u64) -> Result {
        if self.with_descriptors(|table| Some(table.seek(fd, position))) != Some(true) {
            return self.record(Deferred::Seek { fd, position });
        }
        self.schedule_journal();
        Ok(())
    }

    fn verify(
        &self,
        call: &LocalCall<'_>,
        answer: &LocalAnswer<'_>,
        regs: &mut Regs<'_>,
    ) -> Result<i64> {
        let compare = |reply: &Reply<'_>, _| {
            let before = &call.descriptor;
            let is_same_view = self.view().is_some_and(|view| view.continues(&before.view));
            let is_transient = cpu::is_restart(reply.result)
                || [ENOMEM, EFAULT, EIO]
                    .iter()
                    .any(|it| reply.result == it.to_errno().into());
            // A signal may cut a listing short, and home then does not hand the file over.
            let is_cut = call.nr == bindings::__NR_getdents64 && reply.file.is_empty();
            if is_same_view && self.is_leased(before) && !is_transient && !is_cut {
                let kind = match call.nr {
                    bindings::__NR_fstat | bindings::__NR_newfstatat => LookupKind::STAT,
                    _ => LookupKind::Target,
                };
                let data = output(reply).filter(|_| !answer.data.is_empty());
                let position = reply.file.iter().next().map(|file| file.position);
                let is_same = reply.result == answer.result
                    && data.is_none_or(|data| kind.is_same_output(data, answer.data))
                    && position.is_none_or(|position| position == answer.position);
                report_difference(is_same, call.nr, b"", (answer.result, answer.data), reply);
            }
            reply.result
        };
        Ok(self.forward_with(call.nr, call.args, regs, compare)?.0)
    }

    fn content(&self, file: &Handover, part: u64) -> CachedContent {
        let (home, lease) = (self.guest.origin.node, file.leases[0]);
        CachedContent { home, lease, part }
    }

    /// Reads `range` of a regular file.
    fn read(
        &self,
        call: &LocalCall<'_>,
        buffer: u64,
        range: Range<u64>,
        advances: bool,
        regs: &mut Regs<'_>,
    ) -> Result<Option<i64>> {
        let (descriptor, len) = (&call.descriptor, (range.end - range.start) as usize);
        let Some(data) = self.content(&descriptor.file, 0).read(range.start, len) else {
            return self.fetch(call, buffer, range, advances, regs);
        };
        let position = if advances {
            range.end
        } else {
            descriptor.position
        };
        let answer = LocalAnswer {
            result: len as i64,
            data: &data,
            buffer,
            position,
        };
        let result = self.answer(call, answer, regs)?;
        if result.is_some() && caching::mode() != CacheMode::Verify {
            self.change_descriptors(|table| table.count_read(call.fd, &range, None));
        }
        Ok(result)
    }

    /// Reads the pages around `range` at home, caches them, and answers the call from the reply.
    fn fetch(
        &self,
        call: &LocalCall<'_>,
        buffer: u64,
        range: Range<u64>,
        advances: bool,
        regs: &mut Regs<'_>,
    ) -> Result<Option<i64>> {
        let (descriptor, len) = (&call.descriptor, (range.end - range.start) as usize);
        if !User.writable(buffer, len) {
            return Ok(None);
        }
        let pages = descriptor.fetch_range(&range);
        let args = [
            call.fd.into(),
            NO_BUFFER,
            pages.end - pages.start,
            pages.start,
            0,
            0,
        ];
        let mut answered = None;
        let finish = |reply: &Reply<'_>, _| {
            // The length of the read follows from the old size, so the file must be unchanged.
            let Some((file, data)) = self.unchanged_file(descriptor, reply).zip(output(reply))
            else {
                return reply.result;
            };
            let is_end = pages.start + data.len() as u64 == file.size();
            let whole = if is_end {
                data.len()
            } else {
                data.len() - data.len() % PAGE
            };
            self.content(&file, 0)
                .write(pages.start, data.get(..whole).unwrap_or_default());
            let skipped = (range.start - pages.start) as usize;
            if data
                .get(skipped..skipped + len)
                .is_some_and(|it| User.write(buffer, it).is_ok())
            {
                let fetched = Some(data.len() as u64);
                self.change_descriptors(|table| table.count_read(call.fd, &range, fetched));
                // Before signals are handled, which may end the journal.
                let moved = if advances {
                    self.set_position(call.fd, range.end)
                } else {
                    Ok(())
                };
                answered = Some(moved.map(|()| len as i64));
            }
            reply.result
        };
        let (result, _) = self.forward_from(
            &mut NoMemory,
            None,
            bindings::__NR_pread64,
            &args,
            regs,
            finish,
        )?;
        Ok(answered
            .transpose()?
            .or(cpu::is_restart(result).then_some(result)))
    }

    /// Reads a directory. The cache has the native answers, by position and size of the buffer.
    fn list(
        &self,
        call: &LocalCall<'_>,
        buffer: u64,
        count: u64,
        regs: &mut Regs<'_>,
    ) -> Result<Option<i64>> {
        let descriptor = &call.descriptor;
        let words = [descriptor.file.leases[1], descriptor.position, count];
        let part = with_cache(|cache| Some(cache.key_of(&words))).ok_or(ENODEV)?;
        let content = self.content(&descriptor.file, part);
        let cached = content.read(0, LISTING_HEADER).and_then(|header| {
            let [position, len] = Reader::new(&header).get().ok()?;
            Some((position, content.read(LISTING_HEADER as u64, len as usize)?))
        });
        if let Some((position, data)) = cached {
            let answer = LocalAnswer {
                result: data.len() as i64,
                data: &data,
                buffer,
                position,
            };
            return self.answer(call, answer, regs);
        }
        let store = |reply: &Reply<'_>, _| {
            if let Some((file, data)) = self.unchanged_file(descriptor, reply).zip(output(reply)) {
                let (position, len) = (file.position.to_le_bytes(), data.len().to_le_bytes());
                let mut bytes = KVVec::new();
                let mut parts = [&position[..], &len[..], data].into_iter();
                if parts.all(|part| bytes.extend_from_slice(part, GFP_KERNEL).is_ok()) {
                    content.write(0, &bytes);
                }
            }
            reply.result
        };
        Ok(Some(self.forward_with(call.nr, call.args, regs, store)?.0))
    }
}
