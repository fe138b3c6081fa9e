// SPDX-License-Identifier: GPL-2.0-only

//! Instructions of a guest whose memory operand is on the home node.
//!
//! Nothing here emulates an instruction. Home performs only the memory access, on the real page, and
//! the guest's processor executes the instruction on a copy of the operand:
//!
//! ```text
//! load      home reads        ──▶  the stub runs on the bytes
//! store     the stub runs     ──▶  home writes the bytes that it has stored
//! modify    home reads        ──▶  the stub runs  ──▶  home writes
//! atomic    home updates      ──▶  the stub runs on the old value, for the flags and registers
//! string    home reads or writes up to a page, without a stub
//! ```
//!
//! See Documentation/openmosix/internals/memory.rst.

pub mod instruction;
pub mod plan;
pub mod rate;
pub mod stub;
pub mod update;

/// The size of the largest operand, which is also that of a cache line.
pub const MAX_OPERAND: usize = 64;

/// `ROBUST_LIST_LIMIT`: the kernel releases no more than this many mutexes of a thread.
pub const ROBUST_LIST_LEN: usize = 2048;

/// The user registers on which a memory access depends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserRegisters {
    /// RAX to R15, in the order of their encoding.
    pub general: [u64; 16],
    pub ip: u64,
    pub flags: u64,
}

/// Indices of [`UserRegisters::general`].
pub mod register {
    pub const AX: u8 = 0;
    pub const CX: u8 = 1;
    pub const DX: u8 = 2;
    pub const BX: u8 = 3;
    pub const SP: u8 = 4;
    pub const SI: u8 = 6;
    pub const DI: u8 = 7;
    pub const R11: u8 = 11;
}

impl UserRegisters {
    /// Returns a general register.
    pub fn get(&self, number: u8) -> u64 {
        self.general.get(usize::from(number)).map_or(0, |it| *it)
    }

    /// Sets a general register.
    pub fn set(&mut self, number: u8, value: u64) {
        if let Some(register) = self.general.get_mut(usize::from(number)) {
            *register = value;
        }
    }

    fn add(&mut self, number: u8, amount: u64) {
        self.set(number, self.get(number).wrapping_add(amount));
    }
}

/// A page fault of a program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserFault {
    /// The address of the instruction.
    pub ip: u64,
    /// The address that the processor has reported.
    pub addr: u64,
    pub is_write: bool,
}

/// Returns the size of the next single access to the `len` bytes at `addr`, at most 16.
///
/// A value that x86 reads or writes atomically is never split, and no access crosses a cache line.
pub fn piece_len(addr: u64, len: usize) -> usize {
    if addr % 16 == 0 && len >= 16 {
        return 16;
    }
    let in_line = MAX_OPERAND - addr as usize % MAX_OPERAND;
    len.min(in_line)
        .min(8)
        .checked_ilog2()
        .map_or(0, |it| 1 << it)
}
