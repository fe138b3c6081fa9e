// SPDX-License-Identifier: GPL-2.0-only

//! The configuration of this node: its id, the key, and the map.

use super::{
    admit,
    join,
    parsed::{
        wrong,
        Parsed, //
    },
    peer::Peer, //
};
use crate::{
    event_log,
    link::{
        listener::Acceptor,
        reject::Refusal,
        ClusterKey,
        Connection,
        Directory,
        Kind,
        Purpose, //
    },
    node_map::{
        Alias,
        Map,
        Range,
        Wrong,
        MAX_NODES, //
    },
    sys::{
        self,
        address::{
            is_local,
            Address, //
        },
        crypto::{
            self,
            Secret, //
        },
    },
    wire::{
        id::{
            Ip,
            NodeId, //
        },
        PORT, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

/// The map, the key, and the links that follow from them.
///
/// # Locks
///
/// `state` is held for moments and never while anything waits. Only `Peer::route` nests inside it.
#[pin_data]
struct Cluster {
    #[pin]
    state: Mutex<ClusterState>,
}

/// The configuration, for connections.
pub(super) const DIRECTORY: &dyn Directory = &Configured;

struct Configured;

impl Directory for Configured {
    fn id(&self) -> Option<NodeId> {
        id_self()
    }

    fn life(&self) -> u32 {
        identity()
    }

    fn address(&self, node: NodeId, number: usize) -> Option<Address> {
        address(node, number)
    }

    fn is_up(&self, node: NodeId) -> bool {
        is_up(node)
    }

    fn is_known(&self, ip: Ip) -> bool {
        is_known(ip)
    }

    fn is_mapped_elsewhere(&self, node: NodeId, ip: Ip) -> bool {
        with_map(|map, _| map.address(node).is_some() && map.owner(ip) != Some(node))
            .unwrap_or(false)
    }

    fn admits(&self, node: NodeId, life: u32, from: Ip, purpose: Purpose) -> Result<(), Refusal> {
        admit::check(node, life, from, purpose)
    }

    fn has_old_key(&self) -> bool {
        with_config(|config| config.old_key.is_some()).unwrap_or(false)
    }

    fn sign(&self, key: ClusterKey, data: &[u8]) -> Result<[u8; crypto::SIZE]> {
        sign(key, data)
    }

    fn joined(&self, connection: Arc<Connection>) -> Result {
        joined(connection)
    }
}

pub(super) type Peers = KVVec<Arc<Peer>>;

#[derive(Default)]
struct ClusterState {
    config: Option<Config>,
    /// All other nodes: those of the map, and those that came or that others told of.
    peers: Peers,
    /// This node's address, once a control connection has confirmed or replaced that of the map.
    ip: Option<Ip>,
}

struct Config {
    me: NodeId,
    key: Secret,
    /// The key of nodes that have yet to get this one.
    old_key: Option<Secret>,
    /// The key for names of files. It stays when the cluster gets another key: they are in use elsewhere.
    seal_of_names: [u8; crypto::SIZE],
    ranges: KVVec<Range>,
    aliases: KVVec<Alias>,
    joins: KVVec<Ip>,
    closed: bool,
    /// Other nodes come in by it as long as there is a configuration.
    door: Arc<Acceptor>,
}

impl Config {
    fn map(&self) -> Map<'_> {
        Map {
            ranges: &self.ranges,
            aliases: &self.aliases,
        }
    }
}

/// This node's id, or 0; a copy for those who cannot sleep.
static ME: Atomic<u32> = Atomic::new(0);

/// This node's incarnation in handshakes. It is random, because it identifies the node at any
/// address, and two machines with the same id may start in the same second.
static LIFE: Atomic<u32> = Atomic::new(0);

/// Returns this node's incarnation in handshakes.
pub(super) fn identity() -> u32 {
    LIFE.load(Relaxed)
}

/// Returns a number for a life that begins now: the time in seconds.
pub(super) fn new_life() -> u32 {
    let second = sys::task::clocks().realtime / kernel::time::NSEC_PER_SEC;
    u32::try_from(second).unwrap_or(0)
}

static CLUSTER: SetOnce<Pin<KBox<Cluster>>> = SetOnce::new();

/// Begins without a configuration.
pub(super) fn start() -> Result {
    let cluster = KBox::pin_init(
        pin_init!(Cluster {
            state <- new_mutex!(ClusterState::default(), "Cluster::state"),
        }),
        GFP_KERNEL,
    )?;
    CLUSTER.populate(cluster);
    Ok(())
}

/// Looks at the state, if there is any.
fn with_state<R>(look: impl FnOnce(&mut ClusterState) -> R) -> Option<R> {
    Some(look(&mut CLUSTER.as_ref()?.state.lock()))
}

/// Looks at the configuration, if there is one.
fn with_config<R>(look: impl FnOnce(&Config) -> R) -> Option<R> {
    with_state(|state| state.config.as_ref().map(look)).flatten()
}

/// Calls `look` with the map and with whether the cluster is closed, if there is a configuration.
pub(super) fn with_map<R>(look: impl FnOnce(Map<'_>, bool) -> R) -> Option<R> {
    with_config(|config| look(config.map(), config.closed))
}

/// This node's id; none while openMosix is off. Any context.
pub(crate) fn id_self() -> Option<NodeId> {
    NodeId::new(u16::try_from(ME.load(Relaxed)).ok()?)
}

/// Sets this node's id, and logs a change. The caller holds the state's lock.
fn set_id(new: Option<NodeId>) {
    let old = id_self();
    ME.store(new.map_or(0, |id| id.get().into()), Relaxed);
    if old == new {
        return;
    }
    if let Some(id) = old {
        event_log::node(id, "off", "");
    }
    if let Some(id) = new {
        event_log::node(id, "on", "");
    }
}

/// This node's address; 0.0.0.0 while it is not known.
pub(super) fn ip_self() -> Ip {
    let ip = with_state(|state| {
        let config = state.config.as_ref()?;
        state.ip.or(config.map().address(config.me))
    });
    ip.flatten().unwrap_or(Ip::UNKNOWN)
}

/// Takes `here`, the local address of a control connection, as this node's address if the node has
/// none yet or has lost its previous one. `has_moved` is set if the peer sees this node at an
/// address that is not in its map.
pub(super) fn note_self(here: Ip, has_moved: bool) {
    with_state(|state| {
        let config = state.config.as_ref();
        let mapped = config.and_then(|config| config.map().address(config.me));
        let mut known = [mapped, state.ip].into_iter().flatten();
        // An address in the map that has never been local is translated by a router, or this node
        // has left it before openMosix started. Only the peer can tell these cases apart.
        let is_translated = mapped.is_some() && state.ip.is_none() && !has_moved;
        state.ip = known
            .find(|ip| is_local(*ip))
            .or((!is_translated).then_some(here));
    });
}

/// A node's address.
pub(crate) fn ip(id: NodeId) -> Option<Ip> {
    if id_self() == Some(id) {
        return Some(ip_self());
    }
    Some(peer(id)?.ip())
}

/// Where to reach a node: at its own address, or at an alias.
fn address(id: NodeId, number: usize) -> Option<Address> {
    let ip = match number.checked_sub(1) {
        None => ip(id)?,
        Some(alias) => with_config(|config| config.map().aliases(id).nth(alias)).flatten()?,
    };
    Some(Address {
        ip: ip.to_bits(),
        port: PORT,
    })
}

/// Whether a known node has this address.
fn is_known(ip: Ip) -> bool {
    with_state(|state| {
        let mut peers = state.peers.iter();
        let config = state.config.as_ref();
        config.is_some_and(|config| config.map().owner(ip).is_some())
            || peers.any(|peer| peer.ip() == ip)
    })
    .unwrap_or(false)
}

/// Whether there is a link to this address, or to this node, which may have several.
pub(super) fn has_link(ip: Ip, id: Option<NodeId>) -> bool {
    with_state(|state| {
        let mut peers = state.peers.iter().filter(|peer| peer.is_up());
        peers.any(|peer| peer.ip() == ip || Some(peer.id()) == id)
    })
    .unwrap_or(false)
}

/// Signs something with a cluster key.
fn sign(key: ClusterKey, data: &[u8]) -> Result<[u8; crypto::SIZE]> {
    let signed = with_config(|config| match key {
        ClusterKey::Current => Some(config.key.hmac(data)),
        ClusterKey::Old => config.old_key.as_ref().map(|key| key.hmac(data)),
    });
    signed.flatten().ok_or(ENOKEY)
}

/// Returns what names of files are made with, which only nodes of this cluster know.
pub(crate) fn seal_of_names() -> Option<[u8; crypto::SIZE]> {
    with_config(|config| config.seal_of_names)
}

/// Returns another node, if it is known.
pub(super) fn peer(id: NodeId) -> Option<Arc<Peer>> {
    with_state(|state| {
        let mut peers = state.peers.iter();
        peers.find(|peer| peer.id() == id).cloned()
    })
    .flatten()
}

/// Whether a node is there now; this one is while openMosix is on.
pub(crate) fn is_up(id: NodeId) -> bool {
    id_self() == Some(id) || peer(id).is_some_and(|peer| peer.is_up())
}

/// Calls `each` for every node that is known, this one among them.
pub(crate) fn each(mut each: impl FnMut(NodeId, Ip) -> Result) -> Result {
    let Some(me) = id_self() else {
        return Ok(());
    };
    each(me, ip_self())?;
    let peers = with_state(|state| {
        let mut peers = KVVec::with_capacity(state.peers.len(), GFP_KERNEL)?;
        for peer in &state.peers {
            peers.push(peer.clone(), GFP_KERNEL)?;
        }
        Ok::<_, Error>(peers)
    });
    for peer in peers.ok_or(ENODEV)?? {
        each(peer.id(), peer.ip())?;
    }
    Ok(())
}

/// Connects to a node within `deadline_ms`. See [`Connection::dial`].
pub(crate) fn dial(to: NodeId, purpose: Purpose, deadline_ms: u32) -> Result<Arc<Connection>> {
    Connection::dial(DIRECTORY, to, purpose, deadline_ms)
}

/// Sends a short message to a node on its control link.
pub(super) fn send(to: NodeId, kind: Kind, payload: &[u8]) -> Result {
    peer(to).ok_or(EHOSTUNREACH)?.send(kind, payload)
}

/// Takes a proved control link that another node made, or that was made to whoever was there.
pub(super) fn joined(connection: Arc<Connection>) -> Result {
    let (_, from) = connection.ends()?;
    let id = connection.peer();
    admit::check(id, connection.life(), from, Purpose::Control)?;
    let (known, is_new) = learn(id, from)?;
    // An alias stands for the node's first address.
    let mapped = with_map(|map, _| map.address(id).filter(|_| map.owner(from) == Some(id)));
    known.move_to(mapped.flatten().unwrap_or(from));
    Peer::joined(&known, connection);
    if is_new {
        // Not before: it need not be called.
        Peer::begin(known);
    }
    Ok(())
}

fn is_in_map(id: NodeId) -> bool {
    with_config(|config| config.map().address(id).is_some()).unwrap_or(false)
}

/// Makes a node known that others told of. It is called from now on, or calls.
pub(super) fn known(id: NodeId, ip: Ip) -> Result {
    let (peer, is_new) = learn(id, ip)?;
    if is_new {
        Peer::begin(peer);
        return Ok(());
    }
    if !peer.is_up() && !is_in_map(id) {
        peer.move_to(ip);
    }
    peer.call_soon();
    Ok(())
}

/// Returns the peer `id`, and whether this call has added it with the address `ip`. An added peer
/// has yet to [begin](Peer::begin).
fn learn(id: NodeId, ip: Ip) -> Result<(Arc<Peer>, bool)> {
    let new = Peer::new(id, ip)?;
    let (peer, old) = with_state(|state| {
        let config = state.config.as_ref().ok_or(ESHUTDOWN)?;
        if config.me == id || config.closed && config.map().address(id).is_none() {
            return Err(EPERM);
        }
        match state.peers.iter().find(|peer| peer.id() == id) {
            Some(peer) => Ok((peer.clone(), None)),
            None => {
                let mut old = None;
                if state.peers.len() >= MAX_NODES {
                    // A node that others told of and that is not there makes room.
                    let absent = |peer: &Arc<Peer>| {
                        !peer.is_up() && config.map().address(peer.id()).is_none()
                    };
                    let place = state.peers.iter().position(absent).ok_or(ENOSPC)?;
                    old = state.peers.remove(place).ok();
                }
                state.peers.push(new.clone(), GFP_KERNEL)?;
                Ok((new.clone(), old))
            }
        }
    })
    .ok_or(ENODEV)??;
    if let Some(old) = old {
        old.forget();
    }
    let is_new = Arc::ptr_eq(&peer, &new);
    Ok((peer, is_new))
}

/// Others say that a node is gone.
pub(super) fn gone(id: NodeId) {
    if let Some(peer) = peer(id) {
        peer.gone();
    }
}

/// A node that is not in the map has left, and is forgotten until it comes again. It is not, as long as it speaks here.
pub(super) fn forget(id: NodeId) {
    if is_in_map(id) || peer(id).is_some_and(|peer| peer.speaks()) {
        return;
    }
    let old = with_state(|state| {
        let place = state.peers.iter().position(|peer| peer.id() == id)?;
        state.peers.remove(place).ok()
    });
    if let Some(old) = old.flatten() {
        old.forget();
    }
}

/// Shows the configuration, without the key.
pub(crate) fn show(to: &SeqFile) {
    with_config(|config| {
        seq_print!(to, "me {}\n", config.me);
        for range in &config.ranges {
            seq_print!(to, "node {} {} {}\n", range.first, range.ip, range.count);
        }
        for alias in &config.aliases {
            seq_print!(to, "alias {} {}\n", alias.id, alias.ip);
        }
        for ip in &config.joins {
            seq_print!(to, "join {ip}\n");
        }
        if config.closed {
            seq_print!(to, "closed\n");
        }
    });
}

/// Replaces the configuration. Nodes that keep their id keep the connections of their processes,
/// unless this node gets another id, or a new key without the previous one as `oldkey`.
///
/// Callers take turns.
pub(crate) fn configure(text: &[u8]) -> Result {
    let parsed = Parsed::new(text)?;
    let me = parsed.me.ok_or_else(|| wrong(Wrong::Me))?;
    parsed.check(me).map_err(wrong)?;
    // A node that is never configured pays nothing for the hooks.
    sys::activate();
    crate::link::measure_ciphers();
    let door = match with_config(|config| config.door.clone()) {
        Some(door) => door,
        None => Arc::new(Acceptor::open(DIRECTORY)?, GFP_KERNEL)?,
    };

    if id_self().is_none() {
        LIFE.store(u32::from_le_bytes(crypto::random()).max(1), Relaxed);
    }

    let same_self = with_config(|config| {
        // Nodes that still have the key that was here before stay, too.
        let keys = [&parsed.key, &parsed.old_key].into_iter().flatten();
        let has_key = parsed.key.is_none() || keys.into_iter().any(|key| key.same(&config.key));
        config.me == me && has_key
    })
    .unwrap_or(false);

    let (mut peers, fresh) = parsed.peers(me, same_self)?;
    let mut joins = KVVec::new();
    joins.extend_from_slice(&parsed.joins, GFP_KERNEL)?;

    let own_ip = parsed.map().address(me);
    let is_new_entry = with_config(|config| config.map().address(config.me)) != Some(own_ip);
    if let Some(ip) = own_ip.filter(|ip| is_new_entry && !is_local(*ip)) {
        pr_warn!(
            "node {me} does not have its map address {ip}: if it has moved, update the map on all nodes\n"
        );
    }

    let old_peers = with_state(|state| {
        // Only now: they come and go as they like.
        parsed.add_strangers(same_self, &state.peers, &mut peers)?;
        let before = state.config.take();
        if is_new_entry {
            state.ip = state.ip.filter(|_| own_ip.is_none());
        }
        let seal = before.as_ref().map(|before| before.seal_of_names);
        let (key, old_key) = match (parsed.key, before) {
            (Some(key), _) => (key, parsed.old_key),
            (None, Some(before)) => (before.key, parsed.old_key.or(before.old_key)),
            (None, None) => return Err(wrong(Wrong::Key)),
        };
        let new_seal = || key.hmac(b"oMFS: names of objects");
        let seal_of_names = seal.filter(|_| same_self).unwrap_or_else(new_seal);
        state.config = Some(Config {
            me,
            key,
            old_key,
            seal_of_names,
            ranges: parsed.ranges,
            aliases: parsed.aliases,
            joins: parsed.joins,
            closed: parsed.closed,
            door,
        });
        set_id(Some(me));
        Ok(core::mem::replace(&mut state.peers, peers))
    })
    .ok_or(ENODEV)??;

    for old in old_peers.iter() {
        if !peer(old.id()).is_some_and(|now| Arc::ptr_eq(&now, old)) {
            old.stop();
        } else if let Some(ip) = with_map(|map, _| map.address(old.id())).flatten() {
            old.configure(ip);
        }
    }
    for peer in fresh {
        Peer::begin(peer);
    }
    join::set(&joins)
}

/// Switches openMosix off: says farewell to all nodes, and forgets map and key.
pub(crate) fn off() {
    let state = with_state(|state| {
        set_id(None);
        core::mem::take(state)
    });
    // There is always memory for nothing.
    let _ = join::set(&[]);
    for peer in state.iter().flat_map(|state| state.peers.iter()) {
        peer.stop();
    }
}
