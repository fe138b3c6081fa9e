// SPDX-License-Identifier: GPL-2.0-only

//! The guest's side of [local calls](crate::local).
//!
//! [`LocalCalls`] owns all that a thread knows of home's files: its view of the [name cache](names),
//! its descriptors, and its [journal]. A call takes these steps:
//!
//! ```text
//! try_call ──▶ done
//!    └──▶ OutgoingCall ──▶ before_send ──▶ await_reply ──▶ after_reply ──▶ complete
//! ```
//!
//! Locks: only the thread itself takes `LocalCalls::state` and `LocalCalls::writes`, but also in
//! page faults. Both are leaves, and neither is held across an access to user memory.

mod cached;
mod direct;
mod journal;
mod layout;
mod names;
mod outgoing;
mod pipes;
mod private;
mod shared_pipe;

pub(crate) use names::counters;
pub(super) use names::{
    suspend,
    FsVersion, //
};
pub(super) use outgoing::OutgoingCall;

use super::{
    rpc::HomeRpc,
    Guest, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    link::stream::ReplyFrame,
    local::{
        cached::{
            handed_over,
            may_hand_over, //
        },
        direct::{
            DataCall,
            DirectHints, //
        },
        table::{
            HandedOver,
            LocalRoute,
            ReleaseScope, //
        },
        Permit, //
    },
    names::cache::{
        CacheTicket,
        ThreadView, //
    },
    omfs::direct::DirectClient,
    process::Process,
    sys::machine::now_ms,
    syscall::{
        self,
        Args,
        Replayed, //
    },
    wire::{
        call::{
            Reply,
            ReplyFlag, //
        },
        id::NodeId,
        journal::JournalEntries,
        List, //
    }, //
};
use cached::CachedAttempt;
use core::mem::take;
use journal::{
    EntryBuffer,
    JournalState, //
};
use kernel::{
    alloc::KVVec,
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SpinLock, //
    },
};
use outgoing::CallPurpose;
use pipes::AttachedEnds;
use private::WriteLog;

/// Initializes this module.
pub(crate) fn start() -> Result {
    names::start()?;
    shared_pipe::start()
}

/// The result of [`LocalCalls::try_call`].
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost each call an allocation"
)]
pub(super) enum LocalAttempt<'a> {
    /// The call has completed with this result.
    Done(i64),
    /// The call needs this round trip.
    Forward(OutgoingCall<'a>),
}

/// The result of [`LocalCalls::complete`].
pub(super) enum Completion {
    /// The program's call has this result.
    Done(i64),
    /// The round trip has not served the program's call, which must be forwarded as it is.
    Forward,
    /// The guest can now complete that call on its own.
    Repeat,
}

/// The part of a [`Call`](crate::wire::call::Call) that concerns local calls.
pub(super) struct CallPreamble {
    ticket: CacheTicket,
    entries: EntryBuffer,
    /// The thread may answer later calls on its own.
    pub(super) wants_view: bool,
    /// The reply is to bring the content of the file that the call opens.
    pub(super) wants_content: bool,
}

impl CallPreamble {
    /// Returns the number of the latest notice that this node has applied.
    pub(super) fn notices_seen(&self) -> u64 {
        self.ticket.notices_seen()
    }

    /// Returns the changes that home has to make before the call.
    pub(super) fn journal(&self) -> Result<JournalEntries<'_>> {
        Ok(List::new(self.entries.bytes())?)
    }
}

/// The data behind `LocalCalls::state`.
#[derive(Default)]
struct LocalState {
    /// The right to use the name cache.
    view: Option<ThreadView>,
    hints: DirectHints,
    /// Allocated with the first permit.
    journal: Option<KBox<JournalState>>,
    pipes: AttachedEnds,
}

/// The local calls of one thread.
#[pin_data]
pub(super) struct LocalCalls {
    guest: Arc<Guest>,
    process: Arc<Process>,
    rpc: Arc<HomeRpc>,
    /// A `vfork()` child has its own descriptors and working directory, but its parent's `guest`.
    is_vfork_child: bool,
    #[pin]
    state: SpinLock<LocalState>,
    #[pin]
    writes: Mutex<WriteLog>,
    #[pin]
    direct: DirectClient,
}

impl LocalCalls {
    /// Creates the state of a thread that has no permit.
    pub(super) fn new(
        guest: Arc<Guest>,
        process: Arc<Process>,
        rpc: Arc<HomeRpc>,
        is_vfork_child: bool,
    ) -> impl PinInit<Self> {
        pin_init!(Self {
            guest,
            process,
            rpc,
            is_vfork_child,
            state <- new_spinlock!(LocalState::default(), "LocalCalls::state"),
            writes <- new_mutex!(WriteLog::default(), "LocalCalls::writes"),
            direct <- DirectClient::new(),
        })
    }

    fn home(&self) -> NodeId {
        self.guest.origin.node
    }

