// SPDX-License-Identifier: GPL-2.0-only
//! The calls that a frozen process makes on one of its sockets.

use std::time::{Duration, Instant};

use libc::{IPPROTO_TCP, SO_BUF_LOCK, SO_PEEK_OFF, SO_RCVBUF, SO_RCVLOWAT, SOL_SOCKET};

use crate::error::{Error, Result, refuse};
use crate::image::{Arg, Image, call, word_at};
use pure::wire::Kind;
use pure::wire::checkpoint::{HiddenState, MAX_BUFFER, SocketRequest};

/// The size of the largest address and option.
const ROOM: usize = 160;
/// The most data that one call reads from a queue, or writes to it.
pub(crate) const PIECE: usize = MAX_BUFFER - 8;
/// The time in which sent data must reach the receiver, and the interval between the checks.
const DELIVERY_TIME: Duration = Duration::from_secs(10);
const DELIVERY_POLL: Duration = Duration::from_millis(2);
/// The room in a receive buffer with which its window opens, in bytes.
const WINDOW_SLACK: u32 = 256 << 10;
const SOCK_RCVBUF_LOCK: u32 = 2;

/// Returns the 32-bit field at this offset of a C structure. Missing bytes count as zeros.
pub(crate) fn int_at(bytes: &[u8], offset: usize) -> u32 {
    word_at(bytes.get(offset..).unwrap_or_default(), 0) as u32
}

/// `struct tcp_info`.
pub(super) struct TcpInfo(Vec<u8>);

impl TcpInfo {
    pub(super) fn state(&self) -> u8 {
        int_at(&self.0, 0) as u8
    }

    /// Returns the segments without an acknowledgement, or the connections that wait in a listener.
    pub(super) fn unacknowledged(&self) -> u32 {
        int_at(&self.0, 24)
    }

    pub(super) fn backlog(&self) -> u32 {
        int_at(&self.0, 28)
    }

    /// Returns whether the socket has sent or received any segment.
    pub(super) fn is_used(&self) -> bool {
        word_at(&self.0, 17) != 0
    }

    fn unsent_bytes(&self) -> u32 {
        int_at(&self.0, 144)
    }
}

/// A socket of a frozen process.
#[derive(Clone, Copy)]
pub(crate) struct Remote<'a>(pub(crate) &'a Image, pub(crate) u32);

