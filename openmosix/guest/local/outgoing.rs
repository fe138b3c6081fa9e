// SPDX-License-Identifier: GPL-2.0-only

//! A call on its way home: its arguments, its buffers, and the use of its reply.

use super::{
    cached::CacheMiss,
    direct::DirectOffer,
    names::PendingLookup, //
};
use crate::{
    guest::dispatch::FAULT,
    sys::uaccess::User,
    syscall::{
        request::Broken,
        Args,
        BadAddress,
        Memory,
        Plan,
        Request,
        UserMemory, //
    },
    wire::call::{
        Reply,
        ReplyFlag, //
    }, //
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// The memory of a call whose output is taken from the reply.
struct NoMemory;

impl Memory for NoMemory {
    fn read(&self, _: u64, _: &mut [u8]) -> Result<(), BadAddress> {
        Err(BadAddress)
    }

    fn write(&mut self, _: u64, _: &[u8]) -> Result<(), BadAddress> {
        Ok(())
    }
}

impl UserMemory for NoMemory {
    fn writable(&self, _: u64, _: usize) -> bool {
        true
    }

    fn string_len(&self, _: u64, _: usize) -> Result<usize, BadAddress> {
        Err(BadAddress)
    }
}

/// Writes the output of a call to the program's memory, and returns the result of the call.
pub(super) fn copy_out(
    memory: &mut impl Memory,
    request: &Request<'_>,
    result: i64,
    data: &[u8],
) -> Result<i64> {
    match request.finish(result, data, memory) {
        Ok(()) => Ok(result),
        // The buffer was writable earlier, but its file may have been truncated.
        Err(Broken::Fault) => Ok(FAULT),
        Err(Broken::Malformed(_)) => Err(EPROTO),
    }
}

/// Copies the argument buffers of a call into `bytes`, if it has any and their layout is known.
fn encode<'a>(
    memory: &impl UserMemory,
    nr: u32,
    args: &Args,
    bytes: &'a mut KVVec<u8>,
) -> Option<Request<'a>> {
    // Without a request, home fetches the pages on demand.
    let plan = Plan::new(u64::from(nr), args, memory).ok()?;
    if plan.is_empty() {
        return None;
    }
    bytes.resize(plan.request_len(), 0, GFP_KERNEL).ok()?;
    plan.encode(memory, bytes).ok()
}

/// The use that the guest makes of the reply, besides returning its result.
pub(super) enum CallPurpose<'a> {
    Plain,
    /// Home may have the guest transfer the data.
    Offer(DirectOffer),
    /// The name cache may store the answer.
    Lookup(PendingLookup<'a>),
    /// The reply serves a call on a cached descriptor.
    Miss(CacheMiss),
    /// The call reads or writes a pipe that home has offered, and may begin the loan.
    Pipe {
        is_ready: bool,
    },
    /// The call brings home up to date, and the program's call is repeated.
    Settle,
}

/// A call that the guest forwards.
pub(in crate::guest) struct OutgoingCall<'a> {
    pub(in crate::guest) nr: u32,
    pub(in crate::guest) args: Args,
    /// The argument buffers, if their layout is known.
    pub(super) request: Option<Request<'a>>,
    /// The arguments point to the program's memory.
    is_in_program: bool,
    pub(super) purpose: CallPurpose<'a>,
    /// This node has no memory for the output.
    pub(in crate::guest) is_starved: bool,
    /// The bytes that have gone to a local pipe.
    pub(in crate::guest) done: u32,
}

impl<'a> OutgoingCall<'a> {
    /// Describes a call of the program, and copies its argument buffers into `buffer`.
    pub(in crate::guest) fn new(nr: u32, args: &Args, buffer: &'a mut KVVec<u8>) -> Self {
        Self::with_request(nr, args, encode(&User, nr, args, buffer))
    }

    fn with_request(nr: u32, args: &Args, request: Option<Request<'a>>) -> Self {
        Self {
            nr,
            args: *args,
            request,
            is_in_program: true,
            purpose: CallPurpose::Plain,
            is_starved: false,
            done: 0,
        }
    }

    /// Describes a call whose output is taken from the reply, and not copied to its buffer.
    pub(super) fn without_memory(nr: u32, args: &Args, buffer: &'a mut KVVec<u8>) -> Self {
        Self {
            is_in_program: false,
            ..Self::with_request(nr, args, encode(&NoMemory, nr, args, buffer))
        }
    }

    /// Describes a call with an offer. An offered write is sent without its data.
    pub(super) fn offering(
        nr: u32,
        args: &Args,
        offer: DirectOffer,
        buffer: &'a mut KVVec<u8>,
    ) -> Self {
        let request = match offer.call.is_write {
            true => None,
            false => encode(&User, nr, args, buffer),
        };
        Self::with_request(nr, args, request).for_purpose(CallPurpose::Offer(offer))
    }

    pub(super) fn for_purpose(self, purpose: CallPurpose<'a>) -> Self {
        Self { purpose, ..self }
    }

    pub(super) fn lookup(&self) -> Option<&PendingLookup<'a>> {
        match &self.purpose {
            CallPurpose::Lookup(lookup) => Some(lookup),
            _ => None,
        }
    }

    /// Returns whether the call may begin the loan of its pipe.
    pub(in crate::guest) fn is_pipe_ready(&self) -> bool {
        matches!(self.purpose, CallPurpose::Pipe { is_ready: true })
    }

    /// Returns the encoded argument buffers, if the call carries them.
    pub(in crate::guest) fn data(&self) -> Option<&[u8]> {
        self.request.as_ref().map(Request::bytes)
    }

    /// Returns the number of bytes that the guest offers to transfer.
    pub(in crate::guest) fn direct_len(&self) -> u64 {
        match &self.purpose {
            CallPurpose::Offer(offer) => offer.len,
            _ => 0,
        }
    }

    /// Writes the output in `reply` to the call's buffers, and returns the result of the call.
    pub(in crate::guest) fn copy_out(&self, reply: &Reply<'_>) -> Result<i64> {
        let is_answered = reply.flags.contains(ReplyFlag::Answered);
        match self.request.as_ref().filter(|_| is_answered) {
            Some(it) if self.is_in_program => copy_out(&mut User, it, reply.result, reply.data),
            Some(it) => copy_out(&mut NoMemory, it, reply.result, reply.data),
            None => Ok(reply.result),
        }
    }
}
