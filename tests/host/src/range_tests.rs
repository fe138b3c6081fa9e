// SPDX-License-Identifier: GPL-2.0-only

//! Byte ranges of locks, against a model with one bit for each byte.

use crate::{
    files::ranges::{OFFSET_MAX, first_gap, overlaps, remainder},
    wire::files::RangeLock,
};

/// The last position of the model stands for the end of the file.
const LAST: u64 = 6;

fn all_ranges() -> impl Iterator<Item = RangeLock> {
    (0..LAST).flat_map(|start| {
        (start..=LAST).map(move |end| RangeLock {
            start,
            end: if end == LAST { OFFSET_MAX } else { end },
            ..Default::default()
        })
    })
}

fn bytes(range: &RangeLock) -> u64 {
    (range.start..=range.end.min(LAST)).map(|it| 1 << it).sum()
}

#[test]
fn a_cut_leaves_exactly_the_other_bytes() {
    for held in all_ranges() {
        for cut in all_ranges() {
            let left: u64 = remainder(held, &cut).map(|it| bytes(&it)).sum();
            assert_eq!(left, bytes(&held) & !bytes(&cut));
            assert_eq!(overlaps(&held, &cut), left != bytes(&held));
        }
    }
}

#[test]
fn the_first_gap_is_the_lowest_run_of_unlocked_bytes() {
    for one in all_ranges() {
        for other in all_ranges().filter(|it| !overlaps(it, &one)) {
            for wanted in all_ranges() {
                let free = bytes(&wanted) & !bytes(&one) & !bytes(&other);
                let lowest_run = free & !(free + free.isolate_lowest_one());
                let gap = first_gap(&[one, other], &wanted);
                assert_eq!(gap.map_or(0, |it| bytes(&it)), lowest_run);
            }
        }
    }
}
