// SPDX-License-Identifier: GPL-2.0-only

//! The door: where other nodes come in, and strangers do not.
//!
//! One work item accepts; each connection has a work item of its own from then on, so that a caller who says
//! nothing holds up nobody. Callers who have not proved themselves are few and have little time.

use super::{
    directory::Directory,
    handshake,
    reject::Refusal,
    resume,
    Connection, //
};
use crate::{
    retry,
    sys::{
        listener::Listener,
        monitor::Monitor,
        socket::Socket,
        wait::{
            Deadline,
            Wait, //
        },
        workqueue, //
    },
    wire::{
        id::Ip,
        Purpose,
        PORT, //
    },
};
use kernel::{
    new_spinlock,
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

type ConnectionQueue = Monitor<KVec<Arc<Connection>>>;

/// The connections for processes and files that wait for [`next`]. The lock is a leaf.
static ADMITTED: SetOnce<Pin<KBox<ConnectionQueue>>> = SetOnce::new();

/// Initializes the module. The node does not listen yet.
pub(super) fn start() -> Result {
    let queue = KVec::with_capacity(BACKLOG as usize, GFP_KERNEL)?;
    let queue = Monitor::new(new_spinlock!(queue, "link::ADMITTED"));
    ADMITTED.populate(KBox::pin_init(queue, GFP_KERNEL)?);
    Ok(())
}

/// Waits for a connection on which another node begins to use this one for a process or for files.
pub(crate) fn next() -> Result<Arc<Connection>> {
    let queue = ADMITTED.as_ref().ok_or(ENODEV)?;
    queue.wait_for(Wait::Freezable, Deadline::NEVER, |queue| {
        queue.remove(0).ok()
    })
}

/// An open door. It is closed when dropped.
pub(crate) struct Acceptor {
    listener: Arc<Listener>,
}

impl Acceptor {
    /// Opens the door at [`PORT`].
    pub(crate) fn open(directory: &'static dyn Directory) -> Result<Self> {
        let listener = Arc::new(Listener::new(PORT, BACKLOG)?, GFP_KERNEL)?;
        let door = Self {
            listener: listener.clone(),
        };
        workqueue::spawn(move || accept(directory, &listener))?;
        Ok(door)
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.listener.close();
    }
}

/// Accepts callers until the door is closed.
fn accept(directory: &'static dyn Directory, listener: &Listener) {
    // The client may have gone again, or memory may be short.
    let is_transient = |_| listener.is_open();
    while listener.is_open() {
        let accept = || listener.accept();
        if let Ok(socket) = retry::on_error(Deadline::NEVER, ACCEPT_RETRY_MS, is_transient, accept)
        {
            greet(directory, socket);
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
    fn take(directory: &dyn Directory, from: Ip) -> Option<Self> {
        if directory.is_known(from) {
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
fn greet(directory: &'static dyn Directory, socket: Socket) {
    let Ok(peer) = socket.peer() else {
        return;
    };
    let from = Ip::from_bits(peer.ip);
    let Some(place) = HandshakeSlot::take(directory, from) else {
        Refusal::Busy.note(from);
        return;
    };
    let work = move || match handshake::answer(directory, &socket, Deadline::ms(HANDSHAKE_MS)) {
        Ok(proved) => {
            drop(place);
            if proved.purpose == Purpose::Resume {
                // The caller hears of a failure, and calls again.
                let _ = resume::answer(socket, &proved);
            } else if let Ok(connection) = Connection::new(socket, &proved, false) {
                if proved.purpose == Purpose::Control {
                    // On failure the connection closes, which tells the peer.
                    let _ = directory.joined(connection);
                } else {
                    admit(connection);
                }
            }
        }
        Err(refusal) => refusal.note(from),
    };
    // Without memory for the work, the caller is simply dropped, and will call again.
    let _ = workqueue::spawn(work);
}

/// Queues an authenticated connection for [`next`], and waits for room if necessary.
pub(super) fn admit(connection: Arc<Connection>) {
    let Some(queue) = ADMITTED.as_ref() else {
        return;
    };
    // A clone that finds no room is not the last reference, so dropping it does not sleep.
    let push = |queue: &mut KVec<_>| queue.push_within_capacity(connection.clone()).ok();
    let _ = queue.wait_for(Wait::Killable, Deadline::NEVER, push);
}
