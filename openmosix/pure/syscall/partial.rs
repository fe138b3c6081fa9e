// SPDX-License-Identifier: GPL-2.0-only

//! The rest of a call that ended before it was done.
//!
//! A move ends a blocked call as a signal does. Most calls have done nothing by then and are simply made
//! once more. Those here have come some way: they have written a part of their bytes to a pipe, a socket or
//! a terminal, sent some of their messages, received a part of all that they wait for, or of the least that their
//! file waits for, or waited for a part of their time.

use super::{
    memory::Memory,
    nr,
    operation,
    param::register,
    segments::MAX_IOV,
    Args,
    CallOp,
    ReadWrite,
    SocketData::{
        self,
        *, //
    },
    TimeUnit,
    TransferStart, //
};

/// `MSG_NOSIGNAL`.
const NO_SIGNAL: u64 = 0x4000;
/// `MSG_NOSIGNAL` and `MSG_MORE`: with any other flag, a part is not continued by a part.
const PLAIN_FLAGS: u64 = NO_SIGNAL | 0x8000;
/// `MSG_WAITALL`.
const WAIT_ALL: u64 = 0x100;
/// `MSG_PEEK`.
const PEEK: u64 = 0x2;
/// `MSG_NOSIGNAL`, `MSG_CMSG_CLOEXEC` and `MSG_TRUNC`: with any other flag, beside [`WAIT_ALL`], a part is returned.
const RECEIVE_FLAGS: u64 = NO_SIGNAL | 0x4000_0000 | 0x20;
/// `RWF_NOWAIT`.
const READ_NO_WAIT: u64 = 0x8;
/// `RWF_NOSIGNAL`.
const WRITE_NO_SIGNAL: u64 = 0x100;
/// `SPLICE_F_NONBLOCK`.
const SPLICE_NO_WAIT: u64 = 0x2;
/// `MSG_DONTWAIT`.
const DONT_WAIT: u64 = 0x40;
/// `MSG_DONTWAIT` and `MSG_WAITFORONE`: what is there is enough.
const NO_WAIT: u64 = DONT_WAIT | 0x1_0000;

/// `sizeof(struct mmsghdr)`, and where it has how many bytes were sent or received.
const MMSGHDR: u64 = 64;
const LENGTH: u64 = 56;
/// The most messages that `sendmmsg()` sends: `UIO_MAXIOV`, too.
const MOST_SENT: u64 = MAX_IOV;

/// `-EAGAIN`.
const AGAIN: i64 = -11;
/// `-ENETUNREACH`, `-ECONNABORTED`, `-ECONNRESET`, `-ETIMEDOUT`, `-EHOSTUNREACH`.
const CONNECTION_ENDS: [i64; 5] = [-101, -103, -104, -110, -113];

const NANOSECONDS_PER_US: u64 = 1_000;
const NANOSECONDS_PER_MS: u64 = 1_000_000;
const NANOSECONDS_PER_SECOND: u64 = 1_000_000_000;

/// The unit in which the progress of a call is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Bytes that it has written; its result counts them.
    Written,
    /// Bytes that have gone to or from a stream socket, or to a terminal, of all that it waits for; its result counts
    /// them.
    Streamed,
    /// Bytes of a stream socket that it has looked at, of all that it waits for; its result counts them. They are where
    /// they were, and it begins anew.
    Peeked,
    /// Bytes that it has received, of the least that its file waits for; its result counts them.
    Received,
    /// Messages that it has sent or received; its result counts them.
    Messages,
    /// The time that it has waited, of the time that it was given.
    Time,
}

/// Do the flags of a call say that it waits for all the bytes that it has room for?
fn waits_for_all(flags: u64) -> bool {
    flags & WAIT_ALL != 0 && waits_for_least(flags & !WAIT_ALL)
}

/// The same, of a call that only looks at them.
fn looks_at_all(flags: u64) -> bool {
    flags & PEEK != 0 && waits_for_all(flags & !PEEK)
}

/// Do the flags of a call leave it to the socket how many bytes it waits for?
fn waits_for_least(flags: u64) -> bool {
    flags & u64::from(u32::MAX) & !RECEIVE_FLAGS == 0
}

