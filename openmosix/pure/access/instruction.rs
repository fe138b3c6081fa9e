// SPDX-License-Identifier: GPL-2.0-only

//! The fields of an x86-64 instruction, which the kernel's decoder has delimited.

use super::{
    UserFault,
    UserRegisters, //
};

/// The maximum length of an instruction.
pub const MAX_LEN: usize = 15;

/// The parts of an instruction, in their order.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Prefixes,
    Rex,
    Vex,
    Opcode,
    ModRm,
    Sib,
    Displacement,
    Immediate,
}

const VEX2: u8 = 0xc5;
const VEX3: u8 = 0xc4;
const EVEX: u8 = 0x62;

/// The bits of a REX prefix.
const REX_B: u8 = 1;
const REX_X: u8 = 2;
const REX_R: u8 = 4;
const REX_W: u8 = 8;

/// An instruction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Instruction {
    pub code: [u8; MAX_LEN],
    /// The offset at which each part ends: the legacy prefixes, REX, VEX or EVEX, the opcode, ModRM,
    /// SIB, the displacement and the immediate.
    pub ends: [u8; 8],
}

/// Returns the value of up to eight bytes in two's complement.
fn signed(bytes: &[u8]) -> u64 {
    let sign = bytes.last().map_or(0, |last| (*last as i8 >> 7) as u64);
    bytes
        .iter()
        .rfold(sign, |sum, it| sum << 8 | u64::from(*it))
}

impl Instruction {
    /// Returns the bytes from the start of `first` to the end of `last`.
    pub(super) fn parts(&self, first: Part, last: Part) -> &[u8] {
        let end_of = |index: usize| self.ends.get(index).map_or(0, |end| usize::from(*end));
        let start = (first as usize).checked_sub(1).map_or(0, end_of);
        let range = start..end_of(last as usize);
        self.code.get(range).unwrap_or_default()
    }

    pub(super) fn part(&self, part: Part) -> &[u8] {
        self.parts(part, part)
    }

    /// Returns all bytes.
    pub fn bytes(&self) -> &[u8] {
        self.parts(Part::Prefixes, Part::Immediate)
    }

    pub(super) fn has_prefix(&self, prefix: u8) -> bool {
        self.part(Part::Prefixes).contains(&prefix)
    }

    pub(super) fn has_vex(&self) -> bool {
        !self.part(Part::Vex).is_empty()
    }

    /// Returns the opcode map (0 for one byte, 1 for `0F`, 2 for `0F 38`, 3 for `0F 3A`, or 5 or 6)
    /// and the opcode. Returns `None` for FS, GS, 32-bit addresses, XOP and APX.
    pub(super) fn opcode(&self) -> Option<(u8, u8)> {
        let has_other_address = [0x64, 0x65, 0x67].iter().any(|it| self.has_prefix(*it));
        if has_other_address || self.part(Part::Rex).len() > 1 {
            return None;
        }
        match (self.part(Part::Vex), self.part(Part::Opcode)) {
            ([], [opcode]) => Some((0, *opcode)),
            ([], [0x0f, opcode]) | ([VEX2, _], [opcode]) => Some((1, *opcode)),
            ([], [0x0f, 0x38, opcode]) => Some((2, *opcode)),
            ([], [0x0f, 0x3a, opcode]) => Some((3, *opcode)),
            ([VEX3, first, _], [opcode]) if matches!(first & 0x1f, 1..=3) => {
                Some((first & 3, *opcode))
            }
            ([EVEX, first, second, _], [opcode])
                if matches!(first & 0x0f, 1..=3 | 5 | 6) && second & 4 != 0 =>
            {
                Some((first & 7, *opcode))
            }
            _ => None,
        }
    }

    /// Returns the REX bits. Of a VEX or EVEX prefix, these are only the bits for the address.
    fn rex(&self) -> u8 {
        match (self.part(Part::Rex), self.part(Part::Vex)) {
            ([rex], _) => *rex,
            (_, [VEX3 | EVEX, inverted, ..]) => !inverted >> 5 & (REX_X | REX_B),
            _ => 0,
        }
    }

    /// Extends a field of three bits by a REX bit.
    fn register(&self, field: u8, rex_bit: u8) -> u8 {
        field & 7 | u8::from(self.rex() & rex_bit != 0) << 3
    }

    pub(super) fn modrm(&self) -> u8 {
        self.part(Part::ModRm).first().map_or(0xc0, |it| *it)
    }

    /// Returns the field of ModRM that selects an instruction within a group.
    pub(super) fn extension(&self) -> u8 {
        self.modrm() >> 3 & 7
    }

    /// Returns the size in bytes of an integer operand that is not a byte.
    pub(super) fn word_len(&self) -> usize {
        match (self.rex() & REX_W != 0, self.has_prefix(0x66)) {
            (true, _) => 8,
            (false, true) => 2,
            (false, false) => 4,
        }
    }

    /// Returns the register operand of an integer instruction, of which the low `len` bytes count.
    pub(super) fn register_operand(&self, regs: &UserRegisters, len: usize) -> u64 {
        match self.register(self.extension(), REX_R) {
            // AH, CH, DH and BH.
            number @ 4..=7 if len == 1 && self.rex() == 0 => regs.get(number - 4) >> 8,
            number => regs.get(number),
        }
    }

    /// Returns the immediate, sign-extended.
    pub(super) fn immediate(&self) -> u64 {
        signed(self.part(Part::Immediate))
    }

    /// Returns the address of the memory operand without its displacement.
    fn base(&self, regs: &UserRegisters) -> Option<u64> {
        let (mode, field) = (self.modrm() >> 6, self.modrm() & 7);
        let base_of = |field: u8| {
            (mode != 0 || field & 7 != 5).then(|| regs.get(self.register(field, REX_B)))
        };
        match self.part(Part::Sib) {
            _ if mode == 3 => None,
            [sib] => {
                let index = match self.register(sib >> 3, REX_X) {
                    4 => 0,
                    number => regs.get(number) << (sib >> 6),
                };
                Some(base_of(*sib).unwrap_or(0).wrapping_add(index))
            }
            _ => base_of(field).or(Some(regs.ip.wrapping_add(self.bytes().len() as u64))),
        }
    }

    /// Returns the address of the memory operand. `is_first` means that no part of the operand
    /// below the page of the fault can have been accessible.
    pub(super) fn address(
        &self,
        regs: &UserRegisters,
        fault: &UserFault,
        is_first: bool,
    ) -> Option<u64> {
        let (base, displacement) = (self.base(regs)?, self.part(Part::Displacement));
        let ([EVEX, _, _, last], [units @ 1..=u8::MAX]) = (self.part(Part::Vex), displacement)
        else {
            return Some(base.wrapping_add(signed(displacement)));
        };
        // EVEX counts a displacement of one byte in units of the operand's size, which takes a table
        // of all instructions to know. Only one size puts the fault inside the operand, unless the
        // operands of all sizes end at the base.
        let (vector_len, is_masked) = (16 << (last >> 5 & 3), last & 7 != 0);
        let start = |len: u64| base.wrapping_add(signed(displacement).wrapping_mul(len));
        let mut sizes = (0..=6).map(|power| 1 << power);
        let len = sizes.find(|len| fault.addr.wrapping_sub(start(*len)) < *len)?;
        (*units != u8::MAX || len == vector_len || (is_first && !is_masked)).then(|| start(len))
    }
}
