// SPDX-License-Identifier: GPL-2.0-only

//! The arguments of a call through which the guest's node may access user memory.
//!
//! The other argument registers hold values or leftovers, which may look like any address.

use super::{
    describe,
    nr,
    operation,
    param::Param,
    special,
    table::ArgSet,
    Args,
    CallOp,
    CloneForm,
    Special, //
};

/// `FUTEX_PRIVATE_FLAG`, `FUTEX_CLOCK_REALTIME`, `FUTEX_ROBUST_UNLOCK`, `FUTEX_ROBUST_LIST32`.
pub(super) const FUTEX_FLAGS: u32 = 128 | 256 | 512 | 1024;

/// `FUTEX_ROBUST_UNLOCK`, which adds a pointer.
const ROBUST_UNLOCK: u32 = 512;

/// Returns the arguments of `futex()` that point to memory which the call may change or wait on.
pub fn futex_words(args: &Args) -> ArgSet {
    let op = args[1] as u32;
    // The operations that requeue, and `FUTEX_WAKE_OP`.
    match op & ROBUST_UNLOCK != 0 || matches!(op & !FUTEX_FLAGS, 3..=5 | 11 | 12) {
        true => ArgSet::of(&[0, 4]),
        false => ArgSet::of(&[0]),
    }
}

/// Returns the pointers of a call that does not simply run at home.
pub fn local_pointers(nr: u32, args: &Args) -> ArgSet {
    const YIELDS: [u32; 2] = [nr!(sched_yield), nr!(rseq_slice_yield)];
    const FIRST: [u32; 4] = [
        nr!(getrandom),
        nr!(rseq),
        nr!(set_robust_list),
        nr!(set_tid_address),
    ];
    const FIRST_TWO: [u32; 2] = [nr!(sigaltstack), nr!(arch_prctl)];

    match (operation(nr), special(nr)) {
        // The operations that wait have a timeout.
        (CallOp::Futex, _) if matches!(args[1] as u32 & !FUTEX_FLAGS, 0 | 6 | 9 | 11 | 13) => {
            ArgSet(futex_words(args).0 | ArgSet::of(&[3]).0)
        }
        (CallOp::Futex, _) => futex_words(args),
        (CallOp::Clone(CloneForm::Registers), _) => ArgSet::of(&[1, 2, 3, 4]),
        (CallOp::Clone(CloneForm::Struct), _) | (_, Some(Special::Madvise)) => ArgSet::of(&[0]),
        (_, Some(Special::Mincore)) => ArgSet::of(&[0, 2]),
        (_, Some(Special::SigReturn)) => ArgSet::of(&[]),
        _ if YIELDS.contains(&nr) => ArgSet::of(&[]),
        _ if FIRST.contains(&nr) => ArgSet::of(&[0]),
        _ if FIRST_TWO.contains(&nr) => ArgSet::of(&[0, 1]),
        _ => ArgSet(describe(nr.into(), args).map_or(u8::MAX, |params| {
            let bit = |(at, param): (usize, &Param)| u8::from(*param != Param::Value) << at;
            params.iter().enumerate().map(bit).sum()
        })),
    }
}
