// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether a holder of the cluster key may use a node id at an address.

use super::{
    config::{
        self,
        id_self, //
    },
    gossip, //
};
use crate::{
    link::{
        reject::Refusal,
        Purpose, //
    },
    wire::id::{
        Ip,
        NodeId, //
    },
};

/// Checks whether incarnation `life` of node `id` may connect from the address `from`.
pub(super) fn check(id: NodeId, life: u32, from: Ip, purpose: Purpose) -> Result<(), Refusal> {
    if id_self() == Some(id) {
        // A node may use its own files over the network.
        let is_self = purpose == Purpose::Files && config::ip(id) == Some(from);
        return is_self.then_some(()).ok_or(Refusal::Conflict);
    }
    let (owner, is_mapped, is_closed) =
        config::with_map(|map, is_closed| (map.owner(from), map.address(id).is_some(), is_closed))
            .ok_or(Refusal::UnknownNode)?;
    let known = config::peer(id);
    let route = known.as_ref().map(|peer| peer.route());
    if owner == Some(id) || route.is_some_and(|route| route.is_life(life)) {
        return Ok(());
    }
    // A node may restart at the address to which this node has followed it.
    if (is_mapped || !is_closed) && route.is_some_and(|route| route.current == from) {
        return Ok(());
    }
    if is_closed {
        return Err(Refusal::UnknownNode);
    }
    let is_up = known.is_some_and(|peer| peer.is_up());
    let announced = gossip::address(id);
    // The map is outdated if other nodes have followed this one to its new address.
    // A node with several networks is the same on each of them.
    let is_same = life != 0 && owner.is_none() && gossip::contact(id).identity == life;
    if is_up || (announced != Some(from) && !is_same) {
        if owner.is_some() {
            return Err(Refusal::UnknownNode);
        }
        if is_up || is_mapped || announced.is_some() {
            return Err(Refusal::Conflict);
        }
    }
    // The first connection of a node is its control connection.
    match purpose {
        Purpose::Control => Ok(()),
        _ => Err(Refusal::UnknownNode),
    }
}
