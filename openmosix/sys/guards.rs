// SPDX-License-Identifier: GPL-2.0-only

//! Guard regions in anonymous memory.
//!
//! C header: [`include/linux/openmosix/pages.h`](srctree/include/linux/openmosix/pages.h)

use super::mm::AddressSpace;
use core::ops::Range;
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// Returns the first guard region at or above `from`.
pub(crate) fn next(mm: &AddressSpace, from: u64) -> Option<Range<u64>> {
    let mut start = from as usize;
    // SAFETY: `mm` has a user, and `start` is used during the call only.
    let end = unsafe { bindings::openmosix_next_guard(mm.as_ptr(), &mut start) };
    (end != 0).then_some(start as u64..end as u64)
}

/// Installs a guard region in the current guest. Fails with `EINVAL` unless `range` consists of
/// pages of one anonymous mapping.
pub(crate) fn install(range: Range<u64>) -> Result {
    let _mm = AddressSpace::current()?;
    let (start, end) = (range.start as usize, range.end as usize);
    // SAFETY: The current task has an address space, and the function validates the range.
    to_result(unsafe { bindings::openmosix_install_guard(start, end) })
}
