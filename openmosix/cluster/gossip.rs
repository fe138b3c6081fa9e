// SPDX-License-Identifier: GPL-2.0-only

//! Gossip on the control connections.

use super::{
    config,
    events,
    instance::{
        self,
        NodeBalancer, //
    },
    stats::{
        self,
        Working, //
    },
    with, //
};
use crate::{
    balance::vector::{
        NodeContact,
        Standing, //
    },
    error::Growing,
    link::Kind,
    sys::{
        self,
        machine::now_ms,
        trace, //
    },
    wire::{
        gossip::{
            Gossip,
            GossipFlag, //
        },
        id::{
            Ip,
            NodeId, //
        },
        Flags,
        Full,
        Message, //
    },
};
use kernel::prelude::*;

/// Once in each period: judges the nodes that did not answer, and asks others. `hosts` are the nodes where processes of
/// this node run: these are asked more often.
pub(crate) fn tick(now_ms: u64, hosts: &[NodeId]) {
    let mut events = KVec::new();
    let asked = with(|balancer| {
        balancer.tick(now_ms, hosts, &mut |event| {
            // Without memory the end of the connection tells that a node is gone.
            let _ = events.push(event, GFP_KERNEL);
        })
    });
    for node in asked.into_iter().flatten().flatten() {
        send(node, GossipFlag::Ask.into());
    }
    events::happened(&events);
}

/// There is a control connection to this node now.
pub(super) fn up(node: NodeId) {
    // A node learns its own address, and each change of it, from its control connections.
    instance::update_address();
    events::nodes_changed();
    // So both nodes know at once how the other one is.
    send(node, GossipFlag::Ask.into());
}

/// The control connection to this node broke.
pub(super) fn down(node: NodeId) {
    let left = with(|balancer| {
        balancer.unreachable(node);
        let member = balancer.view.get(node);
        member.is_some_and(|member| member.standing == Standing::Left)
    });
    if left == Some(true) {
        // As long as the connection was there, it could have been a lie.
        events::left(node);
    }
}

/// Takes in what a node says on its control connection.
pub(super) fn heard(node: NodeId, payload: &[u8]) -> Result {
    if !cfg!(CONFIG_OPENMOSIX_BALANCE) {
        return Ok(());
    }
    let _working = Working::begin();
    stats::heard(payload.len());
    let gossip = Gossip::decode(payload)?;
    let mut events = KVec::new();
    let answer = with(|balancer| {
        balancer.hear(now_ms(), node, &gossip, &mut |event| {
            // Without memory it is noticed later that a node is there.
            let _ = events.push(event, GFP_KERNEL);
        })
    });
    let Some(answer) = answer else {
        return Ok(());
    };
    let answer = answer?;
    trace::gossip(node.get(), payload.len(), false);
    if answer {
        send(node, Flags::none());
    }
    events::happened(&events);
    Ok(())
}

/// A node has answered a ping after `round_trip_us` microseconds.
pub(super) fn measured(node: NodeId, round_trip_us: u64) {
    with(|balancer| {
        balancer
            .view
            .get_mut(node)
            .map(|it| it.pinged(round_trip_us))
    });
}

/// Returns the address that a node announces, unless the node is unknown or down.
pub(super) fn address(node: NodeId) -> Option<Ip> {
    with(|balancer| {
        let member = balancer.view.get(node)?;
        events::host(&member.vector.address).filter(|_| !member.standing.is_down())
    })
    .flatten()
}

/// Announces another of this node's addresses. Called once in each period.
pub(crate) fn rotate_address() {
    let contact = NodeContact {
        identity: config::identity(),
        address: sys::address::any_local(),
    };
    with(|balancer| balancer.own.contact = contact);
}

/// Returns the means to reach a node on another network, unless the node is unknown or down.
pub(super) fn contact(node: NodeId) -> NodeContact {
    let told = with(|balancer| {
        let member = balancer.view.get(node)?;
        (!member.standing.is_down()).then_some(member.vector.contact)
    });
    told.flatten().unwrap_or(NodeContact::NONE)
}

/// So many bytes of a process went to a node in so many microseconds.
pub(crate) fn transferred(node: NodeId, bytes: u64, us: u64) {
    /// Fewer bytes say nothing about the rate.
    const ENOUGH: u64 = 1 << 20;
    /// How much a transfer weighs.
    const WEIGHT: u64 = 2;

    if bytes < ENOUGH {
        return;
    }
    let rate = bytes.saturating_mul(1_000_000) / us.max(1);
    with(|balancer| {
        if let Some(mut path) = balancer.view.get(node).map(|slot| slot.path) {
            path.rate = (path.rate - path.rate / WEIGHT).saturating_add(rate / WEIGHT);
            balancer.measured(node, path);
        }
    });
}

/// Sends what this node knows.
fn send(to: NodeId, flags: Flags<GossipFlag>) {
    send_written(to, |balancer, now_ms, payload| {
        balancer.write(now_ms, flags, payload)
    });
}

/// Says farewell to all nodes, before openMosix is switched off.
pub(crate) fn farewell() {
    // A node that does not hear it hears of it.
    let _ = config::each(|id, _| {
        if config::id_self() != Some(id) {
            send_written(id, |balancer, now_ms, payload| {
                balancer.write_farewell(now_ms, payload)
            });
        }
        Ok(())
    });
}

fn send_written(
    to: NodeId,
    write: impl FnOnce(&mut NodeBalancer, u64, &mut Growing<'_>) -> Result<(), Full>,
) {
    if !cfg!(CONFIG_OPENMOSIX_BALANCE) {
        return;
    }
    let Ok(mut payload) = KVVec::with_capacity(Kind::Gossip.max_len(), GFP_KERNEL) else {
        return;
    };
    let written = with(|balancer| write(balancer, now_ms(), &mut Growing(&mut payload)));
    if !matches!(written, Some(Ok(()))) {
        return;
    }
    // If there is no link, no answer will come.
    if config::send(to, Kind::Gossip, &payload).is_ok() {
        stats::sent(payload.len());
        trace::gossip(to.get(), payload.len(), true);
    }
}
