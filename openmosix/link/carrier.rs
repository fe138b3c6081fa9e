// SPDX-License-Identifier: GPL-2.0-only

//! The carrier of a connection's frames: a socket, and after that has broken, another one.
//!
//! A firewall that forgets, an address that changes, or `ss -K` end a TCP connection between two nodes that are well. A process
//! must not die of that. So each side counts the frames that it gets and [keeps](sent_frames) those that it has sent until
//! the other one has got them; [`resume`] makes another connection, over which they go on where they were. A task that waits
//! for a frame waits on, and frames that are sent meanwhile are kept, too.
//!
//! An end is no accident: the side that ends a connection closes it, and TCP says so.
//!
//! While the home node [sleeps](super::dormancy), the next socket may take any time.
//!
//! The same way a connection that lives long gets new keys.

use super::{
    directory::Directory,
    dormancy::ProcessHome,
    handshake::Proved,
    resume,
    sent_frames::{
        self,
        SentFrame,
        SentFrames, //
    },
    silence, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    limits::{
        self,
        PEER_TIMEOUT_MS, //
    },
    retry,
    sys::{
        crypto,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        pages::Held,
        socket::Socket,
        wait::{
            Deadline,
            Wait, //
        },
        watcher::Watcher, //
    },
    wire::{
        hello::KEY,
        id::{
            Ip,
            NodeId, //
        },
        Header,
        Purpose, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Relaxed,
            Release, //
        },
        Arc,
        Mutex, //
    },
    time::{
        Delta,
        Instant,
        Monotonic, //
    },
};

/// After so many bytes, or seconds, a connection has to have other keys.
const WORN_BYTES: u64 = 100_000_000_000;
const WORN_S: i64 = 86_400;

#[derive(Clone, Copy, PartialEq, Eq)]
enum CarrierPhase {
    Open,
    /// The socket has broken, and another one is to come.
    Broken,
    Ended,
}

struct CarrierState {
    socket: Arc<Socket>,
    phase: CarrierPhase,
    /// The other side was told what has come: what is left in the socket comes once more.
    is_stale: bool,
    /// The last frames are being sent once more: an end comes behind them.
    resends: bool,
    /// How long another socket is waited for.
    until: Deadline,
    /// The time until which silence is no loss, because a node sleeps or has only just woken.
    patience: Deadline,
    frames: SentFrames,
    /// Since when the present keys are in use.
    keyed: Instant<Monotonic>,
    /// To be woken when something arrives.
    watcher: Option<Watcher>,
}

/// See the module.
///
/// # Locks
///
/// `sending` may be held while waiting for the peer or for memory, and only for that. `state` is a leaf.
#[pin_data]
pub(super) struct Carrier {
    /// Supplies the address and the key for the next socket.
    pub(super) directory: &'static dyn Directory,
    peer: NodeId,
    life: u32,
    /// The name by which the other side finds it; `None` if the connection ends when its socket breaks.
    token: Option<[u8; KEY]>,
    /// This node has opened the connection, and opens the next.
    calls: bool,
    /// The connection belongs to a process, whose home is the node that has opened it.
    is_of_process: bool,
    /// That node sleeps, or has not reached the cluster since.
    is_dormant: Atomic<bool>,
    /// The number of the socket, which is another one once the other side was told what has come over it.
    turn: Atomic<u32>,
    has_ended: Atomic<bool>,
    /// The requests for another socket since the [worker](resume::spawn) started; 0 without one.
    pub(super) resume_requests: Atomic<u32>,
    /// Bytes of further frames have been taken from the socket.
    has_read_ahead: Atomic<bool>,
    /// Bytes that the present keys have encrypted.
    carried: Atomic<u64>,
    /// The silence limit that the socket was given, in milliseconds.
    silence_ms: Atomic<u32>,
    #[pin]
    sending: KillableMutex<()>,
    #[pin]
    state: Mutex<CarrierState>,
}

