// SPDX-License-Identifier: GPL-2.0-only

//! This node's session with one file server: establishment, renewal and loss.
//!
//! A soft mount gives a silent server up, with all handles, leases and locks. A hard mount waits. If
//! the server has lost the session, the [poller](super::poller) restores it before others may send.

mod recovery;

use super::{
    aliases::ObjectAliases,
    commit::Committer,
    handles::RemoteHandles,
    lanes::{
        LanePool,
        RequestId, //
    },
    locks::HeldLocks,
    log::ChangeLog,
    losses::Losses,
    open::OpenFiles,
    poller::Watchdog,
    unlocks::DelayedUnlocks,
    unwritten::UnwrittenData, //
};
use crate::{
    lease::Term,
    link::{
        Connection,
        Deadline,
        Wait, //
    },
    omfs::{
        server::session::FileSession,
        session_timeout_ms,
        users, //
    },
    sys::{
        crypto,
        machine::{
            now_ms,
            now_ns, //
        },
        mfs::{
            call::FileCall,
            task::lease_clock, //
        },
        monitor::Monitor,
        wait::poll,
        workqueue, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            FileOption,
            FileReply,
            FileRequest, //
        },
        id::NodeId, //
    }, //
};
use kernel::{
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};
use recovery::Blocking;

/// How long a poll or a greeting may take beyond the server's own wait.
pub(super) const REPLY_MS: u32 = 3_000;

/// The interval at which a wait for a commit checks that the server still answers.
const COMMIT_CHECK_MS: u32 = 500;

#[derive(Default)]
struct SessionState {
    established: bool,
    /// The session replaces one that was lost, and only its recovery may send.
    is_recovering: bool,
    blocking: Blocking,
    /// The version of this node's users that the server has in this session.
    announced: u64,
    mounts: u32,
    hard_mounts: u32,
    /// The administrator has ended the wait for the server, until it answers again.
    is_abandoned: bool,
    polling: bool,
    /// The boot of the server in its latest greeting, and the one that has this node's changes.
    boot: u64,
    restored_boot: u64,
    /// See [`FileServer::boot_time`].
    booted_at: i128,
    /// The server's time when it last answered in a session that had this node's changes.
    lost_at: i64,
    /// The server is being switched off, so changes wait.
    is_paused: bool,
    /// The number of [`ChangeGuard`]s.
    changes: u32,
}

/// Tells a server that is being switched off that a change is in flight.
pub(super) struct ChangeGuard(&'static FileServer);

impl Drop for ChangeGuard {
    fn drop(&mut self) {
        self.0.state.lock().changes -= 1;
    }
}

/// A node whose files are or were mounted here. It is never freed.
#[pin_data]
pub(crate) struct FileServer {
    pub(super) node: NodeId,
    /// The session, if this node calls its own server directly.
    pub(super) local: Option<Arc<FileSession>>,
    /// The identifier of a session is this random number plus its generation.
    origin: u64,
    /// A [`Term`]. Written under `state`.
    term: Atomic<u64>,
    /// The server has a hard mount. Written under `state`.
    is_logging: Atomic<bool>,
    heard_at: Atomic<u64>,
    /// The server's time in its last reply within a session.
    served_at: Atomic<i64>,
    /// The server's real time minus the local monotonic time.
    clock_offset: Atomic<i64>,
    watchdog: SetOnce<Arc<Watchdog>>,
    pub(super) committer: SetOnce<Arc<Committer>>,
    pub(super) unwritten: SetOnce<Arc<UnwrittenData>>,
    #[pin]
    state: Monitor<SessionState>,
    #[pin]
    pub(super) lanes: LanePool,
    #[pin]
    pub(super) handles: RemoteHandles,
    #[pin]
    pub(super) open_files: OpenFiles,
    #[pin]
    pub(super) locks: HeldLocks,
    #[pin]
    pub(super) unlocks: DelayedUnlocks,
    #[pin]
    pub(super) log: ChangeLog,
    #[pin]
    pub(super) aliases: ObjectAliases,
    #[pin]
    pub(crate) losses: Losses,
}

static SERVERS: SetOnce<Pin<KBox<Mutex<KVVec<&'static FileServer>>>>> = SetOnce::new();

pub(crate) fn start() -> Result {
    SERVERS.populate(KBox::pin_init(
        new_mutex!(KVVec::new(), "SERVERS"),
        GFP_KERNEL,
    )?);
    Ok(())
}

/// Iterates over the servers without holding the list's lock.
fn servers() -> impl Iterator<Item = &'static FileServer> {
    (0..).map_while(|index| SERVERS.as_ref()?.lock().get(index).copied())
}

/// Returns whether `node` has served this node, and has not been given up since.
pub(crate) fn was_reached(node: NodeId) -> bool {
    servers()
        .filter(|server| server.node == node)
        .any(|server| {
            let state = server.state.lock();
            state.boot != 0 && !state.is_abandoned
        })
}

