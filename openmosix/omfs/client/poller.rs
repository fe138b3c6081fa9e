// SPDX-License-Identifier: GPL-2.0-only

//! The workers that keep a [session](super::session) alive.
//!
//! While a file system of the server is mounted, the poller polls it. Each poll renews the term of
//! all leases and brings the server's recalls.

use super::{
    blocked,
    lanes::RequestId,
    locking, redo,
    requests::Requester,
    session::{
        FileServer,
        REPLY_MS, //
    },
};
use crate::{
    link::{
        Connection,
        Deadline, //
    },
    omfs::{
        POLL_WAIT_MS,
        RECALL_BATCH, //
    },
    sys::{
        mfs::{
            call::FileCall,
            task::{
                self,
                lease_clock, //
            },
        },
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            polled,
            OpCode, //
        },
        files::ObjectName,
        Records, //
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// The pause after a failed poll, and the interval of the watchdog.
const TICK_MS: u32 = 500;

/// How often mappings are removed after the term has ended. A fault may race with the first pass.
const SWEEPS: u32 = 3;

impl FileServer {
    pub(super) fn run_polls(&'static self) {
        let (mut lane, mut was_away) = (None::<Arc<Connection>>, false);
        loop {
            if let Some(generation) = self.stop_polling() {
                // The server need not wait for this node any more, nor keep its session.
                if let Some(lane) = lane {
                    let _ = self.send_poll(&lane, generation, flag::POLL_QUIET, &mut []);
                }
                return self.lanes.close_idle();
            }
            let result = match self.recovering() {
                Some(generation) => self.recover(generation).and(Ok(None)),
                None => self.poll(lane).map(Some),
            };
            let is_away = result.is_err()
                && (was_away
                    || self.is_hard()
                        && !self.term().is_running(lease_clock())
                        && self.has_answered());
            match (was_away, is_away) {
                (false, true) => pr_warn!(
                    "node {} does not answer; hard mounts wait for it\n",
                    self.node
                ),
                (true, false) => pr_info!("node {} serves its files again\n", self.node),
                _ => {}
            }
            was_away = is_away;
            if result.is_err() {
                // A change that is sent into a dead connection would be left in doubt.
                self.lanes.close_idle();
                self.rest(TICK_MS);
            }
            lane = result.ok().flatten().filter(|lane| !lane.is_worn());
        }
    }

    /// Gives a new session what the lost one had: the changes that a crash has undone, the locks
    /// and the open files.
    #[inline(never)]
    fn recover(&'static self, generation: u32) -> Result {
        // The greeting that precedes any request tells whether the server has rebooted.
        let cred = task::current_cred();
        Requester::recovering(self, &cred, generation).send(
            &ObjectName::default(),
            &mut FileCall::new(OpCode::Release, 0),
        )?;
        blocked::await_disks(self, generation)?;
        if self.has_rebooted() {
            redo::run(self, generation)?;
        }
        locking::restore(self, generation)?;
        self.open_files.restore(generation)?;
        if self.end_recovery(generation) {
            // From now on, this node's programs may change the rights too.
            (self.log.entries()).for_each(|entry| self.log.set_rights(entry.serial, None));
        }
        self.schedule_commit(true);
        Ok(())
    }

    #[inline(never)]
    fn send_poll(
        &'static self,
        lane: &Connection,
        generation: u32,
        flags: u32,
        recalls: &mut [u8],
    ) -> Result<i64> {
        let mut call = FileCall::new(OpCode::Poll, flags);
        call.set_buffer(recalls);
        let deadline = Deadline::ms(POLL_WAIT_MS + REPLY_MS);
        self.exchange(
            lane,
            generation,
            &mut call,
            &RequestId::unordered(self),
            deadline,
        )?;
        if call.reply().pos != 0 {
            self.commit_on_demand(call.reply().pos);
        }
        Some(call.reply().result).filter(|it| *it >= 0).ok_or(EIO)
    }

    fn poll(&'static self, lane: Option<Arc<Connection>>) -> Result<Arc<Connection>> {
        let lane = lane.map_or_else(|| self.dial(), Ok)?;
        let generation = self.establish(&lane, Deadline::NEVER, false)?;
        let (is_quiet, sent) = (self.is_quiet(), lease_clock());
        let may_wait = self
            .term()
            .is_running(sent + u64::from(POLL_WAIT_MS + REPLY_MS));
        let flags =
            (u32::from(may_wait) * flag::POLL_WAIT) | (u32::from(is_quiet) * flag::POLL_QUIET);
        let mut recalls = [0; RECALL_BATCH * size_of::<u64>()];
        let result = self.send_poll(&lane, generation, flags, &mut recalls)?;
        if result & polled::RENEWED != 0 {
            self.renew(generation, sent);
        }
        self.set_paused(generation, result & polled::CLOSING != 0);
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
pub(super) struct Watchdog {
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

impl Watchdog {
    pub(super) fn new(server: &'static FileServer) -> Result<Arc<Self>> {
        let watchdog = pin_init!(Self {
            server,
            sweeps: Atomic::new(0),
            lapsed: Atomic::new(0),
            work <- new_delayed_work!("Watchdog::work"),
        });
        Arc::pin_init(watchdog, GFP_KERNEL)
    }

    /// Has all leases checked now.
    pub(super) fn wake(self: &Arc<Self>) {
        self.sweeps.store(SWEEPS, Relaxed);
        workqueue::run_now(self.clone());
    }
}

impl WorkItem for Watchdog {
    type Pointer = Arc<Watchdog>;

    fn run(this: Arc<Watchdog>) {
        let (server, now) = (this.server, lease_clock());
        server.check_silence();
        let term = server.term();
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
        if server.is_polling() {
            workqueue::run_after(this, TICK_MS);
        }
    }
}
