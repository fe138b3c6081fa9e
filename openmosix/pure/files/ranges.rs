// SPDX-License-Identifier: GPL-2.0-only

//! The byte ranges that one owner has locked in one file. Uses `core` only.
//!
//! The ranges of an owner never overlap. A new lock or an unlock first cuts its range out of them.

use crate::wire::files::RangeLock;

/// The last byte of a lock that extends to the end of the file.
pub const OFFSET_MAX: u64 = i64::MAX as u64;

/// Returns whether two locks have a byte in common.
pub fn overlaps(one: &RangeLock, other: &RangeLock) -> bool {
    one.start <= other.end && other.start <= one.end
}

/// Returns the parts of `held` that lie outside `cut`.
pub fn remainder(held: RangeLock, cut: &RangeLock) -> impl Iterator<Item = RangeLock> {
    let below = (held.start < cut.start).then(|| RangeLock {
        end: held.end.min(cut.start - 1),
        ..held
    });
    let above = (held.end > cut.end).then(|| RangeLock {
        start: held.start.max(cut.end + 1),
        ..held
    });
    below.into_iter().chain(above)
}

/// Returns the first part of `wanted` that none of the ranges `held` covers.
pub fn first_gap(held: &[RangeLock], wanted: &RangeLock) -> Option<RangeLock> {
    let mut gap = *wanted;
    while let Some(cover) = held
        .iter()
        .find(|it| (it.start..=it.end).contains(&gap.start))
    {
        gap.start = (cover.end < wanted.end).then(|| cover.end + 1)?;
    }
    let next = held.iter().filter(|it| overlaps(it, &gap));
    gap.end = next.map(|it| it.start - 1).min().unwrap_or(gap.end);
    Some(gap)
}
