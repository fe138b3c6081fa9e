// SPDX-License-Identifier: GPL-2.0-only

//! One authenticated connection, and frames on it.

use kernel::{
    prelude::*,
    sync::Arc, //
};

use super::{
    carrier::Carrier,
    directory::{
        ClusterKey, //
        Directory,
    },
    handshake::{
        self,
        Proved, //
    },
    pool,
    registry, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    limits::PEER_TIMEOUT_MS,
    retry,
    sys::{
        address::Address,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        lazy_vec::LazyVec,
        pages::{
            Held,
            NewPages, //
        },
        read_ahead::ReadAhead,
        socket::Socket,
        wait::{
            fatal_signal_pending,
            Deadline,
            Wait, //
        },
        watcher::Watcher, //
    },
    wire::{
        files::ANSWER,
        hello::LinkFeature,
        id::{
            Ip,
            NodeId, //
        },
        pages::HEAD,
        Header,
        Kind,
        Message,
        Purpose,
        PAGE,
        PORT, //
    }, //
};

/// Memory is used again for a frame of which it is no more than so many times the size.
const WASTE: usize = 4;

/// A frame that is on its way. A task that is killed while receiving leaves the rest to the next.
struct Incoming {
    header: [u8; Header::SIZE],
    /// Bytes of the header that are here.
    got: usize,
    payload: LazyVec<u8>,
    /// The end of the payload, if it has a place of its own.
    pages: NewPages,
    /// The number of the socket that this comes from.
    turn: u32,
    /// The bytes that follow in the stream.
    ahead: ReadAhead,
}

impl Incoming {
    fn new() -> Result<Self> {
        Ok(Self {
            header: [0; Header::SIZE],
            got: 0,
            payload: LazyVec::new(),
            pages: NewPages::none(),
            turn: 0,
            ahead: ReadAhead::new()?,
        })
    }

    /// Starts over with socket `turn`, on which the frame comes once more from its beginning.
    fn restart(&mut self, turn: u32) {
        (self.got, self.turn) = (0, turn);
        (self.payload, self.pages) = (LazyVec::new(), NewPages::none());
        self.ahead.clear();
    }
}

/// Where the pages of a frame go.
enum Place<'a> {
    /// Where the rest goes.
    Payload,
    /// Into new pages, if they are memory of a process.
    Apart,
    /// Into these, if they are a part of a file. Nobody else writes to them after that has failed.
    There(&'a mut NewPages),
}

/// A connection to another node, both of whom proved that they hold the cluster key.
///
/// Frames are whole or not at all: after a failure in the middle of sending one the connection is dead. Memory that is
/// short is waited for, as long as the frame may take. A connection of a process [goes on](super::carrier) when its socket
/// breaks.
///
/// # Locks
///
/// `receiving` may be held while waiting for the peer or for memory, and only for that. No other lock is taken inside it
/// but those of the carrier.
#[pin_data(PinnedDrop)]
pub(crate) struct Connection {
    carrier: Arc<Carrier>,
    purpose: Purpose,
    features: crate::wire::Flags<LinkFeature>,
    reports_move: bool,
    #[pin]
    receiving: KillableMutex<Incoming>,
}

/// Calls a node for a purpose, and proves both sides.
pub(super) fn call(
    directory: &'static dyn Directory,
    to: NodeId,
    purpose: Purpose,
    deadline: Deadline,
) -> Result<(Socket, Proved)> {
    with_either_key(directory, |key| {
        let socket = reach(directory, to, deadline)?;
        let proved = handshake::call(directory, &socket, Some(to), purpose, key, deadline)?;
        Ok((socket, proved))
    })
}

/// Connects to a node at the first of its addresses that is of a kind which this one has, too.
fn reach(directory: &dyn Directory, to: NodeId, deadline: Deadline) -> Result<Socket> {
    let mut number = 0;
    let mut result = Err(EHOSTUNREACH);
    while let Some(address) = directory.address(to, number) {
        result = Socket::connect(address, Wait::Killable, deadline);
        match &result {
            Err(error) if *error == ENETUNREACH || *error == EAFNOSUPPORT => number += 1,
            _ => break,
        }
    }
    result
}

