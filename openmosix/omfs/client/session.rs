// SPDX-License-Identifier: GPL-2.0-only

//! This node's session with one file server: establishment, renewal and loss.
//!
//! While a file system of the server is mounted, one worker polls it. Each poll renews the term of
//! all leases and brings the server's recalls.

use super::{
    handles::RemoteHandles,
    lanes::{
        LanePool, //
        RequestId,
    },
    unlocks::DelayedUnlocks,
};
use crate::{
    lease::Term,
    link::{
        Connection,
        Deadline,
        Wait, //
    },
    omfs::{
        monitor::Monitor,
        server::session::FileSession,
        session_timeout_ms,
        users,
        POLL_WAIT_MS,
        RECALL_BATCH, //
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
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::FileReply,
        id::NodeId,
        Records, //
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex, new_spinlock,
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
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// How long a poll or a greeting may take beyond the server's own wait.
const REPLY_MS: u32 = 3_000;

/// The pause after a failed poll, and the interval of the watchdog.
const TICK_MS: u32 = 500;

/// How often mappings are removed after the term has ended. A fault may race with the first pass.
const SWEEPS: u32 = 3;

#[derive(Default)]
struct SessionState {
    established: bool,
    /// The version of this node's users that the server has in this session.
    announced: u64,
    mounts: u32,
    polling: bool,
    /// Files that have taken locks in this session.
    lockers: u32,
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
    /// The last generation that has ended while this node held locks.
    lost_locks: Atomic<u32>,
    heard_at: Atomic<u64>,
    /// The server's real time minus the local monotonic time.
    clock_offset: Atomic<i64>,
    watchdog: SetOnce<Arc<Watchdog>>,
    #[pin]
    state: Monitor<SessionState>,
    #[pin]
    pub(super) lanes: LanePool,
    #[pin]
    pub(super) handles: RemoteHandles,
    #[pin]
    pub(super) unlocks: DelayedUnlocks,
}

static SERVERS: SetOnce<Pin<KBox<Mutex<KVVec<&'static FileServer>>>>> = SetOnce::new();

pub(crate) fn start() -> Result {
    SERVERS.populate(KBox::pin_init(
        new_mutex!(KVVec::new(), "SERVERS"),
        GFP_KERNEL,
    )?);
    Ok(())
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
                lost_locks: Atomic::new(0),
                heard_at: Atomic::new(0),
                clock_offset: Atomic::new(0),
                watchdog: SetOnce::new(),
                state <- Monitor::new(new_spinlock!(SessionState::default(), "FileServer::state")),
                lanes <- LanePool::new(),
                handles <- RemoteHandles::new(),
                unlocks <- DelayedUnlocks::new(),
            }),
            GFP_KERNEL,
        )?;
        let server: &'static Self = KBox::leak(KBox::new(server, GFP_KERNEL)?);
        server.handles.start(server)?;
        server.watchdog.populate(Arc::pin_init(
            pin_init!(Watchdog {
                server,
                sweeps: Atomic::new(0),
                lapsed: Atomic::new(0),
                work <- new_delayed_work!("Watchdog::work"),
            }),
            GFP_KERNEL,
        )?);
        Ok(server)
    }

    /// Registers a mount of one of the node's file systems.
    pub(crate) fn mount(node: NodeId, local: bool) -> Result<&'static Self> {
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
        Ok(server)
    }

    /// Unregisters a mount. Waits briefly for its leases to be released, in case of a shutdown.
    pub(crate) fn unmount(&self) {
        self.handles.wait_released();
        self.leave();
    }

    /// Undoes [`Self::mount`] for a user without handles. Does not sleep.
    pub(super) fn leave(&self) {
        self.state.lock().mounts -= 1;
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
        }
    }

    pub(super) fn is_established(&self) -> bool {
        self.state.lock().established
    }

    /// Returns the current generation, after opening its session and announcing this node's users
    /// if necessary.
    ///
    /// The lane must exist before this is called. A greeting then cannot recreate, on a rebooted
    /// server, a session in which requests have already been sent.
    pub(super) fn establish(&'static self, lane: &Connection, limit: Deadline) -> Result<u32> {
        let state = self.state.lock();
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
        self.renew(generation, sent);
        Ok(())
    }

    fn renew(&self, generation: u32, sent: u64) {
        let mut state = self.state.lock();
        let mut term = self.term();
        state.established |= term.generation == generation;
        term.renew(generation, sent);
        self.term.store(term.to_bits(), Relaxed);
    }

    /// Invalidates all handles, leases and locks of the current session.
    fn next_generation(&self, state: &mut SessionState) {
        let generation = self.term().generation;
        if core::mem::take(&mut state.lockers) > 0 {
            self.lost_locks.store(generation, Relaxed);
        }
        (state.established, state.announced) = (false, 0);
        self.term
            .store(Term::new(generation + 1).to_bits(), Relaxed);
    }

    /// Gives up the session `generation`, unless that has already happened.
    pub(super) fn end_session(&self, generation: u32, cause: &str) {
        let mut state = self.state.lock();
        if self.term().generation != generation {
            return;
        }
        self.next_generation(&mut state);
        drop(state);
        pr_warn!("file session with node {} ended: {cause}\n", self.node);
        self.lanes.close_idle();
        self.wake_watchdog();
    }

    fn wake_watchdog(&self) {
        if let Some(watchdog) = self.watchdog.as_ref() {
            watchdog.sweeps.store(SWEEPS, Relaxed);
            workqueue::run_now(watchdog.clone());
        }
    }

    /// Adds `change` to the number of files with locks in session `generation`.
    pub(super) fn count_lockers(&self, generation: u32, change: i32) {
        let mut state = self.state.lock();
        if self.term().generation == generation {
            state.lockers = state.lockers.saturating_add_signed(change);
        }
    }

    /// Returns whether this node has lost locks in session `generation` or later.
    pub(super) fn has_lost_locks(&self, generation: u32) -> bool {
        generation <= self.lost_locks.load(Relaxed)
    }

    fn run_polls(&'static self) {
        let mut lane = None;
        loop {
            let is_unused = self.handles.is_empty() && self.lanes.is_idle();
            let mut state = self.state.lock();
            if is_unused && state.mounts == 0 {
                state.polling = false;
                self.next_generation(&mut state);
                drop(state);
                return self.lanes.close_idle();
            }
            drop(state);
            lane = self.poll(lane).ok().filter(|lane| !lane.is_worn());
            if lane.is_none() {
                // A change that is sent into a dead connection would be left in doubt.
                self.lanes.close_idle();
                let _ = self
                    .state
                    .wait_until(Wait::Interruptible, Deadline::ms(TICK_MS), |_| false);
            }
        }
    }

    fn poll(&'static self, lane: Option<Arc<Connection>>) -> Result<Arc<Connection>> {
        let lane = lane.map_or_else(|| self.dial(), Ok)?;
        let generation = self.establish(&lane, Deadline::NEVER)?;
        let sent = lease_clock();
        let may_wait = self
            .term()
            .is_running(sent + u64::from(POLL_WAIT_MS + REPLY_MS));
        let mut recalls = [0; RECALL_BATCH * size_of::<u64>()];
        let mut call = FileCall::new(OpCode::Poll, if may_wait { flag::POLL_WAIT } else { 0 });
        call.set_buffer(&mut recalls);
        let deadline = Deadline::ms(POLL_WAIT_MS + REPLY_MS);
        self.exchange(
            &lane,
            generation,
            &mut call,
            &RequestId::unordered(self),
            deadline,
        )?;
        match call.reply().result {
            0 => {}
            1 => self.renew(generation, sent),
            _ => return Err(EIO),
        }
        // A recall that overtakes its grant finds no lessee. The server repeats it.
        for lease in Records::<u64>::new(&recalls)?
            .iter()
            .flatten()
            .take_while(|lease| *lease != 0)
        {
            if let Some(cache) = self.handles.lessee(lease) {
                cache.recall(lease);
            }
        }
        Ok(lane)
    }
}

/// Enforces the end of the term and of the session, while the poller may be blocked.
#[pin_data]
struct Watchdog {
    server: &'static FileServer,
    /// Remaining passes over the leased files.
    sweeps: Atomic<u32>,
    /// The last term whose end was noticed.
    lapsed: Atomic<u64>,
    #[pin]
    work: DelayedWork<Watchdog>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Watchdog { self.work }
}

impl WorkItem for Watchdog {
    type Pointer = Arc<Watchdog>;

    fn run(this: Arc<Watchdog>) {
        let (server, now) = (this.server, lease_clock());
        let term = server.term();
        if server.is_established()
            && now_ms() > server.heard_at.load(Relaxed) + session_timeout_ms()
        {
            server.end_session(term.generation, "the node is silent");
        }
        if !term.is_running(now) && this.lapsed.xchg(term.to_bits(), Relaxed) != term.to_bits() {
            this.sweeps.store(SWEEPS, Relaxed);
        }
        if this.sweeps.load(Relaxed) > 0 {
            this.sweeps.fetch_sub(1, Relaxed);
            server
                .handles
                .lessees()
                .for_each(|cache| cache.enforce_term());
        }
        if server.state.lock().polling {
            workqueue::run_after(this, TICK_MS);
        }
    }
}
