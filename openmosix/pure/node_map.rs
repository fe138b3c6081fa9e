// SPDX-License-Identifier: GPL-2.0-only

//! The map of the cluster: which node has which address. Pure: it uses `core` only.
//!
//! The administrator writes it as lines of words:
//!
//! ```text
//! me <id>
//! key <64 hex digits>
//! oldkey <64 hex digits>
//! node <first-id> <address> <count>
//! alias <id> <address>
//! join <address>
//! closed
//! ```
//!
//! `node` gives the ids from `first-id` on to the addresses from `address` on, counting both up; `alias` adds
//! another address of a node that has one. `join` is where a node of the cluster can be reached whose id need not be
//! known; a node that joins so needs no map. `oldkey` is the key that some nodes still have. `closed` keeps out all nodes
//! that are not in the map. Empty lines and lines that begin with `#` say nothing.

use crate::wire::id::{
    Ip,
    NodeId, //
};

/// The most ranges and aliases of a map, each.
pub const MAX_LINES: usize = 256;

/// The most nodes of a map.
pub const MAX_NODES: usize = 4096;

/// The most bytes of a configuration.
pub const MAX_TEXT: usize = 32 << 10;

/// Bytes of a key.
const KEY: usize = 32;

/// Nodes with ids and addresses in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// Id of the first.
    pub first: NodeId,
    /// Its address.
    pub ip: Ip,
    /// How many there are; at least one.
    pub count: u16,
}

impl Range {
    /// The nodes, each with its address.
    pub fn nodes(self) -> impl Iterator<Item = (NodeId, Ip)> {
        (0..self.count).filter_map(move |n| self.node(n))
    }

    fn node(self, n: u16) -> Option<(NodeId, Ip)> {
        let id = NodeId::new(self.first.get().checked_add(n)?)?;
        Some((id, self.ip.plus(n)?))
    }

    fn address(self, id: NodeId) -> Option<Ip> {
        let n = id.get().checked_sub(self.first.get())?;
        let (_, ip) = self.node(n).filter(|_| n < self.count)?;
        Some(ip)
    }

    fn owner(self, ip: Ip) -> Option<NodeId> {
        let n = ip.to_bits().checked_sub(self.ip.to_bits())?;
        let n = u16::try_from(n).ok().filter(|n| *n < self.count)?;
        let (id, _) = self.node(n)?;
        Some(id)
    }
}

/// Another address of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// The node.
    pub id: NodeId,
    /// The address.
    pub ip: Ip,
}

/// One line of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapLine {
    /// This node's id.
    Me(NodeId),
    /// The cluster key.
    Key([u8; KEY]),
    /// The cluster key of nodes that have yet to get the new one.
    OldKey([u8; KEY]),
    /// Nodes.
    Node(Range),
    /// Another address of a node.
    Alias(Alias),
    /// Where a node of the cluster can be reached.
    Join(Ip),
    /// Only nodes of the map are let in.
    Closed,
}

/// Why a configuration is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrong {
    /// A line is none of those there are.
    Line,
    /// Something is said twice that can be said once.
    Twice,
    /// There are too many lines or nodes.
    Many,
    /// Two nodes have the same id.
    SameId,
    /// Two nodes have the same address, or one has it twice.
    SameAddress,
    /// An alias belongs to no node.
    NoSuchNode,
    /// This node's id is missing, or not in the map.
    Me,
    /// There is no key.
    Key,
}

impl Wrong {
    /// Returns the mistake in words.
    pub const fn words(self) -> &'static str {
        match self {
            Wrong::Line => "syntax error",
            Wrong::Twice => "duplicate entry",
            Wrong::Many => "too many nodes",
            Wrong::SameId => "duplicate node id",
            Wrong::SameAddress => "duplicate node address",
            Wrong::NoSuchNode => "alias of an unknown node",
            Wrong::Me => "this node is missing",
            Wrong::Key => "the key is missing",
        }
    }
}

/// The lines of a configuration that say something.
pub fn lines(text: &[u8]) -> impl Iterator<Item = Result<MapLine, Wrong>> + '_ {
    text.split(|byte| *byte == b'\n')
        .map(|line| line.trim_ascii())
        .filter(|line| !line.is_empty() && !line.starts_with(b"#"))
        .map(|line| parse(line).ok_or(Wrong::Line))
}