impl Remote<'_> {
    /// Makes a call whose last two arguments are a buffer and its size, and returns the buffer.
    fn query(&self, nr: i64, arguments: &[Arg<'_>], room: usize) -> Result<Vec<u8>> {
        let size = (room as u32).to_le_bytes();
        let arguments =
            [&[self.1.into()], arguments, &[Arg::Room(room), Arg::Data(&size)]].concat();
        let buffers = self.0.call(nr, &arguments)?.buffers;
        Ok(buffers[0][..room.min(word_at(&buffers[1], 0) as usize)].into())
    }

    pub(super) fn address(&self) -> Result<Vec<u8>> {
        self.query(libc::SYS_getsockname, &[], ROOM)
    }

    pub(crate) fn peer_address(&self) -> Result<Vec<u8>> {
        self.query(libc::SYS_getpeername, &[], ROOM)
    }

    /// Like [`Self::peer_address`], also after a TCP connection has ended. `size` must be exact.
    pub(super) fn last_peer_address(&self, size: usize) -> Result<Vec<u8>> {
        self.query(libc::SYS_getsockopt, &[SOL_SOCKET.into(), libc::SO_PEERNAME.into()], size)
    }

    pub(crate) fn option(&self, level: i32, name: i32) -> Result<Vec<u8>> {
        self.query(libc::SYS_getsockopt, &[level.into(), name.into()], ROOM)
    }

    pub(crate) fn set_option(&self, level: i32, name: i32, value: &[u8]) -> Result<()> {
        call!(self.0, SYS_setsockopt, self.1, level, name, Arg::Data(value), value.len()).map(drop)
    }

    pub(crate) fn number(&self, name: i32) -> Result<u32> {
        Ok(int_at(&self.option(SOL_SOCKET, name)?, 0))
    }

    pub(crate) fn set_number(&self, name: i32, value: u32) -> Result<()> {
        self.set_option(SOL_SOCKET, name, &value.to_le_bytes())
    }

    /// Returns the state that `getsockopt()` does not report.
    pub(super) fn hidden_state(&self) -> Result<HiddenState> {
        self.0.send(&SocketRequest { descriptor: self.1 })?;
        self.0.recv(Kind::HiddenState.max_len())?.read()
    }

    /// Returns whether a socket filter is attached.
    pub(super) fn has_filter(&self) -> Result<bool> {
        // Without room, the call reports the number of instructions. It refuses an eBPF program.
        match call!(
            self.0,
            SYS_getsockopt,
            self.1,
            SOL_SOCKET,
            libc::SO_GET_FILTER,
            0,
            Arg::Room(4)
        ) {
            Err(error) if error.is(libc::EACCES) => Ok(true),
            reply => Ok(int_at(&reply?.buffers[0], 0) != 0),
        }
    }

    /// Returns the counter `SK_MEMINFO_…` in bytes.
    pub(super) fn memory(&self, counter: i32) -> Result<u32> {
        Ok(int_at(&self.option(SOL_SOCKET, libc::SO_MEMINFO)?, 4 * counter as usize))
    }

    pub(super) fn tcp_info(&self) -> Result<TcpInfo> {
        self.option(IPPROTO_TCP, libc::TCP_INFO).map(TcpInfo)
    }

    /// Returns the next unread data, or `None` if there is none.
    fn peek(&self, size: usize) -> Result<Option<Vec<u8>>> {
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        match call!(self.0, SYS_recvfrom, self.1, Arg::Room(size), size, flags) {
            Ok(reply) => Ok(Some(reply.buffers[0][..reply.value as usize].into())),
            Err(error) if error.is(libc::EAGAIN) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Calls `read`, whose peeks start at the oldest unread byte.
    fn peeking<T>(&self, read: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = self.number(SO_PEEK_OFF)?;
        self.set_number(SO_PEEK_OFF, 0)?;
        let result = read();
        self.set_number(SO_PEEK_OFF, before)?;
        result
    }

    /// Passes each unread message or piece of a stream to `take`, and leaves it in the socket.
    pub(super) fn messages(
        &self,
        is_stream: bool,
        mut take: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        self.peeking(|| {
            while let Some(message) = self.peek(PIECE)? {
                match message.len() {
                    0 => break,
                    PIECE if !is_stream => refuse!("the socket holds a message of 1 MiB or more"),
                    _ => take(&message)?,
                }
            }
            Ok(())
        })
    }

    /// Waits until all that this TCP socket has sent is in the queue of `receiver`.
    ///
    /// Only a privileged process can read a send queue, so the receive buffer grows instead.
    pub(crate) fn deliver(&self, receiver: &Self) -> Result<()> {
        let is_delivered = |info: &TcpInfo| info.unsent_bytes() == 0 && info.unacknowledged() == 0;
        if is_delivered(&self.tcp_info()?) {
            return Ok(());
        }
        let (locks, size) = (receiver.number(SO_BUF_LOCK)?, receiver.number(SO_RCVBUF)?);
        let begin = Instant::now();
        let wait = || loop {
            let info = self.tcp_info()?;
            if is_delivered(&info) {
                return Ok(());
            }
            if begin.elapsed() > DELIVERY_TIME {
                return Err(Error::transient(
                    "the connection holds more unread data than net.ipv4.tcp_rmem allows",
                ));
            }
            if info.unsent_bytes() != 0 {
                receiver.make_room(info.unsent_bytes())?;
            }
            std::thread::sleep(DELIVERY_POLL);
        };
        receiver.set_number(SO_BUF_LOCK, locks & !SOCK_RCVBUF_LOCK)?;
        let result = wait();
        if locks & SOCK_RCVBUF_LOCK != 0 {
            // The kernel doubles the size, and keeps the data that exceeds it.
            receiver.set_number(SO_RCVBUF, size / 2)?;
        }
        result
    }

    /// Enlarges the receive buffer of a TCP socket for further bytes, and announces the room.
    fn make_room(&self, bytes: u32) -> Result<()> {
        let needed = self.memory(libc::SK_MEMINFO_RMEM_ALLOC)?.saturating_add(bytes);
        let needed = needed.saturating_add(needed / 4 + WINDOW_SLACK).min(i32::MAX as u32);
        // The buffer grows with this mark, like by automatic tuning, and stays when the mark falls.
        let mark = self.number(SO_RCVLOWAT)?;
        self.set_number(SO_RCVLOWAT, needed)?;
        self.set_number(SO_RCVLOWAT, mark)?;
        self.peeking(|| self.peek(1)).map(drop)
    }
}
