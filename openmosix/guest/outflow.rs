// SPDX-License-Identifier: GPL-2.0-only

//! Sends the memory of a guest that leaves: on its call stream, or on
//! [lanes](crate::wire::bypass).
//!
//! Locks: `MemoryOutflow::loan` is a leaf spinlock, under which no loan is dropped.

use crate::{
    image::{
        self,
        loan::Loan, //
    },
    link::stream::{
        ImageSink,
        Stream, //
    },
    sys::{
        mm::{
            AddressSpace,
            PageScope, //
        },
        pages::Held, //
    },
    wire::Message, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SpinLock, //
    },
};

/// The state of the transfer of a guest's memory.
#[pin_data]
pub(super) struct MemoryOutflow {
    /// Home has requested the memory, and has neither received it nor withdrawn the request.
    is_wanted: Atomic<bool>,
    /// The permission for another node to read the memory.
    #[pin]
    loan: SpinLock<Option<Loan>>,
}

/// A stream, for as long as the memory is wanted.
struct MemorySink<'a> {
    stream: &'a Stream,
    outflow: &'a MemoryOutflow,
}

impl MemorySink<'_> {
    fn stream(&self) -> Result<&Stream> {
        let is_wanted = self.outflow.is_wanted();
        is_wanted.then_some(self.stream).ok_or(ECANCELED)
    }
}

impl ImageSink for MemorySink<'_> {
    fn send_part<'a, M: Message<'a>>(&self, message: &M) -> Result {
        self.stream()?.send_part(message)
    }

    fn send_pages(&self, addr: u64, pages: Held) -> Result {
        self.stream()?.send_pages(addr, pages)
    }
}

impl MemoryOutflow {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            is_wanted: Atomic::new(false),
            loan <- new_spinlock!(None, "guest::MemoryOutflow::loan"),
        })
    }

    /// Returns whether the memory is on its way to another node.
    pub(super) fn is_wanted(&self) -> bool {
        self.is_wanted.load(Relaxed)
    }

    /// Records that home has requested the memory.
    pub(super) fn begin(&self) {
        self.is_wanted.store(true, Relaxed);
    }

    /// Stops the transfer, if there is one.
    pub(super) fn end(&self) {
        let loan = self.loan.lock().take();
        drop(loan);
        self.is_wanted.store(false, Relaxed);
    }

    /// Lets another node read the memory.
    pub(super) fn lend(&self, loan: Loan) {
        let before = self.loan.lock().replace(loan);
        drop(before);
    }

    /// Sends the memory, whose threads are quiesced.
    pub(super) fn send(&self, stream: &Stream, mm: &AddressSpace) -> Result {
        let _together = stream.connection().together();
        let sink = MemorySink {
            stream,
            outflow: self,
        };
        image::send_memory(&sink, mm, PageScope::Own).map(drop)
    }
}
