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
    codec::{
        Malformed,
        Reader, //
    },
    hello::KEY, //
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

/// Which connection is to go on, and what its caller has got of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumeQuestion {
    /// A secret that follows from the handshake of that connection.
    pub token: [u8; KEY],
    /// Frames that have come.
    pub received: u32,
}

impl ResumeQuestion {
    /// Bytes on the wire.
    pub const SIZE: usize = KEY + 4;

    /// The bytes to send.
    pub fn encode(&self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        let (token, received) = bytes.split_at_mut(KEY);
        token.copy_from_slice(&self.token);
        received.copy_from_slice(&self.received.to_le_bytes());
        bytes
    }

    /// Reads what a peer has sent.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes);
        Ok(Self {
            token: from.get()?,
            received: from.get()?,
        })
    }
}

/// Whether it goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResumeAnswer {
    /// There is no such connection any more.
    Gone,
    /// So many frames have come.
    GoesOn(u32),
}

impl ResumeAnswer {
    /// Bytes on the wire.
    pub const SIZE: usize = 8;

    /// The bytes to send.
    pub fn encode(self) -> [u8; Self::SIZE] {
        match self {
            Self::Gone => 0,
            Self::GoesOn(received) => 1 | u64::from(received) << 32,
        }
        .to_le_bytes()
    }

    /// Reads what a peer has sent.
    pub fn decode(bytes: [u8; Self::SIZE]) -> Result<Self, Malformed> {
        let value = u64::from_le_bytes(bytes);
        match (value as u32, (value >> 32) as u32) {
            (0, 0) => Ok(Self::Gone),
            (1, received) => Ok(Self::GoesOn(received)),
            _ => Err(Malformed),
        }
    }
}