/// Returns whether a read or a write uses the file position, and may block.
fn waits_in_place(transfer: ReadWrite, args: &Args) -> bool {
    match transfer.start {
        TransferStart::Position => true,
        TransferStart::Offset => false,
        TransferStart::Either => args[3] == u64::MAX && args[5] & READ_NO_WAIT == 0,
    }
}

/// Does a call wait for a futex for so long? Others wait until then, or for ever.
pub fn waits_for_futex(nr: u32, args: &Args) -> bool {
    /// `FUTEX_PRIVATE_FLAG`; and `FUTEX_WAIT`, which is 0.
    const PRIVATE: u32 = 128;

    operation(nr) == CallOp::Futex && register(args, 1) as u32 & !PRIVATE == 0 && args[3] != 0
}

/// How the progress of this call is counted, if it can be continued at all.
pub fn progress(nr: u32, args: &Args) -> Option<Progress> {
    let flags = |data: SocketData| register(args, data.flags_arg());
    Some(match operation(nr) {
        CallOp::Transfer(it) if !waits_in_place(it, args) => return None,
        CallOp::Transfer(it) if it.is_write => Progress::Written,
        CallOp::Transfer(_) => Progress::Received,
        // To a stream or a terminal; to a pipe they return what went at once.
        CallOp::Splice { .. } => Progress::Streamed,
        CallOp::Send(Messages) if flags(Messages) & DONT_WAIT == 0 => Progress::Messages,
        CallOp::Receive(Messages) if flags(Messages) & NO_WAIT == 0 => Progress::Messages,
        CallOp::Send(Messages) | CallOp::Receive(Messages) => return None,
        CallOp::Send(_) => Progress::Written,
        CallOp::Receive(Buffer) if looks_at_all(flags(Buffer)) => Progress::Peeked,
        CallOp::Receive(data) if waits_for_all(flags(data)) => Progress::Streamed,
        CallOp::Receive(data) if waits_for_least(flags(data)) => Progress::Received,
        // `select()` and `ppoll()` keep their time themselves where they can write to their timeout.
        // They are interrupted as the others are where not.
        CallOp::Wait { .. } => Progress::Time,
        CallOp::Futex if waits_for_futex(nr, args) => Progress::Time,
        _ => return None,
    })
}

/// How many bytes, or messages, a part was asked for.
pub fn wanted(part: u32, args: &Args) -> u64 {
    match operation(part) {
        CallOp::Splice { count, .. } => register(args, count),
        _ => args[2],
    }
}

/// The file that the bytes of a call go to, or come from.
pub fn stream(nr: u32, args: &Args) -> u64 {
    match operation(nr) {
        CallOp::Splice { to, .. } => register(args, to),
        _ => args[0],
    }
}

/// Which error, if any, does a call that has done a part leave to the next one to tell, when a failure with this result
/// ends it? A receive of messages leaves all, a stream that which has ended its connection; who splices forgets it.
pub fn left_error(counted: Progress, nr: u32, result: i64) -> Option<i32> {
    let left = match (counted, operation(nr)) {
        (_, CallOp::Splice { .. } | CallOp::Send(Messages)) => false,
        (Progress::Messages, _) => result < 0 && result != AGAIN,
        _ => CONNECTION_ENDS.contains(&result),
    };
    left.then_some(i32::try_from(-result).ok()?)
}

/// The arguments of a call that has waited for so many nanoseconds: its timeout is shorter, and lies at `place`
/// if it is in memory. `None` if it has none.
pub fn shorten(
    nr: u32,
    args: &Args,
    waited: u64,
    place: u64,
    memory: &mut impl Memory,
) -> Option<Args> {
    let mut next = *args;
    let (arg, unit) = match operation(nr) {
        CallOp::Wait { arg, unit } => (arg, unit),
        CallOp::Futex => (3, TimeUnit::Timespec),
        _ => return None,
    };
    let argument = next.get_mut(usize::from(arg))?;
    let unit = match unit {
        TimeUnit::Milliseconds => {
            let timeout = u64::try_from(*argument as u32 as i32).ok()?;
            let left = (timeout * NANOSECONDS_PER_MS).saturating_sub(waited);
            *argument = left.div_ceil(NANOSECONDS_PER_MS);
            return Some(next);
        }
        TimeUnit::Timeval => NANOSECONDS_PER_US,
        TimeUnit::Timespec => 1,
    };
    let addr = core::mem::replace(argument, place);
    if addr == 0 {
        return None;
    }
    let timeout = long_at(memory, addr)?
        .checked_mul(NANOSECONDS_PER_SECOND)?
        .checked_add(long_at(memory, addr.checked_add(8)?)?.checked_mul(unit)?)?;
    let left = timeout.saturating_sub(waited).next_multiple_of(unit);
    let seconds = left / NANOSECONDS_PER_SECOND;
    let fraction = left % NANOSECONDS_PER_SECOND / unit;
    memory.write(place, &seconds.to_le_bytes()).ok()?;
    memory
        .write(place.checked_add(8)?, &fraction.to_le_bytes())
        .ok()?;
    Some(next)
}

