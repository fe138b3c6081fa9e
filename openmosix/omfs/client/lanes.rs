// SPDX-License-Identifier: GPL-2.0-only

//! Delivery of requests: lanes, replay slots and retries.
//!
//! A request has a lane to itself. If the lane breaks, the request is repeated on another one for
//! as long as the session lasts. [`crate::files::replay`] keeps the server from executing it twice.

use super::session::FileServer;
use crate::{
    cluster,
    error::Growing,
    limits::PEER_TIMEOUT_MS,
    link::{
        fatal_signal_pending,
        Connection,
        Deadline,
        Kind,
        Purpose,
        Wait, //
    },
    omfs::{
        dying::{
            exit_deadline,
            is_dying, //
        },
        export,
        server::{
            execute::{
                self,
                Caller,
                Response, //
            },
            session::FileSession, //
        }, //
    },
    sys::{
        mfs::call::FileCall,
        monitor::Monitor,
        pages::{
            Held,
            NewPages, //
        },
        wait::poll, //
    },
    wire::{
        codec::Field,
        file_ops::OpCode,
        files::{
            FileOption,
            FileReply,
            FileRequest,
            Operation,
            OperationFlag,
            OperationParts,
            Outcome,
            SLOTS, //
        },
        Message,
        Records,
        PAGE, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::Arc, //
};

/// How long connecting may take, normally and for an exiting task.
const DIAL_MS: u32 = 3_000;
const EXIT_DIAL_MS: u32 = 300;

/// The pause between two attempts.
const RETRY_MS: u32 = 100;

/// The interval at which a waiting request checks that its session still exists.
const CHECK_MS: u32 = 1_000;

/// The slot of a recovery. The requests that wait for it may occupy all others.
const RECOVERY_SLOT: u16 = 0;

/// The number of unused lanes that stay open.
const IDLE_LANES: usize = 16;

struct PoolState {
    /// Filled from the front. The most recently used lane is last.
    idle: [Option<Arc<Connection>>; IDLE_LANES],
    /// One bit for each slot in use.
    slots: [u64; SLOTS / 64],
    sequence: u64,
}

/// The lanes and replay slots for one server.
#[pin_data]
pub(super) struct LanePool {
    #[pin]
    state: Monitor<PoolState>,
}

impl LanePool {
    pub(super) fn new() -> impl PinInit<Self> {
        let mut state = PoolState {
            idle: Default::default(),
            slots: [0; SLOTS / 64],
            sequence: 0,
        };
        state.slots[0] = 1 << RECOVERY_SLOT;
        pin_init!(Self { state <- Monitor::new(new_spinlock!(state, "LanePool::state")) })
    }

    fn take(&self) -> Option<Arc<Connection>> {
        self.state
            .lock()
            .idle
            .iter_mut()
            .rev()
            .find_map(Option::take)
    }

    fn keep(&self, lane: &Arc<Connection>) {
        if let Some(place) = self
            .state
            .lock()
            .idle
            .iter_mut()
            .find(|place| place.is_none())
        {
            *place = Some(lane.clone());
        }
    }

    pub(super) fn close_idle(&self) {
        while self.take().is_some() {}
    }

    /// Returns whether no slot is in use.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state
            .slots
            .iter()
            .map(|word| word.count_ones())
            .sum::<u32>()
            == 1
    }
}

/// How long a request waits for a server that is away.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitLimit {
    /// As long as the mounts of the server say.
    Mount,
    /// As on a soft mount.
    Limited,
    /// As long as the session lasts that the request restores.
    Recovery(u32),
}

/// The identity of a request across its transmissions. Dropping it frees the slot.
pub(super) struct RequestId {
    server: &'static FileServer,
    slot: Option<u16>,
    sequence: u64,
    /// The session in which the request may have been executed.
    sent_in: Option<u32>,
    /// The server's time when it was sent first.
    sent_at: i64,
    wait: WaitLimit,
    /// The only session in which it may be sent.
    only_in: Option<u32>,
}

impl RequestId {
    /// Returns the identity for an idempotent request.
    pub(super) fn unordered(server: &'static FileServer) -> Self {
        Self {
            server,
            slot: None,
            sequence: 0,
            sent_in: None,
            sent_at: 0,
            wait: WaitLimit::Mount,
            only_in: None,
        }
    }

    /// Returns the identity for a request that restores session `generation`.
    pub(super) fn recovering(
        server: &'static FileServer,
        request: &FileRequest,
        generation: u32,
    ) -> Self {
        let mut this = Self::unordered(server);
        this.wait = WaitLimit::Recovery(generation);
        if request.needs_slot() {
            let mut pool = server.lanes.state.lock();
            pool.sequence += 1;
            (this.slot, this.sequence) = (Some(RECOVERY_SLOT), pool.sequence);
        }
        this
    }

