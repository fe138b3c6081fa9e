// SPDX-License-Identifier: GPL-2.0-only

//! The state of a session that replaces a lost one, and the ways to end the wait for it.

use super::{
    FileServer,
    SessionState,
    REPLY_MS, //
};
use crate::{
    link::{
        Deadline,
        Wait, //
    },
    omfs::{
        client::{
            cache::space::RefusedData,
            resume::BUSY_MS, //
        },
        POLL_WAIT_MS, //
    },
    sys::machine::now_ms, //
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// Longer than a server takes to answer a poll, and shorter than a reboot.
const CRASH_MARGIN_MS: u32 = POLL_WAIT_MS + 1_000;

/// How long after its last reply an overloaded server may still execute a request.
const LATE_REQUEST_MS: u32 = 10_000;

/// Whether a recovery waits for the programs or the administrator of a server that answers.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Blocking {
    #[default]
    NotYet,
    Begun,
    /// A forced unmount has ended these waits.
    Ended,
}

impl FileServer {
    /// Returns whether a recovery is under way whose server answers. A recovery renews no term.
    pub(super) fn is_being_restored(&self) -> bool {
        let heard_until = self.heard_at.load(Relaxed) + u64::from(BUSY_MS + REPLY_MS);
        self.recovering().is_some() && now_ms() < heard_until
    }

    /// Makes a blocked recovery go on without the changes that block it. Otherwise gives an
    /// unreachable server up, as a soft mount does after its timeout. In any case, data ceases to
    /// wait for space.
    pub(crate) fn abandon(&self) {
        for cache in self.handles.lessees() {
            cache.end_space_wait(RefusedData::Lost);
        }
        self.unwritten().inspect(|it| it.evacuate());
        let is_unblocked = self.is_being_restored()
            && self.state.update(|state| {
                let is_blocked = state.blocking == Blocking::Begun;
                if is_blocked {
                    state.blocking = Blocking::Ended;
                }
                is_blocked
            });
        let term = self.term();
        let answers = now_ms() < self.heard_at.load(Relaxed) + u64::from(REPLY_MS);
        if is_unblocked || answers || self.local.is_some() {
            return;
        }
        self.state.lock().is_abandoned = true;
        if !self.log.is_empty() {
            self.warn_of_log();
            self.discard_log();
        }
        self.end_session(term.generation, "a forced unmount");
    }

    pub(super) fn warn_of_log(&self) {
        pr_warn!(
            "node {} may lack the last changes of this node\n",
            self.node
        );
    }

    /// Returns whether the server has ever answered a greeting.
    pub(in crate::omfs::client) fn has_answered(&self) -> bool {
        self.state.lock().boot != 0
    }

    /// Returns the earliest time that the server's current boot can have given a file.
    pub(in crate::omfs::client) fn boot_time(&self) -> i128 {
        self.state.lock().booted_at
    }

    /// Returns the time after which a change on the server may belong to a later boot than this
    /// node's changes. The server may have booted several times since.
    pub(in crate::omfs::client) fn crash_time(&self) -> i128 {
        self.after_last_reply(CRASH_MARGIN_MS)
    }

    /// Returns the time until which the server may have executed a request that has no reply.
    pub(in crate::omfs::client) fn doubt_time(&self) -> i128 {
        self.after_last_reply(LATE_REQUEST_MS)
    }

    /// Returns whether the server's clock had reached `time` before the reboot, and has not done so since.
    pub(in crate::omfs::client) fn is_ahead_of_clock(&self, time: i128) -> bool {
        let after = |time: i64, ms: u32| i128::from(time) + i128::from(ms) * 1_000_000;
        let lost_at = self.state.lock().lost_at;
        (after(self.real_time(), CRASH_MARGIN_MS)..after(lost_at, LATE_REQUEST_MS)).contains(&time)
    }

    fn after_last_reply(&self, ms: u32) -> i128 {
        let state = self.state.lock();
        (i128::from(state.lost_at) + i128::from(ms) * 1_000_000).min(state.booted_at)
    }

    /// Waits until no recovery is due, and returns the session.
    pub(in crate::omfs::client) fn wait_recovered(&self) -> Result<u32> {
        let mut generation = 0;
        self.state.wait(|state| {
            generation = self.term().generation;
            !state.is_recovering
        })?;
        Ok(generation)
    }

    /// Returns the session if it needs a recovery.
    pub(in crate::omfs::client) fn recovering(&self) -> Option<u32> {
        let state = self.state.lock();
        state.is_recovering.then_some(self.term().generation)
    }

    /// Returns whether the server has rebooted since it has had this node's changes.
    pub(in crate::omfs::client) fn has_rebooted(&self) -> bool {
        let state = self.state.lock();
        state.boot != state.restored_boot
    }

    /// Returns whether a recovery may call [`Self::block_recovery`].
    pub(in crate::omfs::client) fn may_block_recovery(&self) -> bool {
        self.state.lock().blocking != Blocking::Ended
    }

    /// Returns whether the recovery of the current session has called [`Self::block_recovery`].
    pub(in crate::omfs::client) fn was_blocked(&self) -> bool {
        self.state.lock().blocking != Blocking::NotYet
    }

    /// Pauses a recovery that cannot proceed for `ms`, without counting towards the load.
    pub(in crate::omfs::client) fn block_recovery(&self, ms: u32) {
        let is_over = |state: &mut SessionState| {
            if state.blocking == Blocking::NotYet {
                state.blocking = Blocking::Begun;
            }
            !state.is_recovering || state.blocking == Blocking::Ended
        };
        let _ = (self.state).wait_until(Wait::Interruptible, Deadline::ms(ms), is_over);
    }

    /// Lets the requests go on that have waited for the recovery of session `generation`. Returns
    /// false if that session has ended.
    pub(in crate::omfs::client) fn end_recovery(&self, generation: u32) -> bool {
        self.state.update(|state| {
            let is_current = self.term().generation == generation;
            if is_current {
                (state.is_recovering, state.restored_boot) = (false, state.boot);
            }
            is_current
        })
    }
}
