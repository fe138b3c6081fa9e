// SPDX-License-Identifier: GPL-2.0-only

//! A process of several threads departs: all that they have to know of each other.
//!
//! One thread sends the image. The others [follow](crate::migrate::follow): each adds its part, and has the call stream that
//! it will need. The one decides whether they have left.
//!
//! Locks: `Party::streams` and `Party::state`, spinlocks under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

use super::target::{
    Failure,
    Token, //
};
use crate::{
    link::stream::Stream,
    sys::wait::{
        Deadline,
        Wait,
        WaitQueue, //
    },
    wire::id::NodeId, //
};
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::{
        Arc,
        SpinLock, //
    }, //
};

struct PartyState {
    /// Threads that have yet to say whether they are ready.
    missing: u32,
    /// The parts of the image that are theirs, as they travel.
    parts: KVec<KVVec<u8>>,
    failure: Option<Failure>,
    /// Whether all have left, once that is decided.
    left: Option<bool>,
}

/// See the module.
#[pin_data]
pub(crate) struct Party {
    /// The node to which they go.
    pub(crate) to: NodeId,
    /// The secret by which their guest is found there.
    pub(crate) token: Token,
    /// The number of the move.
    pub(crate) epoch: u32,
    /// Call streams that are open already, and for which thread.
    #[pin]
    streams: SpinLock<KVec<(u32, Stream)>>,
    #[pin]
    state: SpinLock<PartyState>,
    /// Threads that wait until all are ready.
    #[pin]
    changes: WaitQueue,
    /// Threads that wait for the decision.
    #[pin]
    undecided: WaitQueue,
}

impl Party {
    /// So many threads beside the one that calls this.
    pub(super) fn new(
        to: NodeId,
        token: Token,
        epoch: u32,
        others: u32,
        streams: KVec<(u32, Stream)>,
    ) -> Result<Arc<Self>> {
        let parts = KVec::with_capacity(others as usize, GFP_KERNEL)?;
        Arc::pin_init(
            pin_init!(Self {
                to,
                token,
                epoch,
                streams <- new_spinlock!(streams, "Party::streams"),
                state <- new_spinlock!(
                    PartyState {
                        missing: others,
                        parts,
                        failure: None,
                        left: None,
                    },
                    "Party::state"
                ),
                changes <- WaitQueue::new(c"Party::changes", static_lock_class!()),
                undecided <- WaitQueue::new(c"Party::undecided", static_lock_class!()),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the call stream of the thread with that id, if it is open already.
    pub(crate) fn stream(&self, id: u32) -> Option<Stream> {
        let mut streams = self.streams.lock();
        let at = streams.iter().position(|(its, _)| *its == id)?;
        let (_, stream) = streams.remove(at).ok()?;
        drop(streams);
        stream.connection().is_open().then_some(stream)
    }

    /// The current thread is ready with its part of the image, or cannot go.
    pub(crate) fn ready(&self, part: Result<KVVec<u8>, Failure>) {
        let all = {
            let mut state = self.state.lock();
            state.missing = state.missing.saturating_sub(1);
            let added = part.and_then(|part| {
                let added = state.parts.push_within_capacity(part);
                added.map_err(|_| "a thread was born too late")
            });
            state.failure = state.failure.or(added.err());
            state.missing == 0 || state.failure.is_some()
        };
        if all {
            self.changes.wake_all();
        }
    }

    /// Waits until all others are ready; returns their parts.
    pub(super) fn await_ready(&self) -> Result<KVec<KVVec<u8>>, Failure> {
        let done = || {
            let state = self.state.lock();
            state.missing == 0 || state.failure.is_some()
        };
        let waited = self.changes.wait(Wait::Killable, Deadline::NEVER, done);
        let mut state = self.state.lock();
        match (waited, state.failure) {
            (Ok(()), None) => Ok(core::mem::take(&mut state.parts)),
            (_, Some(failure)) => Err(failure),
            (Err(_), None) => Err("killed"),
        }
    }

    /// They have left, or go on here. The first decision counts.
    pub(crate) fn decide(&self, left: bool) {
        self.state.lock().left.get_or_insert(left);
        self.undecided.wake_all();
    }

    /// Waits until that is decided. A thread that is killed has left if the others have.
    pub(crate) fn has_left(&self) -> bool {
        let done = || self.state.lock().left.is_some();
        let _ = self.undecided.wait(Wait::Surely, Deadline::NEVER, done);
        self.state.lock().left == Some(true)
    }
}
