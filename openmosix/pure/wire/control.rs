// SPDX-License-Identifier: GPL-2.0-only

//! Messages of the control link that joins two nodes.

use super::{
    codec::{
        Field,
        Reader, //
    },
    Full,
    Malformed,
    Put,
    Wire, //
};

/// Requests an immediate [`Pong`], with which the sender measures the round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x01, sender = any, reply = Pong)]
pub struct Ping {}

/// The reply to [`Ping`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x04, sender = any)]
pub struct Pong {}

/// The connection is idle, and can be reused after the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x05, sender = any, reply = Free)]
pub struct Free {}

/// The sender leaves the cluster now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x02, sender = any)]
pub struct Leave {}

/// The sender goes to sleep, or has woken. It repeats this on each new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x07, sender = any, reply = SleepNoted)]
pub struct Sleep {
    /// The number of times that the sender has gone to sleep or woken: odd while it sleeps.
    pub epoch: u32,
}

/// The reply to [`Sleep`], after the clocks of the sender's guests have been stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x08, sender = any)]
pub struct SleepNoted {
    /// As in the request.
    pub epoch: u32,
}

/// The sender's host name, at connection setup and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x06, sender = any, max = HostName::LONGEST)]
pub struct HostName {
    /// Letters, digits, dots, hyphens and underscores, starting with a letter or a digit, so that
    /// the name can be shown as it is.
    name: HostText,
}

impl HostName {
    /// The most bytes of a name, as in Linux.
    pub const LONGEST: usize = 64;

    /// The name that these bytes are, if they are one.
    pub fn new(name: &[u8]) -> Option<Self> {
        HostText::new(name).map(|name| Self { name })
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8] {
        self.name.as_bytes()
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(self.as_bytes()).unwrap_or("")
    }
}

/// A copy of a valid host name, which outlives its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HostText {
    /// The name, and zeros behind it.
    bytes: [u8; HostName::LONGEST],
    len: usize,
}

impl HostText {
    fn new(name: &[u8]) -> Option<Self> {
        let is_right = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._".contains(byte);
        if !name.first()?.is_ascii_alphanumeric() || !name.iter().all(is_right) {
            return None;
        }
        let mut bytes = [0; HostName::LONGEST];
        bytes.get_mut(..name.len())?.copy_from_slice(name);
        Some(Self {
            bytes,
            len: name.len(),
        })
    }

    fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or(&[])
    }
}

impl<'a> Field<'a> for HostText {
    const MIN: usize = 1;
    const TAKES_REST: bool = true;
    #[cfg(not(CONFIG_OPENMOSIX))]
    const SCHEMA: &'static super::schema::Schema = <&[u8]>::SCHEMA;

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.rest()).ok_or(Malformed)
    }

    fn put(&self, to: &mut (impl Put + ?Sized)) -> Result<(), Full> {
        to.put(self.as_bytes())
    }
}
