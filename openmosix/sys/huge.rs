// SPDX-License-Identifier: GPL-2.0-only

//! Transparent huge pages of migrating processes.
//!
//! C header: [`include/linux/openmosix/pages.h`](srctree/include/linux/openmosix/pages.h)

use super::{
    mm::{
        AddressSpace,
        Claim, //
    },
    workqueue, //
};
use kernel::bindings;

/// The bytes below which a process cannot fill a huge page.
const HUGE_PAGE: u64 = 2 << 20;

/// Returns where the home node allows a process huge pages, as an `enum openmosix_huge`.
pub(crate) fn policy(claim: &Claim) -> u32 {
    // SAFETY: The claim keeps the address space alive.
    unsafe { bindings::openmosix_huge_policy(claim.mm().as_ptr(), claim.no_huge) }
}

safe_calls! {
    /// Applies the [`policy`] of its home node to the current guest, whose memory is complete.
    allow = openmosix_allow_huge(policy: u32);
}

/// Has a worker turn the pages that have just arrived in `mm` into huge pages.
pub(crate) fn collapse(mm: &AddressSpace) {
    if mm.resident() < HUGE_PAGE {
        return;
    }
    let mm = mm.weak();
    // Without memory for the work item, khugepaged does the same later.
    let _ = workqueue::spawn_background(move || {
        let mut addr = 0;
        // The reference is dropped after each page, so that the process can exit.
        while let Some(mm) = mm.get() {
            // SAFETY: `mm` has a user.
            addr = unsafe { bindings::openmosix_collapse_next(mm.as_ptr(), addr) };
            if addr == 0 {
                break;
            }
        }
    });
}