impl Carrier {
    /// Begins with a socket whose handshake is done, and which this node has opened if it `calls`.
    pub(super) fn new(socket: Socket, proved: &Proved, calls: bool) -> Result<Arc<Self>> {
        let silence_ms = silence::limit_ms();
        if proved.purpose != Purpose::Control {
            outlast(&socket, silence_ms);
        }
        let state = CarrierState {
            socket: Arc::new(socket, GFP_KERNEL)?,
            phase: CarrierPhase::Open,
            is_stale: false,
            resends: false,
            until: Deadline::NEVER,
            patience: Deadline::ms(0),
            frames: SentFrames::new(),
            keyed: Instant::now(),
            watcher: None,
        };
        Arc::pin_init(
            pin_init!(Self {
                directory: proved.directory,
                peer: proved.node,
                life: proved.life,
                token: proved.token,
                calls,
                is_of_process: matches!(proved.purpose, Purpose::Process | Purpose::Pages),
                is_dormant: Atomic::new(false),
                turn: Atomic::new(0),
                has_ended: Atomic::new(false),
                resume_requests: Atomic::new(0),
                has_read_ahead: Atomic::new(false),
                carried: Atomic::new(0),
                silence_ms: Atomic::new(silence_ms),
                sending <- new_killable_mutex!((), "Carrier::sending"),
                state <- new_mutex!(state, "Carrier::state"),
            }),
            GFP_KERNEL,
        )
    }

    /// The node at the other end.
    pub(super) fn peer(&self) -> NodeId {
        self.peer
    }

    /// The life of that node.
    pub(super) fn life(&self) -> u32 {
        self.life
    }

    /// The name by which the other side finds it.
    pub(super) fn token(&self) -> Option<&[u8; KEY]> {
        self.token.as_ref()
    }

    /// Whether it has that name.
    pub(super) fn is(&self, token: &[u8; KEY]) -> bool {
        self.token
            .as_ref()
            .is_some_and(|own| crypto::same(own, token))
    }

    /// The socket of this moment.
    pub(super) fn current(&self) -> Arc<Socket> {
        self.state.lock().socket.clone()
    }

    /// The socket to receive from, and its number. Waits for the next one if it has broken.
    pub(super) fn socket(
        self: &Arc<Self>,
        wait: Wait,
        deadline: Deadline,
    ) -> Result<(Arc<Socket>, u32)> {
        loop {
            let (socket, turn, until) = {
                let state = self.state.lock();
                let now = (state.socket.clone(), self.turn.load(Relaxed));
                match state.phase {
                    CarrierPhase::Ended if state.is_stale => return Err(ECONNRESET),
                    CarrierPhase::Open | CarrierPhase::Ended => return Ok(now),
                    CarrierPhase::Broken => (now.0, now.1, state.until),
                }
            };
            self.await_next(&socket, turn, until, wait, deadline, || false)?;
        }
    }

    /// Waits until there is another socket, `done`, or the end, which is also that of patience.
    fn await_next(
        self: &Arc<Self>,
        socket: &Socket,
        turn: u32,
        until: Deadline,
        wait: Wait,
        deadline: Deadline,
        mut done: impl FnMut() -> bool,
    ) -> Result {
        if until.is_over() {
            self.end();
            return Ok(());
        }
        let waited = socket.wait(wait, deadline.min(until), || {
            self.turn.load(Acquire) != turn || self.has_ended.load(Relaxed) || done()
        });
        match waited {
            Err(error) if error == ETIMEDOUT && !deadline.is_over() => Ok(()),
            waited => waited,
        }
    }

    /// Waits until there is something to receive, or `done`, which must not sleep.
    pub(super) fn wait(
        self: &Arc<Self>,
        wait: Wait,
        deadline: Deadline,
        mut done: impl FnMut() -> bool,
    ) -> Result {
        loop {
            let (socket, turn, phase, until) = {
                let state = self.state.lock();
                let turn = self.turn.load(Relaxed);
                (state.socket.clone(), turn, state.phase, state.until)
            };
            if phase != CarrierPhase::Broken {
                let is_done = || self.has_read_ahead.load(Relaxed) || done();
                return socket.wait_readable_or(wait, deadline, is_done);
            }
            self.await_next(&socket, turn, until, wait, deadline, &mut done)?;
            if done() {
                return Ok(());
            }
        }
    }

