// SPDX-License-Identifier: GPL-2.0-only
//! Clears the address space of a process, except for the pages that it inherits through its fork.

use crate::PAGE;
use crate::error::Result;
use crate::image::{Image, call};
use crate::manifest::{Mapping, Process};

/// The end of the addresses that a program gets without asking for higher ones.
const END_OF_MEMORY: u64 = (1 << 47) - PAGE;

/// Returns the parts of `whole` that none of `parts` covers. These ascend, and lie within it.
pub(super) fn gaps(
    whole: [u64; 2],
    parts: impl Iterator<Item = [u64; 2]>,
) -> impl Iterator<Item = [u64; 2]> {
    let mut from = whole[0];
    let before = move |[start, end]: [u64; 2]| [std::mem::replace(&mut from, end), start];
    parts.chain([[whole[1]; 2]]).map(before).filter(|[start, end]| start < end)
}

/// Leaves the process the `inherited` pages of its source, and their mappings. Returns the other
/// mappings.
pub(super) fn clear<'a>(
    image: &Image,
    process: &'a Process,
    inherited: Option<(&Process, &[[u64; 2]])>,
) -> Result<Vec<&'a Mapping>> {
    let (source, ranges) = inherited.unzip();
    let mut ranges = ranges.unwrap_or_default();
    let (mut kept, mut missing) = (Vec::new(), Vec::new());
    for mapping in &process.mappings {
        let inside;
        (inside, ranges) = ranges.split_at(ranges.partition_point(|it| it[0] < mapping.end));
        match source.filter(|_| !inside.is_empty()).and_then(|it| it.bequeaths(mapping)) {
            Some(end) => kept.push((mapping, end, inside)),
            None => missing.push(mapping),
        }
    }
    let parts = kept.iter().map(|(mapping, end, _)| [mapping.start, *end]);
    for [start, end] in gaps([0, END_OF_MEMORY], parts) {
        call!(image, SYS_munmap, start, end - start)?;
    }
    for (&Mapping { start, end, .. }, kept_end, inside) in kept {
        for [start, end] in gaps([start, kept_end], inside.iter().copied()) {
            call!(image, SYS_madvise, start, end - start, libc::MADV_DONTNEED)?;
        }
        // A second mapping would not merge with this one, and the program could not resize both.
        if kept_end < end {
            call!(image, SYS_mremap, start, kept_end - start, end - start, 0)?;
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_complete_the_parts() {
        let found = |parts: &[[u64; 2]]| gaps([1, 9], parts.iter().copied()).collect::<Vec<_>>();
        assert_eq!(found(&[]), [[1, 9]]);
        assert_eq!(found(&[[1, 3], [3, 4], [6, 9]]), [[4, 6]]);
        assert_eq!(found(&[[2, 8]]), [[1, 2], [8, 9]]);
    }
}