/// Calls with the cluster key, or else with the one before it, if there is one.
fn with_either_key<T>(
    directory: &dyn Directory,
    call: impl Fn(ClusterKey) -> Result<T>,
) -> Result<T> {
    match call(ClusterKey::Current) {
        Err(error) if error == EKEYREJECTED && directory.has_old_key() => call(ClusterKey::Old),
        called => called,
    }
}

impl Connection {
    /// Connects to a node and proves both sides, in at most `deadline_ms`, unless there is a connection that can be used
    /// again. Only a fatal signal ends it early.
    pub(crate) fn dial(
        directory: &'static dyn Directory,
        to: NodeId,
        purpose: Purpose,
        deadline_ms: u32,
    ) -> Result<Arc<Connection>> {
        fault_inject::hit(Point::Dial)?;
        if let Some(idle) = pool::take(to, purpose) {
            return Ok(idle);
        }
        let (socket, proved) = call(directory, to, purpose, Deadline::ms(deadline_ms))?;
        Self::admit(socket, &proved)
    }

    /// Opens a control connection to node `to` at the address `ip`, at which it may or may not be.
    pub(crate) fn dial_at(
        directory: &'static dyn Directory,
        to: NodeId,
        ip: Ip,
        deadline_ms: u32,
    ) -> Result<Arc<Connection>> {
        fault_inject::hit(Point::Dial)?;
        let deadline = Deadline::ms(deadline_ms);
        let address = Address {
            ip: ip.to_bits(),
            port: PORT,
        };
        let (socket, proved) = with_either_key(directory, |key| {
            let socket = Socket::connect(address, Wait::Killable, deadline)?;
            let proved = handshake::call(
                directory,
                &socket,
                Some(to),
                Purpose::Control,
                key,
                deadline,
            )?;
            Ok((socket, proved))
        })?;
        Self::admit(socket, &proved)
    }

    /// As [`Connection::dial`], for whoever is at that address.
    ///
    /// # Errors
    ///
    /// `ELOOP`: that is this node itself. `EACCES`: the node there does not let this one in.
    pub(crate) fn dial_address(
        directory: &'static dyn Directory,
        to: Address,
        purpose: Purpose,
        deadline_ms: u32,
    ) -> Result<Arc<Connection>> {
        let deadline = Deadline::ms(deadline_ms);
        let (socket, proved) = with_either_key(directory, |key| {
            let socket = Socket::connect(to, Wait::Killable, deadline)?;
            if socket.local()?.ip == to.ip {
                return Err(ELOOP);
            }
            let called = handshake::call(directory, &socket, None, purpose, key, deadline);
            let proved = called.map_err(|error| match error {
                error if error == EHOSTUNREACH => EACCES,
                error => error,
            })?;
            Ok((socket, proved))
        })?;
        Self::admit(socket, &proved)
    }

    /// Creates a connection that this node has opened, if the peer may use its id at that address.
    ///
    /// The check must come first, because registration ends the connections of other incarnations.
    fn admit(socket: Socket, proved: &Proved) -> Result<Arc<Connection>> {
        let from = Ip::from_bits(socket.peer()?.ip);
        proved
            .directory
            .admits(proved.node, proved.life, from, proved.purpose)
            .inspect_err(|refusal| refusal.note(from))?;
        Self::new(socket, proved, true)
    }

    /// A connection over a socket whose handshake is done, and which this node has opened if it `calls`.
    pub(super) fn new(socket: Socket, proved: &Proved, calls: bool) -> Result<Arc<Connection>> {
        let incoming = Incoming::new()?;
        let carrier = Carrier::new(socket, proved, calls)?;
        let registered = carrier.clone();
        let connection = Arc::pin_init(
            pin_init!(Self {
                carrier,
                purpose: proved.purpose,
                features: proved.features,
                reports_move: proved.reports_move,
                receiving <- new_killable_mutex!(incoming, "Connection::receiving"),
            }),
            GFP_KERNEL,
        )?;
        registry::add(registered)?;
        Ok(connection)
    }

    /// The node at the other end.
    pub(crate) fn peer(&self) -> NodeId {
        self.carrier.peer()
    }

    /// The addresses of this end and of the other one.
    pub(crate) fn ends(&self) -> Result<(Ip, Ip)> {
        self.carrier.current().ends()
    }

    /// Returns the incarnation of the other node, or 0 if that node has not told it.
    pub(crate) fn life(&self) -> u32 {
        self.carrier.life()
    }

