// SPDX-License-Identifier: GPL-2.0-only

//! The silence limit in force: [`SILENCE_MS`], unless a test has shortened it.

use crate::limits::SILENCE_MS;
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

static LIMIT_MS: Atomic<u32> = Atomic::new(SILENCE_MS);

/// Returns how long a peer may be silent before its connections end.
pub(crate) fn limit_ms() -> u32 {
    LIMIT_MS.load(Relaxed)
}

/// Sets the limit, from two seconds up to [`SILENCE_MS`].
///
/// TCP starts probing after half the limit, and counts that time in whole seconds.
#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
pub(crate) fn set_limit_ms(limit_ms: u32) -> kernel::error::Result {
    if !(2_000..=SILENCE_MS).contains(&limit_ms) {
        return Err(kernel::error::code::EINVAL);
    }
    LIMIT_MS.store(limit_ms, Relaxed);
    Ok(())
}