    /// Completes a call that would run at home, or prepares its round trip in `buffer`.
    #[inline(never)]
    pub(super) fn try_call<'a>(
        &self,
        nr: u32,
        args: &Args,
        buffer: &'a mut KVVec<u8>,
    ) -> Result<LocalAttempt<'a>> {
        if let Some(used) = self.used_end(nr, args) {
            return self.try_pipe(used, nr, args, buffer);
        }
        let now_ms = now_ms();
        let result = match self.with_table(|table| table.dispatch(nr, args, now_ms)) {
            Some(LocalRoute::Cached) => match self.try_cached(nr, args)? {
                CachedAttempt::Done(result) => Some(result),
                CachedAttempt::Miss(miss) => {
                    return Ok(LocalAttempt::Forward(miss.into_call(nr, args, buffer)))
                }
                CachedAttempt::Unsuitable => None,
            },
            Some(LocalRoute::Direct(call, file)) => self.transfer(&call, &file),
            Some(LocalRoute::Write(call)) => self.defer_write(&call)?,
            Some(LocalRoute::Moved(position)) => {
                self.schedule_flush();
                Some(position as i64)
            }
            None => None,
        };
        if let Some(result) = result {
            return Ok(LocalAttempt::Done(result));
        }
        Ok(match self.offer(nr, args) {
            Some(offer) => LocalAttempt::Forward(OutgoingCall::offering(nr, args, offer, buffer)),
            None => self.try_lookup(OutgoingCall::new(nr, args, buffer))?,
        })
    }

    /// Returns to home the descriptors that `call` may affect, and the journal.
    pub(super) fn before_send(&self, call: &OutgoingCall<'_>) -> Result<CallPreamble> {
        let release = ReleaseScope::Before(call.nr, &call.args);
        if !matches!(call.purpose, CallPurpose::Pipe { .. }) {
            self.return_pipes(release.pipes())?;
        }
        Ok(CallPreamble {
            wants_view: self.wants_view(call),
            wants_content: call.lookup().is_some_and(|it| it.wants_content),
            ticket: self.cache_ticket()?,
            entries: self.take_entries(release)?,
        })
    }

    /// Returns whether the thread may answer later calls on its own after `call`.
    fn wants_view(&self, call: &OutgoingCall<'_>) -> bool {
        let starts_journal = || {
            let replayed_for = syscall::entry(call.nr.into()).and_then(|it| it.replayed_for);
            (DataCall::parse(call.nr, &call.args).is_some()
                || replayed_for == Some(Replayed::Layout))
                && self.guest.is_isolated(&self.process)
        };
        caching::mode() != CacheMode::Off
            && (matches!(call.purpose, CallPurpose::Lookup(_))
                || self.view().is_some()
                || self.permit().reads
                || may_hand_over(call.nr) && !self.guest.has_family_shmem()
                || starts_journal())
    }

    /// Takes home's first `answer` to a call, and makes the transfer that it may ask for. Returns the
    /// reply, or `None` if home needs the call again with its data.
    pub(super) fn await_reply(
        &self,
        call: &OutgoingCall<'_>,
        preamble: &mut CallPreamble,
        answer: ReplyFrame<Reply<'static>>,
    ) -> Result<Option<ReplyFrame<Reply<'static>>>> {
        self.reuse(take(&mut preamble.entries));
        match &call.purpose {
            CallPurpose::Offer(offer) => self.accept(offer, answer),
            _ => Ok(Some(answer)),
        }
    }

    /// Applies the notices, the view, the permit and the descriptors in a reply. This precedes every
    /// other effect of the reply.
    pub(super) fn after_reply(
        &self,
        call: &OutgoingCall<'_>,
        preamble: &CallPreamble,
        reply: &Reply<'_>,
        content: &[u8],
    ) -> Result {
        let (nr, args) = (call.nr, &call.args);
        self.update_cache(&preamble.ticket, reply, call.lookup());
        if let Some(file) = reply.file.as_ref().filter(|_| !content.is_empty()) {
            self.store_content(file, content);
        }
        let mut permit = Permit::of(reply);
        let is_alone = || self.guest.is_isolated(&self.process) && !self.is_vfork_child;
        let needs_table = permit.journal || permit.reads && reply.file.is_some();
        if permit.journal && !is_alone() || needs_table && self.allocate_journal().is_err() {
            permit = Permit::default();
        }
        let used = DataCall::parse(nr, args).map(|call| call.fd);
        let new = HandedOver {
            free: reply.free_descriptors,
            cached: handed_over(nr, args, reply.result).zip(reply.file),
            direct: used.zip(reply.direct),
            private: self.take_private_files(reply)?,
            replaces_cached: reply.flags.contains(ReplyFlag::DescriptorsLost),
        };
        let view = self.view().filter(|_| permit.reads);
        let is_direct = reply.flags.contains(ReplyFlag::IsDirect);
        let mut state = self.state.lock();
        state.hints.learn(nr, args, reply.result, is_direct);
        if let Some(journal) = &mut state.journal {
            journal.renew(permit).renew(&preamble.ticket, view, &new);
        }
        drop(state);
        self.update_pipes(reply, content, permit.journal)
    }

    /// Returns the outcome for the program. This precedes signals, which may end the permit.
    pub(super) fn complete(
        &self,
        call: &OutgoingCall<'_>,
        reply: &Reply<'_>,
    ) -> Result<Completion> {
        let has = |flag| reply.flags.contains(flag);
        Ok(match &call.purpose {
            CallPurpose::Miss(miss) => (self.complete_miss(call.nr, miss, reply)?)
                .map_or(Completion::Forward, Completion::Done),
            CallPurpose::Pipe { .. } if has(ReplyFlag::Repeat) => Completion::Repeat,
            CallPurpose::Settle if !has(ReplyFlag::Restarts) => Completion::Repeat,
            _ => Completion::Done(reply.result),
        })
    }
}
