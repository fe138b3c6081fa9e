// SPDX-License-Identifier: GPL-2.0-only

//! [Local pipes](crate::local::pipes): their loan to the node of both ends, and their return.

use super::{
    Flags,
    Wire, //
};

/// The most local pipes of a process.
pub const MAX_PIPES: usize = 4;

/// The capacity of the largest local pipe in bytes.
pub const MAX_PIPE_LEN: usize = 256 << 10;

/// An end of a pipe whose other end is on the same node. A guest returns each pipe that a reply does
/// not list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct PipeEnd {
    /// Identifies the loan, which is not repeated after its return.
    pub loan: u64,
    pub fd: u32,
    /// The properties of the end.
    pub flags: Flags<PipeFlag>,
    /// The capacity of the pipe in bytes.
    pub capacity: u32,
}

/// The properties of a [`PipeEnd`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum PipeFlag {
    /// The end is open for writing instead of reading.
    Writes = 1,
    /// The loan has begun, with the content that the reply carries. The other end may have received
    /// the same earlier.
    Lent = 2,
}

/// Ends a loan. Both ends send the same content, and home takes the first. There is no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x5c, sender = guest, max = 16 + MAX_PIPE_LEN)]
pub struct PipeReturn<'a> {
    pub loan: u64,
    /// 0 if the node has not received the content, which is then unchanged.
    pub has_content: u64,
    pub content: &'a [u8],
}
