// SPDX-License-Identifier: GPL-2.0-only

//! The bytes of a call's arguments between guest and home.
//!
//! All numbers are little-endian. A request is
//!
//! ```text
//!     u16 count
//!     count times { u8 arg, u8 direction (1 in, 2 out, 3 both), u16 part, u32 len, u64 address }
//!     the bytes of the segments that travel in, in the order of the headers
//! ```
//!
//! and its reply
//!
//! ```text
//!     u16 count, the number of the segments that travel out
//!     count times u32, how many bytes of each come back
//!     those bytes
//! ```
//!
//! The frame around them, with number, registers and result, is the link's.

use super::{
    describe,
    entry,
    memory::BadAddress,
    param::{
        Direction,
        Param, //
    },
    segments::{
        walk,
        Segment,
        SegmentPlace,
        TooLarge,
        Walker,
        MAX_SEGMENTS, //
    },
    Args,
    Memory, //
};

/// The size of the count before the headers.
pub const COUNT_LEN: usize = 2;
/// The size of one header.
pub const HEADER_LEN: usize = 16;
/// The size of one length in a reply.
pub const LEN_LEN: usize = 4;

/// The peer sent something that does not belong to this call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadRequest {
    /// The call has no description, and carries no data.
    Undescribed,
    /// The bytes end early, or go on after the end.
    Length,
    /// A segment is not the one that the registers and the data lead to.
    Segment,
    /// More data than a request takes.
    TooLarge,
}

impl From<TooLarge> for BadRequest {
    fn from(_: TooLarge) -> Self {
        Self::TooLarge
    }
}

/// Why a request or reply was not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// The peer is to blame.
    Malformed(BadRequest),
    /// The memory is.
    Fault,
}

impl From<TooLarge> for Broken {
    fn from(_: TooLarge) -> Self {
        Self::Malformed(BadRequest::TooLarge)
    }
}

impl From<BadRequest> for Broken {
    fn from(malformed: BadRequest) -> Self {
        Self::Malformed(malformed)
    }
}

impl From<BadAddress> for Broken {
    fn from(_: BadAddress) -> Self {
        Self::Fault
    }
}

/// The arguments of one call as they travel, checked against its description.
///
/// # Invariants
///
/// A walk over `params` and `args` that takes its answers from `bytes` meets exactly the segments of
/// the headers in `bytes`, and their data fills the rest of `bytes`.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    nr: u64,
    params: &'static [Param],
    args: Args,
    bytes: &'a [u8],
}

impl<'a> Request<'a> {
    /// Checks the bytes of a call.
    pub fn parse(nr: u64, args: &Args, bytes: &'a [u8]) -> Result<Self, BadRequest> {
        let params = describe(nr, args).ok_or(BadRequest::Undescribed)?;
        let request = Self {
            nr,
            params,
            args: *args,
            bytes,
        };
        let mut reader =
            RequestReader::new(bytes, |_: &Segment, _: &'a [u8]| Ok::<(), BadRequest>(()))?;
        walk(params, args, &mut reader)?;
        reader.finish()?;
        // INVARIANT: The walk met every header, and its data ended with the bytes.
        Ok(request)
    }

    /// The bytes to send.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the number of the call.
    pub fn nr(&self) -> u64 {
        self.nr
    }

    /// Returns the string at which argument `arg` points, without its NUL, if it is complete.
    pub fn string(&self, arg: u8) -> Option<&'a [u8]> {
        let (_, data) = self.sent().find(|(header, _)| header.arg == arg)?;
        data.strip_suffix(&[0])
    }

