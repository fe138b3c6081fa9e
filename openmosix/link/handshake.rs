// SPDX-License-Identifier: GPL-2.0-only

//! Proving both sides of a new connection, and encrypting it; [`crate::wire::hello`] says what is exchanged.

use kernel::prelude::*;
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

use super::{
    directory::{
        ClusterKey, //
        Directory,
    },
    reject::{
        self,
        Refusal, //
    },
};
use crate::{
    sys::{
        crypto::{
            self,
            KeyExchange,
            Secret, //
        },
        socket::Socket,
        wait::{
            Deadline,
            Wait, //
        }, //
    },
    wire::{
        cipher::{
            Cipher,
            CipherCosts, //
        },
        hello::{
            transcript,
            Hello,
            LinkFeature,
            Purpose,
            Unfit,
            Use,
            KEY, //
        },
        id::{
            Ip,
            NodeId, //
        },
        Flags, //
    }, //
};

/// This node trusts its network.
static TRUSTS_NETWORK: Atomic<bool> = Atomic::new(false);

/// Whether this node does without encryption on connections to others that do, too.
pub(crate) fn is_plain() -> bool {
    TRUSTS_NETWORK.load(Relaxed)
}

/// Sets that, for new connections.
pub(crate) fn set_plain(on: bool) {
    TRUSTS_NETWORK.store(on, Relaxed);
}

/// The nanoseconds that each cipher takes on this node, or 0 before the measurement.
static AES_NS: Atomic<u64> = Atomic::new(0);
static CHACHA_NS: Atomic<u64> = Atomic::new(0);

/// Measures the ciphers once. Their drivers may not be registered yet when openMosix is initialized.
pub(crate) fn measure_ciphers() {
    if AES_NS.load(Relaxed) != 0 || CHACHA_NS.load(Relaxed) != 0 {
        return;
    }
    let [aes_ns, chacha_ns] = [false, true].map(crypto::time_cipher);
    pr_info!("16 KiB take {aes_ns} ns with AES-GCM, {chacha_ns} ns with ChaCha20-Poly1305\n");
    AES_NS.store(aes_ns, Relaxed);
    CHACHA_NS.store(chacha_ns, Relaxed);
}

/// Returns the abilities of this node beyond the protocol's version.
fn features() -> Flags<LinkFeature> {
    LinkFeature::Names | LinkFeature::Resumes | LinkFeature::Plain.only_if(is_plain())
}

/// Returns [`LinkFeature::Moved`] if that applies to `node` at the other end of `socket`.
fn moved_flag(
    directory: &dyn Directory,
    socket: &Socket,
    node: Option<NodeId>,
) -> Flags<LinkFeature> {
    let (Some(node), Ok(peer)) = (node, socket.peer()) else {
        return Flags::none();
    };
    LinkFeature::Moved.only_if(directory.is_mapped_elsewhere(node, Ip::from_bits(peer.ip)))
}

/// The other side of a connection, which has proved that it holds the cluster key.
pub(super) struct Proved {
    /// The directory that has supplied the key.
    pub(super) directory: &'static dyn Directory,
    pub(super) node: NodeId,
    pub(super) purpose: Purpose,
    pub(super) life: u32,
    /// The abilities that both sides have.
    pub(super) features: Flags<LinkFeature>,
    /// The other side has set [`LinkFeature::Moved`].
    pub(super) reports_move: bool,
    /// `None` if both sides trust the network.
    cipher: Option<Cipher>,
    /// The name by which each side finds the connection after it broke, if it goes on then.
    pub(super) token: Option<[u8; KEY]>,
}

/// The hello of this node, and the secret half of the key in it.
struct Mine {
    directory: &'static dyn Directory,
    hello: Hello,
    exchange: KeyExchange,
}

impl Mine {
    fn new(
        directory: &'static dyn Directory,
        purpose: Purpose,
        flags: Flags<LinkFeature>,
    ) -> Result<Self> {
        let exchange = KeyExchange::new()?;
        let hello = Hello {
            node: directory.id().ok_or(ESHUTDOWN)?.get(),
            purpose,
            features: features() | flags,
            costs: CipherCosts::new(AES_NS.load(Relaxed), CHACHA_NS.load(Relaxed)),
            life: directory.life(),
            public: exchange.public(),
        };
        Ok(Self {
            directory,
            hello,
            exchange,
        })
    }

    /// Returns what follows from the hello of the other side.
    fn proved(&self, theirs: &Hello, node: NodeId, shared: &Shared) -> Proved {
        let features = self.hello.features & theirs.features;
        let is_of_process = matches!(theirs.purpose, Purpose::Process | Purpose::Pages);
        let goes_on = is_of_process && features.contains(LinkFeature::Resumes);
        Proved {
            directory: self.directory,
            node,
            purpose: theirs.purpose,
            life: theirs.life,
            features,
            reports_move: theirs.features.contains(LinkFeature::Moved),
            cipher: (!features.contains(LinkFeature::Plain))
                .then(|| self.hello.costs.choose(theirs.costs)),
            token: goes_on.then(|| shared.proof(Use::Token)),
        }
    }
}

/// The secret that both sides share after their hellos, if both hold the cluster key.
struct Shared {
    secret: Secret,
    client: [u8; Hello::SIZE],
    server: [u8; Hello::SIZE],
}

impl Shared {
    fn new(
        directory: &dyn Directory,
        agreed: &Secret,
        key: ClusterKey,
        client: [u8; Hello::SIZE],
        server: [u8; Hello::SIZE],
    ) -> Result<Self> {
        let mut signed = directory.sign(key, &transcript(Use::Shared, &client, &server))?;
        let secret = agreed.derive(&signed);
        crypto::wipe(&mut signed);
        Ok(Self {
            secret,
            client,
            server,
        })
    }

