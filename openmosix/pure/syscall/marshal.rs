// SPDX-License-Identifier: GPL-2.0-only

//! The guest's half: from user memory to a request.
//!
//! Two steps, so that the caller can allocate exactly what is needed: [`Plan::new`] measures, [`Plan::encode`] copies.
//! A change in between, by another thread, is noticed, and the call goes home undescribed. Afterwards
//! [`Request::finish`] writes the reply back.

use super::{
    buffers,
    describe,
    memory::{
        BadAddress,
        UserMemory, //
    },
    param::Param,
    request::{
        BadRequest,
        Request,
        RequestHeader,
        COUNT_LEN,
        HEADER_LEN, //
    },
    segments::{
        walk,
        Segment,
        SegmentPlace,
        TooLarge,
        Walker, //
    },
    Args, //
};

/// Why a call goes home without its arguments. There home fetches the pages it touches, so that the
/// call means exactly what it would have meant there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// There is no description.
    Undescribed,
    /// Some of the memory cannot be read or written; what comes of it is for the call to say.
    Fault,
    /// There is more data than one request takes.
    TooLarge,
    /// The arguments changed while they were copied.
    Changed,
}

impl From<BadAddress> for Fallback {
    fn from(_: BadAddress) -> Self {
        Self::Fault
    }
}

impl From<TooLarge> for Fallback {
    fn from(_: TooLarge) -> Self {
        Self::TooLarge
    }
}

impl From<BadRequest> for Fallback {
    fn from(_: BadRequest) -> Self {
        Self::Changed
    }
}

/// A call whose arguments fit its description, measured and not yet copied.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    nr: u64,
    args: Args,
    params: &'static [Param],
    segments: u16,
    /// The bytes that travel in.
    data: usize,
}

impl Plan {
    /// Measures the arguments of a call.
    pub fn new<M: UserMemory>(nr: u64, args: &Args, mem: &M) -> Result<Self, Fallback> {
        let params = describe(nr, args).ok_or(Fallback::Undescribed)?;
        let mut measure = Measure {
            mem,
            segments: 0,
            data: 0,
        };
        walk(params, args, &mut measure)?;
        Ok(Self {
            nr,
            args: *args,
            params,
            segments: measure.segments,
            data: measure.data,
        })
    }

    /// Do the arguments point at nothing?
    pub fn is_empty(&self) -> bool {
        self.segments == 0
    }

    /// The exact size of the request.
    pub fn request_len(&self) -> usize {
        self.data_start() + self.data
    }

    /// Copies the arguments into `out`, which is [`Self::request_len`] bytes long.
    pub fn encode<'a, M: UserMemory>(
        &self,
        mem: &M,
        out: &'a mut [u8],
    ) -> Result<Request<'a>, Fallback> {
        let count = out.first_chunk_mut().ok_or(Fallback::Changed)?;
        *count = self.segments.to_le_bytes();
        let mut copier = Copier {
            mem,
            out: &mut *out,
            header: COUNT_LEN,
            data: self.data_start(),
        };
        walk(self.params, &self.args, &mut copier)?;
        // The checks of home are made here, too, so that home never has to blame a race on this node.
        Ok(Request::parse(self.nr, &self.args, out)?)
    }

    /// Where the data starts.
    fn data_start(&self) -> usize {
        COUNT_LEN + usize::from(self.segments) * HEADER_LEN
    }
}

/// Calls `visit` with the address and the length of each range that a call of any size may access.
/// A range is visited before it is read from `mem`.
pub fn each_range<M: UserMemory>(
    nr: u64,
    args: &Args,
    mem: &M,
    visit: impl FnMut(u64, u64) -> Result<(), Fallback>,
) -> Result<(), Fallback> {
    let params = buffers(nr, args).ok_or(Fallback::Undescribed)?;
    walk(params, args, &mut RangeWalk { mem, visit })
}

