// SPDX-License-Identifier: GPL-2.0-only

//! Limits the rate of warnings that programs and peers can cause.

use crate::sys::machine::now_ms;
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// Logs a warning, unless many have been logged recently.
macro_rules! pr_warn_ratelimited {
    ($($argument:tt)*) => {
        if $crate::omfs::warnings::may_warn() {
            pr_warn!($($argument)*);
        }
    };
}

/// At most this many warnings are logged in each interval.
const WARNINGS: u64 = 10;
const WARNING_INTERVAL_MS: u64 = 5_000;

pub(super) fn may_warn() -> bool {
    /// Each interval has its own `WARNINGS` numbers.
    static NEXT: Atomic<u64> = Atomic::new(0);

    let first = now_ms() / WARNING_INTERVAL_MS * WARNINGS;
    let next = NEXT.load(Relaxed).max(first);
    next < first + WARNINGS && NEXT.xchg(next + 1, Relaxed) <= next
}
