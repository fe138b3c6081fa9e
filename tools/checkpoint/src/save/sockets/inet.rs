// SPDX-License-Identifier: GPL-2.0-only
//! TCP and UDP sockets.

use std::net::{IpAddr, SocketAddr};

use rustix::event::PollFlags;

use super::{Seen, Sockets, WAITING};
use crate::error::{Error, Result};
use crate::manifest::{Addresses, Binding, Bytes, OpenKind, PairEnd, Socket, ip_address};
use crate::store::Writer;

const ESTABLISHED: u8 = 1;
const FIN_WAIT2: u8 = 5;
const CLOSE: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;

/// Returns the own and the peer's address of each TCP socket that a process of this node holds.
pub(crate) fn open_tcp_sockets() -> Vec<(SocketAddr, SocketAddr)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(std::fs::read_to_string);
    tables.flat_map(|table| table.lines().filter_map(parse_line).collect::<Vec<_>>()).collect()
}

fn parse_line(line: &str) -> Option<(SocketAddr, SocketAddr)> {
    let address = |word: &str| {
        let (host, port) = word.split_once(':')?;
        let mut bytes = hex::decode(host).ok()?;
        bytes.chunks_mut(4).for_each(<[u8]>::reverse);
        let ipv4 = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from);
        let host = ipv4.or_else(|_| <[u8; 16]>::try_from(&*bytes).map(IpAddr::from)).ok()?;
        Some(SocketAddr::new(host.to_canonical(), u16::from_str_radix(port, 16).ok()?))
    };
    let words: Vec<_> = line.split_whitespace().collect();
    // A closed socket has no inode.
    words.get(9).filter(|inode| **inode != "0")?;
    Some((address(words[1])?, address(words[2])?))
}

fn binding(address: &[u8]) -> Binding {
    let is_bound = !crate::store::is_zero(&address[2..]);
    Binding { address: is_bound.then(|| Bytes(address.into())), file: None }
}

impl Seen<'_> {
    /// Returns the own and the peer's address of a connected TCP or UDP socket.
    pub(super) fn route(&self) -> Option<(SocketAddr, SocketAddr)> {
        ip_address(&self.address).zip(ip_address(self.peer_address.as_ref()?))
    }
}

fn is_local((own, peer): (SocketAddr, SocketAddr)) -> bool {
    peer.ip().is_loopback() || peer.ip() == own.ip()
}

impl Sockets<'_, '_> {
    pub(super) fn describe_udp(&self, seen: &Seen<'_>) -> Result<Option<OpenKind>> {
        if let Some(route @ (_, peer)) = seen.route() {
            let is_bound_there = |it: SocketAddr| {
                it.port() == peer.port()
                    && (it.ip() == peer.ip() || (it.ip().is_unspecified() && is_local(route)))
            };
            let others = self.all.values().filter(|it| it.family[2] == seen.family[2]);
            if !others.filter_map(|it| ip_address(&it.address)).any(is_bound_there) {
                return Ok(None);
            }
        }
        let target = seen.peer_address.clone().map(Bytes);
        Ok(Some(OpenKind::Socket(Socket { target, ..seen.single(binding(&seen.address), None)? })))
    }

    pub(super) fn describe_tcp(
        &self,
        seen: &Seen<'_>,
        writer: &mut Writer,
    ) -> Result<Option<OpenKind>> {
        let info = seen.socket.tcp_info()?;
        let single =
            |backlog| Ok(Some(OpenKind::Socket(seen.single(binding(&seen.address), backlog)?)));
        match info.state() {
            LISTEN if info.unacknowledged() != 0 => return Err(Error::transient(WAITING)),
            LISTEN => return single(Some(info.backlog())),
            CLOSE if !info.is_used() => return single(None),
            _ => {}
        }
        let Some((route, peer_address)) = seen.route().zip(seen.peer_address.as_ref()) else {
            return Ok(None);
        };
        let (back, only) =
            ((route.1, route.0), |route| self.by_route.get(&route).copied().flatten());
        let peer = only(back).filter(|it| *it != seen.index && only(route).is_some());
        if let Some(other) = peer.map(|it| &self.all[&it]) {
            if self.is_shared(seen) || self.is_shared(other) {
                return Ok(None);
            }
            // A peek would consume a pending error.
            seen.events().and(other.events())?;
            seen.socket.deliver(&other.socket)?;
            other.socket.deliver(&seen.socket)?;
        } else if ![CLOSE_WAIT, CLOSE].contains(&info.state())
            || !is_local(route)
            || seen.is_standard_stream()
            || open_tcp_sockets().contains(&back)
        {
            return Ok(None);
        }
        let has_sent_end = match seen.socket.tcp_info()?.state() {
            ESTABLISHED | CLOSE_WAIT => false,
            FIN_WAIT2 | CLOSE => true,
            _ => return Err(Error::transient("the connection is being opened or closed")),
        };
        let is_shut_down = [seen.events()?.contains(PollFlags::RDHUP), has_sent_end];
        // One end may be an IPv6 socket with an IPv4 address.
        let peer_address = peer.map_or(peer_address, |it| &self.all[&it].address);
        let addresses =
            Some(Addresses { own: binding(&seen.address), peer: binding(peer_address) });
        Ok(Some(OpenKind::SocketPair(PairEnd {
            addresses,
            ..seen.end(peer, is_shut_down, writer)?
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sockets_with_an_inode_are_open() {
        let line = |inode| {
            format!(
                "0: 0000000000000000FFFF00000100007F:1F90 0200007F:0050 01 0:0 0:0 0 1000 0 {inode}"
            )
        };
        let route = ("127.0.0.1:8080".parse().unwrap(), "127.0.0.2:80".parse().unwrap());
        assert_eq!(parse_line(&line(7)), Some(route));
        assert_eq!(parse_line(&line(0)), None);
    }
}
