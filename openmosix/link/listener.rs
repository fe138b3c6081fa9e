// SPDX-License-Identifier: GPL-2.0-only

//! The door: where other nodes come in, and strangers do not.
//!
//! One work item accepts; each connection has a work item of its own from then on, so that a caller who says
//! nothing holds up nobody. Callers who have not proved themselves are few and have little time.

use super::{
    directory::directory,
    handshake,
    reject::Refusal,
    resume,
    Connection, //
};
use crate::{
    retry,
    sys::{
        listener::Listener,
        socket::Socket,
        wait::Deadline,
        workqueue, //
    },
    wire::{
        id::{
            Ip,
            NodeId, //
        },
        Purpose,
        PORT, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        SetOnce, //
    },
};

/// Milliseconds to prove oneself.
const HANDSHAKE_MS: u32 = 3_000;

/// Callers from addresses of no known node who may be proving themselves at once, and those of them from one address:
/// one machine with nothing to say must not keep a new node out.
const STRANGERS: usize = 16;
const FROM_ONE: usize = 4;

/// Callers from addresses of known nodes who may be proving themselves at once.
const NEIGHBOURS: i32 = 256;

/// Connections that the kernel may hold for us to accept.
const BACKLOG: u32 = 128;

/// Milliseconds to wait after an unexpected failure to accept.
const ACCEPT_RETRY_MS: u32 = 100;

/// Takes a proved connection that does not join nodes. Called in a work item, may sleep for some time.
pub(crate) type Handler = fn(Arc<Connection>, Purpose, NodeId);

static HANDLER: SetOnce<Handler> = SetOnce::new();

/// Makes ready; the door is closed.
pub(super) fn start(handler: Handler) {
    HANDLER.populate(handler);
}

/// An open door. It is closed when dropped.
pub(crate) struct Acceptor {
    listener: Arc<Listener>,
}

impl Acceptor {
    /// Opens the door at [`PORT`].
    pub(crate) fn open() -> Result<Self> {
        let listener = Arc::new(Listener::new(PORT, BACKLOG)?, GFP_KERNEL)?;
        let door = Self {
            listener: listener.clone(),
        };
        workqueue::spawn(move || accept(&listener))?;
        Ok(door)
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.listener.close();
    }
}

/// Accepts callers until the door is closed.
fn accept(listener: &Listener) {
    // The client may have gone again, or memory may be short.
    let is_transient = |_| listener.is_open();
    while listener.is_open() {
        let accept = || listener.accept();
        if let Ok(socket) = retry::on_error(Deadline::NEVER, ACCEPT_RETRY_MS, is_transient, accept)
        {
            greet(socket);
        }
    }
}

/// The [origins](origin) of strangers who are proving themselves; 0 where there is room.
static STRANGE: [Atomic<u32>; STRANGERS] = [const { Atomic::new(0) }; STRANGERS];

/// How many neighbours are.
static NEAR: Atomic<i32> = Atomic::new(0);

/// Returns a number for the place where a stranger is, never 0. A machine with IPv6 has a whole network of addresses.
fn origin(from: Ip) -> u32 {
    let bits = from.to_bits();
    match bits >> 32 {
        0xffff => bits as u32,
        _ => (bits >> 96) as u32 ^ (bits >> 64) as u32 | 1,
    }
}

/// The right to be proving oneself.
enum HandshakeSlot {
    Neighbour,
    Stranger(&'static Atomic<u32>),
}

impl HandshakeSlot {
    fn take(from: Ip) -> Option<Self> {
        if directory().is_ok_and(|directory| directory.is_known(from)) {
            let place = Self::Neighbour;
            return (NEAR.fetch_add(1, Relaxed) < NEIGHBOURS).then_some(place);
        }
        let from = origin(from);
        let same = STRANGE.iter().filter(|taken| taken.load(Relaxed) == from);
        if same.count() >= FROM_ONE {
            return None;
        }
        let mut places = STRANGE.iter();
        let place = places.find(|place| place.cmpxchg(0, from, Relaxed).is_ok())?;
        Some(Self::Stranger(place))
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        match self {
            Self::Neighbour => {
                NEAR.fetch_sub(1, Relaxed);
            }
            Self::Stranger(place) => place.store(0, Relaxed),
        }
    }
}

/// Begins to handle a caller.
fn greet(socket: Socket) {
    let Ok(peer) = socket.peer() else {
        return;
    };
    let from = Ip::from_bits(peer.ip);
    let Some(place) = HandshakeSlot::take(from) else {
        Refusal::Busy.note(from);
        return;
    };
    let work = move || match handshake::answer(&socket, Deadline::ms(HANDSHAKE_MS)) {
        Ok(proved) => {
            drop(place);
            if proved.purpose == Purpose::Resume {
                // The caller hears of a failure, and calls again.
                let _ = resume::answer(socket, &proved);
            } else if let Ok(connection) = Connection::new(socket, &proved, false) {
                admit(connection);
            }
        }
        Err(refusal) => refusal.note(from),
    };
    // Without memory for the work, the caller is simply dropped, and will call again.
    let _ = workqueue::spawn(work);
}

/// Hands a proved connection to whom it is for.
pub(super) fn admit(connection: Arc<Connection>) {
    let (purpose, from) = (connection.purpose(), connection.peer());
    match purpose {
        Purpose::Control => {
            // It hears of a failure by the end of the link.
            let _ = directory().and_then(|directory| directory.joined(connection));
        }
        Purpose::Process | Purpose::Pages | Purpose::Files => {
            if let Some(handler) = HANDLER.as_ref() {
                handler(connection, purpose, from);
            }
        }
        // Not a connection of its own.
        Purpose::Resume => {}
    }
}
