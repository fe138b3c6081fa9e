// SPDX-License-Identifier: GPL-2.0-only

//! A configuration as the administrator has written it, and the nodes that it names.

use super::{
    config::{
        peer,
        Peers, //
    },
    peer::Peer, //
};
use crate::{
    node_map::{
        lines,
        Alias,
        Map,
        MapLine,
        Range,
        Wrong,
        MAX_LINES, //
    },
    sys::crypto::Secret,
    wire::id::{
        Ip,
        NodeId, //
    },
};
use kernel::prelude::*;

/// The lines of a configuration, before they are checked against the one before.
#[derive(Default)]
pub(super) struct Parsed {
    pub(super) me: Option<NodeId>,
    pub(super) key: Option<Secret>,
    pub(super) old_key: Option<Secret>,
    pub(super) ranges: KVVec<Range>,
    pub(super) aliases: KVVec<Alias>,
    pub(super) joins: KVVec<Ip>,
    pub(super) closed: bool,
}

/// Says what is wrong with a configuration.
pub(super) fn wrong(wrong: Wrong) -> Error {
    pr_warn!("invalid configuration: {}\n", wrong.words());
    EINVAL
}

impl Parsed {
    /// Reads them.
    pub(super) fn new(text: &[u8]) -> Result<Self> {
        let mut parsed = Parsed::default();
        for line in lines(text) {
            match line.map_err(wrong)? {
                MapLine::Me(me) => {
                    if parsed.me.replace(me).is_some() {
                        return Err(wrong(Wrong::Twice));
                    }
                }
                MapLine::Key(mut key) => {
                    if parsed.key.replace(Secret::take(&mut key)).is_some() {
                        return Err(wrong(Wrong::Twice));
                    }
                }
                MapLine::OldKey(mut key) => {
                    if parsed.old_key.replace(Secret::take(&mut key)).is_some() {
                        return Err(wrong(Wrong::Twice));
                    }
                }
                MapLine::Node(range) => parsed.ranges.push(range, GFP_KERNEL)?,
                MapLine::Alias(alias) => parsed.aliases.push(alias, GFP_KERNEL)?,
                MapLine::Join(ip) if parsed.joins.len() < MAX_LINES => {
                    parsed.joins.push(ip, GFP_KERNEL)?;
                }
                MapLine::Join(_) => return Err(wrong(Wrong::Many)),
                MapLine::Closed => parsed.closed = true,
            }
        }
        Ok(parsed)
    }

    /// The map that they make.
    pub(super) fn map(&self) -> Map<'_> {
        Map {
            ranges: &self.ranges,
            aliases: &self.aliases,
        }
    }

    /// All other nodes of the map, and those of them that are new. Links are kept if `same_self`: this node keeps its
    /// id and its key.
    pub(super) fn peers(&self, me: NodeId, same_self: bool) -> Result<(Peers, Peers)> {
        let map = self.map();
        let mut peers = KVVec::new();
        let mut fresh = KVVec::new();
        for (id, ip) in map.nodes().filter(|(id, _)| *id != me) {
            let old = peer(id).filter(|_| same_self);
            let peer = match old {
                Some(old) => old,
                None => {
                    let new = Peer::new(id, ip)?;
                    fresh.push(new.clone(), GFP_KERNEL)?;
                    new
                }
            };
            peers.push(peer, GFP_KERNEL)?;
        }
        Ok((peers, fresh))
    }

    /// Adds those that came by themselves: they stay, if they may.
    pub(super) fn add_strangers(&self, same_self: bool, old: &Peers, peers: &mut Peers) -> Result {
        let map = self.map();
        for old in old.iter().filter(|_| same_self && !self.closed) {
            // A node that has moved may have been given the former address of a node in the map.
            let route = old.route();
            let has_own_address = route.has_moved() || map.owner(route.current).is_none();
            if map.address(old.id()).is_none() && has_own_address {
                peers.push(old.clone(), GFP_KERNEL)?;
            }
        }
        Ok(())
    }

    /// Whether every id and every address has one meaning. The first node of a cluster, and one that joins, need no map.
    pub(super) fn check(&self, me: NodeId) -> Result<(), Wrong> {
        match self.map().check(me) {
            Err(Wrong::Me) if self.ranges.is_empty() || !self.joins.is_empty() => Ok(()),
            checked => checked,
        }
    }
}