    fn proof(&self, role: Use) -> [u8; KEY] {
        self.secret
            .hmac(&transcript(role, &self.client, &self.server))
    }

    fn key(&self, direction: Use) -> Secret {
        self.secret
            .derive(&transcript(direction, &self.client, &self.server))
    }

    /// Encrypts what the two sides send from now on, unless they agreed not to.
    fn encrypt(&self, socket: &Socket, proved: &Proved, send: Use, receive: Use) -> Result {
        proved.cipher.map_or(Ok(()), |cipher| {
            socket.encrypt(&self.key(send), &self.key(receive), cipher)
        })
    }
}

/// The side that calls: proves this node to `to`, or to whoever is there, and that one to this node, by a cluster key.
/// Returns the other node.
///
/// # Errors
///
/// `EADDRINUSE`: the other side says that another node has this node's id. `EHOSTUNREACH`: it is another node, or does
/// not let this one in. `EKEYREJECTED`: it has another key.
pub(super) fn call(
    directory: &'static dyn Directory,
    socket: &Socket,
    to: Option<NodeId>,
    purpose: Purpose,
    key: ClusterKey,
    deadline: Deadline,
) -> Result<Proved> {
    let mine = Mine::new(directory, purpose, moved_flag(directory, socket, to))?;
    let client = mine.hello.encode();
    socket.send(&[&client], Wait::Killable, deadline)?;

    let mut server = [0; Hello::SIZE];
    socket.recv_exact(&mut server, Wait::Killable, deadline)?;
    let hello = Hello::decode(&server).map_err(|unfit| match unfit {
        Unfit::Version(_) => Refusal::Version,
        Unfit::Malformed => Refusal::Malformed,
    })?;
    let node = NodeId::new(hello.node).ok_or(EPROTO)?;
    if to.is_some_and(|to| to != node) || hello.purpose != purpose {
        return Err(Refusal::UnknownNode.into());
    }

    let shared = Shared::new(
        directory,
        &mine.exchange.agree(&hello.public)?,
        key,
        client,
        server,
    )?;
    socket.send(&[&shared.proof(Use::Client)], Wait::Killable, deadline)?;

    let mut proof = [0; KEY];
    socket
        .recv_exact(&mut proof, Wait::Killable, deadline)
        // A node that does not like our proof says nothing.
        .map_err(|error| {
            if error == ECONNRESET {
                EKEYREJECTED
            } else {
                error
            }
        })?;
    let says = |role| crypto::same(&proof, &shared.proof(role));
    if says(Use::Server) {
        let proved = mine.proved(&hello, node, &shared);
        shared.encrypt(socket, &proved, Use::ToServer, Use::ToClient)?;
        return Ok(proved);
    }
    if says(Use::Taken) {
        return Err(Refusal::Conflict.into());
    }
    if says(Use::Closed) {
        return Err(Refusal::UnknownNode.into());
    }
    Err(Refusal::NoKey.into())
}

/// The side that is called: finds out who it is, and proves this node to it.
pub(super) fn answer(
    directory: &'static dyn Directory,
    socket: &Socket,
    deadline: Deadline,
) -> core::result::Result<Proved, Refusal> {
    let lost = |error| {
        if error == ETIMEDOUT {
            Refusal::Timeout
        } else {
            Refusal::Malformed
        }
    };
    let receive = |to: &mut [u8]| {
        socket
            .recv_exact(to, Wait::Killable, deadline)
            .map_err(lost)
    };
    let send = |bytes: &[u8]| {
        socket
            .send(&[bytes], Wait::Killable, deadline)
            .map_err(lost)
    };

    let mut client = [0; Hello::SIZE];
    receive(&mut client)?;
    let hello = match Hello::decode(&client) {
        Ok(hello) => hello,
        Err(Unfit::Malformed) => return Err(Refusal::Malformed),
        Err(Unfit::Version(theirs)) => {
            if let Ok(peer) = socket.peer() {
                reject::tell_version(Ip::from_bits(peer.ip), theirs);
            }
            // It should learn why.
            if let Ok(mine) = Mine::new(directory, Purpose::Control, Flags::none()) {
                let _ = send(&mine.hello.encode());
            }
            return Err(Refusal::Version);
        }
    };
    let flags = moved_flag(directory, socket, NodeId::new(hello.node));
    let mine = Mine::new(directory, hello.purpose, flags).map_err(|_| Refusal::UnknownNode)?;
    let server = mine.hello.encode();
    send(&server)?;

    let mut proof = [0; KEY];
    receive(&mut proof)?;
    let agreed = mine.exchange.agree(&hello.public);
    let agreed = agreed.map_err(|_| Refusal::NoKey)?;
    let shared = [ClusterKey::Current, ClusterKey::Old]
        .into_iter()
        .filter_map(|key| Shared::new(directory, &agreed, key, client, server).ok())
        .find(|shared| crypto::same(&proof, &shared.proof(Use::Client)))
        .ok_or(Refusal::NoKey)?;

    let peer = socket.peer().map_err(lost)?;
    let node = NodeId::new(hello.node).ok_or(Refusal::Malformed)?;
    let verdict = directory.admits(node, hello.life, Ip::from_bits(peer.ip), hello.purpose);
    let role = match verdict {
        Ok(()) => Use::Server,
        Err(Refusal::Conflict) => Use::Taken,
        Err(_) => Use::Closed,
    };
    send(&shared.proof(role))?;
    verdict?;
    let proved = mine.proved(&hello, node, &shared);
    shared
        .encrypt(socket, &proved, Use::ToClient, Use::ToServer)
        .map_err(|_| Refusal::Malformed)?;
    Ok(proved)
}
