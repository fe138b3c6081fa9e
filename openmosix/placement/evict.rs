// SPDX-License-Identifier: GPL-2.0-only

//! Guests that have to leave this node: their homes are told so, again and again until they are gone.

use crate::{
    balance::{
        decision::Why,
        usher::GuestLoad, //
    },
    cluster::with,
    guest::{
        self,
        eviction,
        Guest, //
    },
    room,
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
    sync::{
        atomic::Relaxed,
        Arc, //
    },
};

/// Milliseconds after which a home is told again.
const AGAIN_MS: u64 = 4_000;

/// Has those guests leave that cannot stay: because memory runs out, because of a limit, or all of them.
pub(crate) fn evict() {
    // Without memory for a list it is tried again in the next period.
    let Ok(guests) = guest::table::all() else {
        return;
    };
    let now_ms = now_ms();
    let mut seen = KVec::new();
    for guest in &guests {
        if seen.push(guest.load(now_ms), GFP_KERNEL).is_err() {
            return;
        }
    }
    let is_starved = eviction::is_starved(now_ms) || room::in_slice() == 0;
    let decided = with(|balancer| {
        balancer.own.is_starved = is_starved;
        balancer.evict(&mut seen);
    });
    if decided.is_none() {
        return;
    }
    eviction::HAS_PROSPECT.store(!seen.iter().all(GuestLoad::is_stuck), Relaxed);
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
                tell(guest.clone(), why, seen.resident);
            }
        }
    }
}

/// Tells a guest's home. It has a work item of its own, because a stream may be slow.
fn tell(guest: Arc<Guest>, why: Why, needed: u64) {
    let reason = match why {
        Why::Memory => Reason::Memory,
        Why::Oom => Reason::Oom,
        Why::Limit => Reason::Limit,
        _ => Reason::Expel,
    };
    let work = move || {
        // If it cannot be said, the guest will soon be gone anyway.
        let _ = guest.send_home(&Evict {
            why: reason.into(),
            needed,
        });
    };
    // Without memory for the work it is said the next time.
    let _ = workqueue::spawn(work);
}