    /// Returns whether the peer sees this node at an address that its map does not give to it.
    pub(crate) fn reports_move(&self) -> bool {
        self.reports_move
    }

    /// Moves the other connections to the same incarnation of the peer to `ends`, the addresses of
    /// this connection. A socket whose address has changed does not fail, but only falls silent.
    pub(crate) fn reroute_others(&self, ends: (Ip, Ip)) {
        if self.life() != 0 {
            registry::reroute(self.peer(), self.life(), ends);
        }
    }

    /// Returns the purpose of the connection.
    pub(crate) fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// Returns whether both ends have announced `feature` in the handshake.
    pub(crate) fn can(&self, feature: LinkFeature) -> bool {
        self.features.contains(feature)
    }

    /// Sends a frame whose payload is `parts`, one after the other. Only a fatal signal ends it early.
    pub(crate) fn send(&self, kind: Kind, epoch: u32, seq: u64, parts: &[&[u8]]) -> Result {
        self.send_by(Deadline::ms(PEER_TIMEOUT_MS), kind, epoch, seq, parts)
    }

    /// As [`Connection::send`], with another deadline.
    pub(crate) fn send_by(
        &self,
        deadline: Deadline,
        kind: Kind,
        epoch: u32,
        seq: u64,
        parts: &[&[u8]],
    ) -> Result {
        self.send_with(deadline, kind, epoch, seq, parts, Held::none())
    }

    /// As [`Connection::send_by`], with pages behind, which are not copied: they must not change until the peer has them.
    pub(crate) fn send_with(
        &self,
        deadline: Deadline,
        kind: Kind,
        epoch: u32,
        seq: u64,
        parts: &[&[u8]],
        pages: Held,
    ) -> Result {
        let len = parts.iter().map(|part| part.len()).sum::<usize>() + pages.len();
        let header = new_header(kind, epoch, seq, len)?;
        self.carrier.send(deadline, header, parts, pages)
    }

    /// Encodes a message and sends it, with more bytes behind it.
    pub(crate) fn send_message<'m, M: Message<'m>>(
        &self,
        epoch: u32,
        seq: u64,
        message: &M,
        more: &[u8],
    ) -> Result {
        let (deadline, len) = (Deadline::ms(PEER_TIMEOUT_MS), message.encoded_len()?);
        let header = new_header(M::KIND, epoch, seq, len + more.len())?;
        let allocate = || Ok(KVVec::with_capacity(len + more.len(), GFP_KERNEL)?);
        let mut payload = retry::on_enomem(deadline, allocate)?;
        // The capacity suffices for both.
        payload.resize(len, 0, GFP_KERNEL)?;
        message.encode(&mut payload.as_mut_slice())?;
        payload.extend_from_slice(more, GFP_KERNEL)?;
        self.carrier.send_owned(deadline, header, payload)
    }

    /// Receives the next frame: its header is returned, its payload replaces what was in `buf`.
    ///
    /// `wait` and `deadline` say how long to wait for a header. When that is complete, the rest, and memory for it, is
    /// waited for killably and with a deadline of its own.
    ///
    /// # Errors
    ///
    /// `EAGAIN`, `ERESTARTSYS`, `EINTR` and `ETIMEDOUT` as for [`Wait`] and [`Deadline`]: what was received so
    /// far is kept for the next call, and the connection can be used on. Anything else means that it is dead:
    /// `ECONNRESET` when the peer closed it, `EPROTO` when it broke the rules.
    pub(crate) fn recv(
        &self,
        wait: Wait,
        deadline: Deadline,
        buf: &mut KVVec<u8>,
    ) -> Result<Header> {
        Ok(self.recv_frame(wait, deadline, buf, Place::Payload)?.0)
    }

    /// As [`Connection::recv`], but the content of `Pages` comes in pages of its own, not in `buf`.
    pub(crate) fn recv_apart(
        &self,
        wait: Wait,
        deadline: Deadline,
        buf: &mut KVVec<u8>,
    ) -> Result<(Header, NewPages)> {
        self.recv_frame(wait, deadline, buf, Place::Apart)
    }

    /// As [`Connection::recv`], but the data of an `Outcome` comes into `pages` if it is whole pages.
    pub(crate) fn recv_there(
        &self,
        wait: Wait,
        deadline: Deadline,
        buf: &mut KVVec<u8>,
        pages: &mut NewPages,
    ) -> Result<Header> {
        Ok(self.recv_frame(wait, deadline, buf, Place::There(pages))?.0)
    }

