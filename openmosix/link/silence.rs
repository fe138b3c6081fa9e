// SPDX-License-Identifier: GPL-2.0-only

//! The silence limit in force: [`SILENCE_MS`], unless a test has shortened it.

use crate::limits::{
    self,
    SILENCE_MS, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

static LIMIT_MS: Atomic<u32> = Atomic::new(SILENCE_MS);

/// Returns the longest outage that a connection survives.
pub(crate) fn limit_ms() -> u32 {
    LIMIT_MS.load(Relaxed)
}

/// Returns the time since its last received packet after which a connection ends.
pub(super) fn timeout_ms() -> u32 {
    limits::connection_timeout_ms(limit_ms())
}

/// Sets the limit, from two seconds up to [`SILENCE_MS`].
#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
pub(crate) fn set_limit_ms(limit_ms: u32) -> kernel::error::Result {
    if !(2_000..=SILENCE_MS).contains(&limit_ms) {
        return Err(kernel::error::code::EINVAL);
    }
    LIMIT_MS.store(limit_ms, Relaxed);
    Ok(())
}