    /// Sends a frame. Only a fatal signal ends it early.
    pub(super) fn send(
        self: &Arc<Self>,
        deadline: Deadline,
        header: Header,
        parts: &[&[u8]],
        pages: Held,
    ) -> Result {
        if self.token.is_none() {
            return self.transmit(deadline, header, KVVec::new(), parts, pages);
        }
        let payload = retry::on_enomem(deadline, || sent_frames::copy(parts))?;
        self.transmit(deadline, header, payload, &[], pages)
    }

    /// Like [`Self::send`], with a payload that needs no copy to be kept.
    pub(super) fn send_owned(
        self: &Arc<Self>,
        deadline: Deadline,
        header: Header,
        payload: KVVec<u8>,
    ) -> Result {
        self.transmit(deadline, header, payload, &[], Held::none())
    }

    /// Sends a frame with `payload` or, on a connection that keeps nothing, with `parts` instead.
    fn transmit(
        self: &Arc<Self>,
        deadline: Deadline,
        mut header: Header,
        payload: KVVec<u8>,
        parts: &[&[u8]],
        pages: Held,
    ) -> Result {
        let _pass = self.sending.enter(Wait::Killable, deadline)?;
        self.carried.add(u64::from(header.len), Relaxed);
        let (socket, turn, renews) = {
            let mut state = self.state.lock();
            if self.token.is_some() {
                header.received = state.frames.counts.received();
                state.frames.counts.send();
            }
            if state.phase == CarrierPhase::Broken {
                state.frames.keep(SentFrame {
                    header,
                    payload,
                    pages,
                });
                return Ok(());
            }
            let can_renew = self.calls && self.token.is_some();
            let renews = can_renew && (self.is_worn_since(state.keyed) || is_asked_to_renew());
            if renews {
                state.keyed = Instant::now();
                self.carried.store(0, Relaxed);
            }
            (state.socket.clone(), self.turn.load(Relaxed), renews)
        };
        // A pooled connection may be older than the limit that a test has set.
        if self.token.is_some() && self.silence_ms.load(Relaxed) != silence::limit_ms() {
            self.apply_silence_limit(&socket);
        }
        if self.token.is_some() && fault_inject::hit(Point::Break).is_err() {
            socket.abort();
        }
        let whole = [payload.as_slice()];
        let parts = if parts.is_empty() { &whole } else { parts };
        match sent_frames::send(&socket, &header, parts, &pages, deadline) {
            Ok(()) => {}
            Err(error) if error == EINTR || error == ENOMEM => {
                self.state.lock().frames.counts.take_back();
                return Err(error);
            }
            Err(error) if self.survives(&socket, turn, error) => {}
            Err(error) => {
                self.end();
                return Err(error);
            }
        }
        if self.token.is_some() {
            self.state.lock().frames.keep(SentFrame {
                header,
                payload,
                pages,
            });
        }
        if renews {
            // Without memory it is done another day.
            let _ = resume::spawn(self.clone());
        }
        Ok(())
    }

    fn apply_silence_limit(&self, socket: &Socket) {
        let limit_ms = silence::limit_ms();
        self.silence_ms.store(limit_ms, Relaxed);
        outlast(socket, limit_ms);
    }

    fn is_worn_since(&self, keyed: Instant<Monotonic>) -> bool {
        self.carried.load(Relaxed) > WORN_BYTES || keyed.elapsed() > Delta::from_secs(WORN_S)
    }

    /// Whether its keys have been in use for long.
    pub(super) fn is_worn(&self) -> bool {
        let keyed = self.state.lock().keyed;
        self.is_worn_since(keyed) || is_asked_to_renew()
    }

