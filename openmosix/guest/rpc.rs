// SPDX-License-Identifier: GPL-2.0-only

//! The guest's end of a call stream: requests to home, and unsolicited events from home.
//!
//! Events may arrive at any time. Those that arrive while the task waits for a reply are queued
//! until the task returns to user mode.

use super::local;
use crate::{
    dialogue::{
        guest::GuestWait,
        FrameUse, //
    },
    image,
    link::{
        kick::KickSwitch,
        pool,
        stream::{
            Frame,
            ReplyFrame,
            Stream, //
        },
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        guest::FetchedPages,
        signal,
        task, //
    },
    wire::{
        life,
        pages::{
            FetchFile,
            FileRef,
            NoPage,
            NoPageCause, //
        },
        Kind,
        RequestMessage, //
    }, //
};
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex, //
    },
};

/// The maximum length of a queue of events or signals.
const MAX_QUEUED: usize = 4096;

/// Appends to a queue that only the current task accesses. Home does not resend an entry.
pub(super) fn queue<T>(entries: &mut KVVec<T>, entry: T) -> Result {
    if entries.len() >= MAX_QUEUED {
        return Err(EPROTO);
    }
    retry::during_shortage(|| Ok(entries.reserve(1, GFP_KERNEL)?))?;
    entries.push_within_capacity(entry).map_err(|_| ENOMEM)
}

/// A message from home that is not a reply.
pub(crate) enum HomeEvent {
    /// Deliver this signal.
    Signal(signal::Delivery),
    /// Stop, and report the thread's state.
    Pause,
    /// Quiesce for a migration.
    Recall,
    /// A mapped file has changed.
    Stale(life::Stale),
}

/// The RPC channel between one task of a guest and its deputy.
#[pin_data]
pub(crate) struct HomeRpc {
    stream: Stream,
    /// The address of the only task that may send requests.
    owner: usize,
    seq: Atomic<u64>,
    /// Off while the task waits for a reply.
    kicks: Arc<KickSwitch>,
    /// Home has ended this guest: the process has exited or migrated.
    ended: Atomic<bool>,
    #[pin]
    events: Mutex<KVVec<HomeEvent>>,
}

