// SPDX-License-Identifier: GPL-2.0-only

//! Transfers the guard regions of a process. Like the mappings, they always come from home.

use crate::{
    error::Growing,
    link::stream::{
        Frame,
        ImageSink, //
    },
    sys::{
        guards,
        mm::AddressSpace, //
    },
    wire::{
        codec::Field,
        image::{
            GuardRecord,
            Guards,
            GUARDS, //
        },
        Records, //
    },
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// Sends the guard regions of a quiesced address space, if it has any.
pub(crate) fn capture(sink: &impl ImageSink, mm: &AddressSpace) -> Result {
    let mut next = guards::next(mm, 0);
    while next.is_some() {
        let mut bytes = KVVec::new();
        for _ in 0..GUARDS {
            let Some(range) = next.take() else {
                break;
            };
            let (start, end) = (range.start, range.end);
            GuardRecord { start, end }.put(&mut Growing(&mut bytes))?;
            next = guards::next(mm, end);
        }
        sink.send_part(&Guards {
            regions: Records::new(&bytes)?,
        })?;
    }
    Ok(())
}

/// Installs the guard regions of a frame in the current guest, whose mappings are complete.
pub(crate) fn install(frame: &Frame) -> Result {
    for region in frame.read::<Guards<'_>>()?.regions.iter() {
        let GuardRecord { start, end } = region?;
        guards::install(start..end)?;
    }
    Ok(())
}
