// SPDX-License-Identifier: GPL-2.0-only

//! The code that executes one instruction out of line, on a copy of its memory operand.
//!
//! A stub occupies three pages: the code, the data, and a guard. The copy keeps the operand's
//! alignment. If fewer than [`MAX_OPERAND`] bytes were readable, the guard follows them.
//!
//! ```text
//! the instruction, with its operand in the data page
//! the same with a second copy, if it is a store
//! mov  %rcx, data
//! mov  %r11, data + 8
//! syscall
//! ```
//!
//! A store runs on one copy of zeros and on one of ones. It has written the bytes in which the two
//! agree afterwards, whatever its size and its mask.

use super::{
    instruction::{
        Instruction,
        Part,
        MAX_LEN, //
    },
    plan::{
        Operand,
        OperandUse, //
    },
    MAX_OPERAND, //
};
use crate::wire::PAGE;
use core::ops::Range;

/// The offset of the saved RCX and R11 from the start of the stub.
pub const SAVED_AT: usize = PAGE;

/// The offsets of the two copies, before their alignment is applied.
const COPIES_AT: [usize; 2] = [PAGE + 1024, PAGE + 2048];

/// The length of two instructions and the end of a stub.
const MAX_CODE: usize = 2 * MAX_LEN + 16;

/// The ModRM bits of an address relative to the next instruction.
const RELATIVE: u8 = 0x05;

/// The content of a stub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stub {
    code: [u8; MAX_CODE],
    len: usize,
    /// The offsets of the operand's copies from the start of the stub.
    pub copies: [usize; 2],
}

impl Stub {
    /// Creates the stub for an operand of which `readable` bytes exist. Returns `None` if the
    /// instruction cannot be encoded with the new address.
    pub fn new(instruction: &Instruction, operand: &Operand, readable: usize) -> Option<Self> {
        let mut copies = COPIES_AT.map(|at| at + operand.addr as usize % MAX_OPERAND);
        if operand.usage == OperandUse::Load && readable < MAX_OPERAND {
            copies[0] = 2 * PAGE - readable;
        }
        let mut stub = Self {
            code: [0; MAX_CODE],
            len: 0,
            copies,
        };
        let head = instruction.parts(Part::Prefixes, Part::Opcode);
        let immediate = instruction.part(Part::Immediate);
        let count = 1 + usize::from(operand.usage == OperandUse::Store);
        for copy in copies.into_iter().take(count) {
            let target = (copy as i64).checked_sub(operand.skipped)?;
            stub.encode(head, instruction.extension(), target, immediate)?;
        }
        stub.encode(&[0x48, 0x89], 1, SAVED_AT as i64, &[])?;
        stub.encode(&[0x4c, 0x89], 3, SAVED_AT as i64 + 8, &[])?;
        stub.append(&[0x0f, 0x05])?;
        Some(stub)
    }

    /// Returns the machine code.
    pub fn code(&self) -> &[u8] {
        self.code.get(..self.len).unwrap_or_default()
    }

    /// Appends an instruction whose memory operand is at the offset `target`.
    fn encode(&mut self, head: &[u8], register: u8, target: i64, immediate: &[u8]) -> Option<()> {
        let len = head.len() + 5 + immediate.len();
        let distance = target.checked_sub((self.len + len) as i64)?;
        let distance = i32::try_from(distance).ok().filter(|_| len <= MAX_LEN)?;
        self.append(head)?;
        self.append(&[register << 3 | RELATIVE])?;
        self.append(&distance.to_le_bytes())?;
        self.append(immediate)
    }

    fn append(&mut self, bytes: &[u8]) -> Option<()> {
        let end = self.len + bytes.len();
        self.code.get_mut(self.len..end)?.copy_from_slice(bytes);
        self.len = end;
        Some(())
    }
}

/// Returns the runs of bytes that a store has written to the copies of `zeros` and of `ones`.
pub fn stored_runs<'a>(
    zeros: &'a [u8; MAX_OPERAND],
    ones: &'a [u8; MAX_OPERAND],
) -> impl Iterator<Item = Range<usize>> + 'a {
    let is_stored = |at: &usize| zeros.get(*at) == ones.get(*at);
    let mut end = 0;
    core::iter::from_fn(move || {
        let start = (end..MAX_OPERAND).find(is_stored)?;
        end = (start..MAX_OPERAND)
            .find(|at| !is_stored(at))
            .unwrap_or(MAX_OPERAND);
        Some(start..end)
    })
}
