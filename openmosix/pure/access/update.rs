// SPDX-License-Identifier: GPL-2.0-only

//! The atomic updates that home applies to its memory.

use super::MAX_OPERAND;
use crate::wire::access::{
    Update,
    UpdateOp, //
};

fn halves(value: u128) -> [u64; 2] {
    [value as u64, (value >> 64) as u64]
}

fn whole([low, high]: [u64; 2]) -> u128 {
    u128::from(high) << 64 | u128::from(low)
}

/// Returns whether one locked instruction can update `len` bytes at `addr`. A lock across cache
/// lines would stall all processors, and traps in kernel mode.
pub fn is_atomic(addr: u64, len: usize) -> bool {
    match len {
        1 | 2 | 4 | 8 => addr as usize % MAX_OPERAND + len <= MAX_OPERAND,
        16 => addr % 16 == 0,
        _ => false,
    }
}

impl Update {
    /// Creates an update other than [`UpdateOp::CompareSwap`].
    pub fn new(op: UpdateOp, operand: u128) -> Self {
        let (operand, expected) = (halves(operand), [0; 2]);
        Self {
            op,
            operand,
            expected,
        }
    }

    /// Creates the update that replaces `expected` by `new`.
    pub fn compare_swap(expected: u128, new: u128) -> Self {
        Self {
            expected: halves(expected),
            ..Self::new(UpdateOp::CompareSwap, new)
        }
    }

    /// Returns the value of `len` bytes that follows `old`.
    pub fn apply(&self, old: u128, len: usize) -> u128 {
        let mask = u128::MAX >> (8 * (16 - len.clamp(1, 16)));
        let operand = whole(self.operand);
        mask & match self.op {
            UpdateOp::Add => old.wrapping_add(operand),
            UpdateOp::And => old & operand,
            UpdateOp::Or => old | operand,
            UpdateOp::Xor => old ^ operand,
            UpdateOp::Negate => old.wrapping_neg(),
            UpdateOp::Swap => operand,
            UpdateOp::CompareSwap if old == whole(self.expected) & mask => operand,
            UpdateOp::CompareSwap => old,
        }
    }
}
