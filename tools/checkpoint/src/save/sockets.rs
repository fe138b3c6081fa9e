// SPDX-License-Identifier: GPL-2.0-only
//! Sockets without a peer, and socket pairs within the job.

use std::collections::HashMap;

use libc::{IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, SOL_SOCKET};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

use super::descriptors::{Found, State};
use super::tree::Job;
use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, call, word_at};
use crate::manifest::{Bytes, OpenKind, PairEnd, Socket, SocketOption};
use crate::proc::Fields;
use crate::store::Writer;
use crate::wire::checkpoint::MAX_BUFFER;

/// The options that a checkpoint stores, where the socket has them.
const OPTIONS: [(i32, i32); 29] = [
    (SOL_SOCKET, libc::SO_BINDTODEVICE),
    (SOL_SOCKET, libc::SO_BROADCAST),
    (SOL_SOCKET, libc::SO_KEEPALIVE),
    (SOL_SOCKET, libc::SO_LINGER),
    (SOL_SOCKET, libc::SO_OOBINLINE),
    (SOL_SOCKET, libc::SO_PASSCRED),
    (SOL_SOCKET, libc::SO_PEEK_OFF),
    (SOL_SOCKET, libc::SO_RCVBUF),
    (SOL_SOCKET, libc::SO_RCVLOWAT),
    (SOL_SOCKET, libc::SO_RCVTIMEO),
    (SOL_SOCKET, libc::SO_REUSEADDR),
    (SOL_SOCKET, libc::SO_REUSEPORT),
    (SOL_SOCKET, libc::SO_SNDBUF),
    (SOL_SOCKET, libc::SO_SNDTIMEO),
    (SOL_SOCKET, libc::SO_TIMESTAMP),
    (IPPROTO_IP, libc::IP_FREEBIND),
    (IPPROTO_IP, libc::IP_MULTICAST_LOOP),
    (IPPROTO_IP, libc::IP_MULTICAST_TTL),
    (IPPROTO_IP, libc::IP_PKTINFO),
    (IPPROTO_IP, libc::IP_RECVERR),
    (IPPROTO_IP, libc::IP_TOS),
    (IPPROTO_IP, libc::IP_TTL),
    (IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
    (IPPROTO_IPV6, libc::IPV6_V6ONLY),
    (IPPROTO_TCP, libc::TCP_DEFER_ACCEPT),
    (IPPROTO_TCP, libc::TCP_KEEPCNT),
    (IPPROTO_TCP, libc::TCP_KEEPIDLE),
    (IPPROTO_TCP, libc::TCP_KEEPINTVL),
    (IPPROTO_TCP, libc::TCP_NODELAY),
];
/// The size of the largest address and option.
const ROOM: usize = 144;
/// The most data that one read of a queue returns.
const PEEK_SIZE: usize = MAX_BUFFER - 8;
const TCP_CLOSE: u8 = 7;
/// The word of `struct tcp_info` that counts the segments sent and received.
const TCP_SEGMENTS: usize = 17;

/// A socket of a frozen process.
pub(crate) struct Remote<'a>(pub(crate) &'a Image, pub(crate) u32);