    /// The description of the call.
    pub fn params(&self) -> &'static [Param] {
        self.params
    }

    /// The registers of the call, as on the guest.
    pub fn args(&self) -> &Args {
        &self.args
    }

    /// Shows each segment, with the data that travelled in.
    pub fn each<F>(&self, visit: F) -> Result<(), Broken>
    where
        F: FnMut(&Segment, &'a [u8]) -> Result<(), Broken>,
    {
        let mut reader = RequestReader::new(self.bytes, visit)?;
        walk(self.params, &self.args, &mut reader)
    }

    /// The headers.
    fn headers(&self) -> impl Iterator<Item = RequestHeader> + 'a {
        let bytes = self.bytes;
        let count = short_at(bytes, 0).unwrap_or(0);
        (0..usize::from(count)).map_while(move |i| RequestHeader::at(bytes, i))
    }

    /// Returns each header with the data that travelled in.
    fn sent(&self) -> impl Iterator<Item = (RequestHeader, &'a [u8])> + 'a {
        let count = usize::from(short_at(self.bytes, 0).unwrap_or(0));
        let mut rest = self
            .bytes
            .get(COUNT_LEN + count * HEADER_LEN..)
            .unwrap_or_default();
        self.headers().map_while(move |header| {
            let (data, after) = rest.split_at_checked(header.data_len())?;
            rest = after;
            Some((header, data))
        })
    }

    /// On the guest: writes what came back to where the program wants it.
    ///
    /// Nothing is written if the reply is malformed. Of an in/out argument only the bytes that the
    /// call changed or always sets are written: other threads may have changed the rest meanwhile.
    pub fn finish<M: Memory>(&self, result: i64, reply: &[u8], mem: &mut M) -> Result<(), Broken> {
        let outs = || self.headers().filter(|header| header.dir.writes());
        let count = short_at(reply, 0).ok_or(BadRequest::Length)?;
        if usize::from(count) != outs().count() {
            return Err(BadRequest::Segment.into());
        }
        let mut start = COUNT_LEN + usize::from(count) * LEN_LEN;
        let data = start;
        for (i, header) in outs().enumerate() {
            let len = reply_len_at(reply, i)?;
            if len > header.len as usize {
                return Err(BadRequest::Segment.into());
            }
            start = start.saturating_add(len);
        }
        if start != reply.len() {
            return Err(BadRequest::Length.into());
        }
        start = data;
        for (i, (header, sent)) in self.sent().filter(|(it, _)| it.dir.writes()).enumerate() {
            let len = reply_len_at(reply, i)?;
            let end = start.saturating_add(len);
            let bytes = reply.get(start..end).ok_or(BadRequest::Length)?;
            if header.dir.reads() {
                write_runs(mem, header.addr, bytes, |at| {
                    sent.get(at) != bytes.get(at)
                        || (result >= 0 && header.part == 0 && is_output(self.nr, header.arg, at))
                })?;
            } else if !bytes.is_empty() {
                mem.write(header.addr, bytes)?;
            }
            start = end;
        }
        Ok(())
    }
}

/// Whether a successful call sets byte `at` of an in/out argument, even to its old value.
fn is_output(nr: u64, arg: u8, at: usize) -> bool {
    let sets = entry(nr).and_then(|entry| entry.sets);
    sets.is_some_and(|(output, fields)| output == arg && fields.contains(at))
}

/// Writes those runs of `bytes` to the buffer at `addr` whose offsets are `wanted`.
fn write_runs<M: Memory>(
    mem: &mut M,
    addr: u64,
    bytes: &[u8],
    wanted: impl Fn(usize) -> bool,
) -> Result<(), BadAddress> {
    let mut end = 0;
    while let Some(start) = (end..bytes.len()).find(|at| wanted(*at)) {
        end = (start..bytes.len())
            .find(|at| !wanted(*at))
            .unwrap_or(bytes.len());
        mem.write(
            addr.wrapping_add(start as u64),
            bytes.get(start..end).ok_or(BadAddress)?,
        )?;
    }
    Ok(())
}

/// How many bytes of its `i`th segment a reply carries.
fn reply_len_at(reply: &[u8], i: usize) -> Result<usize, BadRequest> {
    let start = COUNT_LEN + i * LEN_LEN;
    let bytes = reply.get(start..).ok_or(BadRequest::Length)?;
    let len = bytes.first_chunk().ok_or(BadRequest::Length)?;
    usize::try_from(u32::from_le_bytes(*len)).map_err(|_| BadRequest::Length)
}

/// One header of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestHeader {
    arg: u8,
    dir: Direction,
    part: u16,
    len: u32,
    addr: u64,
}

impl RequestHeader {
    /// The `i`th header.
    fn at(bytes: &[u8], i: usize) -> Option<Self> {
        let start = COUNT_LEN + i * HEADER_LEN;
        let bytes: &[u8; HEADER_LEN] = bytes.get(start..)?.first_chunk()?;
        let [arg, dir, part @ .., _, _, _, _, _, _, _, _, _, _, _, _] = bytes;
        Some(Self {
            arg: *arg,
            dir: match dir {
                1 => Direction::In,
                2 => Direction::Out,
                3 => Direction::InOut,
                _ => return None,
            },
            part: u16::from_le_bytes(*part),
            len: int_at(bytes, 4),
            addr: long_at(bytes, 8),
        })
    }

    /// The header of a segment, as it travels.
    pub fn encode(segment: &Segment) -> [u8; HEADER_LEN] {
        let dir = match segment.dir {
            Direction::In => 1,
            Direction::Out => 2,
            Direction::InOut => 3,
        };
        let [p0, p1] = segment.part.to_le_bytes();
        let [l0, l1, l2, l3] = segment.len.to_le_bytes();
        let [a0, a1, a2, a3, a4, a5, a6, a7] = segment.addr.to_le_bytes();
        [
            segment.arg,
            dir,
            p0,
            p1,
            l0,
            l1,
            l2,
            l3,
            a0,
            a1,
            a2,
            a3,
            a4,
            a5,
            a6,
            a7,
        ]
    }

