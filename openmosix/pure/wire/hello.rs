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
//! Both key pairs are ephemeral, so a relay cannot compute the shared secret, even if it obtains
//! the cluster key later. TLS 1.3 records follow unless both sides ask for a
//! [plain](LinkFeature::Plain) connection. The key of each direction is a further [`Use`] of the
//! shared secret.

use super::{
    cipher::CipherCosts,
    codec::{
        self,
        Reader, //
    },
    Flags,
    Malformed,
    Wire,
    VERSION, //
};

/// First bytes of every connection.
const MAGIC: [u8; 8] = *b"openMosi";

/// An ability beyond the protocol's version. A connection uses those that both sides have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum LinkFeature {
    /// The sender accepts [`HostName`](super::control::HostName).
    Names = 1,
    /// The sender trusts the network, and waives encryption.
    Plain = 2,
    /// The sender [resumes](super::resume) broken connections of processes.
    Resumes = 4,
    /// The sender's map has the receiver, but not at the address that the sender sees on this
    /// connection. This is no ability: it applies even if only one side sets it.
    Moved = 8,
}

/// Bytes of a key, and of a proof.
pub const KEY: usize = 32;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum Purpose {
    /// Joins two nodes.
    Control = 1,
    /// The call stream of a migrated process.
    Process = 2,
    /// The page stream of a migrated process.
    Pages = 3,
    /// Operations on files of the node that is called.
    Files = 4,
    /// Continues a broken connection.
    Resume = 6,
}

/// Why a hello is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// This is no node of openMosix, or a broken one.
    Malformed,
    /// It speaks another protocol.
    Version(u16),
}

impl From<Malformed> for Unfit {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// The first bytes of a connection in each direction. Its size and its first two fields are the
/// same in every version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(size = Hello::SIZE)]
pub struct Greeting {
    /// `openMosi`.
    magic: [u8; 8],
    /// The protocol version.
    version: u16,
    hello: Hello,
}

/// The identity of a node, and the purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct Hello {
    /// The node id that the sender claims; not 0.
    pub node: u16,
    /// The purpose of the connection; the server repeats the client's.
    pub purpose: Purpose,
    /// The abilities of the sender.
    pub features: Flags<LinkFeature>,
    /// The sender's measurement of the ciphers.
    pub costs: CipherCosts,
    /// The sender's X25519 public key, made for this connection.
    pub public: [u8; KEY],
    /// The sender's incarnation, or 0 if it is not given. It is drawn at random when openMosix is
    /// switched on, and is independent of the incarnation in vectors.
    pub life: u32,
}

impl Hello {
    /// The size of a [`Greeting`].
    pub const SIZE: usize = 64;

    /// Returns the encoded [`Greeting`].
    pub fn encode(&self) -> [u8; Self::SIZE] {
        codec::to_array(&Greeting {
            magic: MAGIC,
            version: VERSION,
            hello: *self,
        })
    }

    /// Reads and checks the [`Greeting`] of an unauthenticated peer.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Result<Self, Unfit> {
        // The version determines the layout of the rest.
        let mut from = Reader::new(bytes);
        match (from.get()?, from.get()?) {
            (MAGIC, VERSION) => (),
            (MAGIC, version) => return Err(Unfit::Version(version)),
            _ => return Err(Unfit::Malformed),
        }
        let Greeting { hello, .. } = codec::decode(bytes)?;
        (hello.node != 0).then_some(hello).ok_or(Unfit::Malformed)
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
