// SPDX-License-Identifier: GPL-2.0-only

//! Guests that have to leave this node: their homes are told so, again and again until they are gone.

use crate::{
    balance::{
        decision::Why,
        usher, //
    },
    cluster::with,
    guest::{
        self,
        Guest, //
    },
    sys::{
        machine::now_ms,
        trace,
        workqueue, //
    },
    wire::{
        life::Evict,
        prepare::Reason, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds after which a home is told again.
const AGAIN_MS: u64 = 4_000;

/// Milliseconds after which a guest that was asked to leave counts as one that is kept.
const KEPT_MS: u64 = 3 * AGAIN_MS;

/// Has those guests leave that cannot stay: because memory runs out, because of a limit, or all of them.
pub(crate) fn evict() {
    // Without memory for a list it is tried again in the next period.
    let Ok(guests) = guest::table::all() else {
        return;
    };
    let now_ms = now_ms();
    let mut seen = KVec::new();
    for guest in &guests {
        let known = usher::GuestLoad {
            pid: u32::try_from(guest.task().pid()).unwrap_or(0),
            settled_ms: now_ms.saturating_sub(guest.since_ms()),
            resident: guest.resident(),
            pushed: guest.eviction_reason(),
            kept: guest.eviction_age_ms(now_ms) >= KEPT_MS,
        };
        if seen.push(known, GFP_KERNEL).is_err() {
            return;
        }
    }
    if with(|balancer| balancer.evict(&mut seen)).is_none() {
        return;
    }
    for (guest, seen) in guests.iter().zip(&seen) {
        if guest.update_eviction(seen.pushed, now_ms, AGAIN_MS) {
            if let Some(why) = seen.pushed {
                let origin = guest.origin();
                trace::guest(
                    origin.node.get(),
                    origin.pid,
                    trace::GuestEvent::Pushed,
                    why.name(),
                );
                tell(guest.clone(), why);
            }
        }
    }
}

/// Tells a guest's home. It has a work item of its own, because a stream may be slow.
fn tell(guest: Arc<Guest>, why: Why) {
    let reason = match why {
        Why::Memory => Reason::Memory,
        Why::Limit => Reason::Limit,
        _ => Reason::Expel,
    };
    let work = move || {
        // If it cannot be said, the guest will soon be gone anyway.
        let _ = guest.send_home(&Evict { why: reason.into() });
    };
    // Without memory for the work it is said the next time.
    let _ = workqueue::spawn(work);
}
