// SPDX-License-Identifier: GPL-2.0-only
//! One interface, as a place where all can be spoken to: a multicast socket.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::Duration;

use mosix::discovery::LENGTH;
use mosix::interface::Interface;
use socket2::{Domain, Protocol, Socket, Type};

/// The UDP port; links use the TCP port of the same number.
const PORT: u16 = 4660;

/// The IPv4 group, of the kind that stays within an organisation.
const GROUP4: Ipv4Addr = Ipv4Addr::new(239, 255, 111, 77);

/// The IPv6 group, of the kind that stays within a site.
const GROUP6: Ipv6Addr = Ipv6Addr::new(0xff15, 0, 0, 0, 0, 0, 0, 0x6f4d);

/// How long the socket of a dropped channel may stay open.
const LINGER: Duration = Duration::from_secs(5);

/// A message, and the number of the channel that it came by.
pub type Packet = (usize, Vec<u8>);

/// Where to speak and listen.
pub struct Channel {
    socket: Arc<UdpSocket>,
    group: SocketAddr,
    /// For people: the interface and the protocol.
    pub name: String,
    /// By which address others know us there.
    pub address: IpAddr,
    /// Whether the last message could not be sent, which is said once.
    pub dumb: bool,
}

impl Channel {
    /// Speak IPv4 on an interface; `own` is its address there.
    pub fn ip4(on: &Interface, own: Ipv4Addr, address: IpAddr, ttl: u32) -> io::Result<Self> {
        let group = SocketAddr::from((GROUP4, PORT));
        let socket = open(Domain::IPV4)?;
        socket.set_multicast_all_v4(false)?;
        socket.set_multicast_if_v4(&own)?;
        socket.set_multicast_ttl_v4(ttl)?;
        socket.set_multicast_loop_v4(true)?;
        socket.join_multicast_v4(&GROUP4, &own)?;
        Self::bound(socket, group, format!("{}: IPv4", on.name), address)
    }

    /// Speak IPv6 on an interface.
    pub fn ip6(on: &Interface, address: IpAddr, ttl: u32) -> io::Result<Self> {
        let group = SocketAddr::from((GROUP6, PORT));
        let socket = open(Domain::IPV6)?;
        socket.set_only_v6(true)?;
        socket.set_multicast_all_v6(false)?;
        socket.set_multicast_if_v6(on.index)?;
        socket.set_multicast_hops_v6(ttl)?;
        socket.set_multicast_loop_v6(true)?;
        socket.join_multicast_v6(&GROUP6, on.index)?;
        Self::bound(socket, group, format!("{}: IPv6", on.name), address)
    }

    fn bound(socket: Socket, group: SocketAddr, name: String, address: IpAddr) -> io::Result<Self> {
        // Several programs of one machine may listen.
        socket.set_reuse_address(true)?;
        socket.bind(&group.into())?;
        Ok(Self { socket: Arc::new(socket.into()), group, name, address, dumb: false })
    }

    /// Speak to all.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.socket.send_to(bytes, self.group).map(|_| ())
    }

    /// Passes each message to `packets` with the number `index`, until the channel is dropped.
    pub fn listen(&self, index: usize, packets: SyncSender<Packet>) -> io::Result<()> {
        self.socket.set_read_timeout(Some(LINGER))?;
        let socket = Arc::downgrade(&self.socket);
        thread::spawn(move || {
            // One byte more shows what is too long.
            let mut bytes = [0; LENGTH + 1];
            while let Some(socket) = socket.upgrade() {
                if let Ok(length) = socket.recv(&mut bytes) {
                    // The receiver goes away together with the channel.
                    let _ = packets.send((index, bytes[..length].to_vec()));
                }
            }
        });
        Ok(())
    }
}

fn open(domain: Domain) -> io::Result<Socket> {
    Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))
}
