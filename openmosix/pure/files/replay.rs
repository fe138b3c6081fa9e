// SPDX-License-Identifier: GPL-2.0-only

//! Executes each request at most once. Uses `core` only.
//!
//! A client sends a request that is not idempotent in a slot, with a sequence number higher than
//! any before. It reuses the slot only after it has the reply, so the server needs to keep one
//! reply per slot, however many requests pass through other slots.
//!
//! To withdraw a request, the client sends a no-op with the same slot and number. Whichever of the
//! two arrives first is executed, and both get its reply.

/// The server's decision on an incoming request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotVerdict<R> {
    /// Execute it, then call [`ReplaySlot::complete`].
    Execute,
    /// It has been executed, with this reply.
    Replay(R),
    /// The slot's request is still running. Ask again when it has completed.
    Busy,
    /// A delayed copy of a request that the client has finished with.
    Obsolete,
}

/// The last request of one slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReplaySlot<R> {
    /// Zero if the slot is unused.
    sequence: u64,
    reply: Option<R>,
}

impl<R> ReplaySlot<R> {
    /// Decides on the request with the number `sequence`.
    pub fn begin(&mut self, sequence: u64) -> SlotVerdict<&R> {
        if sequence == 0 || sequence < self.sequence {
            return SlotVerdict::Obsolete;
        }
        if sequence > self.sequence && (self.sequence == 0 || self.reply.is_some()) {
            self.sequence = sequence;
            self.reply = None;
            return SlotVerdict::Execute;
        }
        self.reply
            .as_ref()
            .map_or(SlotVerdict::Busy, SlotVerdict::Replay)
    }

    /// Stores the reply to the running request.
    pub fn complete(&mut self, reply: R) {
        self.reply = Some(reply);
    }
}