    /// Makes the request fail as on a soft mount, whichever mounts this node has.
    pub(super) fn impatient(mut self) -> Self {
        self.wait = WaitLimit::Limited;
        self
    }

    /// Makes the request fail with `ECONNRESET` in any session but `generation`, if that is given.
    pub(super) fn only_in(mut self, generation: Option<u32>) -> Self {
        self.only_in = generation;
        self
    }

    pub(super) fn sent_at(&self) -> i64 {
        self.sent_at
    }

    /// Takes a slot if `request` needs one.
    pub(super) fn new(server: &'static FileServer, request: &FileRequest) -> Result<Self> {
        let mut this = Self::unordered(server);
        if request.needs_slot() && server.local.is_none() {
            server.lanes.state.wait(|pool| {
                let Some((word, first)) = pool
                    .slots
                    .iter_mut()
                    .zip((0..).step_by(64))
                    .find(|(word, _)| **word != u64::MAX)
                else {
                    return false;
                };
                let bit = word.trailing_ones() as u16;
                *word |= 1 << bit;
                pool.sequence += 1;
                (this.slot, this.sequence) = (Some(first + bit), pool.sequence);
                true
            })?;
        }
        Ok(this)
    }

    /// Returns whether the server may have received the request without answering it.
    pub(super) fn was_sent(&self) -> bool {
        self.sent_in.is_some()
    }

    /// Returns whether an unanswered request may still have effects in the current session.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.slot.is_some() && self.sent_in == Some(self.server.term().generation)
    }
}

impl Drop for RequestId {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.filter(|slot| *slot != RECOVERY_SLOT) {
            self.server.lanes.state.update(|pool| {
                if let Some(word) = pool.slots.get_mut(usize::from(slot / 64)) {
                    *word &= !(1 << (slot % 64));
                }
            });
        }
    }
}

impl FileServer {
    pub(super) fn dial(&self) -> Result<Arc<Connection>> {
        cluster::dial(
            self.node,
            Purpose::Files,
            if is_dying() { EXIT_DIAL_MS } else { DIAL_MS },
        )
    }

    /// Returns a lane and the generation of an established session.
    fn connect(&'static self, wait: WaitLimit, limit: Deadline) -> Result<(Arc<Connection>, u32)> {
        if wait == WaitLimit::Mount {
            self.wait_recovered()?;
        }
        // An idle lane is readable only if the server has closed it.
        let idle = core::iter::from_fn(|| self.lanes.take())
            .find(|lane| !lane.is_readable() && !lane.is_worn());
        let lane = idle.map_or_else(|| self.dial(), Ok)?;
        self.establish(&lane, limit, matches!(wait, WaitLimit::Recovery(_)))
            .map(|generation| (lane, generation))
    }

    /// Delivers a request and stores its reply in `call`.
    ///
    /// Fails with `EINTR` if the task is killed. Fails with `EIO` if the server is unreachable and
    /// there is no session, unless a hard mount waits for it. Fails with `ECONNRESET` if the session
    /// has ended while a change was unanswered.
    pub(super) fn transmit(
        &'static self,
        call: &mut FileCall<'_>,
        identity: &mut RequestId,
    ) -> Result {
        if let Some(session) = &self.local {
            return self.call_local(session, call);
        }
        let limit = exit_deadline();
        let request = call.request();
        // A request under a lease fails in another session, and so has no effect there.
        let is_repeatable = (!request.modifies() || request.wants(FileOption::UnderLease))
            && !request.is(OpCode::Withdraw);
        poll(Deadline::NEVER, RETRY_MS, |_| {
            if fatal_signal_pending() || limit.is_over() {
                return Err(EINTR);
            }
            let connected = self.connect(identity.wait, limit);
            if matches!(identity.wait, WaitLimit::Recovery(it) if it != self.term().generation) {
                return Err(ECONNRESET);
            }
            match connected {
                Ok((lane, generation)) => {
                    let bound_to = identity
                        .only_in
                        .or(identity.sent_in.filter(|_| !is_repeatable));
                    if bound_to.is_some_and(|it| it != generation) {
                        return Err(ECONNRESET);
                    }
                    if identity.sent_in.is_none() {
                        identity.sent_at = self.real_time();
                    }
                    match self.exchange(&lane, generation, call, identity, limit) {
                        Ok(()) if call.reply().result == FileReply::NO_SESSION => {}
                        Ok(()) => {
                            self.lanes.keep(&lane);
                            return Ok(Some(()));
                        }
                        Err(error) if error == EPROTO || error == EMSGSIZE => {
                            self.end_session(generation, "protocol error");
                            identity.sent_in = Some(generation);
                            return Err(EIO);
                        }
                        Err(_) => identity.sent_in = Some(generation),
                    }
                }
                Err(error)
                    if error == EINTR || self.is_expected(identity.wait != WaitLimit::Limited) => {}
                Err(error) => {
                    return Err(if call.request().is(OpCode::Root) {
                        error
                    } else {
                        EIO
                    })
                }
            }
            Ok(None)
        })
    }

