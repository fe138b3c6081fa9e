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
    sys::pages::{
        Held,
        NewPages, //
    },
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

/// The content of one frame.
pub(super) enum MemoryPart {
    Zeros(Zeros),
    Pages(u64, Held),
}

impl MemoryPart {
    /// Returns the next part of a quiesced address space at or above `from`, and advances that.
    pub(super) fn next(
        mm: &AddressSpace,
        scope: PageScope,
        from: &mut u64,
    ) -> Result<Option<Self>> {
        let Some(OwnPages {
            addr,
            count,
            are_zeros,
        }) = mm.next_run(*from, RUN, scope)?
        else {
            return Ok(None);
        };
        if are_zeros {
            *from = addr + (count * PAGE) as u64;
            return Ok(Some(Self::Zeros(Zeros::new(addr, count))));
        }
        let held = mm.hold(addr, count)?;
        if held.is_pinned() {
            // Data written to it after it was sent would be lost.
            return Err(EBUSY);
        }
        *from = addr + held.len() as u64;
        Ok(Some(Self::Pages(addr, held)))
    }

    /// Sends the part, and returns its number of nonzero pages.
    ///
    /// Pages are sent without a copy. If the process resumes here, it may modify pages that are
    /// still queued, but the receiver then discards the image.
    pub(super) fn send(self, sink: &impl ImageSink) -> Result<u64> {
        match self {
            Self::Zeros(zeros) => sink.send_part(&zeros).map(|()| 0),
            Self::Pages(addr, held) => {
                let count = held.count() as u64;
                sink.send_pages(addr, held).map(|()| count)
            }
        }
    }
}

/// Sends the pages of a quiesced address space. Returns the number of nonzero pages.
pub(crate) fn capture(sink: &impl ImageSink, mm: &AddressSpace, scope: PageScope) -> Result<u64> {
    let (mut total, mut from) = (0, 0);
    while let Some(part) = MemoryPart::next(mm, scope, &mut from)? {
        total += part.send(sink)?;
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
