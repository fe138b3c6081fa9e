// SPDX-License-Identifier: GPL-2.0-only

//! Collects the changes of flushed pages into messages.

use super::{
    super::memory::PageStream,
    Page, //
};
use crate::{
    error::Growing,
    limits::PEER_TIMEOUT_MS,
    link::Deadline,
    retry,
    wire::{
        changes,
        pages::PokeKind,
        Full,
        Put,
        BULK, //
    },
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// Changes that have yet to be sent. The guest applies them in their order.
pub(super) struct ChangeOutbox<'a> {
    stream: &'a PageStream,
    kind: PokeKind,
    bytes: KVVec<u8>,
}

impl<'a> ChangeOutbox<'a> {
    pub(super) fn new(stream: &'a PageStream) -> Self {
        Self {
            stream,
            kind: PokeKind::Stores,
            bytes: KVVec::new(),
        }
    }

    /// Adds a whole page.
    pub(super) fn add_page(&mut self, kind: PokeKind, addr: u64, page: &Page) -> Result {
        self.add(kind, |to| changes::put(addr, page, to))
    }

    /// Adds the bytes in which `new` differs from `old`.
    pub(super) fn add_changes(&mut self, addr: u64, old: &Page, new: &Page) -> Result {
        self.add(PokeKind::Stores, |to| changes::compare(addr, old, new, to))
    }

    /// Adds the changes of one page.
    fn add(&mut self, kind: PokeKind, encode: impl Fn(&mut dyn Put) -> Result<(), Full>) -> Result {
        if kind != self.kind || self.bytes.len() > BULK - changes::MOST {
            self.send()?;
            self.kind = kind;
        }
        let len = self.bytes.len();
        retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || {
            self.bytes.truncate(len);
            Ok(encode(&mut Growing(&mut self.bytes))?)
        })
    }

    /// Sends the changes, and waits until the guest has applied them.
    pub(super) fn send(&mut self) -> Result {
        self.stream.poke(&self.bytes, self.kind)?;
        self.bytes.clear();
        Ok(())
    }
}
