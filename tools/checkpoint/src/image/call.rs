// SPDX-License-Identifier: GPL-2.0-only
//! System calls that a frozen process makes for the tool.

use super::Image;
use crate::error::{Error, Result};
use crate::manifest::Countdown;
use pure::wire::checkpoint::{CallResult, ForkRequest, RemoteCall};

const SECOND: u64 = 1_000_000_000;

/// An argument of a call.
#[derive(Clone, Copy)]
pub(crate) enum Arg<'a> {
    /// A number.
    Value(u64),
    /// A pointer to these bytes, which the call may also write.
    Data(&'a [u8]),
    /// A pointer to this many bytes of zeros, which the call writes.
    Room(usize),
    /// Like `Data`, for the first buffer of a call if the word with this index points into it.
    Linked(&'a [u8], usize),
}

macro_rules! values {
    ($($number:ty),*) => { $(
        impl From<$number> for Arg<'_> {
            fn from(value: $number) -> Self {
                Self::Value(value as u64)
            }
        }
    )* };
}

values!(bool, i32, u32, i64, u64, usize);

/// The outcome of a call that has succeeded.
pub(crate) struct Reply {
    pub(crate) value: u64,
    /// The contents of the buffers after the call, in the order of the arguments.
    pub(crate) buffers: Vec<Vec<u8>>,
}

/// Has an [`Image`] make a call: `call!(image, SYS_close, fd)`.
macro_rules! call {
    ($image:expr, $nr:ident $(, $arg:expr)* $(,)?) => {
        $image.call(libc::$nr, &[$($crate::image::Arg::from($arg)),*])
    };
}

pub(crate) use call;

impl Image {
    /// Has the process make a system call. A call that fails yields its error number.
    pub(crate) fn call(&self, nr: i64, arguments: &[Arg<'_>]) -> Result<Reply> {
        let (mut args, mut pointers, mut buffer, mut places) = ([0; 6], 0, Vec::new(), Vec::new());
        for (index, (to, argument)) in args.iter_mut().zip(arguments).enumerate() {
            let start = buffer.len();
            match *argument {
                Arg::Value(value) => {
                    *to = value;
                    continue;
                }
                Arg::Data(bytes) => buffer.extend_from_slice(bytes),
                Arg::Room(size) => buffer.resize(start + size, 0),
                Arg::Linked(bytes, word) => {
                    buffer.extend_from_slice(bytes);
                    pointers |= 1 << (6 + word);
                }
            }
            (*to, pointers) = (start as u64, pointers | 1 << index);
            places.push(start..buffer.len());
            // An empty buffer needs an address too.
            buffer.resize((buffer.len() + 1).next_multiple_of(8), 0);
        }
        self.send(&RemoteCall { nr: nr as u32, args, pointers, buffer: &buffer })?;
        let (value, buffer) = self.recv_result(buffer.len())?;
        let part = |place| buffer.get(place).map(<[u8]>::to_vec).ok_or_else(super::unexpected);
        Ok(Reply { value, buffers: places.into_iter().map(part).collect::<Result<_>>()? })
    }

    /// Waits for a `CallResult` with at most `room` bytes in its buffer.
    pub(crate) fn recv_result(&self, room: usize) -> Result<(u64, Vec<u8>)> {
        let frame = self.recv(size_of::<i64>() + room)?;
        match frame.read()? {
            CallResult { result: errno @ -4095..0, .. } => Err(Error::os(-errno as i32)),
            CallResult { result, buffer } => Ok((result as u64, buffer.to_vec())),
        }
    }

    /// Has the process create a child or a sibling, and returns its id.
    pub(crate) fn fork(&self, request: &ForkRequest) -> Result<u64> {
        self.send(request)?;
        Ok(self.recv_result(0)?.0)
    }
}

/// Returns the bytes of a C structure of 64-bit fields.
pub(crate) fn words(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

/// Returns the field with this index from such a structure. Missing bytes count as zeros.
pub(crate) fn word_at(bytes: &[u8], index: usize) -> u64 {
    let field = bytes.iter().skip(8 * index).take(8);
    field.rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// Returns `bytes` with a terminating NUL.
pub(crate) fn c_string(bytes: &[u8]) -> Vec<u8> {
    [bytes, &[0]].concat()
}

/// Parses a `struct itimerspec`, or a `struct itimerval` if `unit` is 1000 nanoseconds.
pub(crate) fn countdown(bytes: &[u8], unit: u64) -> Countdown {
    let time = |at| {
        let seconds = word_at(bytes, at).saturating_mul(SECOND);
        seconds.saturating_add(word_at(bytes, at + 1).saturating_mul(unit))
    };
    Countdown { interval: time(0), left: time(2) }
}

/// The inverse of [`countdown`]. A periodic timer without time left continues with a full period
/// if it `has_expired`, and is otherwise disarmed.
pub(crate) fn setting(countdown: Countdown, unit: u64, has_expired: bool) -> Vec<u8> {
    let Countdown { left, interval } = countdown;
    let times = [interval, if left == 0 && has_expired { interval } else { left }];
    words(times.map(|time| [time / SECOND, time % SECOND / unit]).as_flattened())
}
