// SPDX-License-Identifier: GPL-2.0-only

//! The demand of this node that a guest leave, and the answer of its home node.

use super::Guest;
use crate::balance::{
    decision::Why,
    usher::{
        GuestLoad,
        Push, //
    },
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// Maximum number of eviction requests sent without any request from home in between. A process
/// that is stopped at home does not read them, and a full stream would kill the guest.
const MAX_UNANSWERED: u32 = 256;

/// Milliseconds for which a call counts as waiting for memory after its last attempt.
const WANTED_MS: u64 = 1_500;

/// The state of a guest that the balancer of this node uses. Times are milliseconds since boot.
#[derive(Default)]
pub(super) struct Residency {
    /// The guest's load in hundredths of a process, once the guest has arrived.
    pub(super) share: Option<u32>,
    push: Option<Push>,
    /// The time at which that demand was last sent to home, if ever.
    sent_ms: Option<u64>,
    /// The number of eviction requests sent since the last request from home.
    unanswered: u32,
    /// The bytes for which a call waits, and the time of its last attempt.
    pub(super) wanted: Option<(u64, u64)>,
    /// The time until which calls do not wait for large amounts, because that has been in vain.
    pub(super) waived_until_ms: u64,
}

impl Guest {
    /// Returns the guest as the balancer sees it when it decides on evictions.
    pub(crate) fn load(&self, now_ms: u64) -> GuestLoad {
        let resident = match self.has_family_shmem() {
            true => self.resident(),
            false => self.resident().max(self.needed()),
        };
        let is_leaving = self.quiesced.load(Relaxed) > 0;
        let residency = self.residency.lock();
        let is_recent = |(_, at_ms): &(u64, u64)| now_ms.saturating_sub(*at_ms) < WANTED_MS;
        let wanted = residency.wanted.filter(is_recent).map(|(bytes, _)| bytes);
        GuestLoad {
            pid: u32::try_from(self.task.pid()).unwrap_or(0),
            settled_ms: now_ms.saturating_sub(self.since_ms),
            resident: resident.saturating_add(wanted.unwrap_or(0)),
            pushed: residency.push.map(|it| it.why),
            kept: !is_leaving && residency.push.is_some_and(|it| it.has_failed(now_ms)),
            outgrows: wanted.is_some(),
        }
    }

    /// Returns the demand that the guest leave, if there is one.
    pub(super) fn eviction(&self) -> Option<Push> {
        self.residency.lock().push
    }

    /// Sets or clears the eviction reason. Returns whether a request to home is due, which is never
    /// the case before the guest has arrived.
    pub(crate) fn update_eviction(&self, why: Option<Why>, now_ms: u64, resend_ms: u64) -> bool {
        let residency = &mut *self.residency.lock();
        if residency.push.map(|it| it.why) != why {
            residency.push = why.map(|why| Push::new(why, now_ms));
            residency.sent_ms = None;
        }
        let is_due = why.is_some()
            && residency.share.is_some()
            && residency.unanswered < MAX_UNANSWERED
            && (residency.sent_ms).is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= resend_ms);
        if is_due {
            residency.unanswered += 1;
            residency.sent_ms = Some(now_ms);
        }
        is_due
    }

    /// Records that home has found no other node for the guest.
    pub(super) fn refuse_eviction(&self, now_ms: u64) {
        if let Some(push) = &mut self.residency.lock().push {
            push.refuse(now_ms);
        }
    }

    /// Records that the deputy is running, and thus reads eviction requests.
    pub(super) fn reset_unanswered(&self) {
        self.residency.lock().unanswered = 0;
    }
}

/// The time at which a guest last waited for memory that the departure of others could provide.
pub(super) static STARVED_MS: Atomic<u64> = Atomic::new(0);

/// The last round of evictions has left a guest that may still leave.
pub(crate) static HAS_PROSPECT: Atomic<bool> = Atomic::new(false);

/// Returns whether a guest waits for memory that the departure of others could provide.
pub(crate) fn is_starved(now_ms: u64) -> bool {
    let at_ms = STARVED_MS.load(Relaxed);
    at_ms != 0 && now_ms.saturating_sub(at_ms) < WANTED_MS
}
