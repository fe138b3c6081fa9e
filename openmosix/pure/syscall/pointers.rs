// SPDX-License-Identifier: GPL-2.0-only

//! The arguments of a call through which the guest's node may access user memory.
//!
//! The other argument registers hold values or leftovers, which may look like any address.

use super::{
    describe,
    entry,
    operation,
    param::Param,
    table::ArgSet,
    Args,
    CallOp, //
};

/// `FUTEX_PRIVATE_FLAG`, `FUTEX_CLOCK_REALTIME`, `FUTEX_ROBUST_UNLOCK`, `FUTEX_ROBUST_LIST32`.
pub(super) const FUTEX_FLAGS: u32 = 128 | 256 | 512 | 1024;

/// `FUTEX_ROBUST_UNLOCK`, which adds a pointer.
const ROBUST_UNLOCK: u32 = 512;

/// Returns the arguments of `futex()` that point to futex words.
pub fn futex_words(args: &Args) -> ArgSet {
    match args[1] as u32 & !FUTEX_FLAGS {
        // The operations that requeue, and `FUTEX_WAKE_OP`.
        3..=5 | 11 | 12 => ArgSet::of(&[0, 4]),
        _ => ArgSet::of(&[0]),
    }
}

/// Returns the pointers of a call that does not simply run at home.
pub fn local_pointers(nr: u32, args: &Args) -> ArgSet {
    if operation(nr) == CallOp::Futex {
        let op = args[1] as u32;
        let has_timeout = matches!(op & !FUTEX_FLAGS, 0 | 6 | 9 | 11 | 13);
        let others = u8::from(has_timeout) << 3 | u8::from(op & ROBUST_UNLOCK != 0) << 4;
        return ArgSet(futex_words(args).0 | others);
    }
    let bit = |(at, param): (usize, &Param)| u8::from(*param != Param::Value) << at;
    let described = || {
        Some(ArgSet(
            describe(nr.into(), args)?.iter().enumerate().map(bit).sum(),
        ))
    };
    let listed = entry(nr.into()).and_then(|entry| entry.follows);
    listed.or_else(described).unwrap_or(ArgSet(u8::MAX))
}
