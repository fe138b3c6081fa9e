// SPDX-License-Identifier: GPL-2.0-only

//! The frames of an authenticated connection.

use super::{
    codec,
    Kind,
    Malformed,
    Wire, //
};

/// The header that precedes each payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(check = Self::is_valid)]
pub struct Header {
    /// The bytes of payload, at most the maximum of the kind.
    pub len: u32,
    /// The kind of the frame.
    pub kind: Kind,
    /// The migration to which the frame belongs. A stream drops frames of another epoch.
    #[wire(pad = 2)]
    pub epoch: u32,
    /// The number of frames that the sender has received on a [resumable](super::resume)
    /// connection, otherwise 0.
    pub received: u32,
    /// Pairs a request with its reply. An unsolicited message has 0.
    pub seq: u64,
}

impl Header {
    /// Bytes on the wire.
    pub const SIZE: usize = 24;

    fn is_valid(&self) -> bool {
        self.len as usize <= self.kind.max_len()
    }

    /// Returns the encoded header.
    pub fn encode(&self) -> [u8; Self::SIZE] {
        codec::to_array(self)
    }

    /// Reads and checks a header.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Malformed> {
        codec::decode(bytes)
    }
}
