// SPDX-License-Identifier: GPL-2.0-only

//! The calls that allocate memory by filling a range, without a page fault in user mode.

use super::{
    operation,
    special,
    Args,
    CallOp,
    SocketData,
    Special, //
};

// The constants of the x86-64 ABI.
const PROT_WRITE: u64 = 0x2;
const MAP_SHARED: u64 = 0x1;
const MAP_ANONYMOUS: u64 = 0x20;
const MAP_POPULATE: u64 = 0x8000;
const MSG_WAITALL: u64 = 0x100;
const MADV_POPULATE_WRITE: u32 = 23;

/// The range that a call may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fill {
    /// The start, unless the range is new or has several parts.
    pub start: Option<u64>,
    /// The length in bytes, or 0 if the arguments do not show it.
    pub len: u64,
}

/// Returns the range that a call may fill, if there is one.
pub fn filled(nr: u32, args: &Args) -> Option<Fill> {
    let [first, second, third, flags, ..] = *args;
    let (start, len) = match (special(nr), operation(nr)) {
        (_, CallOp::Map) if flags & MAP_POPULATE != 0 => {
            // Otherwise the call maps the zero page, or pages of a file that can be reclaimed.
            let allocates = match flags & MAP_SHARED {
                0 => third & PROT_WRITE != 0,
                _ => flags & MAP_ANONYMOUS != 0,
            };
            allocates.then_some((None, second))?
        }
        (Some(Special::Madvise), _) if third as u32 == MADV_POPULATE_WRITE => (Some(first), second),
        (_, CallOp::Random) => (Some(first), second),
        (_, CallOp::Transfer(it)) if it.is_write => return None,
        (_, CallOp::Transfer(it)) if !it.is_vector => (Some(second), third),
        // Otherwise the call returns no more than the socket holds, however large the buffer is.
        (_, CallOp::Receive(SocketData::Buffer)) if flags & MSG_WAITALL != 0 => {
            (Some(second), third)
        }
        (_, CallOp::Transfer(_) | CallOp::Receive(_)) => (None, 0),
        _ => return None,
    };
    Some(Fill { start, len })
}
