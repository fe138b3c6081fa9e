// SPDX-License-Identifier: GPL-2.0-only

//! Determines what an instruction does to memory.
//!
//! The instructions that both read and write their operand are few, and are listed here. Any other
//! one is a load or a store, as its page fault reports.

use super::{
    instruction::Instruction,
    register::*,
    update,
    UserFault,
    UserRegisters,
    MAX_OPERAND, //
};
use crate::wire::{
    access::{
        Update,
        UpdateOp, //
    },
    PAGE, //
};

/// The prefixes `LOCK` and `REP`.
const LOCK: u8 = 0xf0;
const REP: [u8; 2] = [0xf3, 0xf2];

/// The carry, trap and direction flags.
const CARRY: u64 = 1;
const TRAP: u64 = 1 << 8;
const DOWNWARDS: u64 = 1 << 10;

/// The way in which a guest completes an instruction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessPlan {
    /// The instruction runs in a [stub](super::stub).
    Run(Operand),
    /// The kernel moves the bytes, and then installs the registers.
    Move(StringStep),
}

/// The memory operand of an instruction that runs in a stub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operand {
    /// The first byte that the instruction accesses.
    pub addr: u64,
    /// The distance of `addr` from the encoded address, which a bit offset causes.
    pub skipped: i64,
    pub usage: OperandUse,
}

/// The effect of an instruction on its operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperandUse {
    /// It reads at most [`MAX_OPERAND`] bytes.
    Load,
    /// It writes at most [`MAX_OPERAND`] bytes, and changes no register.
    Store,
    /// It reads and writes so many bytes, and changes only general registers and flags.
    Modify(usize),
    /// It does so atomically.
    Atomic(usize, Update),
}

/// One step of `MOVS` or `STOS`, or a `PUSH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringStep {
    pub source: Source,
    pub to: u64,
    /// The number of bytes, at most [`PAGE`].
    pub len: usize,
    /// The registers after the step.
    pub after: UserRegisters,
}

/// The origin of the bytes of a [`StringStep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Memory(u64),
    /// The low bytes of a value, repeated.
    Pattern {
        value: u64,
        len: usize,
    },
}

/// Returns the plan for an instruction that has caused `fault`, or `None` if the instruction works
/// only at home. See [`Instruction::address`] for `is_first`.
pub fn plan(
    instruction: &Instruction,
    regs: &UserRegisters,
    fault: &UserFault,
    is_first: bool,
) -> Option<AccessPlan> {
    if regs.flags & TRAP != 0 {
        return None;
    }
    let (map, opcode) = instruction.opcode()?;
    if let (0, 0xa4 | 0xa5 | 0xaa | 0xab) = (map, opcode) {
        return Some(AccessPlan::Move(string_step(instruction, opcode, regs)));
    }
    let encoded = instruction.address(regs, fault, is_first)?;
    let skipped = bit_word_offset(instruction, (map, opcode), regs);
    let addr = encoded.wrapping_add_signed(skipped);
    // Otherwise the fault was on the stack.
    let is_on_operand = fault.addr.wrapping_sub(addr) < MAX_OPERAND as u64;
    if !is_on_operand || is_unsupported(instruction, (map, opcode), fault) {
        return None;
    }
    if (map, opcode, instruction.extension()) == (0, 0xff, 6) {
        return Some(AccessPlan::Move(push(instruction, addr, regs)));
    }
    let is_locked = instruction.has_prefix(LOCK) || matches!((map, opcode), (0, 0x86 | 0x87));
    let usage = match modification(instruction, (map, opcode), regs) {
        Some((len, _)) if !is_locked => OperandUse::Modify(len),
        Some((len, Some(it))) if update::is_atomic(addr, len) => OperandUse::Atomic(len, it),
        _ if is_locked => return None,
        _ if fault.is_write => OperandUse::Store,
        _ => OperandUse::Load,
    };
    Some(AccessPlan::Run(Operand {
        addr,
        skipped,
        usage,
    }))
}

/// Returns whether an instruction branches, has several operands in memory or a large one, changes
/// other registers when it stores, or is an atomic update of a recent extension.
fn is_unsupported(instruction: &Instruction, opcode: (u8, u8), fault: &UserFault) -> bool {
    let extension = instruction.extension();
    match opcode {
        // CALL and JMP; POP.
        (0, 0xff) => matches!(extension, 2..=5),
        (0, 0x8f) => true,
        // The stores of x87, and FRSTOR.
        (0, opcode @ 0xd8..=0xdf) => fault.is_write || (opcode, extension) == (0xdd, 4),
        // The descriptor tables; FXSAVE, XSAVE and their relatives.
        (1, 0x00 | 0x01) => true,
        (1, 0xae) => !matches!(extension, 2 | 3 | 7),
        (1, 0xc7) => extension != 1,
        // Tiles, compression, gathers and scatters; CMPccXADD, MOVDIR64B and AADD.
        (2, 0x49..=0x4b | 0x62 | 0x63 | 0x88..=0x8b | 0x90..=0x93 | 0xa0..=0xa3 | 0xc6 | 0xc7) => {
            true
        }
        (2, 0xe0..=0xef | 0xf8 | 0xfc) => true,
        _ => false,
    }
}

/// Returns the offset of the word that `BT`, `BTS`, `BTR` or `BTC` selects by a register.
fn bit_word_offset(instruction: &Instruction, opcode: (u8, u8), regs: &UserRegisters) -> i64 {
    if instruction.has_vex() || !matches!(opcode, (1, 0xa3 | 0xab | 0xb3 | 0xbb)) {
        return 0;
    }
    let len = instruction.word_len();
    let unused = 64 - 8 * len;
    let bit = (instruction.register_operand(regs, len) << unused) as i64 >> unused;
    bit >> 3 & -(len as i64)
}

