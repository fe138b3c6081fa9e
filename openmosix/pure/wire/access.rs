// SPDX-License-Identifier: GPL-2.0-only

//! The messages by which a guest uses shared memory that stays on its home node.

use super::{
    Flags,
    Wire,
    PAGE, //
};

/// Asks home to perform the memory access of one instruction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x5a, sender = guest, max = PAGE + 128, reply = Accessed<'_>)]
pub struct Access<'a> {
    /// User address of the first byte.
    pub addr: u64,
    /// The futex of the robust mutex that the thread is locking or unlocking, or 0.
    pub robust_futex: u64,
    /// The number of bytes to read, at most a page, or to update; 0 for a write.
    pub len: u16,
    /// Present if the bytes are to be updated atomically.
    pub update: Option<Update>,
    /// The bytes to write, at most a page.
    pub data: &'a [u8],
}

/// An atomic update of 1, 2, 4, 8 or 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct Update {
    /// The operation.
    pub op: UpdateOp,
    /// Its operand, the low half first.
    pub operand: [u64; 2],
    /// The value that [`UpdateOp::CompareSwap`] replaces.
    pub expected: [u64; 2],
}

/// The operation of an [`Update`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum UpdateOp {
    /// Adds the operand.
    Add = 1,
    /// Keeps the bits of the operand.
    And = 2,
    /// Sets the bits of the operand.
    Or = 3,
    /// Inverts the bits of the operand.
    Xor = 4,
    /// Negates the value.
    Negate = 5,
    /// Stores the operand.
    Swap = 6,
    /// Stores the operand if the value is the expected one.
    CompareSwap = 7,
}

/// The reply to an [`Access`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x5b, sender = home, max = PAGE + 128)]
pub struct Accessed<'a> {
    /// The outcome.
    pub flags: Flags<AccessFlag>,
    /// The offset of the first byte that has failed, if the access has.
    pub failed_at: u16,
    /// The bytes that were read, or those before an update. A read that fails in its second page
    /// returns the part in the first.
    pub data: &'a [u8],
}

/// The outcome of an [`Access`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u16)]
pub enum AccessFlag {
    /// The process is to return home, and to repeat the instruction there.
    NeedsHome = 1,
    /// The page is beyond the end of its file, or the file system has no space for it.
    BusError = 2,
    /// The thread must pause before its next instruction, for a signal or a changed file.
    Pause = 4,
}
