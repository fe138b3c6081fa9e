// SPDX-License-Identifier: GPL-2.0-only

//! Messages of the control link that joins two nodes.

use super::codec::{
    message,
    Field,
    Full,
    Malformed,
    Message,
    Put,
    Reader, //
};
use super::Kind;

message! {
    /// Answer at once: the sender measures how long that takes.
    pub struct Ping {
    }

    /// The answer.
    pub struct Pong {
    }

    /// The use of this connection is over. The answer is the same: it can be used again.
    pub struct Free {
    }

    /// The sender leaves the cluster now.
    pub struct Leave {
    }
}

/// The name of the sender's host: at most 64 letters, digits, dots, hyphens and underscores, of which the first is a letter or a
/// digit. So it can be shown as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostName {
    /// The name, and zeros behind it.
    bytes: [u8; Self::LONGEST],
    len: usize,
}

impl HostName {
    /// The most bytes of a name, as in Linux.
    pub const LONGEST: usize = 64;

    /// The name that these bytes are, if they are one.
    pub fn new(name: &[u8]) -> Option<Self> {
        let is_right = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._".contains(byte);
        if !name.first()?.is_ascii_alphanumeric() || !name.iter().all(is_right) {
            return None;
        }
        let mut bytes = [0; Self::LONGEST];
        bytes.get_mut(..name.len())?.copy_from_slice(name);
        Some(Self {
            bytes,
            len: name.len(),
        })
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or(&[])
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(self.as_bytes()).unwrap_or("")
    }
}

impl<'a> Message<'a> for HostName {
    const KIND: Kind = Kind::HostName;
}

impl<'a> Field<'a> for HostName {
    const MIN: usize = 1;

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.rest()).ok_or(Malformed)
    }

    fn put(&self, to: &mut dyn Put) -> Result<(), Full> {
        to.put(self.as_bytes())
    }
}