/// The call that does what comes next of one that has written or received `done` bytes, or messages. `None` if
/// nothing is left, or if it cannot be continued.
///
/// The rest of a call with several buffers is one call for each of them.
pub fn rest(nr: u32, args: &Args, done: u64, memory: &impl Memory) -> Option<(u32, Args)> {
    let mut next = *args;
    match operation(nr) {
        CallOp::Transfer(it) if it.start == TransferStart::Offset => return None,
        CallOp::Transfer(it) if it.is_vector => return rest_of_vector(it, args, done, memory),
        CallOp::Transfer(_) => (next[1], next[2]) = behind(args[1], args[2], done)?,
        CallOp::Send(data) => return rest_to_send(nr, data, args, done, memory),
        CallOp::Receive(data) => return rest_to_receive(nr, data, args, done, memory),
        // The file's own offset, or that in memory, is behind the part.
        CallOp::Splice { count, flags, .. } => {
            let count = next.get_mut(usize::from(count))?;
            *count = count.checked_sub(done).filter(|left| *left > 0)?;
            if let Some(flags) = flags {
                // It ends when the pipe is empty, if it has taken something.
                *next.get_mut(usize::from(flags))? |= SPLICE_NO_WAIT;
            }
        }
        _ => return None,
    }
    Some((nr, next))
}

fn rest_of_vector(
    transfer: ReadWrite,
    args: &Args,
    done: u64,
    memory: &impl Memory,
) -> Option<(u32, Args)> {
    let (addr, len) = buffer_at(args[1], args[2], done, memory)?;
    let is_silent = transfer.start == TransferStart::Either && args[5] & WRITE_NO_SIGNAL != 0;
    let (part, flags) = match transfer.is_write {
        // To a pipe nothing else writes without `SIGPIPE`, so that this fails there, and the part is returned.
        true if is_silent => (nr!(sendto), NO_SIGNAL),
        true => (nr!(write), 0),
        false => (nr!(read), 0),
    };
    Some((part, [args[0], addr, len, flags, 0, 0]))
}

fn rest_to_send(
    nr: u32,
    data: SocketData,
    args: &Args,
    done: u64,
    memory: &impl Memory,
) -> Option<(u32, Args)> {
    let (mut next, flags) = (*args, register(args, data.flags_arg()));
    match data {
        Buffer if flags & !PLAIN_FLAGS == 0 => {
            (next[1], next[2]) = behind(args[1], args[2], done)?;
            Some((nr, next))
        }
        // Control messages were sent with the first of the bytes.
        Message if flags & !PLAIN_FLAGS == 0 => {
            let (addr, len) = message_at(args[1], done, memory)?;
            Some((nr!(sendto), [args[0], addr, len, flags, 0, 0]))
        }
        Messages if flags & DONT_WAIT == 0 => {
            let count = u64::from(args[2] as u32).min(MOST_SENT);
            (next[1], next[2]) = messages_behind(args[1], count, done)?;
            // One that was sent in part counts, and is the last.
            is_whole(args[1], done, memory)?.then_some((nr, next))
        }
        _ => None,
    }
}

