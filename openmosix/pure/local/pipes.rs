// SPDX-License-Identifier: GPL-2.0-only

//! Local pipes: the pipes that work on the node of their reader and their writer.
//!
//! ```text
//!            both ends registered       a call with PipeReady           either end returns it
//! at home ──────────────────────▶ offered ───────────────────▶ lent ──────────────────────▶ ended
//! ```
//!
//! The pipe at home keeps its content and is not used while it is lent. Either guest may *close* the
//! loan on the node, which fixes the content. Both then send that content before their next call,
//! so neither deputy has to wait for the other.

use crate::wire::{
    id::NodeId,
    PAGE, //
};
use core::ops::DerefMut;

/// The longest write that is not divided.
const PIPE_BUF: usize = PAGE;

/// Copies as many bytes as both slices have, and returns their number.
fn copy(to: &mut [u8], from: &[u8]) -> usize {
    let len = to.len().min(from.len());
    if let (Some(to), Some(from)) = (to.get_mut(..len), from.get(..len)) {
        to.copy_from_slice(from);
    }
    len
}

/// The content of a pipe on the node of its ends.
pub struct PipeRing<B> {
    bytes: B,
    start: usize,
    len: usize,
}

impl<B: DerefMut<Target = [u8]>> PipeRing<B> {
    /// Creates a pipe that has the capacity of `bytes`, unless `content` exceeds that.
    pub fn new(mut bytes: B, content: &[u8]) -> Option<Self> {
        bytes.get_mut(..content.len())?.copy_from_slice(content);
        let len = content.len();
        (bytes.len() >= PIPE_BUF).then_some(Self {
            bytes,
            start: 0,
            len,
        })
    }

    /// Returns the number of bytes that can be read.
    pub fn readable(&self) -> usize {
        self.len
    }

    /// Returns how many of the `left` bytes of a write of `total` bytes fit now.
    pub fn writable(&self, left: usize, total: usize) -> usize {
        let room = self.bytes.len() - self.len;
        match room < left && (total <= PIPE_BUF || room < PIPE_BUF) {
            true => 0,
            false => room.min(left),
        }
    }

    /// Returns the index of the byte that follows the first `len` ones.
    fn index(&self, len: usize) -> usize {
        (self.start + len)
            .checked_rem(self.bytes.len())
            .unwrap_or(0)
    }

    /// Appends `data`, which must be [writable](Self::writable).
    pub fn push(&mut self, data: &[u8]) {
        let end = self.index(self.len);
        let done = copy(self.bytes.get_mut(end..).unwrap_or_default(), data);
        copy(&mut self.bytes, data.get(done..).unwrap_or_default());
        self.len += data.len();
    }

    /// Fills `to` with the first bytes, which must be [readable](Self::readable).
    pub fn peek(&self, to: &mut [u8]) {
        let done = copy(to, self.bytes.get(self.start..).unwrap_or_default());
        copy(to.get_mut(done..).unwrap_or_default(), &self.bytes);
    }

    /// Removes the bytes that [`Self::peek`] has returned.
    pub fn consume(&mut self, len: usize) {
        self.start = self.index(len);
        self.len -= len;
    }
}

/// The registration of one end at home.
pub struct LoanEnd<H> {
    pub node: NodeId,
    /// The deputy is in a read or a write of the pipe.
    pub is_busy: bool,
    pub holder: H,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoanStage {
    Offered,
    Lent,
    /// The node has the content, and each end is told to return it.
    Revoked,
}

/// Home's record of a pipe.
pub struct PipeLoan<H> {
    pub id: u64,
    /// The capacity of the pipe. A registered end leaves before it changes that.
    pub capacity: u32,
    stage: LoanStage,
    ends: [Option<LoanEnd<H>>; 2],
}

impl<H> PipeLoan<H> {
    /// Creates a record without ends.
    pub fn new(id: u64, capacity: u32) -> Self {
        Self {
            id,
            capacity,
            stage: LoanStage::Offered,
            ends: [None, None],
        }
    }

    fn slot(&mut self, writes: bool) -> &mut Option<LoanEnd<H>> {
        let [reader, writer] = &mut self.ends;
        if writes {
            writer
        } else {
            reader
        }
    }

    /// Registers an end. Returns `false` if that end has another holder.
    pub fn join(&mut self, writes: bool, end: LoanEnd<H>) -> bool {
        let is_free = self.slot(writes).is_none() && self.stage == LoanStage::Offered;
        if is_free {
            *self.slot(writes) = Some(end);
        }
        is_free
    }

    /// Removes an end. Returns whether the record is to be removed too.
    pub fn leave(&mut self, writes: bool) -> bool {
        *self.slot(writes) = None;
        !self.revoke() || self.holders().next().is_none()
    }

    /// Returns an end.
    pub fn end(&mut self, writes: bool) -> Option<&mut LoanEnd<H>> {
        self.slot(writes).as_mut()
    }

    /// Returns the holders of the registered ends.
    pub fn holders(&self) -> impl Iterator<Item = &H> {
        self.ends.iter().flatten().map(|end| &end.holder)
    }

    /// Returns whether the content at home may be outdated.
    pub fn is_away(&self) -> bool {
        self.stage != LoanStage::Offered
    }

    /// Returns whether replies list the pipe.
    pub fn is_listed(&self) -> bool {
        matches!(&self.ends, [Some(reader), Some(writer)] if reader.node == writer.node)
            && self.stage != LoanStage::Revoked
    }

    /// Begins the loan if no deputy uses the pipe. Returns whether the pipe is lent.
    pub fn lend(&mut self) -> bool {
        if self.is_listed() && !self.ends.iter().flatten().any(|end| end.is_busy) {
            self.stage = LoanStage::Lent;
        }
        self.stage == LoanStage::Lent
    }

    /// Asks for the content. Returns `false` if it is at home, and the record can be removed.
    pub fn revoke(&mut self) -> bool {
        if self.is_away() {
            self.stage = LoanStage::Revoked;
        }
        self.is_away()
    }
}
