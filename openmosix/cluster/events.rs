// SPDX-License-Identifier: GPL-2.0-only

//! The consequences of nodes that come and go.

use super::{
    config,
    with, //
};
use crate::{
    balance::membership::Event,
    event_log,
    link::reject::Refusal,
    sys::{
        machine,
        monitor::Monitor,
        trace::{
            self,
            MemberEvent, //
        },
        wait::{
            Deadline,
            Wait, //
        },
    },
    wire::id::{
        Ip,
        NodeId, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SetOnce, //
    },
};

/// Whether the set of known nodes has changed since [`await_nodes_changed`] last returned.
static NODES_CHANGED: SetOnce<Pin<KBox<Monitor<bool>>>> = SetOnce::new();

/// Initializes this module.
pub(super) fn start() -> Result {
    let changed = Monitor::new(new_spinlock!(false, "cluster::NODES_CHANGED"));
    NODES_CHANGED.populate(KBox::pin_init(changed, GFP_KERNEL)?);
    Ok(())
}

/// A node has become known, or was forgotten.
pub(super) fn nodes_changed() {
    if let Some(changed) = NODES_CHANGED.as_ref() {
        changed.update(|changed| *changed = true);
    }
}

/// Waits until a node has become known or was forgotten. Only one task may call this.
pub(crate) fn await_nodes_changed() -> Result {
    let changed = NODES_CHANGED.as_ref().ok_or(ENODEV)?;
    changed.wait_until(Wait::Freezable, Deadline::NEVER, core::mem::take)
}

/// An address that a node has told, if it is one of a machine.
pub(super) fn host(address: &[u8; 16]) -> Option<Ip> {
    let ip = Ip::from_bits(u128::from_be_bytes(*address));
    ip.is_host().then_some(ip)
}

/// Limits conflicts in the event log to one per minute.
fn is_conflict_due() -> bool {
    const INTERVAL_MS: u64 = 60_000;
    static DUE_MS: Atomic<u64> = Atomic::new(0);

    let (now, due) = (machine::now_ms(), DUE_MS.load(Relaxed));
    now >= due && DUE_MS.cmpxchg(due, now + INTERVAL_MS, Relaxed).is_ok()
}

/// These things happened, in this order.
pub(super) fn happened(events: &[Event]) {
    let mut changed = false;
    for event in events {
        // Every gossip message repeats a conflict, and a node that the map excludes.
        let mut is_news = true;
        let (node, what) = match *event {
            Event::Joined(node) => {
                is_news = joined(node);
                changed |= is_news;
                (node, MemberEvent::Joined)
            }
            Event::Suspect(node) => (node, MemberEvent::Suspect),
            Event::Cleared(node) => (node, MemberEvent::Cleared),
            Event::Gone(node) => {
                config::gone(node);
                (node, MemberEvent::Gone)
            }
            Event::Left(node) => {
                config::forget(node);
                changed = true;
                (node, MemberEvent::Left)
            }
            Event::Conflict { node, claimant, .. } => {
                if let Some(claimant) = host(&claimant) {
                    Refusal::Conflict.note(claimant);
                }
                is_news = is_conflict_due();
                (node, MemberEvent::Conflict)
            }
        };
        trace::member(node.get(), what);
        if is_news {
            event_log::node(node, what.name(), "");
        }
    }
    if changed {
        nodes_changed();
    }
}

/// A node has left.
pub(super) fn left(node: NodeId) {
    config::forget(node);
    nodes_changed();
}

/// A node was told of; whether it is a new one that may be there.
fn joined(node: NodeId) -> bool {
    let ip = with(|balancer| {
        let slot = balancer.view.get(node)?;
        host(&slot.vector.address)
    });
    let known = ip
        .flatten()
        .is_some_and(|ip| config::known(node, ip).is_ok());
    if !known {
        with(|balancer| balancer.view.retain(|other| other != node));
    }
    known
}