    #[inline(never)]
    fn call_local(&self, session: &FileSession, call: &mut FileCall<'_>) -> Result {
        // The mount predates a change of this node's number.
        if cluster::id_self().is_some_and(|own| own != self.node)
            && !call.request().is(OpCode::Release)
        {
            return Err(ESTALE);
        }
        let [name, name2] = call.names();
        let parts = OperationParts {
            groups: Records::new(&[])?,
            name,
            name2,
            data: call.data().next().unwrap_or_default(),
        };
        let mut response = Response::new(call.room(), false);
        let caller = Caller {
            rights: Some(&export::OWN_RIGHTS),
            is_privileged: false,
        };
        execute::run(session, caller, call.request(), &parts, &mut response);
        call.complete(self.term().generation, &response.reply, &response.data);
        Ok(())
    }

    /// Sends a request once and waits for its reply. After an error the lane is unusable.
    pub(super) fn exchange(
        &self,
        lane: &Connection,
        generation: u32,
        call: &mut FileCall<'_>,
        identity: &RequestId,
        limit: Deadline,
    ) -> Result {
        let mut pages = NewPages::of(self.send_request(lane, generation, call, identity, limit)?);
        let mut payload = KVVec::new();
        // An idle poller must not count towards the load average.
        let is_long = call.request().waits() || call.request().is(OpCode::Poll);
        let mut wait = if is_long {
            Wait::Interruptible
        } else {
            Wait::Killable
        };
        let header = loop {
            match lane.recv_there(
                wait,
                Deadline::ms(CHECK_MS).min(limit),
                &mut payload,
                &mut pages,
            ) {
                Err(error) if error == ERESTARTSYS => {
                    lane.send(Kind::Cancel, 0, identity.sequence, &[])?;
                    wait = Wait::Killable;
                }
                Err(error)
                    if error == ETIMEDOUT
                        && !limit.is_over()
                        && self.term().generation == generation => {}
                received => break received?,
            }
        };
        if header.kind != Kind::Outcome || header.seq != identity.sequence {
            return Err(EPROTO);
        }
        let Outcome { reply, data } = &Outcome::decode(&payload)?;
        let received = match pages.count() {
            0 => data.len(),
            count => (count * PAGE).min(reply.result as usize),
        };
        reply.check(call.request(), call.size(), call.room(), received)?;
        self.note_reply(reply, identity.sent_in.is_none());
        if reply.result == FileReply::NO_SESSION {
            self.end_session(generation, "the node has restarted or has expired it");
        }
        call.complete(generation, reply, data);
        self.aliases.to_client(&mut call.reply_mut().object);
        Ok(())
    }

    /// Returns the pages into which the reply's data is to be received.
    #[inline(never)]
    fn send_request(
        &self,
        lane: &Connection,
        generation: u32,
        call: &FileCall<'_>,
        identity: &RequestId,
        limit: Deadline,
    ) -> Result<Held> {
        let (outgoing, incoming) = match call.pages()? {
            pages if call.room() > 0 => (Held::none(), pages),
            pages => (pages, Held::none()),
        };
        let [name, name2] = call
            .names()
            .map(|name| name.map_or(&[][..], CStr::to_bytes_with_nul));
        let mut head = KVVec::with_capacity(size_of::<Operation<'_>>() + 64, GFP_KERNEL)?;
        call.with_user(|user| {
            let to = &mut Growing(&mut head);
            let mut operation = Operation {
                session: self.session_id(generation),
                flags: OperationFlag::Pages.only_if(incoming.count() > 0)
                    | OperationFlag::Hard.only_if(self.needs_log()),
                slot: identity.slot.unwrap_or(0),
                room: call.room() as u32,
                uid: user.uid,
                gid: user.gid,
                caps: user.caps,
                groups: user.groups.len() as u32,
                name: name.len() as u16,
                name2: name2.len() as u16,
                request: *call.request(),
                rest: &[],
            };
            self.aliases.to_server(&mut operation.request);
            operation.encode(to)?;
            user.groups.iter().try_for_each(|group| group.put(to))
        })?;
        let mut parts = KVec::with_capacity(8, GFP_KERNEL)?;
        parts.extend_from_slice(&[&head, name, name2], GFP_KERNEL)?;
        for part in call.data().filter(|_| outgoing.count() == 0) {
            parts.push(part, GFP_KERNEL)?;
        }
        let deadline = Deadline::ms(PEER_TIMEOUT_MS).min(limit);
        lane.send_with(
            deadline,
            Kind::Operation,
            0,
            identity.sequence,
            &parts,
            outgoing,
        )?;
        Ok(incoming)
    }
}
