// SPDX-License-Identifier: GPL-2.0-only

//! The commits that the server demands of a hard client for a [handover](super::handover).
//!
//! The replies to the client's polls carry a demand until the client has answered it.

use super::{
    leases,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    grants,
    lease::{
        table::OVERDUE_MS,
        REVOKE_MS, //
    },
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        machine::now_ms,
        monitor::Monitor, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*, //
};

/// How long a demand is awaited. The waiter may be the writeback that a recall has asked for. Its leases
/// must not become overdue, and the recalling program may hold a lock that the commit needs.
const WAIT_MS: u64 = OVERDUE_MS * 3 / 4;

/// The interval at which a waiter checks that an answer can still come.
const CHECK_MS: u32 = 250;

/// The state of one client. Tickets come from [`grants::next_id`], like the serials of changes.
#[derive(Default)]
struct CommitProgress {
    demanded: u64,
    sent: u64,
    /// The last commit that has ended or failed.
    answered: u64,
    committed: u64,
    /// The time of the last answer, or of a later demand that was the only unanswered one.
    pending_since: u64,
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

    /// Ends the waits for `ticket`. One that this session has not issued is ignored.
    pub(super) fn answer(&self, ticket: u64, is_committed: bool) {
        self.state.update(|it| {
            if ticket <= it.demanded {
                if ticket > it.answered {
                    (it.answered, it.pending_since) = (ticket, now_ms());
                }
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
        state.pending_since = now_ms();
    }
    state.demanded = ticket;
    drop(state);
    grants::wake_waiters();
}

/// Waits for the answer to a [`demand`] on behalf of `waiter`, which `began` to wait then. Returns
/// whether the commit has succeeded.
pub(super) fn wait(session: &FileSession, serial: u64, waiter: &FileSession, began: u64) -> bool {
    let state = &session.commits.state;
    let is_over = |it: &mut CommitProgress| it.answered > serial || it.demanded < serial;
    while !waiter.is_closed()
        && may_answer(session)
        && state.wait_until(Wait::Killable, Deadline::ms(CHECK_MS), is_over) == Err(ETIMEDOUT)
    {
        if now_ms() >= state.lock().pending_since.min(began) + WAIT_MS {
            pr_warn_ratelimited!(
                "the changes of node {} are slow to sync; after a crash it may report a loss of shared files\n",
                session.node
            );
            break;
        }
    }
    covers(session, serial) && state.lock().committed > serial
}

/// A freeze blocks the commit of a file that cannot be opened, and may be waiting for the writeback of the waiter.
fn may_answer(session: &FileSession) -> bool {
    session.is_hard()
        && !session.is_closed()
        && now_ms() < leases::heard_at(session.holder) + REVOKE_MS
        && !session::is_freezing()
}