    /// The bytes of data in the request.
    fn data_len(&self) -> usize {
        if self.dir.reads() {
            self.len as usize
        } else {
            0
        }
    }

    /// Whether this is the header of that segment.
    fn describes(&self, segment: &Segment) -> bool {
        self.arg == segment.arg
            && self.dir == segment.dir
            && self.part == segment.part
            && self.len == segment.len
            && self.addr == segment.addr
    }
}

/// Walks a request by its own bytes.
struct RequestReader<'a, F> {
    bytes: &'a [u8],
    /// How many headers there are.
    count: usize,
    /// How many were met.
    next: usize,
    /// Where the data of the next one starts.
    data: usize,
    visit: F,
}

impl<'a, F> RequestReader<'a, F> {
    fn new(bytes: &'a [u8], visit: F) -> Result<Self, BadRequest> {
        let count = usize::from(short_at(bytes, 0).ok_or(BadRequest::Length)?);
        if count > MAX_SEGMENTS {
            return Err(BadRequest::TooLarge);
        }
        Ok(Self {
            bytes,
            count,
            next: 0,
            data: COUNT_LEN + count * HEADER_LEN,
            visit,
        })
    }

    /// The header of the next segment.
    fn header(&self) -> Result<RequestHeader, BadRequest> {
        if self.next >= self.count {
            return Err(BadRequest::Segment);
        }
        RequestHeader::at(self.bytes, self.next).ok_or(BadRequest::Length)
    }

    /// Data of the request.
    fn data(&self, start: usize, len: usize) -> Result<&'a [u8], BadRequest> {
        let end = start.checked_add(len).ok_or(BadRequest::Length)?;
        self.bytes.get(start..end).ok_or(BadRequest::Length)
    }

    /// The data of the segment with this place in the call.
    fn find(&self, place: SegmentPlace) -> Result<&'a [u8], BadRequest> {
        let mut start = COUNT_LEN + self.count * HEADER_LEN;
        for i in 0..self.count {
            let header = RequestHeader::at(self.bytes, i).ok_or(BadRequest::Length)?;
            if header.arg == place.arg && header.part == place.part {
                return self.data(start, header.data_len());
            }
            start = start.saturating_add(header.data_len());
        }
        Err(BadRequest::Segment)
    }

    /// Whether the walk met all that there is.
    fn finish(&self) -> Result<(), BadRequest> {
        if self.next != self.count || self.data != self.bytes.len() {
            return Err(BadRequest::Length);
        }
        Ok(())
    }
}

impl<'a, F, E> Walker for RequestReader<'a, F>
where
    F: FnMut(&Segment, &'a [u8]) -> Result<(), E>,
    E: From<TooLarge> + From<BadRequest>,
{
    type Error = E;

    fn string(&mut self, _: SegmentPlace, max: u32) -> Result<u32, E> {
        let header = self.header()?;
        let text = self.data(self.data, header.data_len())?;
        let Some((last, rest)) = text.split_last() else {
            return Err(BadRequest::Segment.into());
        };
        let ends = *last == 0 || header.len == max;
        if header.len > max || !ends || rest.contains(&0) {
            return Err(BadRequest::Segment.into());
        }
        Ok(header.len)
    }

    fn field(&mut self, place: SegmentPlace, offset: u32, to: &mut [u8]) -> Result<(), E> {
        let start = offset as usize;
        let data = self.find(place)?;
        let field = data
            .get(start..start.saturating_add(to.len()))
            .ok_or(BadRequest::Segment)?;
        to.copy_from_slice(field);
        Ok(())
    }

    fn segment(&mut self, segment: &Segment) -> Result<(), E> {
        let header = self.header()?;
        if !header.describes(segment) {
            return Err(BadRequest::Segment.into());
        }
        let data = self.data(self.data, header.data_len())?;
        self.next += 1;
        self.data += data.len();
        (self.visit)(segment, data)
    }
}

/// The `u16` at an offset.
fn short_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes
        .get(at..)
        .and_then(<[u8]>::first_chunk)
        .map(|bytes| u16::from_le_bytes(*bytes))
}

/// The `u32` at an offset that lies inside the slice; zero elsewhere.
pub fn int_at(bytes: &[u8], at: usize) -> u32 {
    bytes
        .get(at..)
        .and_then(<[u8]>::first_chunk)
        .map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

/// The `u64` at an offset that lies inside the slice; zero elsewhere.
pub fn long_at(bytes: &[u8], at: usize) -> u64 {
    bytes
        .get(at..)
        .and_then(<[u8]>::first_chunk)
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