/// Waits killably until no data waits for space, once a shutdown has begun. Gives up a silent server
/// for that, so that the data can be saved.
pub(crate) fn end_space_waits() {
    for server in servers() {
        let has_waiters = || server.handles.lessees().any(|it| it.waits_for_space());
        let _ = poll(Deadline::NEVER, COMMIT_CHECK_MS, |retries| {
            if retries > 0 && !server.is_reachable() && !server.is_being_restored() {
                server.abandon();
            }
            Ok((!has_waiters()).then_some(()))
        });
        server.unwritten().inspect(|it| it.evacuate());
    }
}

/// Waits killably until the servers that still answer have committed this node's changes, and moves
/// the data for which they have no room to this node's disk.
pub(crate) fn commit_all() {
    for server in servers().filter(|server| !server.log.is_empty()) {
        server.schedule_commit(true);
        while server.log.wait_until_empty(COMMIT_CHECK_MS) == Err(ETIMEDOUT)
            && (server.term().is_running(lease_clock()) || server.is_being_restored())
        {}
        if !server.log.is_empty() {
            server.warn_of_log();
        }
    }
    let unwritten = servers().filter_map(FileServer::unwritten);
    unwritten.for_each(|it| it.evacuate());
}

impl FileServer {
    fn new(node: NodeId, local: bool) -> Result<&'static Self> {
        let local = local.then(|| FileSession::local(node)).transpose()?;
        let server = KBox::pin_init(
            pin_init!(Self {
                node,
                local,
                origin: u64::from_le_bytes(crypto::random()),
                term: Atomic::new(Term::new(1).to_bits()),
                is_logging: Atomic::new(false),
                heard_at: Atomic::new(0),
                served_at: Atomic::new(0),
                clock_offset: Atomic::new(0),
                watchdog: SetOnce::new(),
                committer: SetOnce::new(),
                unwritten: SetOnce::new(),
                state <- Monitor::new(new_spinlock!(SessionState::default(), "FileServer::state")),
                lanes <- LanePool::new(),
                handles <- RemoteHandles::new(),
                open_files <- OpenFiles::new(),
                locks <- HeldLocks::new(),
                unlocks <- DelayedUnlocks::new(),
                log <- ChangeLog::new(),
                aliases <- ObjectAliases::new(),
                losses <- Losses::new(),
            }),
            GFP_KERNEL,
        )?;
        let server: &'static Self = KBox::leak(KBox::new(server, GFP_KERNEL)?);
        server.handles.start(server)?;
        server.watchdog.populate(Watchdog::new(server)?);
        server.committer.populate(Committer::new(server)?);
        server.unwritten.populate(UnwrittenData::new(server)?);
        Ok(server)
    }

    /// Registers a mount of one of the node's file systems.
    pub(crate) fn mount(node: NodeId, local: bool, hard: bool) -> Result<&'static Self> {
        let mut servers = SERVERS.as_ref().ok_or(ENODEV)?.lock();
        let known = servers
            .iter()
            .find(|server| server.node == node && server.local.is_some() == local);
        let server = match known {
            Some(server) => *server,
            None => {
                let server = Self::new(node, local)?;
                servers.push(server, GFP_KERNEL)?;
                server
            }
        };
        let starts = server.state.update(|state| {
            state.mounts += 1;
            !local && !core::mem::replace(&mut state.polling, true)
        });
        if starts {
            workqueue::spawn_link(|| server.run_polls()).inspect_err(|_| {
                server
                    .state
                    .update(|state| (state.mounts, state.polling) = (state.mounts - 1, false));
            })?;
            server.wake_watchdog();
        }
        server.count_hard_mounts(hard.into());
        Ok(server)
    }

    fn count_hard_mounts(&self, change: i32) {
        let mut state = self.state.lock();
        state.hard_mounts = state.hard_mounts.saturating_add_signed(change);
        self.is_logging
            .store(state.hard_mounts > 0 && self.local.is_none(), Relaxed);
    }

    /// Unregisters a mount. Waits briefly for its leases to be released, in case of a shutdown.
    pub(crate) fn unmount(&self, hard: bool) {
        self.handles.wait_released();
        self.count_hard_mounts(-i32::from(hard));
        if !self.is_logging() && !self.log.is_empty() {
            self.schedule_commit(true);
        }
        self.leave();
    }

    /// Undoes [`Self::mount`] for a soft user without handles. Does not sleep.
    pub(super) fn leave(&self) {
        self.state.lock().mounts -= 1;
    }

    /// Returns the data that the server has refused, if there is any.
    pub(super) fn unwritten(&self) -> Option<&Arc<UnwrittenData>> {
        self.unwritten.as_ref().filter(|it| !it.is_empty())
    }

    /// Returns whether changes enter the log. Does not sleep.
    pub(super) fn is_logging(&self) -> bool {
        self.is_logging.load(Relaxed)
    }

    /// Returns whether this node waits for the server without a limit, and restores its session.
    ///
    /// While openMosix is off here, no server can answer, and no mount may be left for `umount -f`.
    pub(super) fn is_hard(&self) -> bool {
        self.needs_log() && crate::cluster::id_self().is_some() && !self.state.lock().is_abandoned
    }

    /// Returns whether a hard mount exists, or has left changes in the log.
    pub(super) fn needs_log(&self) -> bool {
        self.is_logging() || !self.log.is_empty()
    }

    /// Returns whether a request should wait for a server that it cannot reach. A hard mount makes
    /// it wait if it `may_be_hard`, and if the server has ever answered.
    pub(super) fn is_expected(&self, may_be_hard: bool) -> bool {
        let is_hard = may_be_hard && self.is_hard();
        let state = self.state.lock();
        (is_hard && state.boot != 0)
            || (state.established && !state.is_recovering && !self.is_silent())
    }

    /// Returns whether the server has been silent for as long as a soft session lasts.
    fn is_silent(&self) -> bool {
        now_ms() > self.heard_at.load(Relaxed) + session_timeout_ms()
    }

    /// Ends a session that no hard mount waits for, if its server is silent.
    pub(super) fn check_silence(&self) {
        let (is_hard, state) = (self.is_hard(), self.state.lock());
        let generation = self.term().generation;
        let is_over = !is_hard && (state.is_recovering || state.established && self.is_silent());
        drop(state);
        if is_over {
            self.end_session(generation, "the node is silent");
        }
    }

    /// Waits until `request` may be sent: a change needs room in the log, and a server that is not
    /// being switched off. An urgent change may exceed the size of the log.
    pub(super) fn begin_change(
        &'static self,
        request: &FileRequest,
        is_urgent: impl Fn() -> bool,
    ) -> Result<Option<ChangeGuard>> {
        if request.modifies() {
            self.log.wait_for_room(is_urgent)?;
        }
        loop {
            match self.try_begin_change(request) {
                Err(_) => self.state.wait(|state| !state.is_paused)?,
                guard => return guard,
            }
        }
    }

    /// Like [`Self::begin_change`] for a change that is not logged. Fails instead of waiting.
    pub(super) fn try_begin_change(
        &'static self,
        request: &FileRequest,
    ) -> Result<Option<ChangeGuard>> {
        // The server waits for the return of a lease in any case.
        if !request.modifies() || request.wants(FileOption::UnderLease) {
            return Ok(None);
        }
        let mut state = self.state.lock();
        if state.is_paused {
            return Err(ESHUTDOWN);
        }
        state.changes += 1;
        Ok(Some(ChangeGuard(self)))
    }

    /// Records whether the server of session `generation` is being switched off.
    pub(super) fn set_paused(&self, generation: u32, is_paused: bool) {
        if self.state.lock().is_paused != is_paused {
            self.state.update(|state| {
                state.is_paused = is_paused && self.term().generation == generation
            });
        }
    }

    /// Returns whether the server may be switched off without leaving a change in doubt.
    pub(super) fn is_quiet(&self) -> bool {
        let state = self.state.lock();
        let is_idle = state.is_paused && state.changes == 0;
        drop(state);
        if is_idle && !self.log.is_empty() {
            self.schedule_commit(true);
            return self.log.wait_until_empty(COMMIT_CHECK_MS).is_ok();
        }
        is_idle
    }

    /// Ends the session if nothing uses it. Returns its generation if the poller has to stop.
    pub(super) fn stop_polling(&self) -> Option<u32> {
        let is_unused = self.handles.is_empty() && self.lanes.is_idle() && self.log.is_empty();
        let mut state = self.state.lock();
        let generation = self.term().generation;
        (is_unused && state.mounts == 0 && self.unwritten().is_none()).then(|| {
            state.polling = false;
            self.next_generation(&mut state, false);
            generation
        })
    }

    pub(super) fn is_polling(&self) -> bool {
        self.state.lock().polling
    }

    /// Lets the poller pause for `ms` without counting towards the load, or until a recovery is due.
    pub(super) fn rest(&self, ms: u32) {
        let generation = self.term().generation;
        let _ = self
            .state
            .wait_until(Wait::Interruptible, Deadline::ms(ms), |state| {
                state.is_recovering && self.term().generation != generation
            });
    }

    /// Returns whether the server is this node, or has renewed the term. Does not sleep.
    pub(crate) fn is_reachable(&self) -> bool {
        self.local.is_some() || self.term().is_running(lease_clock())
    }

    pub(super) fn term(&self) -> Term {
        Term::from_bits(self.term.load(Relaxed))
    }

    /// Returns the identifier of a session on the wire.
    pub(super) fn session_id(&self, generation: u32) -> u64 {
        self.origin.wrapping_add(generation.into())
    }

    /// Returns a lower bound of the server's real time, in nanoseconds.
    pub(crate) fn real_time(&self) -> i64 {
        self.clock_offset.load(Relaxed).saturating_add(now_ns())
    }

    /// Records a reply. `is_fresh` is false if the server may have replayed an earlier one.
    pub(super) fn note_reply(&self, reply: &FileReply, is_fresh: bool) {
        let now = now_ns();
        self.heard_at.store(now as u64 / 1_000_000, Relaxed);
        if is_fresh && reply.time != 0 {
            self.clock_offset.store(reply.time - now, Relaxed);
            if reply.result != FileReply::NO_SESSION {
                self.served_at.store(reply.time, Relaxed);
            }
        }
    }

    /// Returns the current generation, after opening its session and announcing this node's users
    /// if necessary. Fails with `EAGAIN` during a recovery, unless the caller `is_recovery`.
    ///
    /// The lane must exist before this is called. A greeting then cannot recreate, on a rebooted
    /// server, a session in which requests have already been sent.
    pub(super) fn establish(
        &'static self,
        lane: &Connection,
        limit: Deadline,
        is_recovery: bool,
    ) -> Result<u32> {
        let state = self.state.lock();
        if state.is_recovering && !is_recovery {
            return Err(EAGAIN);
        }
        let generation = self.term().generation;
        let (is_established, announced) = (state.established, state.announced);
        drop(state);
        if !is_established {
            self.greet(lane, generation, limit)?;
        }
        if announced != users::version() {
            let deadline = Deadline::ms(REPLY_MS).min(limit);
            let version = self.announce_users(lane, generation, deadline)?;
            let mut state = self.state.lock();
            if self.term().generation == generation {
                state.announced = state.announced.max(version);
            }
        }
        Ok(generation)
    }

    #[inline(never)]
    fn greet(&'static self, lane: &Connection, generation: u32, limit: Deadline) -> Result {
        let sent = lease_clock();
        let mut call = FileCall::new(OpCode::Hello, 0);
        call.request_mut().pos = self.state.lock().restored_boot;
        call.request_mut().pos2 = self.state.lock().boot;
        let deadline = Deadline::ms(REPLY_MS).min(limit);
        self.exchange(
            lane,
            generation,
            &mut call,
            &RequestId::unordered(self),
            deadline,
        )?;
        if call.reply().result != 0 {
            return Err(EIO);
        }
        let has_log = !self.log.is_empty();
        let mut state = self.state.lock();
        if self.term().generation == generation {
            (state.boot, state.is_abandoned) = (call.reply().pos, false);
            state.booted_at = call.reply().before.to_ns();
            // The last session has ended without a recovery while openMosix was off.
            if has_log && !state.is_recovering && state.restored_boot != state.boot {
                drop(state);
                self.end_session(generation, "the node has restarted");
                return Err(EAGAIN);
            }
            if !state.is_recovering {
                state.restored_boot = state.boot;
            }
        }
        drop(state);
        self.renew(generation, sent);
        Ok(())
    }

    pub(super) fn renew(&self, generation: u32, sent: u64) {
        let mut state = self.state.lock();
        let mut term = self.term();
        state.established |= term.generation == generation;
        term.renew(generation, sent);
        self.term.store(term.to_bits(), Relaxed);
    }

    /// Invalidates all handles and leases of the current session, and its locks unless it `recovers`.
    fn next_generation(&self, state: &mut SessionState, recovers: bool) {
        let generation = self.term().generation;
        if !recovers {
            self.locks.lose_all(generation);
        }
        if state.established && !state.is_recovering {
            state.lost_at = self.served_at.load(Relaxed);
        }
        (state.established, state.announced) = (false, 0);
        (state.is_recovering, state.is_paused) = (recovers, false);
        state.blocking = Blocking::NotYet;
        self.term
            .store(Term::new(generation + 1).to_bits(), Relaxed);
    }

    /// Gives up the session `generation`, unless that has already happened.
    pub(super) fn end_session(&self, generation: u32, cause: &str) {
        let recovers = self.is_hard();
        let has_ended = self.state.update(|state| {
            let is_current = self.term().generation == generation;
            if is_current {
                self.next_generation(state, recovers);
            }
            is_current
        });
        if has_ended {
            pr_warn!("file session with node {} ended: {cause}\n", self.node);
            self.lanes.close_idle();
            self.wake_watchdog();
        }
    }

    fn wake_watchdog(&self) {
        if let Some(watchdog) = self.watchdog.as_ref() {
            watchdog.wake();
        }
    }
}
