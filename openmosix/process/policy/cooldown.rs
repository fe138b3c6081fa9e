// SPDX-License-Identifier: GPL-2.0-only

//! A period after a migration in which requests are deferred, so that the program makes progress.

use crate::sys::{
    atomic::fetch_max,
    machine::now_ms, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// The longest cooldown, in milliseconds.
const MAX_MS: u64 = 2_000;

/// See the module documentation.
pub(crate) struct Cooldown {
    /// Milliseconds since boot.
    until_ms: Atomic<u64>,
}

impl Cooldown {
    /// Creates a cooldown that has expired.
    pub(crate) const fn new() -> Self {
        Self {
            until_ms: Atomic::new(0),
        }
    }

    /// Makes the cooldown last for at least another `ms` milliseconds, up to the maximum.
    pub(crate) fn extend(&self, ms: u64) {
        fetch_max(&self.until_ms, now_ms() + ms.min(MAX_MS));
    }

    /// Ends the cooldown.
    pub(crate) fn clear(&self) {
        self.until_ms.store(0, Relaxed);
    }

    /// Returns the milliseconds until the cooldown expires.
    pub(crate) fn remaining_ms(&self) -> u32 {
        u32::try_from(self.until_ms.load(Relaxed).saturating_sub(now_ms())).unwrap_or(0)
    }
}