/// The walk of [`each_range`].
struct RangeWalk<'m, M, F> {
    mem: &'m M,
    visit: F,
}

impl<M: UserMemory, F: FnMut(u64, u64) -> Result<(), Fallback>> Walker for RangeWalk<'_, M, F> {
    type Error = Fallback;
    const MAX_BYTES: u64 = u64::MAX;

    fn string(&mut self, place: SegmentPlace, max: u32) -> Result<u32, Fallback> {
        (self.visit)(place.addr, 1)?;
        string(self.mem, place.addr, max)
    }

    fn field(&mut self, place: SegmentPlace, offset: u32, to: &mut [u8]) -> Result<(), Fallback> {
        (self.visit)(place.addr.wrapping_add(offset.into()), to.len() as u64)?;
        field(self.mem, place, offset, to)
    }

    fn segment(&mut self, segment: &Segment) -> Result<(), Fallback> {
        (self.visit)(segment.addr, segment.len.into())
    }
}

/// The bytes that a string takes in a request.
fn string<M: UserMemory>(mem: &M, addr: u64, max: u32) -> Result<u32, Fallback> {
    let len = u32::try_from(mem.string_len(addr, max as usize)?).map_err(|_| TooLarge)?;
    Ok(len.saturating_add(1).min(max))
}

/// Reads part of a structure.
fn field<M: UserMemory>(
    mem: &M,
    place: SegmentPlace,
    offset: u32,
    to: &mut [u8],
) -> Result<(), Fallback> {
    let addr = place
        .addr
        .checked_add(u64::from(offset))
        .ok_or(BadAddress)?;
    Ok(mem.read(addr, to)?)
}

/// The walk that measures.
struct Measure<'m, M> {
    mem: &'m M,
    segments: u16,
    data: usize,
}

impl<M: UserMemory> Walker for Measure<'_, M> {
    type Error = Fallback;

    fn string(&mut self, place: SegmentPlace, max: u32) -> Result<u32, Fallback> {
        string(self.mem, place.addr, max)
    }

    fn field(&mut self, place: SegmentPlace, offset: u32, to: &mut [u8]) -> Result<(), Fallback> {
        field(self.mem, place, offset, to)
    }

    fn segment(&mut self, segment: &Segment) -> Result<(), Fallback> {
        let len = segment.len as usize;
        self.segments = self.segments.checked_add(1).ok_or(TooLarge)?;
        if segment.dir.reads() {
            self.data = self.data.saturating_add(len);
        }
        // Home's window is always writable: were the program's memory not, the call would succeed where
        // it has to fail.
        if segment.dir.writes() && !self.mem.writable(segment.addr, len) {
            return Err(Fallback::Fault);
        }
        Ok(())
    }
}

/// The walk that copies.
struct Copier<'m, 'o, M> {
    mem: &'m M,
    out: &'o mut [u8],
    /// Where the next header goes.
    header: usize,
    /// Where the next data goes.
    data: usize,
}

impl<M: UserMemory> Walker for Copier<'_, '_, M> {
    type Error = Fallback;

    fn string(&mut self, place: SegmentPlace, max: u32) -> Result<u32, Fallback> {
        string(self.mem, place.addr, max)
    }

    fn field(&mut self, place: SegmentPlace, offset: u32, to: &mut [u8]) -> Result<(), Fallback> {
        field(self.mem, place, offset, to)
    }

    fn segment(&mut self, segment: &Segment) -> Result<(), Fallback> {
        let end = self.header + HEADER_LEN;
        let header = self
            .out
            .get_mut(self.header..end)
            .ok_or(Fallback::Changed)?;
        header.copy_from_slice(&RequestHeader::encode(segment));
        self.header = end;
        if segment.dir.reads() {
            let end = self.data.saturating_add(segment.len as usize);
            let data = self.out.get_mut(self.data..end).ok_or(Fallback::Changed)?;
            self.mem.read(segment.addr, data)?;
            self.data = end;
        }
        Ok(())
    }
}