impl HomeRpc {
    /// Creates the channel of the current task.
    pub(crate) fn new(stream: Stream) -> Result<Arc<Self>> {
        let kicks = KickSwitch::new()?;
        Arc::pin_init(
            pin_init!(Self {
                stream,
                kicks,
                owner: current_address(),
                seq: Atomic::new(0),
                ended: Atomic::new(false),
                events <- new_mutex!(KVVec::new()),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the call stream.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Kicks the task whenever an event arrives from now on.
    pub(crate) fn watch(&self) {
        self.kicks.turn_on();
        self.kicks.watch(self.stream.connection());
    }

    /// Returns the number of round trips so far.
    pub(super) fn round_trips(&self) -> u64 {
        self.seq.load(Relaxed)
    }

    /// Records that the process has migrated away. Home sends nothing further to this guest.
    pub(super) fn set_ended(&self) {
        self.ended.store(true, Relaxed);
    }

    /// Fails once home has ended the guest, and so no longer replies. An exiting task may still
    /// fault on its memory.
    fn check(&self) -> Result {
        if self.ended.load(Relaxed) {
            return Err(EINTR);
        }
        Ok(())
    }

    /// Shuts the channel down. Returns whether home had already ended the guest.
    pub(super) fn end(&self) -> bool {
        let ended = self.ended.load(Relaxed);
        if ended {
            pool::await_next(self.stream.connection());
        } else {
            self.stream.close();
        }
        ended
    }

    /// Sends a request, with `more` appended to its last field, and waits for the reply. There is
    /// no timeout, because a system call may block indefinitely. The caller must hold no locks
    /// other than `Guest::layout`.
    pub(crate) fn call<'a, M: RequestMessage<'a>>(
        &self,
        message: &M,
        more: &[u8],
    ) -> Result<ReplyFrame<M::Reply>> {
        self.call_with(Wait::Freezable, message, more)
    }

    fn call_with<'a, M: RequestMessage<'a>>(
        &self,
        wait: Wait,
        message: &M,
        more: &[u8],
    ) -> Result<ReplyFrame<M::Reply>> {
        if current_address() != self.owner {
            return Err(EPERM);
        }
        self.check()?;
        let seq = self.seq.fetch_add(1, Relaxed) + 1;
        let defer = |event| queue(&mut self.events.lock(), event);
        self.kicks.turn_off();
        let sent = self.stream.send_with(seq, message, more);
        let reply = sent.and_then(|()| self.receive(GuestWait::Reply(seq), wait, defer));
        self.kicks.turn_on();
        if self.has_event() {
            task::kick(&task::current());
        }
        reply.map(ReplyFrame::new)
    }

    /// The guest's receive loop. Passes events to `handle`, and returns the frame that ends the wait.
    pub(super) fn receive(
        &self,
        awaited: GuestWait,
        wait: Wait,
        mut handle: impl FnMut(HomeEvent) -> Result,
    ) -> Result<Frame> {
        loop {
            self.check()?;
            let frame = self.stream.recv(wait, Deadline::NEVER)?;
            let usage = awaited.use_of(frame.kind(), frame.seq());
            if usage != FrameUse::End || !matches!(awaited, GuestWait::Reply(_)) {
                local::suspend(self.stream.connection().peer());
            }
            match usage {
                FrameUse::Handle => handle(self.decode(&frame)?)?,
                FrameUse::Ignore => {}
                FrameUse::End => return Ok(frame),
                FrameUse::Refuse => return Err(EPROTO),
            }
        }
    }

    /// Passes the events that have arrived, but are not queued, to `handle`. Does not block.
    pub(super) fn poll(&self, handle: impl FnMut(HomeEvent) -> Result) -> Result {
        match self.receive(GuestWait::Nothing, Wait::Poll, handle) {
            Err(error) if error != EAGAIN => Err(error),
            _ => Ok(()),
        }
    }

    /// Sleeps until `done`, which must not sleep, or until an event from home has been queued.
    /// Returns `false` if the deadline has ended the wait.
    pub(super) fn sleep_until(&self, deadline: Deadline, done: impl Fn() -> bool) -> Result<bool> {
        while self.events.lock().is_empty() && !done() {
            match (self.stream.connection()).wait(Wait::Freezable, deadline, &done) {
                Err(error) if error == ETIMEDOUT && deadline.is_over() => return Ok(false),
                waited => waited?,
            }
            if !done() {
                self.poll(|event| queue(&mut self.events.lock(), event))?;
            }
        }
        Ok(true)
    }

    /// Whether a message from home is waiting.
    pub(super) fn has_event(&self) -> bool {
        let is_queued = !self.events.lock().is_empty();
        is_queued || self.stream.connection().is_readable()
    }

    /// Returns the next queued event.
    pub(crate) fn pop_event(&self) -> Option<HomeEvent> {
        let mut events = self.events.lock();
        if events.is_empty() {
            return None;
        }
        events.remove(0).ok()
    }

    /// Discards queued pause requests, which a completed call has satisfied.
    pub(crate) fn discard_pauses(&self) {
        let mut events = self.events.lock();
        events.retain(|event| !matches!(event, HomeEvent::Pause));
    }

    /// Returns the next queued file invalidation.
    pub(crate) fn pop_invalidation(&self) -> Option<life::Stale> {
        let mut events = self.events.lock();
        let at = events
            .iter()
            .position(|event| matches!(event, HomeEvent::Stale(_)))?;
        match events.remove(at) {
            Ok(HomeEvent::Stale(stale)) => Some(stale),
            _ => None,
        }
    }

    /// Returns whether home has ended the guest. If the connection is closed, first reads the
    /// remaining frames.
    pub(super) fn has_ended(&self) -> bool {
        if !self.stream.connection().is_open() {
            // This ends with an error in any case.
            let _ = self.receive(GuestWait::Kill, Wait::Poll, |_| Ok(()));
        }
        self.ended.load(Relaxed)
    }

    /// Decodes an event.
    fn decode(&self, frame: &Frame) -> Result<HomeEvent> {
        Ok(match frame.kind() {
            Kind::Signal => HomeEvent::Signal(image::signals::read(frame)?),
            Kind::Pause => HomeEvent::Pause,
            Kind::Recall => HomeEvent::Recall,
            Kind::Stale => HomeEvent::Stale(frame.read()?),
            // The process has exited at home, which is equivalent to a fatal signal here.
            Kind::Kill => {
                self.ended.store(true, Relaxed);
                return Err(EINTR);
            }
            _ => return Err(EPROTO),
        })
    }
}

/// The RPC channels of all tasks of a guest.
#[pin_data]
pub(crate) struct RpcChannels {
    #[pin]
    channels: Mutex<KVec<Arc<HomeRpc>>>,
}

impl RpcChannels {
    /// Creates the list for a guest with one task.
    pub(crate) fn new(first: Arc<HomeRpc>) -> Result<Arc<Self>> {
        let mut channels = KVec::new();
        channels.push(first, GFP_KERNEL)?;
        Arc::pin_init(
            pin_init!(Self {
                channels <- new_mutex!(channels, "guest::RpcChannels::channels"),
            }),
            GFP_KERNEL,
        )
    }

    /// Adds a channel.
    pub(crate) fn add(&self, rpc: Arc<HomeRpc>) -> Result {
        Ok(self.channels.lock().push(rpc, GFP_KERNEL)?)
    }

    /// Removes a channel.
    pub(super) fn remove(&self, rpc: &Arc<HomeRpc>) {
        let mut channels = self.channels.lock();
        let at = channels.iter().position(|other| Arc::ptr_eq(other, rpc));
        let gone = at.and_then(|at| channels.remove(at).ok());
        drop(channels);
        drop(gone);
    }

    /// Makes `rpc` the result of [`Self::any`].
    pub(super) fn prefer(&self, rpc: &Arc<HomeRpc>) {
        let mut channels = self.channels.lock();
        if let Some(at) = channels.iter().position(|other| Arc::ptr_eq(other, rpc)) {
            channels.swap(0, at);
        }
    }

    /// Returns any of the channels.
    pub(super) fn any(&self) -> Option<Arc<HomeRpc>> {
        self.channels.lock().first().cloned()
    }
}

impl HomeRpc {
    /// Reads consecutive pages of the file that is mapped at `addr`. Returns the number of pages
    /// read, or `ESTALE` if home now maps something else there.
    pub(super) fn read_files(
        &self,
        addr: u64,
        file_ref: FileRef,
        mut pages: FetchedPages<'_>,
    ) -> Result<usize> {
        let request = FetchFile {
            addr,
            count: pages.count() as u64,
            file_ref,
        };
        // The address space may be locked.
        let frame = self.call_with(Wait::Killable, &request, &[])?;
        local::suspend(self.stream.connection().peer());
        if let Some(NoPage { why, .. }) = frame.alternative()? {
            return match why.variant() {
                Some(NoPageCause::Changed) => Err(ESTALE),
                _ => Ok(0),
            };
        }
        let got = frame.read()?;
        if got.addr() != addr {
            return Err(EPROTO);
        }
        let mut count = 0;
        for (to, (_, from)) in pages.iter_mut().zip(got.iter()) {
            to.copy_from_slice(from);
            count += 1;
        }
        Ok(count)
    }
}

/// Returns the address of the current task.
fn current_address() -> usize {
    kernel::task::Task::current_raw() as usize
}
