// SPDX-License-Identifier: GPL-2.0-only

//! Connections that are used again: to open one takes three round trips and a proof, and a program that begins others
//! needs new ones all the time.
//!
//! ```text
//! the node that has opened it                the other node
//!   Free, after the last frame  ─────────▶   reads all up to that
//!                               ◀─────────   Free, and waits for the next use
//!   takes it from here for that
//! ```
//!
//! The other node waits for some seconds only, and closes it then.

use super::{
    listener,
    stream::Stream,
    Connection,
    Deadline,
    Purpose,
    Wait, //
};
use crate::{
    sys::{
        clocks,
        workqueue, //
    },
    wire::{
        control::Free,
        id::NodeId,
        Kind, //
    },
};
use kernel::{
    alloc::KVVec,
    new_mutex,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SetOnce, //
    },
    time::{
        Instant,
        Monotonic, //
    },
};

/// The most that wait for their next use, with one purpose, at one node. Each keeps a worker there waiting.
const MOST: usize = 8;

/// Milliseconds after which one is not used again: the other side does not wait much longer.
const IDLE_MS: i64 = 5_000;

/// Milliseconds for which the side that was called waits for the end of a use.
const END_MS: u32 = 5_000;

struct IdleConnection {
    connection: Arc<Connection>,
    since: Instant<Monotonic>,
    /// See [`clocks::slept_ns`]. The monotonic clock does not show a sleep.
    slept_ns: i64,
}

impl IdleConnection {
    fn is_for(&self, node: NodeId, purpose: Purpose) -> bool {
        self.connection.peer() == node && self.connection.purpose() == purpose
    }

    fn is_usable(&self) -> bool {
        let is_recent = self.since.elapsed().as_millis() < IDLE_MS;
        self.connection.is_open() && is_recent && self.slept_ns == clocks::slept_ns()
    }

    /// Whether the other side has come to the end of the last use.
    fn is_free(&self) -> bool {
        let mut payload = KVVec::new();
        let deadline = Deadline::ms(END_MS);
        loop {
            let heard = self
                .connection
                .recv(Wait::Poll, Deadline::NEVER, &mut payload);
            match heard {
                Ok(header) if header.kind == Kind::Free => return true,
                Ok(_) if !deadline.is_over() => {}
                _ => return false,
            }
        }
    }
}

/// The lock is a leaf.
static IDLE: SetOnce<Pin<KBox<Mutex<KVec<IdleConnection>>>>> = SetOnce::new();

/// Begins with none.
pub(super) fn start() -> Result {
    let idle = new_mutex!(KVec::new(), "link::pool::IDLE");
    IDLE.populate(KBox::pin_init(idle, GFP_KERNEL)?);
    Ok(())
}

/// Keeps the connection of a stream that is over, and which this node has opened. Nobody here waits on it any more.
pub(crate) fn keep(stream: &Stream) {
    stream.connection().notify(None);
    if !try_keep(stream) {
        stream.close();
    }
}

fn try_keep(stream: &Stream) -> bool {
    let connection = stream.connection();
    let Some(list) = IDLE.as_ref() else {
        return false;
    };
    prune();
    let (node, purpose) = (connection.peer(), connection.purpose());
    let same = |idle: &&IdleConnection| idle.is_for(node, purpose);
    let is_full = list.lock().iter().filter(same).count() >= MOST;
    if is_full || stream.send(0, &Free {}).is_err() {
        return false;
    }
    let idle = IdleConnection {
        connection: connection.clone(),
        since: Instant::now(),
        slept_ns: clocks::slept_ns(),
    };
    list.lock().push(idle, GFP_KERNEL).is_ok()
}

/// Takes one that can be used again.
pub(super) fn take(node: NodeId, purpose: Purpose) -> Option<Arc<Connection>> {
    let list = IDLE.as_ref()?;
    let count = list.lock().len();
    // Those that are not free yet wait behind the others.
    for _ in 0..count {
        let idle = {
            let mut idle = list.lock();
            let at = idle.iter().position(|idle| idle.is_for(node, purpose))?;
            idle.remove(at).ok()?
        };
        if !idle.is_usable() {
            continue;
        }
        if idle.is_free() {
            return Some(idle.connection);
        }
        if idle.connection.is_open() {
            // Without memory for it, it is closed.
            let _ = list.lock().push(idle, GFP_KERNEL);
        }
    }
    None
}

/// Closes those that nobody has used again.
pub(crate) fn prune() {
    let Some(list) = IDLE.as_ref() else {
        return;
    };
    loop {
        let old = {
            let mut idle = list.lock();
            let at = idle.iter().position(|idle| !idle.is_usable());
            at.and_then(|at| idle.remove(at).ok())
        };
        if old.is_none() {
            return;
        }
    }
}

/// Another node has opened a connection, and its use is over here: waits for the next one.
pub(crate) fn await_next(connection: &Arc<Connection>) {
    connection.notify(None);
    let next = connection.clone();
    if workqueue::spawn(move || begin_anew(next)).is_err() {
        connection.shutdown();
    }
}

fn begin_anew(connection: Arc<Connection>) {
    let deadline = Deadline::ms(END_MS);
    let mut payload = KVVec::new();
    loop {
        match connection.recv(Wait::Interruptible, deadline, &mut payload) {
            Ok(header) if header.kind == Kind::Free => break,
            Ok(_) if !deadline.is_over() => {}
            _ => return connection.shutdown(),
        }
    }
    answer(connection);
}

/// The other side has said that the use of a connection is over.
pub(crate) fn answer(connection: Arc<Connection>) {
    if connection.send_message(0, 0, &Free {}, &[]).is_ok() {
        listener::admit(connection);
    }
}