fn rest_to_receive(
    nr: u32,
    data: SocketData,
    args: &Args,
    done: u64,
    memory: &impl Memory,
) -> Option<(u32, Args)> {
    let (mut next, flags) = (*args, register(args, data.flags_arg()));
    let (addr, len) = match data {
        Buffer if looks_at_all(flags) => return behind(args[1], args[2], done).map(|_| (nr, next)),
        Buffer if waits_for_least(flags & !WAIT_ALL) => behind(args[1], args[2], done)?,
        Message if waits_for_least(flags & !WAIT_ALL) => {
            // Data that comes beside the bytes marks their end. Later data would be lost: how much room there was for
            // it is not known any more.
            if long_at(memory, args[1].checked_add(32)?)? != 0 {
                return None;
            }
            message_at(args[1], done, memory)?
        }
        // It looks at its time only when a message has come, and would wait for one more.
        Messages if flags & NO_WAIT == 0 && !is_over(args[4], memory) => {
            (next[1], next[2]) = messages_behind(args[1], u64::from(args[2] as u32), done)?;
            return Some((nr, next));
        }
        _ => return None,
    };
    Some((nr!(recvfrom), [args[0], addr, len, flags, 0, 0]))
}

/// As [`rest`], of a call that has received `done` bytes of a file which waits for `least`: what is missing of
/// these, or the `ready` bytes that are there beside them.
pub fn rest_of_least(
    nr: u32,
    args: &Args,
    done: u64,
    least: u64,
    ready: u64,
    memory: &impl Memory,
) -> Option<(u32, Args)> {
    let (part, mut next) = rest(nr, args, done, memory)?;
    let most = match least.saturating_sub(done) {
        0 => ready,
        missing => missing,
    };
    next[2] = next[2].min(most);
    (next[2] > 0).then_some((part, next))
}

/// The same part of a call, to a stream socket: a call that has sent some bytes raises no `SIGPIPE` when the other end
/// is closed.
pub fn to_stream((part, args): (u32, Args)) -> (u32, Args) {
    let [fd, addr, len, flags, ..] = args;
    match operation(part) {
        CallOp::Transfer(ReadWrite::WRITE) => (nr!(sendto), [fd, addr, len, NO_SIGNAL, 0, 0]),
        CallOp::Send(Buffer) => (part, [fd, addr, len, flags | NO_SIGNAL, 0, 0]),
        _ => (part, args),
    }
}

/// Returns the part of a buffer behind its first `done` bytes.
fn behind(addr: u64, len: u64, done: u64) -> Option<(u64, u64)> {
    let left = len.checked_sub(done).filter(|left| *left > 0)?;
    Some((addr.checked_add(done)?, left))
}

/// Returns the part of an array of `struct mmsghdr` behind its first `done` messages.
fn messages_behind(array: u64, count: u64, done: u64) -> Option<(u64, u64)> {
    let left = count.checked_sub(done).filter(|left| *left > 0)?;
    Some((array.checked_add(done.checked_mul(MMSGHDR)?)?, left))
}

/// Is nothing left of the time at an address?
fn is_over(time: u64, memory: &impl Memory) -> bool {
    let mut left = [1; 16];
    memory.read(time, &mut left).is_ok() && left == [0; 16]
}

/// Was the last of the first `done` messages sent whole?
fn is_whole(array: u64, done: u64, memory: &impl Memory) -> Option<bool> {
    let last = array.checked_add(done.checked_sub(1)?.checked_mul(MMSGHDR)?)?;
    let buffers = long_at(memory, last.checked_add(16)?)?;
    let count = long_at(memory, last.checked_add(24)?)?;
    let sent = long_at(memory, last.checked_add(LENGTH)?)? as u32;
    Some(buffer_at(buffers, count, u64::from(sent), memory).is_none())
}

/// Like [`buffer_at`], for the buffers of the `struct msghdr` at `header`.
fn message_at(header: u64, done: u64, memory: &impl Memory) -> Option<(u64, u64)> {
    let array = long_at(memory, header.checked_add(16)?)?;
    let count = long_at(memory, header.checked_add(24)?)?;
    buffer_at(array, count, done, memory)
}

/// Returns the part from byte `done` on of the buffer that holds it, in an array of `struct iovec`.
fn buffer_at(array: u64, count: u64, done: u64, memory: &impl Memory) -> Option<(u64, u64)> {
    let mut skip = done;
    for index in 0..count.min(MAX_IOV) {
        let at = array.checked_add(index * 16)?;
        let (addr, len) = (long_at(memory, at)?, long_at(memory, at.checked_add(8)?)?);
        if skip < len {
            return behind(addr, len, skip);
        }
        skip -= len;
    }
    None
}

fn long_at(memory: &impl Memory, addr: u64) -> Option<u64> {
    let mut bytes = [0; 8];
    memory.read(addr, &mut bytes).ok()?;
    Some(u64::from_le_bytes(bytes))
}