impl Remote<'_> {
    /// Makes a call whose last two arguments are a buffer and its size, and returns the buffer.
    fn query(&self, nr: i64, arguments: &[Arg<'_>]) -> Result<Vec<u8>> {
        let size = (ROOM as u32).to_le_bytes();
        let arguments =
            [&[self.1.into()], arguments, &[Arg::Room(ROOM), Arg::Data(&size)]].concat();
        let buffers = self.0.call(nr, &arguments)?.buffers;
        Ok(buffers[0][..ROOM.min(word_at(&buffers[1], 0) as usize)].into())
    }

    pub(crate) fn option(&self, level: i32, name: i32) -> Result<Vec<u8>> {
        self.query(libc::SYS_getsockopt, &[level.into(), name.into()])
    }

    pub(crate) fn set_option(&self, level: i32, name: i32, value: &[u8]) -> Result<()> {
        call!(self.0, SYS_setsockopt, self.1, level, name, Arg::Data(value), value.len()).map(drop)
    }

    fn number(&self, name: i32) -> Result<u32> {
        Ok(word_at(&self.option(SOL_SOCKET, name)?, 0) as u32)
    }

    fn options(&self) -> Vec<SocketOption> {
        let read = |(level, name)| {
            let value = Bytes(self.option(level, name).ok()?);
            Some(SocketOption { level: level as u32, name: name as u32, value })
        };
        OPTIONS.into_iter().filter_map(read).collect()
    }

    /// Returns the next unread data, or `None` if there is none.
    fn peek(&self, size: usize) -> Result<Option<Vec<u8>>> {
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        match call!(self.0, SYS_recvfrom, self.1, Arg::Room(size), size, flags) {
            Ok(reply) if reply.value as usize == PEEK_SIZE => {
                refuse!("the socket holds 1 MiB or more")
            }
            Ok(reply) => Ok(Some(reply.buffers[0][..reply.value as usize].into())),
            Err(error) if error.is(libc::EAGAIN) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the unread messages, and leaves them in the socket.
    fn messages(&self, is_shut_down: bool) -> Result<Vec<Vec<u8>>> {
        let before = self.option(SOL_SOCKET, libc::SO_PEEK_OFF)?;
        self.set_option(SOL_SOCKET, libc::SO_PEEK_OFF, &0_i32.to_le_bytes())?;
        let mut messages = Vec::new();
        let read = loop {
            match self.peek(PEEK_SIZE) {
                Ok(Some(message)) if !message.is_empty() => messages.push(message),
                Ok(Some(_)) if !is_shut_down => {
                    break Err(crate::Error::new("the socket holds an empty message"));
                }
                end => break end.map(drop),
            }
        };
        self.set_option(SOL_SOCKET, libc::SO_PEEK_OFF, &before)?;
        read.map(|()| messages)
    }
}

/// The state of a Unix socket that only `sock_diag(7)` shows.
#[derive(Default)]
struct UnixState {
    /// The inode of the peer, which is 0 after it has been closed.
    peer: Option<u64>,
    shutdown: u64,
}

fn unix_state(inode: u64) -> Result<UnixState> {
    const SOCK_DIAG_BY_FAMILY: u32 = 20;
    const SHOW_PEER: u32 = 4;
    const PEER: u64 = 2;
    const SHUTDOWN: u64 = 6;
    /// The size of `struct nlmsghdr` and `struct unix_diag_msg`.
    const HEADERS: usize = 32;
    let protocol = Some(netlink::SOCK_DIAG);
    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    // `struct nlmsghdr`, and `struct unix_diag_req` without a cookie.
    let header = [40, SOCK_DIAG_BY_FAMILY | (libc::NLM_F_REQUEST as u32) << 16, 0, 0];
    let request = [libc::AF_UNIX as u32, !0, inode as u32, SHOW_PEER, !0, !0];
    let message: Vec<u8> = header.into_iter().chain(request).flat_map(u32::to_le_bytes).collect();
    rustix::net::send(&socket, &message, SendFlags::empty())?;
    let mut reply = [0; 256];
    let (size, _) = rustix::net::recv(&socket, &mut reply, RecvFlags::empty())?;
    if word_at(&reply[4..6], 0) != u64::from(SOCK_DIAG_BY_FAMILY) {
        refuse!("the kernel does not describe Unix sockets (CONFIG_UNIX_DIAG)");
    }
    let (mut state, mut rest) =
        (UnixState::default(), reply.get(HEADERS..size).unwrap_or_default());
    while let Some(value) = rest.get(4..word_at(rest.get(..2).unwrap_or_default(), 0) as usize) {
        match word_at(&rest[2..4], 0) {
            PEER => state.peer = Some(word_at(value, 0)),
            SHUTDOWN => state.shutdown = word_at(value, 0),
            _ => {}
        }
        rest = rest.get(4 + value.len().next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(state)
}

/// Saves the sockets that can be created again, and marks the connections as outside.
pub(super) fn resolve(job: &Job, found: &mut [Found], writer: &mut Writer) -> Result<()> {
    let sockets = found.iter().enumerate().filter(|(_, it)| matches!(it.state, State::Socket));
    let by_inode: HashMap<u64, usize> = sockets.map(|(index, it)| (it.id.1, index)).collect();
    for it in found.iter_mut().filter(|it| matches!(it.state, State::Socket)) {
        let socket = Remote(&job.members[it.member].image, it.number);
        let kind = describe(&socket, it.id.1, &by_inode, writer).about(it.name(job))?;
        it.state = kind.map_or(State::Outside { is_terminal: false }, State::Known);
    }
    Ok(())
}

/// Returns `None` for a connection to the outside.
fn describe(
    socket: &Remote<'_>,
    inode: u64,
    inside: &HashMap<u64, usize>,
    writer: &mut Writer,
) -> Result<Option<OpenKind>> {
    let family = [
        socket.number(libc::SO_DOMAIN)?,
        socket.number(libc::SO_TYPE)?,
        socket.number(libc::SO_PROTOCOL)?,
    ];
    let is_listening = socket.number(libc::SO_ACCEPTCONN)? != 0;
    let (address, peer) =
        (socket.query(libc::SYS_getsockname, &[])?, socket.query(libc::SYS_getpeername, &[]).ok());
    let is_named = |address: &[u8]| address.len() > size_of::<libc::sa_family_t>();
    let is_bound = match family.map(|number| number as i32) {
        [libc::AF_INET | libc::AF_INET6, _, IPPROTO_TCP] => {
            let info = socket.option(IPPROTO_TCP, libc::TCP_INFO)?;
            // A connection that has ended may have left data or an error behind.
            let is_unused = info.first() == Some(&TCP_CLOSE) && word_at(&info, TCP_SEGMENTS) == 0;
            if !is_unused && !is_listening {
                return Ok(None);
            }
            !crate::store::is_zero(&address[2..])
        }
        [libc::AF_INET | libc::AF_INET6, _, libc::IPPROTO_UDP] if peer.is_some() => {
            return Ok(None);
        }
        [libc::AF_INET | libc::AF_INET6, _, libc::IPPROTO_UDP] => {
            !crate::store::is_zero(&address[2..])
        }
        [libc::AF_UNIX, socket_type, _] => {
            if Fields::read(socket.0.pid, format_args!("fdinfo/{}", socket.1))?
                .first::<u32>("scm_fds")?
                > 0
            {
                refuse!("the socket holds descriptors that are in transit");
            }
            let state = unix_state(inode)?;
            if let Some(other) = state.peer {
                let is_pair = !is_named(&address) && !peer.is_some_and(|it| is_named(&it));
                return match inside.get(&other) {
                    None if other != 0 => Ok(None),
                    peer if is_pair => {
                        pair_end(socket, socket_type, peer.copied(), &state, writer).map(Some)
                    }
                    None => Ok(None),
                    Some(_) => refuse!("the socket is connected to a named socket of the job"),
                };
            }
            if socket_type == libc::SOCK_DGRAM && socket.peek(0)?.is_some() {
                refuse!("the socket holds unread datagrams");
            }
            is_named(&address)
        }
        [domain, _, protocol] => {
            refuse!("a socket of family {domain} and protocol {protocol} cannot be saved")
        }
    };
    let address = is_bound.then_some(Bytes(address));
    Ok(Some(OpenKind::Socket(Socket { family, address, is_listening, options: socket.options() })))
}

fn pair_end(
    socket: &Remote<'_>,
    socket_type: i32,
    peer: Option<usize>,
    state: &UnixState,
    writer: &mut Writer,
) -> Result<OpenKind> {
    let is_shut_down = [state.shutdown & 1 != 0, state.shutdown & 2 != 0];
    let messages = socket.messages(is_shut_down[0])?;
    Ok(OpenKind::SocketPair(PairEnd {
        socket_type: socket_type as u32,
        peer,
        is_shut_down,
        messages: messages.iter().map(|message| writer.bytes(message)).collect::<Result<_>>()?,
        options: socket.options(),
    }))
}