    /// A frame has come whole: whether it counts, or comes once more over another socket.
    pub(super) fn receive(&self, turn: u32, header: &Header) -> Result<bool> {
        self.carried.add(u64::from(header.len), Relaxed);
        if self.token.is_none() {
            return (header.received == 0).then_some(true).ok_or(EPROTO);
        }
        let mut state = self.state.lock();
        if self.turn.load(Relaxed) != turn {
            return Ok(false);
        }
        state.frames.counts.receive();
        let is_possible = state.frames.confirm(header.received);
        is_possible.then_some(true).ok_or(EPROTO)
    }

    /// Returns whether the connection continues on another socket after `error` in the middle of a
    /// frame. A sleep may outlast the deadline of that frame.
    pub(super) fn survives(self: &Arc<Self>, socket: &Socket, turn: u32, error: Error) -> bool {
        let is_stalled = error == ETIMEDOUT || error == ECONNRESET;
        if is_stalled && socket.is_connected() && !socket.was_closed() && self.is_patient() {
            socket.abort();
        }
        !socket.is_connected() && self.goes_on(turn)
    }

    /// A socket has failed: whether the connection goes on with another one.
    pub(super) fn goes_on(self: &Arc<Self>, turn: u32) -> bool {
        let socket = {
            let mut state = self.state.lock();
            match state.phase {
                CarrierPhase::Ended => return false,
                CarrierPhase::Broken => return true,
                CarrierPhase::Open if self.turn.load(Relaxed) != turn => return true,
                CarrierPhase::Open => {}
            }
            let Some(until) = self.has_broken(&state) else {
                return false;
            };
            state.phase = CarrierPhase::Broken;
            state.until = until;
            state.socket.clone()
        };
        // Tasks that wait on it have to look for the next.
        socket.abort();
        self.call_again();
        true
    }

    /// Whether a socket has ended by accident, and not because the other side wanted it or has been silent for too long: the
    /// time that is left to go on.
    fn has_broken(&self, state: &CarrierState) -> Option<Deadline> {
        let socket = &state.socket;
        let is_broken = self.token.is_some() && !socket.is_connected() && !socket.was_closed();
        let left_ms = || silence::timeout_ms().saturating_sub(socket.silence_ms());
        let until = is_broken.then(|| Deadline::ms(left_ms()).max(state.patience));
        until.filter(|until| !until.is_over())
    }

    /// Returns the home node of the process to which the connection belongs, if there is one.
    pub(super) fn home(&self) -> Option<ProcessHome> {
        let side = match self.calls {
            true => ProcessHome::ThisNode,
            false => ProcessHome::Peer(self.peer),
        };
        self.is_of_process.then_some(side)
    }

    /// Lets the connection outlast any silence, or gives it the usual time again from now on.
    pub(super) fn set_dormant(&self, is_dormant: bool) {
        let mut state = self.state.lock();
        if self.is_dormant.xchg(is_dormant, Relaxed) == is_dormant {
            return;
        }
        state.patience = match is_dormant {
            true => Deadline::NEVER,
            false => Deadline::ms(silence::timeout_ms()),
        };
        if state.phase == CarrierPhase::Broken {
            state.until = state.patience;
        }
    }

    /// Returns whether [`Self::set_dormant`] is in effect.
    pub(super) fn is_dormant(&self) -> bool {
        self.is_dormant.load(Relaxed)
    }

    /// Returns whether silence is no loss now, because the home node sleeps or has only just woken.
    pub(super) fn is_patient(&self) -> bool {
        !self.state.lock().patience.is_over()
    }

    /// Returns whether a new socket has to wait for the control connection. After a sleep the
    /// network may be missing for hours.
    pub(super) fn is_parked(&self) -> bool {
        self.is_dormant() && !self.directory.is_up(self.peer)
    }

