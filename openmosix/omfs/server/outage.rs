// SPDX-License-Identifier: GPL-2.0-only

//! Orders the return of clients after an outage of this node's network.
//!
//! Such an outage silences the holder of a write lease and the other writers of its file alike. If one
//! of those returned first and changed the file, the holder would have to drop its dirty data. Their
//! changes therefore wait for the holder. Local programs do not wait.

use super::{
    leases,
    restart::GRACE_MS,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    cluster,
    lease::REVOKE_MS,
    sys::{
        machine::now_ms,
        wait::{
            poll,
            Deadline, //
        }, //
    },
    wire::files::{
        FileOption,
        FileRequest, //
    }, //
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Acquire,
        Atomic,
        Relaxed,
        Release, //
    },
};

/// A silence of all clients counts as an outage after this time, well before it can end a lease.
const SILENCE_MS: u64 = REVOKE_MS / 2;

const POLL_MS: u32 = 100;

/// The time of the last request from another node.
static HEARD_AT: Atomic<u64> = Atomic::new(0);

/// The times of the last request before the latest outage, and of the first after it.
static BEGAN_AT: Atomic<u64> = Atomic::new(0);
static ENDED_AT: Atomic<u64> = Atomic::new(0);

/// Returns the start of an outage that follows the request at `last`. A flapping link prolongs one.
fn start_of_outage(last: u64) -> u64 {
    match last < ENDED_AT.load(Relaxed) + GRACE_MS {
        true => BEGAN_AT.load(Relaxed),
        false => last,
    }
}

/// Records a request of the client of `session`.
pub(super) fn hear(session: &FileSession) {
    let (last, now) = (HEARD_AT.load(Relaxed), now_ms());
    if session.holder == 0 || now <= last {
        return;
    }
    if now >= last + SILENCE_MS {
        BEGAN_AT.store(start_of_outage(last), Relaxed);
        ENDED_AT.store(now, Relaxed);
    }
    HEARD_AT.store(now, Release);
}

/// Returns whether `request` could overtake the dirty data of a hard client that an outage has silenced.
#[inline(never)]
pub(super) fn must_yield(session: &FileSession, request: &FileRequest) -> bool {
    let (last, now) = (HEARD_AT.load(Acquire), now_ms());
    let (began, ended) = match now >= last + SILENCE_MS {
        true => (start_of_outage(last), now),
        false => (BEGAN_AT.load(Relaxed), ENDED_AT.load(Relaxed)),
    };
    let is_writeback =
        request.wants(FileOption::UnderLease | FileOption::Reopen | FileOption::Restore);
    // No term is renewed before its holder has released its revoked leases.
    let is_awaited = |other: &FileSession| {
        let renewed = leases::renewed_at(other.holder);
        renewed + REVOKE_MS >= began && renewed < ended && other.handles.has_write_lease()
    };
    let is_other = |it: &FileSession| ![0, session.holder].contains(&it.holder) && it.is_hard();
    now < ended + GRACE_MS
        && session.holder != 0
        && !is_writeback
        && cluster::id_self().is_some()
        && session::all().any(|it| is_other(&it) && is_awaited(&it))
}

/// Delays `request` while it [`must_yield`], if it changes a file. The caller holds no file.
#[inline(never)]
pub(super) fn await_holders(session: &FileSession, request: &FileRequest) -> Result {
    poll(Deadline::NEVER, POLL_MS, |retries| {
        if retries > 0 && session.is_closed() {
            return Err(ECONNRESET);
        }
        let must_wait = request.needs_write_access() && must_yield(session, request);
        Ok((!must_wait).then_some(()))
    })
}