/// Returns the size of an operand that the instruction reads and writes, and the update if the
/// instruction can be locked.
fn modification(
    instruction: &Instruction,
    (map, opcode): (u8, u8),
    regs: &UserRegisters,
) -> Option<(usize, Option<Update>)> {
    if instruction.has_vex() {
        return None;
    }
    let (word, extension) = (instruction.word_len(), instruction.extension());
    let len = if opcode & 1 == 0 { 1 } else { word };
    let register = |len| instruction.register_operand(regs, len);
    let new = |op, operand: u64| Some(Update::new(op, operand.into()));
    let arithmetic = |which, operand: u64| match which {
        0 => new(UpdateOp::Add, operand),
        1 => new(UpdateOp::Or, operand),
        2 => new(UpdateOp::Add, operand.wrapping_add(regs.flags & CARRY)),
        3 => new(UpdateOp::Add, (!operand).wrapping_add(!regs.flags & CARRY)),
        4 => new(UpdateOp::And, operand),
        5 => new(UpdateOp::Add, operand.wrapping_neg()),
        _ => new(UpdateOp::Xor, operand),
    };
    let change_bit = |which, bit: u64| {
        let mask = 1 << (bit & (8 * word as u64 - 1));
        match which {
            5 => new(UpdateOp::Or, mask),
            6 => new(UpdateOp::And, !mask),
            _ => new(UpdateOp::Xor, mask),
        }
    };
    Some(match (map, opcode, extension) {
        (0, ..0x38, _) if opcode & 6 == 0 => (len, arithmetic(opcode >> 3, register(len))),
        (0, 0x80 | 0x81 | 0x83, ..7) => (len, arithmetic(extension, instruction.immediate())),
        (0, 0x86 | 0x87, _) => (len, new(UpdateOp::Swap, register(len))),
        (0, 0xf6 | 0xf7, 2) => (len, new(UpdateOp::Xor, u64::MAX)),
        (0, 0xf6 | 0xf7, 3) => (len, new(UpdateOp::Negate, 0)),
        (0, 0xfe | 0xff, 0) => (len, new(UpdateOp::Add, 1)),
        (0, 0xfe | 0xff, 1) => (len, new(UpdateOp::Add, u64::MAX)),
        // Shifts and rotations.
        (0, 0xc0 | 0xc1 | 0xd0..=0xd3, _) => (len, None),
        (1, 0xa4 | 0xa5 | 0xac | 0xad, _) => (word, None),
        (1, 0xab | 0xb3 | 0xbb, _) => (word, change_bit(opcode >> 3 & 7, register(word))),
        (1, 0xba, 5..) => (word, change_bit(extension, instruction.immediate())),
        (1, 0xc0 | 0xc1, _) => (len, new(UpdateOp::Add, register(len))),
        (1, 0xb0 | 0xb1, _) => {
            let (expected, new) = (regs.get(AX).into(), register(len).into());
            (len, Some(Update::compare_swap(expected, new)))
        }
        (1, 0xc7, 1) => {
            let bits = 8 * word.max(4);
            let half = |number| u128::from(regs.get(number) & u64::MAX >> (64 - bits));
            let (expected, new) = (half(DX) << bits | half(AX), half(CX) << bits | half(BX));
            (bits / 4, Some(Update::compare_swap(expected, new)))
        }
        _ => return None,
    })
}

fn push(instruction: &Instruction, from: u64, regs: &UserRegisters) -> StringStep {
    let len = if instruction.word_len() == 2 { 2 } else { 8 };
    let mut after = *regs;
    after.add(SP, (len as u64).wrapping_neg());
    after.ip = regs.ip.wrapping_add(instruction.bytes().len() as u64);
    StringStep {
        source: Source::Memory(from),
        to: after.get(SP),
        len,
        after,
    }
}

/// Returns the next step of `MOVS` or `STOS`, which stays within one page of each operand unless it
/// moves a single element.
fn string_step(instruction: &Instruction, opcode: u8, regs: &UserRegisters) -> StringStep {
    let size = match opcode & 1 {
        0 => 1,
        _ => instruction.word_len(),
    };
    let (from, to, copies) = (regs.get(SI), regs.get(DI), opcode < 0xaa);
    let repeats = REP.iter().any(|prefix| instruction.has_prefix(*prefix));
    let left = if repeats { regs.get(CX) } else { 1 };
    let in_page = |addr: u64| PAGE as u64 - addr % PAGE as u64;
    let room = match (regs.flags & DOWNWARDS != 0, copies) {
        (true, _) => 0,
        // An overlapping copy reads what it has written.
        (false, true) => in_page(to).min(in_page(from)).min(to.wrapping_sub(from)),
        (false, false) => in_page(to),
    };
    let count = (room / size as u64).max(1).min(left);
    let len = count * size as u64;
    let advance = match regs.flags & DOWNWARDS {
        0 => len,
        _ => len.wrapping_neg(),
    };
    let mut after = *regs;
    after.add(DI, advance);
    after.add(SI, if copies { advance } else { 0 });
    after.add(CX, if repeats { count.wrapping_neg() } else { 0 });
    if count == left {
        after.ip = regs.ip.wrapping_add(instruction.bytes().len() as u64);
    }
    let (value, len) = (regs.get(AX), len as usize);
    StringStep {
        source: match copies {
            true => Source::Memory(from),
            false => Source::Pattern { value, len: size },
        },
        to,
        len,
        after,
    }
}