fn parse(line: &[u8]) -> Option<MapLine> {
    let mut words = core::str::from_utf8(line).ok()?.split_ascii_whitespace();
    let line = match words.next()? {
        "me" => MapLine::Me(id(words.next()?)?),
        "key" => MapLine::Key(key(words.next()?)?),
        "oldkey" => MapLine::OldKey(key(words.next()?)?),
        "node" => {
            let range = Range {
                first: id(words.next()?)?,
                ip: ip(words.next()?)?,
                count: words.next()?.parse().ok()?,
            };
            // Ids and addresses have to be there for all of them.
            range.node(range.count.checked_sub(1)?)?;
            MapLine::Node(range)
        }
        "alias" => MapLine::Alias(Alias {
            id: id(words.next()?)?,
            ip: ip(words.next()?)?,
        }),
        "join" => MapLine::Join(ip(words.next()?)?),
        "closed" => MapLine::Closed,
        _ => return None,
    };
    words.next().is_none().then_some(line)
}

fn id(word: &str) -> Option<NodeId> {
    NodeId::new(word.parse().ok()?)
}

fn ip(word: &str) -> Option<Ip> {
    Ip::parse(word)
}

fn key(word: &str) -> Option<[u8; KEY]> {
    let digits = word.as_bytes();
    if digits.len() != 2 * KEY {
        return None;
    }
    let mut key = [0; KEY];
    for (byte, pair) in key.iter_mut().zip(digits.chunks_exact(2)) {
        for digit in pair {
            let digit = char::from(*digit).to_digit(16)?;
            *byte = *byte << 4 | u8::try_from(digit).ok()?;
        }
    }
    Some(key)
}

/// A whole map.
#[derive(Clone, Copy, Debug)]
pub struct Map<'a> {
    /// The nodes.
    pub ranges: &'a [Range],
    /// Their other addresses.
    pub aliases: &'a [Alias],
}

impl<'a> Map<'a> {
    /// All nodes, each with its first address.
    pub fn nodes(self) -> impl Iterator<Item = (NodeId, Ip)> + 'a {
        self.ranges.iter().flat_map(|range| range.nodes())
    }

    /// The first address of a node.
    pub fn address(self, id: NodeId) -> Option<Ip> {
        self.ranges.iter().find_map(|range| range.address(id))
    }

    /// Its other addresses.
    pub fn aliases(self, id: NodeId) -> impl Iterator<Item = Ip> + 'a {
        let aliases = self.aliases.iter().filter(move |alias| alias.id == id);
        aliases.map(|alias| alias.ip)
    }

    /// The node that has this address.
    pub fn owner(self, ip: Ip) -> Option<NodeId> {
        let first = self.ranges.iter().find_map(|range| range.owner(ip));
        let other = || self.aliases.iter().find(|alias| alias.ip == ip);
        first.or_else(|| other().map(|alias| alias.id))
    }

    /// Whether every id and every address has one meaning, and `me` is among them.
    pub fn check(self, me: NodeId) -> Result<(), Wrong> {
        let nodes = self
            .ranges
            .iter()
            .map(|range| usize::from(range.count))
            .sum::<usize>();
        if nodes > MAX_NODES || self.ranges.len() > MAX_LINES || self.aliases.len() > MAX_LINES {
            return Err(Wrong::Many);
        }
        for (n, range) in self.ranges.iter().enumerate() {
            for other in self.ranges.iter().skip(n + 1) {
                if overlap(
                    range.first.get().into(),
                    range.count,
                    other.first.get().into(),
                    other.count,
                ) {
                    return Err(Wrong::SameId);
                }
                if overlap(
                    range.ip.to_bits(),
                    range.count,
                    other.ip.to_bits(),
                    other.count,
                ) {
                    return Err(Wrong::SameAddress);
                }
            }
        }
        for (n, alias) in self.aliases.iter().enumerate() {
            if self.address(alias.id).is_none() {
                return Err(Wrong::NoSuchNode);
            }
            let earlier = Map {
                aliases: self.aliases.get(..n).unwrap_or(&[]),
                ..self
            };
            if earlier.owner(alias.ip).is_some() {
                return Err(Wrong::SameAddress);
            }
        }
        self.address(me).map(|_| ()).ok_or(Wrong::Me)
    }
}

fn overlap(a: u128, a_count: u16, b: u128, b_count: u16) -> bool {
    if a <= b {
        b - a < a_count.into()
    } else {
        a - b < b_count.into()
    }
}
