// SPDX-License-Identifier: GPL-2.0-only

//! The commits that the server demands of a hard client for a [handover](super::handover).
//!
//! The replies to the client's polls carry a demand until the client has answered it. The server waits
//! for as long as the commit advances, since a slow disk is no reason to risk a client's changes.

use super::{
    leases,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    grants,
    lease::REVOKE_MS,
    link::{
        Deadline,
        Wait, //
    },
    omfs::monitor::Monitor,
    sys::machine::now_ms, //
};
use kernel::{
    new_spinlock,
    prelude::*, //
};

/// How long a client may neither commit nor answer despite a demand.
const IDLE_MS: u64 = 30_000;

/// The interval at which a waiter checks that the commit still advances.
const CHECK_MS: u32 = 250;

/// The state of one client. Tickets come from [`grants::next_id`], like the serials of changes.
#[derive(Default)]
struct CommitProgress {
    demanded: u64,
    sent: u64,
    /// The last commit that has ended or failed.
    answered: u64,
    committed: u64,
    /// The number of its `Commit` requests that wait for a disk.
    running: u32,
    /// The end of the last of them, or the time of a later demand that has found the client idle.
    active_at: u64,
}

/// See the module documentation.
#[pin_data]
pub(super) struct CommitDemands {
    #[pin]
    state: Monitor<CommitProgress>,
}

impl CommitDemands {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            state <- Monitor::new(new_spinlock!(CommitProgress::default(), "CommitDemands::state")),
        })
    }

    /// Returns whether a poll has a new demand to bring.
    pub(super) fn is_due(&self) -> bool {
        let state = self.state.lock();
        state.demanded > state.sent
    }

    /// Returns the ticket of an unanswered demand, or zero.
    pub(super) fn take(&self) -> u64 {
        let mut state = self.state.lock();
        state.sent = state.demanded;
        state.demanded * u64::from(state.answered < state.demanded)
    }

    /// Runs `commit`, which executes a `Commit` request of the client.
    pub(super) fn follow<T>(&self, commit: impl FnOnce() -> T) -> T {
        self.state.lock().running += 1;
        let result = commit();
        let mut state = self.state.lock();
        (state.running, state.active_at) = (state.running - 1, now_ms());
        result
    }

    /// Ends the waits for `ticket`. One that this session has not issued is ignored.
    pub(super) fn answer(&self, ticket: u64, is_committed: bool) {
        self.state.update(|it| {
            if ticket <= it.demanded {
                it.answered = it.answered.max(ticket);
                it.committed = it.committed.max(ticket * u64::from(is_committed));
            }
        });
    }
}

/// The commits of a session do not cover the changes of an earlier one.
fn covers(session: &FileSession, serial: u64) -> bool {
    serial > session.holder
}

/// Has the client of `session` commit its changes up to `serial`.
pub(super) fn demand(session: &FileSession, serial: u64) {
    let ticket = grants::next_id();
    let is_needed = session.is_hard() && covers(session, serial);
    let mut state = session.commits.state.lock();
    if !is_needed || state.demanded > serial {
        return;
    }
    if state.answered == state.demanded {
        state.active_at = now_ms();
    }
    state.demanded = ticket;
    drop(state);
    grants::wake_waiters();
}

/// Waits for the answer to a [`demand`] on behalf of `waiter`. Returns whether the commit has succeeded.
pub(super) fn wait(session: &FileSession, serial: u64, waiter: &FileSession) -> bool {
    let state = &session.commits.state;
    let is_over = |it: &mut CommitProgress| it.answered > serial || it.demanded < serial;
    while !waiter.is_closed()
        && is_advancing(session)
        && state.wait_until(Wait::Killable, Deadline::ms(CHECK_MS), is_over) == Err(ETIMEDOUT)
    {
        // The waiter may be the writeback that a recall has asked for.
        leases::note_progress(waiter.holder);
    }
    covers(session, serial) && state.lock().committed > serial
}

/// A freeze blocks the commit of a whole disk, and may be waiting for the writeback of the waiter.
fn is_advancing(session: &FileSession) -> bool {
    let is_present = session.is_hard()
        && !session.is_closed()
        && now_ms() < leases::heard_at(session.holder) + REVOKE_MS;
    let state = session.commits.state.lock();
    is_present
        && !session::is_freezing()
        && (state.running > 0 || now_ms() < state.active_at + IDLE_MS)
}
