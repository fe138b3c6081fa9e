// SPDX-License-Identifier: GPL-2.0-only

//! Queries the low-water mark and the timeout that a file imposes on blocking calls.
//!
//! The queries are ordinary system calls, with their buffers in a window.

use super::INTERRUPTED;
use crate::{
    sys::{
        cpu,
        guest::Window,
        mm::PAGE,
        task,
        uaccess::User, //
    },
    syscall::{
        self,
        nr,
        Args,
        CallOp,
        Memory,
        TransferStart, //
    },
};

/// `SOL_SOCKET`, `SO_RCVLOWAT`, `SO_RCVTIMEO`, `SO_SNDTIMEO`, `SO_PEEK_OFF`.
const SOCKET: u64 = 1;
const LOW_WATER: u64 = 18;
const RECEIVE_TIME: u64 = 20;
const SEND_TIME: u64 = 21;
const PEEK_OFFSET: u64 = 42;

/// `POLLIN`, `POLLOUT`.
const INPUT: u32 = 1;
const OUTPUT: u32 = 4;

/// `-EAGAIN`, `-EINPROGRESS`, `-ERESTARTSYS`.
const AGAIN: i64 = -11;
const IN_PROGRESS: i64 = -115;
const RESTART_SYS: i64 = -512;

const NANOSECONDS_PER_SECOND: u64 = 1_000_000_000;
const NANOSECONDS_PER_US: u64 = 1_000;
/// The unit of `VTIME`.
const NANOSECONDS_PER_TENTH: u64 = 100_000_000;

const TCGETS: u64 = 0x5401;
const FIONREAD: u64 = 0x541b;

/// `struct termios`: its size, and the offsets of the local flags and the control characters.
const TERMIOS: usize = 36;
const LOCAL_FLAGS: usize = 12;
const CHARACTERS: usize = 17;
const TIME: usize = CHARACTERS + 5;
const MINIMUM: usize = CHARACTERS + 6;
/// `ICANON`.
const CANONICAL: u32 = 2;

/// Returns the minimum number of bytes that a blocking read of the file returns. This is 1 if a
/// read does not wait for more data, or does so only with a timeout.
pub(super) fn min_read(fd: u64) -> u64 {
    let least = if task::is_stream(fd) {
        low_water(fd)
    } else if task::writes_in_parts(fd) {
        minimum(fd)
    } else {
        None
    };
    least.unwrap_or(1)
}

/// Returns the number of bytes that can be read without blocking, or 0 if that is unknown.
pub(super) fn ready(fd: u64) -> u64 {
    let ready = query(&[0; 4], |at| {
        cpu::call(nr!(ioctl), &[fd, FIONREAD, at, 0, 0, 0])
    });
    ready.map_or(0, count)
}

/// Returns whether every `MSG_PEEK` starts at the head of the queue, and not at `SO_PEEK_OFF`.
pub(super) fn peeks_from_head(fd: u64) -> bool {
    int_option(fd, PEEK_OFFSET).is_none_or(|offset| i32::from_le_bytes(offset) < 0)
}

/// The timeout that a file imposes on a blocking call. The kernel restarts it with each call.
pub(super) struct FileTimeout {
    fd: u64,
    /// The events that the call waits for.
    events: u32,
    nanoseconds: u64,
    /// The result of the call when the timeout expires.
    pub(super) expired: i64,
    /// The result of the call when a signal interrupts it.
    pub(super) interrupted: i64,
}

impl FileTimeout {
    /// Returns the timeout of a call that has only waited so far. Returns `None` if there is none,
    /// or if polling the file does not show when the call can proceed.
    pub(super) fn of(nr: u32, args: &Args) -> Option<Self> {
        let fd = args[0];
        match syscall::operation(nr) {
            CallOp::Connect => Self::of_socket(fd, SEND_TIME, OUTPUT, IN_PROGRESS),
            CallOp::Accept | CallOp::Receive(_) => Self::of_input(fd),
            CallOp::Transfer(it) if !it.is_write && it.start != TransferStart::Offset => {
                Self::of_input(fd).or_else(|| Self::of_terminal(fd))
            }
            _ => None,
        }
    }

    fn of_input(fd: u64) -> Option<Self> {
        Self::of_socket(fd, RECEIVE_TIME, INPUT, AGAIN)
            .filter(|_| low_water(fd).is_none_or(|least| least <= 1))
    }

