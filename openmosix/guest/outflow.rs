// SPDX-License-Identifier: GPL-2.0-only

//! Sends the memory of a guest that leaves: to home, or [directly](crate::wire::bypass) to its next
//! node.
//!
//! Locks: `MemoryOutflow::loan` is a leaf spinlock.

use super::{
    leave::abort_image,
    table, //
};
use crate::{
    image, limits,
    link::{
        stream::{
            Frame,
            ImageSink,
            Stream, //
        },
        Deadline,
        Wait, //
    },
    sys::{
        mm::{
            AddressSpace,
            PageScope, //
        },
        pages::Held, //
    },
    wire::{
        bypass::{
            Lend,
            Redeem, //
        },
        pages::Done,
        Message, //
    },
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
    /// The permission for another node to read the memory once.
    #[pin]
    loan: SpinLock<Option<Lend>>,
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
        *self.loan.lock() = None;
        self.is_wanted.store(false, Relaxed);
    }

    /// Lets another node read the memory.
    pub(super) fn lend(&self, loan: Lend) {
        *self.loan.lock() = Some(loan);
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

/// Serves the node that has come for the memory of a guest with the frame `first`.
pub(super) fn redeem(stream: &Stream, first: &Frame) -> Result {
    let Redeem { ticket } = first.read()?;
    let target = stream.connection().peer().get();
    let is_valid = |loan: &mut Lend| *loan == Lend { ticket, target };
    let mut guests = table::all()?.into_iter();
    let guest = guests.find(|it| it.outflow.loan.lock().take_if(is_valid).is_some());
    let guest = guest.ok_or(ENOENT)?;
    let mm = guest.memory.get().ok_or(ESRCH)?;
    stream.send(first.seq(), &Done { len: 0 })?;
    let sent = guest.outflow.send(stream, &mm);
    drop(mm);
    sent.or_else(|error| abort_image(stream, error))?;
    // The target closes the connection. Doing so here could drop frames that are still queued.
    let deadline = Deadline::ms(limits::IMAGE_STALLS_MS);
    stream.recv(Wait::Killable, deadline).map(drop)
}
