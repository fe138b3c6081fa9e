// SPDX-License-Identifier: GPL-2.0-only

//! The handshake: how two nodes prove to each other that they hold the cluster key, and agree on keys for a connection.
//!
//! ```text
//! client                                          server
//!   Hello (public key c)              ────▶
//!                                     ◀────       Hello (public key s)
//!   HMAC(shared, client, hellos)      ────▶
//!                                     ◀────       HMAC(shared, server, hellos)
//!
//!   shared = HMAC(X25519(c, s), HMAC(cluster key, shared, hellos))
//! ```
//!
//! The server proves nothing before the client did, and each [`Use`] of the shared secret names itself, so that no proof can be
//! played back. A server that refuses a client with the key proves that with another role, which says why. A [`Hello`] is all
//! that is ever parsed from a stranger.
//!
//! Both public keys are made for the connection. A relay knows none of their secrets, and so neither do those who get to know
//! the cluster key later. Unless both sides want it [`PLAIN`], records of TLS 1.3 follow, with a key for each direction that is
//! one more use of the shared secret.

use super::{
    codec::Reader,
    VERSION, //
};

/// First bytes of every connection.
const MAGIC: [u8; 8] = *b"openMosi";

/// An ability of the sender: it takes [`HostName`](super::control::HostName).
pub const NAMES: u64 = 1;

/// The sender trusts the network, and does without encryption if the other side does, too.
pub const PLAIN: u64 = 2;

/// An ability of the sender: its connections of processes [go on](super::resume) after they broke.
pub const RESUMES: u64 = 4;

/// The sender's map has the receiver, but not at the address that the sender sees on this connection.
/// This is no ability: it applies even if only one side sets it.
pub const MOVED: u64 = 8;

/// Bytes of a key, and of a proof.
pub const KEY: usize = 32;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Purpose {
    /// Joins two nodes.
    Control = 1,
    /// The call stream of a migrated process.
    Process = 2,
    /// The page stream of a migrated process.
    Pages = 3,
    /// Operations on files of the node that is called.
    Files = 4,
    /// Goes on with a connection that has broken.
    Resume = 6,
}

impl Purpose {
    fn from_number(number: u16) -> Option<Self> {
        match number {
            1 => Some(Self::Control),
            2 => Some(Self::Process),
            3 => Some(Self::Pages),
            4 => Some(Self::Files),
            6 => Some(Self::Resume),
            _ => None,
        }
    }
}

/// Why a hello is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// This is no node of openMosix, or a broken one.
    Malformed,
    /// It speaks another protocol.
    Version(u16),
}

/// The node that calls, and its purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The node that the sender says it is.
    pub node: u16,
    /// The purpose of the connection; the server repeats the client's.
    pub purpose: Purpose,
    /// Abilities of the sender beyond the protocol's version; both sides use those that both have.
    /// The upper half has its [costs of the ciphers](super::cipher).
    pub features: u64,
    /// The life of the sender: another number after each start of openMosix there. 0 is not told.
    pub life: u32,
    /// The sender's half of an exchange by X25519, made for this connection.
    pub public: [u8; KEY],
}

impl Hello {
    /// Bytes on the wire, in every version of the protocol.
    pub const SIZE: usize = 64;

    /// The bytes to send.
    pub fn encode(&self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        let parts: [&[u8]; 7] = [
            &MAGIC,
            &VERSION.to_le_bytes(),
            &self.node.to_le_bytes(),
            &(self.purpose as u32).to_le_bytes(),
            &self.features.to_le_bytes(),
            &self.public,
            &self.life.to_le_bytes(),
        ];
        for (byte, value) in bytes.iter_mut().zip(parts.into_iter().flatten()) {
            *byte = *value;
        }
        bytes
    }

    /// Reads and checks a stranger's hello.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Unfit> {
        let mut from = Reader::new(bytes);
        let mut read = || {
            let magic: [u8; 8] = from.get()?;
            let version: u16 = from.get()?;
            let node: u16 = from.get()?;
            let purpose: u32 = from.get()?;
            let features: u64 = from.get()?;
            let public: [u8; KEY] = from.get()?;
            let life: u32 = from.get()?;
            let zero: u32 = from.get()?;
            Ok((magic, version, node, purpose, features, public, life, zero))
        };
        let (magic, version, node, purpose, features, public, life, zero) =
            read().map_err(|_: super::Malformed| Unfit::Malformed)?;
        if magic != MAGIC {
            return Err(Unfit::Malformed);
        }
        if version != VERSION {
            return Err(Unfit::Version(version));
        }
        let purpose = u16::try_from(purpose)
            .ok()
            .and_then(Purpose::from_number)
            .ok_or(Unfit::Malformed)?;
        if node == 0 || zero != 0 {
            return Err(Unfit::Malformed);
        }
        Ok(Self {
            node,
            purpose,
            features,
            life,
            public,
        })
    }
}

/// A purpose for which the shared secret is used, or the cluster key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// The cluster key's part of the shared secret.
    Shared,
    /// The proof of the side that called.
    Client,
    /// The proof of the side that was called.
    Server,
    /// The same, which refuses the client: another node has its id.
    Taken,
    /// The same, which refuses the client: it lets in only nodes that it was told of.
    Closed,
    /// The key for what the client sends.
    ToServer,
    /// The key for what the server sends.
    ToClient,
    /// The name by which the connection is found after it broke.
    Token,
}

/// Bytes that are hashed with a secret.
pub const TRANSCRIPT: usize = 16 + 2 * Hello::SIZE;

/// Returns the bytes that are hashed with a secret: its use, and both hellos as they were sent.
pub fn transcript(
    what: Use,
    client: &[u8; Hello::SIZE],
    server: &[u8; Hello::SIZE],
) -> [u8; TRANSCRIPT] {
    let label: &[u8; 16] = match what {
        Use::Shared => b"openMosix shared",
        Use::Client => b"openMosix client",
        Use::Server => b"openMosix server",
        Use::Taken => b"openMosix taken\0",
        Use::Closed => b"openMosix closed",
        Use::ToServer => b"openMosix c to s",
        Use::ToClient => b"openMosix s to c",
        Use::Token => b"openMosix token\0",
    };
    let mut bytes = [0; TRANSCRIPT];
    let hashed = label.iter().chain(client).chain(server);
    for (byte, value) in bytes.iter_mut().zip(hashed) {
        *byte = *value;
    }
    bytes
}
