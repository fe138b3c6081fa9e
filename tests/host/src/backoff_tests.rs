// SPDX-License-Identifier: GPL-2.0-only

//! Exponential backoff.

use crate::backoff::Backoff;

#[test]
fn the_delay_doubles_up_to_the_limit() {
    let backoff = Backoff::new(250, 3_000);
    let delays = [0, 1, 2, 3, 4, 5].map(|doublings| backoff.delay(doublings));
    assert_eq!(delays, [250, 500, 1_000, 2_000, 3_000, 3_000]);
}

#[test]
fn many_doublings_do_not_overflow() {
    for doublings in [56, 63, 64, 65, u32::MAX] {
        assert_eq!(Backoff::new(256, 60_000).delay(doublings), 60_000);
        assert_eq!(Backoff::new(256, u64::MAX).delay(doublings), u64::MAX);
        assert_eq!(Backoff::new(0, 60_000).delay(doublings), 0);
    }
}

#[test]
fn the_end_of_a_delay_saturates() {
    let backoff = Backoff::new(10, 100);
    assert_eq!(backoff.until(1_000, 2), 1_040);
    assert_eq!(backoff.until(u64::MAX - 5, 0), u64::MAX);
}
