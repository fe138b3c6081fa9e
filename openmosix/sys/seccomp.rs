// SPDX-License-Identifier: GPL-2.0-only

//! The seccomp filters of the current task.
//!
//! C header: [`include/linux/openmosix/seccomp.h`](srctree/include/linux/openmosix/seccomp.h)

use crate::{
    syscall::{
        filter::CallSet,
        Args, //
    },
    wire::seccomp::FilterAction, //
};
use kernel::bindings;

safe_calls! {
    /// Returns whether any thread of the current process runs under seccomp.
    is_used = openmosix_has_seccomp() -> bool;
}

/// Evaluates the filters for a call at `ip`, and writes the audit record that they request.
pub(crate) fn run(nr: u32, args: &Args, ip: u64) -> FilterAction {
    // SAFETY: There are six arguments.
    let ret = unsafe { bindings::openmosix_seccomp_run(nr, args.as_ptr(), ip, true) };
    match ret & bindings::SECCOMP_RET_ACTION_FULL {
        bindings::SECCOMP_RET_ALLOW | bindings::SECCOMP_RET_LOG => FilterAction::Allow,
        bindings::SECCOMP_RET_ERRNO => {
            FilterAction::Fail((ret & bindings::SECCOMP_RET_DATA).min(bindings::MAX_ERRNO))
        }
        _ => FilterAction::ReturnHome,
    }
}

/// Returns whether the filters let a call at `ip` run. Has no side effects.
pub(crate) fn permits(nr: u32, args: &Args, ip: u64) -> bool {
    // SAFETY: There are six arguments.
    unsafe { bindings::openmosix_seccomp_permits(nr, args.as_ptr(), ip) }
}

/// Returns the calls that the filters allow with any arguments, without logging.
pub(crate) fn always_allowed() -> CallSet {
    let mut set = CallSet::default();
    // SAFETY: The array has the length that is passed.
    unsafe { bindings::openmosix_seccomp_allowed(set.0.as_mut_ptr(), set.0.len() as u32) };
    set
}
