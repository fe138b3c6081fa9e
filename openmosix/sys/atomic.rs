// SPDX-License-Identifier: GPL-2.0-only

//! Atomic operations that the kernel crate does not have.

use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// Raises `atomic` to at least `value`, without ordering, and returns the previous value.
pub(crate) fn fetch_max(atomic: &Atomic<u64>, value: u64) -> u64 {
    let mut old = atomic.load(Relaxed);
    while old < value {
        match atomic.cmpxchg(old, value, Relaxed) {
            Ok(_) => break,
            Err(current) => old = current,
        }
    }
    old
}
