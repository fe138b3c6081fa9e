// SPDX-License-Identifier: GPL-2.0-only

//! The demand of this node that a guest leave, and the answer of its home node.

use super::Guest;
use crate::{
    balance::{
        decision::Why,
        usher::{
            GuestLoad,
            Push, //
        },
    },
    wire::pages::EvictRefused, //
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

/// The memory for which a call waits.
#[derive(Clone, Copy)]
struct WantedMemory {
    bytes: u64,
    /// The times of the call's first and last attempt.
    first_ms: u64,
    last_ms: u64,
}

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
    wanted: Option<WantedMemory>,
    /// The [reservation](EvictRefused::reserved) that home has named in its latest refusal.
    pub(super) reserved: u64,
    /// Home has reported that it has no room for the guest.
    exceeds_home: bool,
    /// The time until which calls do not wait for large amounts, because that has been in vain.
    pub(super) waived_until_ms: u64,
}

impl Residency {
    fn wanted(&self, now_ms: u64) -> Option<WantedMemory> {
        self.wanted
            .filter(|it| now_ms.saturating_sub(it.last_ms) < WANTED_MS)
    }

    /// Records that a call lacks `bytes`. Returns the milliseconds for which it has waited.
    pub(super) fn want(&mut self, bytes: u64, now_ms: u64) -> u64 {
        let first_ms = self.wanted(now_ms).map_or(now_ms, |it| it.first_ms);
        self.wanted = Some(WantedMemory {
            bytes,
            first_ms,
            last_ms: now_ms,
        });
        now_ms.saturating_sub(first_ms)
    }
}

impl Guest {
    /// Returns the guest as the balancer sees it when it decides on evictions. A member of a family
    /// counts the memory that all share, because all of them leave together.
    pub(crate) fn load(&self, now_ms: u64) -> GuestLoad {
        let resident = self.resident().max(self.needed());
        let is_leaving = self.outflow.is_wanted();
        let residency = self.residency.lock();
        let wanted = residency.wanted(now_ms).map(|it| it.bytes);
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
    pub(super) fn refuse_eviction(&self, refusal: EvictRefused, now_ms: u64) {
        let residency = &mut *self.residency.lock();
        residency.reserved = refusal.reserved;
        if let Some(push) = &mut residency.push {
            push.refuse(now_ms);
        }
    }

    /// Records a poll. It shows that the deputy is running, and thus reads eviction requests.
    pub(super) fn record_poll(&self, fits_home: bool) {
        let residency = &mut *self.residency.lock();
        (residency.unanswered, residency.exceeds_home) = (0, !fits_home);
    }

    /// Returns whether the guest could return home, as far as its home node has reported.
    pub(super) fn fits_home(&self) -> bool {
        !self.residency.lock().exceeds_home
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
