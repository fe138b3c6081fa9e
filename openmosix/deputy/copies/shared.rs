// SPDX-License-Identifier: GPL-2.0-only

//! Copies of pages for a process whose other threads continue to run.
//!
//! Three rules keep a call from disturbing these threads:
//!
//! * Readahead stays within the call's buffers. Another thread may unmap or move any other page.
//! * Only changed bytes are stored, even in a page that the guest did not have.
//! * Another call may flush a page during direct I/O. Such a page is compared again at each flush,
//!   until the I/O has released it.

use super::{
    super::Deputy,
    outbox::ChangeOutbox,
    Page, //
};
use crate::{
    limits::PEER_TIMEOUT_MS,
    link::Deadline,
    retry,
    sys::{
        mm::{
            AddressSpace,
            PAGE, //
        },
        pages::TakenPage,
        uaccess::User, //
    },
    syscall::{
        marshal,
        Args, //
    },
    wire::pages::PokeKind, //
};
use core::{
    mem::take,
    ops::Range, //
};
use kernel::prelude::*;

/// The size from which a buffer gets readahead.
const MIN_BUFFER: u64 = 4 * PAGE as u64;

/// A flushed page that I/O may still change.
struct HeldCopy {
    addr: u64,
    page: TakenPage,
    /// Its content at the latest flush.
    content: KBox<Page>,
    is_of_file: bool,
}

/// The calls that use copies while other threads run.
#[derive(Default)]
pub(super) struct SharedCalls {
    /// The process had other threads or a family at its latest call.
    pub(super) is_shared: bool,
    /// The number of such calls in progress.
    pub(super) count: usize,
    /// Their large buffers, each with the address of its deputy.
    buffers: KVec<(usize, Range<u64>)>,
    held: KVec<HeldCopy>,
}

impl SharedCalls {
    /// Returns the number of pages that may be fetched at `addr`.
    pub(super) fn readahead_at(&self, addr: u64) -> usize {
        let mut buffers = self.buffers.iter().map(|(_, buffer)| buffer);
        let buffer = buffers.find(|buffer| buffer.contains(&addr));
        buffer.map_or(1, |it| (it.end - addr).div_ceil(PAGE as u64) as usize)
    }

    pub(super) fn has_held_pages(&self) -> bool {
        !self.held.is_empty()
    }
}

impl Deputy {
    /// Runs `access`, which may touch the program's memory, with copies that are up to date.
    pub(in crate::deputy) fn with_copies<T>(&self, access: impl FnOnce() -> T) -> Result<T> {
        if !self.pages.copies.lock().calls.is_shared {
            return Ok(access());
        }
        // The count covers both flushes, so that a concurrent one holds what this call has pinned.
        self.pages.copies.lock().calls.count += 1;
        let result = self.between_flushes(access);
        self.pages.copies.lock().calls.count -= 1;
        result
    }

    fn between_flushes<T>(&self, access: impl FnOnce() -> T) -> Result<T> {
        self.flush_copies()?;
        self.state.lock().uses_copies = true;
        let result = access();
        self.state.lock().uses_copies = false;
        (self.pages.copies.lock().calls.buffers).retain(|it| it.0 != self.address());
        // After `execve()`, the guest's memory is gone unless it belongs to the parent.
        let is_current = AddressSpace::current().is_ok_and(|mm| mm.id() == self.mm().id());
        if is_current || self.is_vfork_child() {
            self.flush_copies()?;
        }
        Ok(result)
    }

    /// Records that the current call touches the program's memory, so that its end flushes the
    /// copies. Returns whether that is news, as for an access through `/proc/self/mem`.
    pub(super) fn note_copy_use(&self) -> bool {
        !core::mem::replace(&mut self.state.lock().uses_copies, true)
    }

    /// Enables readahead in the buffers of a call, until the end of [`Self::with_copies`].
    pub(in crate::deputy) fn announce_buffers(&self, nr: u32, args: &Args) {
        if !self.pages.copies.lock().calls.is_shared {
            return;
        }
        // A buffer that is missing here is only fetched more slowly.
        let _ = marshal::each_range(nr.into(), args, &User, |start, len| {
            if len >= MIN_BUFFER {
                let buffer = (self.address(), start..start.saturating_add(len));
                let _ = (self.pages.copies.lock().calls.buffers).push(buffer, GFP_KERNEL);
            }
            Ok(())
        });
    }

    fn address(&self) -> usize {
        core::ptr::from_ref(self).addr()
    }

    /// Keeps a page with the given `content` for the next flush, if a call may still be using it.
    pub(super) fn hold(
        &self,
        addr: u64,
        page: TakenPage,
        content: &Page,
        is_of_file: bool,
    ) -> Result {
        if self.pages.copies.lock().calls.count == 0 {
            return Ok(());
        }
        let mut copy: KBox<Page> = retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || {
            self.pages.copies.lock().calls.held.reserve(1, GFP_KERNEL)?;
            KBox::init(pin_init::init_zeroed(), GFP_KERNEL)
        })?;
        copy.copy_from_slice(content);
        let held = HeldCopy {
            addr,
            page,
            content: copy,
            is_of_file,
        };
        let pushed = (self.pages.copies.lock().calls.held).push_within_capacity(held);
        pushed.map_err(|_| ENOMEM)
    }

    /// Adds what I/O has written to the held pages since the latest flush. `room` is a buffer.
    pub(super) fn flush_held(&self, room: &mut Page, outbox: &mut ChangeOutbox<'_>) -> Result {
        let held = take(&mut self.pages.copies.lock().calls.held);
        for it in held {
            let page = it.page.copy(room);
            if it.is_of_file && *it.content != *room {
                outbox.add_page(PokeKind::Originals, it.addr, &it.content)?;
            }
            outbox.add_changes(it.addr, &it.content, room)?;
            if let Some(page) = page {
                self.hold(it.addr, page, room, it.is_of_file)?;
            }
        }
        Ok(())
    }
}