    fn recv_frame(
        &self,
        wait: Wait,
        deadline: Deadline,
        buf: &mut KVVec<u8>,
        place: Place<'_>,
    ) -> Result<(Header, NewPages)> {
        fault_inject::hit(Point::Receive)?;
        // A peer that never stops talking must not keep the task alive.
        if wait != Wait::Uninterruptible && fatal_signal_pending() {
            return Err(EINTR);
        }
        let mut incoming = self.receiving.enter(wait, deadline)?;
        // Only guests and deputies wait freezably, and no other task receives on a call stream.
        let frame = self.recv_locked(&mut incoming, wait.under_lock(), deadline, buf, place);
        self.carrier.set_read_ahead(!incoming.ahead.is_empty());
        frame
    }

    #[inline]
    fn recv_locked(
        &self,
        incoming: &mut Incoming,
        wait: Wait,
        deadline: Deadline,
        buf: &mut KVVec<u8>,
        mut place: Place<'_>,
    ) -> Result<(Header, NewPages)> {
        loop {
            let (socket, turn) = self.carrier.socket(wait, deadline)?;
            if incoming.turn != turn {
                incoming.restart(turn);
            }
            if !self.recv_header(&socket, incoming, wait, deadline)? {
                continue;
            }
            match recv_rest(&socket, incoming, buf, &mut place) {
                Ok(frame) => match self.carrier.receive(turn, &frame.0) {
                    Ok(true) => return Ok(frame),
                    Ok(false) => {}
                    Err(error) => {
                        self.shutdown();
                        return Err(error);
                    }
                },
                Err(error) if error == EINTR => return Err(error),
                Err(error) if self.carrier.survives(&socket, turn, error) => {}
                Err(error) => {
                    self.shutdown();
                    return Err(error);
                }
            }
        }
    }

    /// Waits until there is something to receive, or `done`, which must not sleep.
    pub(crate) fn wait(
        &self,
        wait: Wait,
        deadline: Deadline,
        done: impl FnMut() -> bool,
    ) -> Result {
        self.carrier.wait(wait, deadline, done)
    }

    /// False if the socket has broken, and another one comes.
    fn recv_header(
        &self,
        socket: &Socket,
        incoming: &mut Incoming,
        wait: Wait,
        deadline: Deadline,
    ) -> Result<bool> {
        let Incoming {
            header,
            got,
            turn,
            ahead,
            ..
        } = incoming;
        while let Some(rest) = header.get_mut(*got..).filter(|rest| !rest.is_empty()) {
            // A task that can wait rarely finds its frame at once, and asking would be wasted.
            let is_due = wait == Wait::Poll || !ahead.is_empty() || socket.is_readable();
            match if is_due {
                ahead.fill(socket)
            } else {
                Err(EAGAIN)
            } {
                Ok(()) => {
                    let bytes = ahead.take(rest.len());
                    rest.get_mut(..bytes.len())
                        .ok_or(EINVAL)?
                        .copy_from_slice(bytes);
                    *got += bytes.len();
                }
                Err(error) if error == EAGAIN => socket.wait_readable(wait, deadline)?,
                Err(_) if !socket.is_connected() && self.carrier.goes_on(*turn) => {
                    return Ok(false)
                }
                Err(error) => {
                    self.shutdown();
                    // Nothing but a dead connection looks dead to the caller.
                    return Err(if error == ETIMEDOUT {
                        ECONNRESET
                    } else {
                        error
                    });
                }
            }
        }
        Ok(true)
    }

    /// Holds back what is sent until the result is dropped: it goes together, and wakes the peer once.
    pub(crate) fn together(&self) -> Together {
        let socket = self.carrier.current();
        socket.hold_back(true);
        Together(socket)
    }

    /// Ends the connection at once; all who wait on it fail.
    pub(crate) fn shutdown(&self) {
        self.carrier.end();
    }

    /// Seconds since the kernel of the other node has answered.
    pub(crate) fn silence_s(&self) -> u32 {
        self.carrier.current().silence_ms() / 1_000
    }

    /// Whether neither end has closed it, as far as is known.
    pub(crate) fn is_open(&self) -> bool {
        self.carrier.is_open()
    }

