// SPDX-License-Identifier: GPL-2.0-only

//! Transfers the private pages of a process.
//!
//! Untouched pages and clean file pages are not sent. For zero pages only the address is sent.

use crate::{
    link::stream::{
        Frame,
        ImageSink, //
    },
    sys::mm::{
        AddressSpace,
        OwnPages,
        PageScope,
        PAGE, //
    },
    sys::pages::NewPages,
    wire::{
        self,
        pages::Zeros,
        Kind, //
    },
};
use kernel::prelude::*;

// A memory page must have the size of a page on the wire.
const _: () = assert!(PAGE == wire::PAGE);

/// The maximum number of pages in a frame.
const RUN: usize = wire::BULK / PAGE;

/// Sends the pages of a quiesced address space. Returns the number of nonzero pages.
///
/// Pages are sent without a copy. If the process resumes here, it may modify pages that are still
/// queued, but the receiver then discards the image.
pub(crate) fn capture(sink: &impl ImageSink, mm: &AddressSpace, scope: PageScope) -> Result<u64> {
    let mut total = 0;
    let mut from = 0;
    while let Some(OwnPages {
        addr,
        count,
        are_zeros,
    }) = mm.next_run(from, RUN, scope)?
    {
        if are_zeros {
            sink.send_part(&Zeros::new(addr, count))?;
            from = addr + (count * PAGE) as u64;
            continue;
        }
        let held = mm.hold(addr, count)?;
        if held.is_pinned() {
            // Data written to it after it was sent would be lost.
            return Err(EBUSY);
        }
        from = addr + held.len() as u64;
        total += held.count() as u64;
        sink.send_pages(addr, held)?;
    }
    Ok(total)
}

/// Maps the pages of a frame into `mm`. Returns the number of nonzero pages.
pub(crate) fn install(frame: Frame, mm: &AddressSpace) -> Result<u64> {
    if frame.kind() == Kind::Zeros {
        let (addr, count) = frame.read::<Zeros>()?.place().map_err(|_| EPROTO)?;
        NewPages::zeros(count)?.map(mm, addr)?;
        return Ok(0);
    }
    let (addr, count) = frame.place()?;
    frame.into_pages().map(mm, addr)?;
    Ok(count as u64)
}
