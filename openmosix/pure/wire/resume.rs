// SPDX-License-Identifier: GPL-2.0-only

//! How a connection that has broken is gone on with.
//!
//! ```text
//! who has opened it                        the other node
//!   (another connection, Purpose::Resume)
//!   ResumeQuestion (which, frames got)  ────▶
//!                                       ◀────    ResumeAnswer (frames got)
//!   the frames that the other side has not got, and all that follow, each way
//! ```
//!
//! Each frame says how many frames its sender has got ([`Header::received`](super::Header)): the others are kept to be sent once more.

use super::{
    codec,
    hello::KEY,
    Malformed,
    Wire, //
};

/// How many frames went each way over a connection. The numbers begin anew after 2³².
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrameCounts {
    sent: u32,
    received: u32,
    confirmed: u32,
}

impl FrameCounts {
    /// Another frame is sent.
    pub fn send(&mut self) {
        self.sent = self.sent.wrapping_add(1);
    }

    /// The last one was not sent after all.
    pub fn take_back(&mut self) {
        self.sent = self.sent.wrapping_sub(1);
    }

    /// Another frame has come.
    pub fn receive(&mut self) {
        self.received = self.received.wrapping_add(1);
    }

    /// How many have come.
    pub fn received(&self) -> u32 {
        self.received
    }

    /// The other side says that it has got so many; false if that cannot be.
    pub fn confirm(&mut self, received: u32) -> bool {
        let is_possible = received.wrapping_sub(self.confirmed) <= self.unconfirmed();
        if is_possible {
            self.confirmed = received;
        }
        is_possible
    }

    /// How many of the last ones the other side may not have got.
    pub fn unconfirmed(&self) -> u32 {
        self.sent.wrapping_sub(self.confirmed)
    }
}

/// Asks to resume a connection. The client sends it without a frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ResumeQuestion {
    /// A secret that follows from the handshake of that connection.
    pub token: [u8; KEY],
    /// The number of frames that the client has received.
    pub received: u32,
}

impl ResumeQuestion {
    /// Bytes on the wire.
    pub const SIZE: usize = KEY + 4;

    /// The bytes to send.
    pub fn encode(&self) -> [u8; Self::SIZE] {
        codec::to_array(self)
    }

    /// Reads what a peer has sent.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Malformed> {
        codec::decode(bytes)
    }
}

/// The reply to a [`ResumeQuestion`], also without a frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(size = ResumeAnswer::SIZE)]
#[repr(u32)]
pub enum ResumeAnswer {
    /// There is no such connection any more.
    Gone = 0,
    /// The connection continues, and the server has received this number of frames.
    GoesOn(u32) = 1,
}

impl ResumeAnswer {
    /// Bytes on the wire.
    pub const SIZE: usize = 8;

    /// The bytes to send.
    pub fn encode(self) -> [u8; Self::SIZE] {
        codec::to_array(&self)
    }

    /// Reads what a peer has sent.
    pub fn decode(bytes: [u8; Self::SIZE]) -> Result<Self, Malformed> {
        codec::decode(&bytes)
    }
}