    /// Returns whether the connection outlasts any silence, because its home node sleeps or has not
    /// reached the cluster since.
    pub(crate) fn is_dormant(&self) -> bool {
        self.carrier.is_dormant()
    }

    /// Returns whether the connection is dormant, or has been so recently that it may not have been
    /// resumed yet. A timeout then says nothing about the peer.
    pub(crate) fn is_patient(&self) -> bool {
        self.carrier.is_patient()
    }

    /// Whether its keys have been in use for long: a day, or 100 GB.
    pub(crate) fn is_worn(&self) -> bool {
        self.carrier.is_worn()
    }

    /// Whether there is something to receive, or the connection has ended.
    pub(crate) fn is_readable(&self) -> bool {
        self.carrier.is_readable()
    }

    /// Wakes `watcher` whenever something arrives or the connection ends.
    ///
    /// Receive once afterwards: what was there before wakes nobody.
    pub(crate) fn notify(&self, watcher: Option<Watcher>) {
        self.carrier.notify(watcher);
    }
}

/// Returns the header of a frame with a payload of `len` bytes.
fn new_header(kind: Kind, epoch: u32, seq: u64, len: usize) -> Result<Header> {
    fault_inject::hit(Point::Send)?;
    if len > kind.max_len() {
        return Err(EMSGSIZE);
    }
    Ok(Header {
        kind,
        len: len as u32,
        epoch,
        received: 0,
        seq,
    })
}

/// See [`Connection::together`].
#[must_use = "all is sent when this is dropped"]
pub(crate) struct Together(Arc<Socket>);

impl Drop for Together {
    fn drop(&mut self) {
        self.0.hold_back(false);
    }
}

fn recv_rest(
    socket: &Socket,
    incoming: &mut Incoming,
    buf: &mut KVVec<u8>,
    place: &mut Place<'_>,
) -> Result<(Header, NewPages)> {
    let header = Header::decode(&incoming.header)?;
    let Incoming {
        payload,
        pages,
        ahead,
        ..
    } = incoming;
    if payload.is_empty() && buf.capacity() <= WASTE * header.len as usize {
        // The memory of the last frame does for this one.
        buf.clear();
        core::mem::swap(buf, &mut **payload);
    }
    let behind = |head| (header.len as usize).saturating_sub(head);
    let content = match (header.kind, &place) {
        (Kind::Pages, Place::Apart) => behind(HEAD),
        (Kind::Outcome, Place::There(there)) if there.takes(behind(ANSWER)) => behind(ANSWER),
        _ => 0,
    };
    if content % PAGE != 0 || pages.count() > content / PAGE {
        return Err(EPROTO);
    }
    let left = (header.len as usize - content).saturating_sub(payload.len());
    let deadline = Deadline::ms(PEER_TIMEOUT_MS);
    retry::on_enomem(deadline, || Ok(payload.reserve(left, GFP_KERNEL)?))?;
    let early = ahead.take(left);
    payload.extend_from_slice(early, GFP_KERNEL)?;
    socket
        .recv_append(payload, left - early.len(), Wait::Killable, deadline)
        .map_err(broken)?;
    if let Place::There(there) = place {
        there.refill(content);
        there.take_from(ahead);
        let received = socket.recv_pages(there, Wait::Killable, deadline);
        // They are not ours to go on with later.
        received.map_err(|_| ECONNRESET)?;
    } else {
        if pages.count() < content / PAGE {
            *pages = retry::on_enomem(deadline, || NewPages::new(content / PAGE))?;
        }
        pages.take_from(ahead);
        socket
            .recv_pages(pages, Wait::Killable, deadline)
            .map_err(broken)?;
    }
    incoming.got = 0;
    core::mem::swap(buf, &mut *incoming.payload);
    incoming.payload = LazyVec::new();
    Ok((
        header,
        core::mem::replace(&mut incoming.pages, NewPages::none()),
    ))
}

/// The error of a connection that has failed in the middle of a frame.
fn broken(error: Error) -> Error {
    match error {
        error if error == ENOMEM || error == EINTR => error,
        _ => ECONNRESET,
    }
}

#[pinned_drop]
impl PinnedDrop for Connection {
    fn drop(self: Pin<&mut Self>) {
        self.carrier.end();
        registry::remove(&self.carrier);
    }
}
