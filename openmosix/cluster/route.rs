// SPDX-License-Identifier: GPL-2.0-only

//! The addresses at which another node may be reached.
//!
//! An address identifies a node only until the first control connection. From then on the node's
//! incarnation, which each handshake authenticates, identifies it at any address.

use crate::wire::id::Ip;

/// The known addresses of a peer, and the incarnation that has used them.
#[derive(Clone, Copy)]
pub(super) struct PeerRoute {
    /// The address in the map, or the first known address of a node that is not in the map.
    configured: Ip,
    /// The address for new connections.
    pub(super) current: Ip,
    /// The peer's incarnation on the latest control connection, or 0.
    life: u32,
    /// The local and the remote address of that connection.
    ends: Option<(Ip, Ip)>,
    /// The number of connection attempts, which selects the next address.
    attempts: usize,
}

impl PeerRoute {
    /// Creates the route to a node that has not been connected yet.
    pub(super) const fn new(ip: Ip) -> Self {
        Self {
            configured: ip,
            current: ip,
            life: 0,
            ends: None,
            attempts: 0,
        }
    }

    /// Returns whether the latest control connection has identified the peer's incarnation.
    pub(super) fn has_life(&self) -> bool {
        self.life != 0
    }

    /// Returns whether `life` is that incarnation.
    pub(super) fn is_life(&self, life: u32) -> bool {
        self.has_life() && self.life == life
    }

    /// Returns whether the peer has left its configured address.
    pub(super) fn has_moved(&self) -> bool {
        self.current != self.configured
    }

    /// Returns the local address of the latest control connection.
    pub(super) fn local(&self) -> Option<Ip> {
        self.ends.map(|(here, _)| here)
    }

    /// Records a new control connection. Returns whether its addresses differ from those of the
    /// previous one.
    pub(super) fn connected(&mut self, life: u32, ends: (Ip, Ip)) -> bool {
        (self.life, self.attempts) = (life, 0);
        self.ends.replace(ends).is_some_and(|old| old != ends)
    }

    /// Applies the peer's address in a new map. Returns whether the current address has changed.
    ///
    /// An unchanged entry does not undo a move. A changed entry may name another machine, so the
    /// known incarnation is no longer admitted at other addresses.
    pub(super) fn configure(&mut self, ip: Ip) -> bool {
        let changes = ip != self.configured && ip != self.current;
        self.configured = ip;
        if changes {
            (self.current, self.life, self.attempts) = (ip, 0, 0);
        }
        changes
    }

    /// Returns the address for the next attempt to connect. Attempts rotate through the candidates.
    ///
    /// `announced` is the peer's address according to gossip, and `other` one of its further ones.
    /// If this node has taken over the peer's address, the two may have exchanged addresses.
    pub(super) fn next_address(
        &mut self,
        [announced, other]: [Option<Ip>; 2],
        is_local: impl Fn(Ip) -> bool,
    ) -> Ip {
        let candidates = [
            announced.filter(|ip| *ip != self.current),
            Some(self.current),
            other.filter(|ip| *ip != self.current && Some(*ip) != announced),
            self.has_moved().then_some(self.configured),
            self.local().filter(|_| is_local(self.current)),
        ];
        let remote = || candidates.into_iter().flatten().filter(|ip| !is_local(*ip));
        let index = self.attempts.checked_rem(remote().count()).unwrap_or(0);
        self.attempts = self.attempts.wrapping_add(1);
        remote().nth(index).unwrap_or(self.current)
    }
}