    /// Resumes a connection that a sleep has broken, or ends one whose next socket is overdue. No
    /// task need be using it.
    pub(super) fn review(self: &Arc<Self>) {
        if self.calls && self.is_patient() {
            self.goes_on(self.turn.load(Relaxed));
        }
        let state = self.state.lock();
        let (phase, until) = (state.phase, state.until);
        drop(state);
        match phase {
            CarrierPhase::Broken if until.is_over() => self.cut(),
            CarrierPhase::Broken if self.resume_requests.load(Relaxed) > 0 => {}
            CarrierPhase::Broken if !self.is_parked() => self.call_again(),
            _ => {}
        }
    }

    /// Gives up the socket unless its local and remote address are `usable`. A resumable connection
    /// then continues on a new socket, and any other connection fails.
    pub(super) fn reroute(self: &Arc<Self>, usable: impl FnOnce((Ip, Ip)) -> bool) {
        let socket = self.current();
        if socket.was_closed() || socket.ends().map_or(true, usable) {
            return;
        }
        if self.token.is_none() {
            return socket.abort();
        }
        // The server keeps its socket, whose timeout ends the connection if no client resumes it.
        if !self.calls {
            return;
        }
        {
            let mut state = self.state.lock();
            if state.phase != CarrierPhase::Open || !Arc::ptr_eq(&state.socket, &socket) {
                return;
            }
            state.phase = CarrierPhase::Broken;
            state.until = Deadline::ms(silence::timeout_ms()).max(state.patience);
        }
        socket.abort();
        self.call_again();
    }

    fn call_again(self: &Arc<Self>) {
        if self.calls && resume::spawn(self.clone()).is_err() {
            self.cut();
        }
    }

    /// Whether neither end has ended it, as far as is known.
    pub(super) fn is_open(&self) -> bool {
        let state = self.state.lock();
        match state.phase {
            CarrierPhase::Open => state.socket.is_connected() || self.has_broken(&state).is_some(),
            CarrierPhase::Broken => true,
            CarrierPhase::Ended => false,
        }
    }

    /// Whether there is something to receive, or the connection has ended.
    pub(super) fn is_readable(&self) -> bool {
        let state = self.state.lock();
        state.phase != CarrierPhase::Broken
            && (self.has_read_ahead.load(Relaxed) || state.socket.is_readable())
    }

    /// Records whether the receiver holds bytes of further frames.
    pub(super) fn set_read_ahead(&self, has_bytes: bool) {
        self.has_read_ahead.store(has_bytes, Relaxed);
    }

    /// Wakes `watcher` whenever something arrives or the connection ends.
    pub(super) fn notify(&self, watcher: Option<Watcher>) {
        let before = {
            let mut state = self.state.lock();
            state.socket.notify(watcher.clone());
            core::mem::replace(&mut state.watcher, watcher)
        };
        // Not under the lock: it may be the last that holds this connection.
        drop(before);
    }

    /// Ends it; all who wait on it fail. The other side gets the last frames even if the socket has broken.
    pub(super) fn end(self: &Arc<Self>) {
        let (socket, owes, resends) = {
            let mut state = self.state.lock();
            let was = core::mem::replace(&mut state.phase, CarrierPhase::Ended);
            // The other side waits for another socket: it has to hear that there is none.
            let broken = match was {
                CarrierPhase::Open => self.has_broken(&state),
                _ => None,
            };
            match broken {
                Some(until) => state.until = until,
                None if was == CarrierPhase::Open => state.until = Deadline::ms(0),
                None => {}
            }
            // A dormant connection that has ended would never learn of the wake-up.
            state.until = state.until.min(Deadline::ms(silence::timeout_ms()));
            (state.socket.clone(), broken.is_some(), state.resends)
        };
        self.has_ended.store(true, Relaxed);
        if !resends {
            socket.shutdown();
        }
        if owes {
            self.call_again();
        }
    }

    /// Ends it at once: the other node is gone.
    pub(super) fn cut(&self) {
        let socket = {
            let mut state = self.state.lock();
            state.phase = CarrierPhase::Ended;
            state.until = Deadline::ms(0);
            state.socket.clone()
        };
        self.has_ended.store(true, Relaxed);
        socket.shutdown();
    }

