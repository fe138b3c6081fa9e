// SPDX-License-Identifier: GPL-2.0-only

//! The calls that allocate memory without a page fault in user mode.

use super::calls::nr;
use crate::syscall::fill::filled;

fn range(name: &str, args: [u64; 4]) -> Option<(Option<u64>, u64)> {
    let [a, b, c, d] = args;
    filled(nr(name) as u32, &[a, b, c, d, 0, 0]).map(|it| (it.start, it.len))
}

#[test]
fn reads_fill_their_buffers() {
    for name in ["read", "pread64"] {
        assert_eq!(range(name, [3, 0x1000, 9, 0]), Some((Some(0x1000), 9)));
    }
    assert_eq!(
        range("getrandom", [0x1000, 9, 0, 0]),
        Some((Some(0x1000), 9))
    );
    let wait_all = 0x100;
    assert_eq!(
        range("recvfrom", [3, 0x1000, 9, wait_all]),
        Some((Some(0x1000), 9))
    );
    assert_eq!(range("recvfrom", [3, 0x1000, 9, 0]), Some((None, 0)));
    assert_eq!(range("readv", [3, 0x1000, 9, 0]), Some((None, 0)));
    assert_eq!(range("write", [3, 0x1000, 9, 0]), None);
}

#[test]
fn only_populating_with_new_pages_counts() {
    let (shared, private, anonymous, populate) = (1, 2, 0x20, 0x8000);
    for (prot, flags, fills) in [
        (3, private | anonymous, false),
        (3, private | anonymous | populate, true),
        (1, private | anonymous | populate, false),
        (3, private | populate, true),
        (1, shared | anonymous | populate, true),
        (3, shared | populate, false),
    ] {
        assert_eq!(
            range("mmap", [0, 9, prot, flags]),
            fills.then_some((None, 9))
        );
    }
    assert_eq!(
        range("madvise", [0x1000, 9, 23, 0]),
        Some((Some(0x1000), 9))
    );
    assert_eq!(range("madvise", [0x1000, 9, 4, 0]), None);
}
