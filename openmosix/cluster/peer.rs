// SPDX-License-Identifier: GPL-2.0-only

//! Another node, and the control link to it.
//!
//! Of two nodes, the one with the greater id connects, and so does one whose address has changed.
//! The link carries gossip, and pings that measure it. A broken link says nothing about the node,
//! and is reconnected. Gossip reports that a node is [gone](Peer::gone), which ends no process. A
//! `Leave` frame from the node itself ends every connection to it at once.

use super::{
    config, events, gossip, id_self,
    route::PeerRoute,
    sleep::{
        self,
        PeerSleep, //
    },
};
use crate::{
    backoff::Backoff,
    event_log,
    limits::{
        BEAT_MS,
        PING_BEATS,
        SILENCE_MS, //
    },
    link::{
        self,
        receiver::{
            Receive,
            Receiver, //
        },
        stream::{
            Frame,
            Stream, //
        },
        Connection,
        Deadline,
        Kind,
        Purpose, //
    },
    sys::{
        address::is_local,
        machine,
        workqueue, //
    },
    wire::{
        control::HostName,
        hello::LinkFeature,
        id::{
            Ip,
            NodeId, //
        }, //
    }, //
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex, new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SpinLock, //
    },
    time::{
        Instant,
        Monotonic, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// Milliseconds that a call may take.
const CALL_MS: u32 = 3_000;

/// Milliseconds of silence after which the node with the lower id calls too. It may still have its
/// old address, on an interface that is unplugged.
const CALL_BACK_MS: i64 = 15_000;

/// Calls without an answer after which the node seems to be off: the pause is doubled with each one more, up to a minute.
const PATIENT: u32 = 20;
const PAUSE_BEATS: Backoff = Backoff::new(1, 64);

/// Milliseconds that a short message may take to be sent. There is room for many, so nobody waits that long unless the
/// link is broken, or this machine does not get round to it.
const SEND_MS: u32 = 5_000;

/// Milliseconds that a farewell may take to be sent.
const FAREWELL_MS: u32 = 300;

/// Milliseconds for which who spoke on the link cannot be gone, whatever others say.
const HEARD_MS: i64 = 3_000;

/// Returns the name of this host, if it is one that can be told.
fn host_name() -> Option<HostName> {
    let name = machine::host_name();
    HostName::new(name.split(|byte| *byte == 0).next()?)
}

/// Returns the last name that a node has told, also while it is down.
pub(crate) fn name(id: NodeId) -> Option<HostName> {
    if id_self() == Some(id) {
        return host_name();
    }
    config::peer(id)?.contact.lock().name
}

/// Whether what travels between this node and another one is not encrypted, because both trust the network.
pub(crate) fn is_plain(id: NodeId) -> bool {
    let connection = config::peer(id).and_then(|peer| peer.connection());
    connection.is_some_and(|connection| connection.can(LinkFeature::Plain))
}

/// Returns whether the local address of `connection` has been removed. TCP would only time out.
fn has_lost_address(connection: &Connection) -> bool {
    connection.ends().is_ok_and(|(here, _)| !is_local(here))
}

/// Another node.
///
/// # Locks
///
/// `contact` is held for moments and never while anything waits. `route` is a leaf.
#[pin_data]
pub(super) struct Peer {
    id: NodeId,
    #[pin]
    route: SpinLock<PeerRoute>,
    /// Whether there is a connection: a copy for those who look in passing.
    up: Atomic<bool>,
    stopped: Atomic<bool>,
    pub(super) sleep: PeerSleep,
    #[pin]
    contact: Mutex<Contact>,
    #[pin]
    beat: DelayedWork<Peer>,
}

/// The link to a node.
struct Contact {
    connection: Option<Arc<Connection>>,
    /// The last name that the node has told.
    name: Option<HostName>,
    /// The name of this host that was told on the link.
    told: Option<HostName>,
    /// Calls without an answer, and looks at the link until the next one.
    unanswered: u32,
    pause: u64,
    /// When it spoke last.
    heard: Instant<Monotonic>,
    /// Looks at the link since it was made.
    beats: u32,
    /// When the last ping was sent.
    pinged: Instant<Monotonic>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Peer { self.beat }
}

impl WorkItem for Peer {
    type Pointer = Arc<Peer>;

    fn run(peer: Arc<Peer>) {
        if peer.stopped.load(Relaxed) {
            return;
        }
        if let Some(connection) = peer.connection().filter(|it| has_lost_address(it)) {
            peer.lost_if(&connection, "local address removed");
        }
        match peer.connection() {
            Some(connection) if !connection.is_worn() => peer.ping(&connection),
            // A new link takes the place of an old one.
            _ => Peer::call(&peer),
        }
        workqueue::run_after_on(&workqueue::CONTROL, peer, BEAT_MS);
    }
}

impl Peer {
    /// A node at this address; nothing is done with it yet.
    pub(super) fn new(id: NodeId, ip: Ip) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                id,
                route <- new_spinlock!(PeerRoute::new(ip), "Peer::route"),
                up: Atomic::new(false),
                stopped: Atomic::new(false),
                sleep: PeerSleep::new(),
                contact <- new_mutex!(
                    Contact {
                        connection: None,
                        name: None,
                        told: None,
                        unanswered: 0,
                        pause: 0,
                        heard: Instant::now(),
                        beats: 0,
                        pinged: Instant::now(),
                    },
                    "Peer::contact"
                ),
                beat <- new_delayed_work!("Peer::beat"),
            }),
            GFP_KERNEL,
        )
    }

    /// Its id.
    pub(super) fn id(&self) -> NodeId {
        self.id
    }

    /// Its address.
    pub(super) fn ip(&self) -> Ip {
        self.route.lock().current
    }

    /// Returns a copy of its route.
    pub(super) fn route(&self) -> PeerRoute {
        *self.route.lock()
    }

    /// Sets the address for new connections to the node.
    pub(super) fn move_to(&self, ip: Ip) {
        let old = core::mem::replace(&mut self.route.lock().current, ip);
        if old != ip {
            pr_info!("node {} has moved from {old} to {ip}\n", self.id);
        }
    }

    /// Applies the node's address in a new map. The connections of processes stay open: they are
    /// resumed if the same incarnation answers at that address, and end if another one does.
    pub(super) fn configure(&self, ip: Ip) {
        let has_changed = self.route.lock().configure(ip);
        if has_changed {
            self.lost("its address in the map has changed");
            self.call_soon();
        }
    }

    /// Whether there is a link to it.
    pub(super) fn is_up(&self) -> bool {
        self.up.load(Relaxed)
    }

    /// Begins to keep the link.
    pub(super) fn begin(peer: Arc<Self>) {
        workqueue::run_after_on(&workqueue::CONTROL, peer, 0);
    }

    /// Keeps the link no more: others say that the node has left, or is elsewhere. If that is true, its connections end by
    /// themselves; if not, nothing is lost.
    pub(super) fn forget(&self) {
        self.stopped.store(true, Relaxed);
        self.lost("others say that it has left");
    }

    /// Says farewell, keeps the link no more, and ends every connection to the node.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Relaxed);
        // If it does not get through, silence says the same.
        let _ = self.send_within(FAREWELL_MS, Kind::Leave, &[]);
        self.lost("left by this node");
        link::cut(self.id);
    }

    fn connection(&self) -> Option<Arc<Connection>> {
        self.contact.lock().connection.clone()
    }

    /// Takes a new link, in place of one that there may be.
    pub(super) fn joined(peer: &Arc<Self>, connection: Arc<Connection>) {
        // A connection without addresses has been reset already.
        let Ok(ends) = connection.ends() else {
            return;
        };
        if !peer.route().is_life(connection.life()) {
            sleep::restarted(peer);
        }
        let has_new_ends = peer.route.lock().connected(connection.life(), ends);
        config::note_self(ends.0, connection.reports_move());
        let old = {
            let mut contact = peer.contact.lock();
            contact.heard = Instant::now();
            contact.unanswered = 0;
            contact.beats = 0;
            contact.told = None;
            // Logged under the lock, so that the events of a node are in order.
            if !peer.up.xchg(true, Relaxed) {
                event_log::node(peer.id, "up", "");
            }
            contact.connection.replace(connection.clone())
        };
        let was_up = old.is_some();
        if let Some(old) = old {
            old.shutdown();
        }
        if peer.stopped.load(Relaxed) {
            return peer.lost("left by this node");
        }
        if !was_up {
            pr_info!("node {} is up\n", peer.id);
        }
        // Between nodes with several addresses, working connections may use other ones.
        if has_new_ends {
            connection.reroute_others(ends);
        }
        gossip::up(peer.id);
        peer.tell_name(&connection);
        sleep::tell(peer);
        // Not before: an answer has the address of this node, which may have been learned just now.
        let stream = Stream::new(connection.clone(), 0);
        match Receiver::new(stream, peer.clone(), &workqueue::CONTROL) {
            Ok(receiver) => receiver.begin(),
            Err(_) => peer.lost_if(&connection, "not enough memory"),
        }
    }

    fn lost(&self, why: &'static str) {
        self.lose(None, why);
    }

    /// Gives up the link, if it is that one or whichever it is; false if it is not.
    fn lose(&self, which: Option<&Connection>, why: &'static str) -> bool {
        let old = {
            let mut contact = self.contact.lock();
            let same = |now: &mut Arc<Connection>| which.is_none_or(|it| core::ptr::eq(&**now, it));
            let old = contact.connection.take_if(same);
            if old.is_some() {
                self.up.store(false, Relaxed);
                event_log::node(self.id, "down", why);
            }
            old
        };
        let Some(old) = old else {
            return false;
        };
        old.shutdown();
        pr_info!("node {} is down: {why}\n", self.id);
        true
    }

    /// Has it spoken here a moment ago? Then it is there, whatever others say.
    pub(super) fn speaks(&self) -> bool {
        self.is_up() && self.contact.lock().heard.elapsed().as_millis() <= HEARD_MS
    }

    /// Others say that the node is gone. Unless it speaks here, it is to be called anew. The processes that are there or
    /// come from there are not lost by that: their own connections know better.
    pub(super) fn gone(&self) {
        if !self.speaks() {
            self.lost("no sign of life");
        }
    }

    /// Has the node called at once, as others say that it is there.
    pub(super) fn call_soon(&self) {
        let mut contact = self.contact.lock();
        contact.unanswered = 0;
        contact.pause = 0;
    }

    /// Whether it is time for a call. Nodes that are off are called less and less often.
    fn is_due(&self, route: &PeerRoute) -> bool {
        let mut contact = self.contact.lock();
        // Processes may still be waiting for the node.
        if route.has_life() && contact.heard.elapsed().as_millis() < i64::from(SILENCE_MS) {
            return true;
        }
        let due = contact.pause == 0;
        if due {
            let doubled = contact.unanswered.saturating_sub(PATIENT);
            contact.unanswered = contact.unanswered.saturating_add(1);
            contact.pause = PAUSE_BEATS.delay(doubled);
        }
        contact.pause -= 1;
        due
    }

    fn call(peer: &Arc<Self>) {
        let route = peer.route();
        // The node with the greater id calls, but it may not know a new address of this node.
        let silent_ms = peer.contact.lock().heard.elapsed().as_millis();
        let is_overdue = route.has_life() && !peer.is_up() && silent_ms > CALL_BACK_MS;
        // The peer calls a sleeping node only once a minute.
        let has_woken = route.has_life() && !peer.is_up() && peer.sleep.is_behind();
        let has_moved = is_overdue || has_woken || route.local().is_some_and(|ip| !is_local(ip));
        if id_self().is_none_or(|me| me < peer.id && !has_moved) || !peer.is_due(&route) {
            return;
        }
        // A closed cluster admits only a known incarnation at an address that is not in the map.
        let may_follow = route.has_life() || config::with_map(|_, closed| closed) == Some(false);
        let other = events::host(&gossip::contact(peer.id).address);
        let announced = [gossip::address(peer.id), other].map(|ip| ip.filter(|_| may_follow));
        let ip = match peer.is_up() {
            true => route.current,
            false => peer.route.lock().next_address(announced, is_local),
        };
        // A failed attempt is repeated at a later beat.
        if ip != route.current {
            let _ = Connection::dial_at(config::DIRECTORY, peer.id, ip, CALL_MS)
                .and_then(config::joined);
        } else if let Ok(connection) = config::dial(peer.id, Purpose::Control, CALL_MS) {
            Self::joined(peer, connection);
        }
    }

    /// Sends a short message, if there is a link.
    pub(super) fn send(&self, kind: Kind, payload: &[u8]) -> Result {
        self.send_within(SEND_MS, kind, payload)
    }

    fn send_within(&self, ms: u32, kind: Kind, payload: &[u8]) -> Result {
        let connection = self.connection().ok_or(ENOTCONN)?;
        connection
            .send_by(Deadline::ms(ms), kind, 0, 0, &[payload])
            .inspect_err(|_| self.lost_if(&connection, "link lost"))
    }

    /// Tells the name of this host to a node that understands it, unless it knows.
    fn tell_name(&self, connection: &Connection) {
        let Some(name) = host_name().filter(|_| connection.can(LinkFeature::Names)) else {
            return;
        };
        if self.contact.lock().told.replace(name) != Some(name) {
            // A failure ends the link.
            let _ = self.send(Kind::HostName, name.as_bytes());
        }
    }

    /// Measures the link now and then, and tells the name of this host if it has changed.
    fn ping(&self, connection: &Connection) {
        let due = {
            let mut contact = self.contact.lock();
            // A node that has just come up is busy, so its first answers may be late.
            let due = contact.beats < PING_BEATS / 2 || contact.beats % PING_BEATS == 0;
            contact.beats = contact.beats.wrapping_add(1);
            if due {
                contact.pinged = Instant::now();
            }
            due
        };
        if due {
            let soon = Deadline::ms(SEND_MS);
            if connection.send_by(soon, Kind::Ping, 0, 0, &[]).is_err() {
                return self.lost_if(connection, "link lost");
            }
            self.tell_name(connection);
        }
    }

    /// The link is lost, unless there is a new one already.
    fn lost_if(&self, connection: &Connection, why: &'static str) {
        if self.lose(Some(connection), why) {
            gossip::down(self.id);
        }
    }
}

impl Receive for Arc<Peer> {
    fn take(&self, _: &Stream, frame: &Frame) -> Result<bool> {
        self.contact.lock().heard = Instant::now();
        match frame.kind() {
            Kind::Gossip => gossip::heard(self.id, frame.payload())?,
            Kind::Ping => self.send(Kind::Pong, &[])?,
            Kind::Pong => {
                let elapsed = self.contact.lock().pinged.elapsed();
                let us = u64::try_from(elapsed.as_micros_ceil()).unwrap_or(0);
                gossip::measured(self.id, us);
            }
            Kind::HostName => self.contact.lock().name = Some(frame.read()?),
            Kind::Sleep => sleep::heard(self, frame.read()?)?,
            Kind::SleepNoted => sleep::noted(self, frame.read()?)?,
            Kind::Leave => return Ok(false),
            _ => return Err(EPROTO),
        }
        Ok(true)
    }

    fn finish(&self, stream: &Stream, end: Result) {
        if end.is_err() {
            stream.close();
            return self.lost_if(stream.connection(), "link lost");
        }
        self.lost_if(stream.connection(), "it left");
        // If it is back already, it has ended by itself what there was before.
        if !self.is_up() {
            link::cut(self.id);
        }
    }
}