    /// Whether it has no socket, and another one is not too late.
    pub(super) fn awaits_socket(&self) -> bool {
        let state = self.state.lock();
        state.phase != CarrierPhase::Open && !state.until.is_over()
    }

    /// Takes no more from the present socket; returns how many frames have come, and the number to go on with. `None` if it
    /// has ended.
    pub(super) fn interrupt(&self) -> Option<(u32, u32)> {
        let (socket, turn, received) = {
            let mut state = self.state.lock();
            match state.phase {
                // The side that calls has something left to say.
                CarrierPhase::Ended if !self.calls => return None,
                CarrierPhase::Open => {
                    state.phase = CarrierPhase::Broken;
                    state.until = Deadline::ms(silence::timeout_ms()).max(state.patience);
                }
                CarrierPhase::Broken | CarrierPhase::Ended => {}
            }
            state.is_stale = true;
            let turn = self.turn.load(Relaxed).wrapping_add(1);
            self.turn.store(turn, Release);
            (state.socket.clone(), turn, state.frames.counts.received())
        };
        // Not closed: that would be the end.
        socket.abort();
        Some((turn, received))
    }

    /// Goes on with another socket, over which the other side has told how many frames it has got.
    pub(super) fn go_on(self: &Arc<Self>, socket: Socket, turn: u32, received: u32) -> Result {
        self.apply_silence_limit(&socket);
        let socket = Arc::new(socket, GFP_KERNEL)?;
        let gone_on = self.go_on_with(&socket, turn, received);
        // Not closed: the other side would take that for the end.
        gone_on.inspect_err(|_| socket.abort())
    }

    fn go_on_with(self: &Arc<Self>, socket: &Arc<Socket>, turn: u32, received: u32) -> Result {
        let _pass = self
            .sending
            .enter(Wait::Killable, Deadline::ms(PEER_TIMEOUT_MS))?;
        let (old, unconfirmed, watcher) = {
            let mut state = self.state.lock();
            if self.turn.load(Relaxed) != turn {
                // There is a newer one.
                return Err(ESTALE);
            }
            if !state.frames.confirm(received) {
                return Err(EPROTO);
            }
            let unconfirmed = state.frames.take_unconfirmed()?;
            let old = core::mem::replace(&mut state.socket, socket.clone());
            self.turn.store(turn.wrapping_add(1), Release);
            state.is_stale = false;
            state.keyed = Instant::now();
            self.carried.store(0, Relaxed);
            state.resends = true;
            if state.phase != CarrierPhase::Ended {
                state.phase = CarrierPhase::Open;
            }
            let watcher = state.watcher.clone();
            socket.notify(watcher.clone());
            (old, unconfirmed, watcher)
        };
        old.wake();
        if let Some(watcher) = watcher {
            // Something may have come before it was watched.
            watcher.wake();
        }
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        let sent = unconfirmed.iter().try_for_each(|frame| {
            let received = self.state.lock().frames.counts.received();
            frame.send_again(socket, received, deadline)
        });
        let has_ended = {
            let mut state = self.state.lock();
            state.frames.put_back(unconfirmed);
            state.resends = false;
            state.phase == CarrierPhase::Ended
        };
        if has_ended {
            socket.shutdown();
        } else if sent.is_err() && !self.goes_on(turn.wrapping_add(1)) {
            self.end();
        }
        Ok(())
    }
}

/// Lets `socket` survive an outage of `silence_ms`.
fn outlast(socket: &Socket, silence_ms: u32) {
    let timeout_ms = limits::connection_timeout_ms(silence_ms);
    socket.set_timeout(timeout_ms, limits::probe_ms(silence_ms) / 1_000);
}

/// Tests do not wait for a day.
fn is_asked_to_renew() -> bool {
    fault_inject::hit(Point::Renew).is_err()
}
