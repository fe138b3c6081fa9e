// SPDX-License-Identifier: GPL-2.0-only

//! The pages that only the process has.
//!
//! Pages that were never touched and clean pages of files do not travel. Of pages of zeros it is only told where they are.

use crate::{
    link::stream::{
        Frame,
        Stream, //
    },
    sys::mm::{
        AddressSpace,
        OwnPages,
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

// A page of memory travels as one page.
const _: () = assert!(PAGE == wire::PAGE);

/// The most pages that go in one frame.
const RUN: usize = wire::BULK / PAGE;

/// Sends the pages of an address space that stands still; returns how many had content.
///
/// With `objects` there may be memory of its family among them. They are not copied. If the process goes on here, it may
/// write to pages that the peer does not have yet: then that node gets some of an image that nobody uses.
pub(crate) fn capture(stream: &Stream, mm: &AddressSpace, objects: bool) -> Result<u64> {
    let mut total = 0;
    let mut from = 0;
    while let Some(OwnPages {
        addr,
        count,
        are_zeros,
    }) = mm.next_run(from, RUN, objects)?
    {
        if are_zeros {
            stream.send(0, &Zeros::new(addr, count))?;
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
        stream.send_pages(addr, held)?;
    }
    Ok(total)
}

/// Puts pages where they belong; returns how many had content.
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
