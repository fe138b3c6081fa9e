// SPDX-License-Identifier: GPL-2.0-only

//! Exponential backoff.

/// A delay that doubles with each step, up to a limit. The unit is the caller's.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: u64,
    limit: u64,
}

impl Backoff {
    /// Returns the backoff that starts at `first` and never exceeds `limit`.
    pub const fn new(first: u64, limit: u64) -> Self {
        Self { first, limit }
    }

    /// Returns the delay after `doublings` steps.
    pub fn delay(self, doublings: u32) -> u64 {
        let factor = 2u64.saturating_pow(doublings);
        self.first.saturating_mul(factor).min(self.limit)
    }

    /// Returns the time at which that delay ends if it starts at `now`.
    pub fn until(self, now: u64, doublings: u32) -> u64 {
        now.saturating_add(self.delay(doublings))
    }
}