    fn of_socket(fd: u64, name: u64, events: u32, expired: i64) -> Option<Self> {
        // `struct timeval`, followed by its length.
        let time = option::<20>(fd, name)?;
        let (words, _) = time.as_chunks::<8>();
        let word = |at: usize| words.get(at).map_or(0, |word| u64::from_le_bytes(*word));
        let nanoseconds = word(0)
            .checked_mul(NANOSECONDS_PER_SECOND)?
            .checked_add(word(1).checked_mul(NANOSECONDS_PER_US)?)?;
        (nanoseconds > 0).then_some(Self {
            fd,
            events,
            nanoseconds,
            expired,
            interrupted: INTERRUPTED,
        })
    }

    /// Returns the timeout of a terminal read that may return no data.
    fn of_terminal(fd: u64) -> Option<Self> {
        if !task::writes_in_parts(fd) {
            return None;
        }
        let (minimum, tenths) = minimum_and_time(fd)?;
        (minimum == 0 && tenths > 0).then_some(Self {
            fd,
            events: INPUT,
            nanoseconds: tenths * NANOSECONDS_PER_TENTH,
            expired: 0,
            interrupted: RESTART_SYS,
        })
    }

    /// Waits for the rest of the timeout, of which `waited` nanoseconds have elapsed. Returns the
    /// raw result of `ppoll()`, which is 0 on expiry, or `None` if memory is short.
    pub(super) fn wait(&self, waited: u64) -> Option<i64> {
        let left = self.nanoseconds.saturating_sub(waited);
        // `struct pollfd`, followed by `struct timespec`.
        let words = [
            u64::from(self.fd as u32) | (u64::from(self.events) << 32),
            left / NANOSECONDS_PER_SECOND,
            left % NANOSECONDS_PER_SECOND,
        ];
        let mut room = [0; 24];
        for (to, word) in room.chunks_exact_mut(8).zip(words) {
            to.copy_from_slice(&word.to_le_bytes());
        }
        let mut result = None;
        let _ = query(&room, |at| {
            let args = [at, 1, at + 8, 0, 0, 0];
            *result.insert(cpu::call(nr!(ppoll), &args))
        });
        result
    }
}

fn low_water(fd: u64) -> Option<u64> {
    int_option(fd, LOW_WATER).map(count)
}

/// Returns the value of a `SOL_SOCKET` option of type `int`.
fn int_option(fd: u64, name: u64) -> Option<[u8; 4]> {
    let [value @ .., _, _, _, _] = option::<8>(fd, name)?;
    Some(value)
}

/// Returns the value of a `SOL_SOCKET` option followed by its length, `N` bytes in total.
fn option<const N: usize>(fd: u64, name: u64) -> Option<[u8; N]> {
    let mut room = [0; N];
    let len = u32::try_from(N.checked_sub(4)?).ok()?;
    *room.last_chunk_mut()? = len.to_le_bytes();
    query(&room, |at| {
        let args = [fd, SOCKET, name, at, at + u64::from(len), 0];
        cpu::call(nr!(getsockopt), &args)
    })
}

/// Returns `VMIN` of a terminal in noncanonical mode that has no timeout.
fn minimum(fd: u64) -> Option<u64> {
    let (minimum, time) = minimum_and_time(fd)?;
    (time == 0).then_some(minimum)
}

/// Returns `VMIN` and `VTIME` of a terminal in noncanonical mode.
fn minimum_and_time(fd: u64) -> Option<(u64, u64)> {
    let termios = query(&[0; TERMIOS], |at| {
        cpu::call(nr!(ioctl), &[fd, TCGETS, at, 0, 0, 0])
    })?;
    let flags = termios.get(LOCAL_FLAGS..)?.first_chunk()?;
    let raw = u32::from_le_bytes(*flags) & CANONICAL == 0;
    raw.then_some((u64::from(termios[MINIMUM]), u64::from(termios[TIME])))
}

fn count(bytes: [u8; 4]) -> u64 {
    u64::try_from(i32::from_le_bytes(bytes)).unwrap_or(0)
}

/// Runs `call` with the address of a copy of `room`. Returns the resulting bytes if it succeeds.
fn query<const N: usize>(room: &[u8; N], call: impl FnOnce(u64) -> i64) -> Option<[u8; N]> {
    let window = Window::new(PAGE).ok()?;
    let mut bytes = *room;
    User.write(window.addr(), &bytes).ok()?;
    if call(window.addr()) < 0 {
        return None;
    }
    User.read(window.addr(), &mut bytes).ok()?;
    Some(bytes)
}
