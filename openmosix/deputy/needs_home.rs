// SPDX-License-Identifier: GPL-2.0-only

//! Forwarded calls for which the process must return home, by facts that only home knows.

use super::Deputy;
use crate::{
    process::Process,
    sys::{
        self,
        signal, //
    },
    syscall::{
        self,
        Args, //
    },
    wire::call::Call, //
};
use kernel::bindings;

impl Deputy {
    /// Whether the process has to return home for a call.
    pub(super) fn needs_whole(&self, process: &Process, call: &Call<'_>) -> bool {
        looks_at_pages(call.nr, &call.args)
            || self.is_wrong_away(process, call)
            || (call.nr == bindings::__NR_clone && !self.can_bear(&call.args))
    }

    /// Whether a call could use stale pages, or lose stores, unless the process is at home.
    pub(super) fn is_wrong_away(&self, process: &Process, call: &Call<'_>) -> bool {
        // Home's pages of a delegated mapping belong to the file, and cannot serve as copies.
        let is_delegated = |start, len| self.mm().range_has(start, len, sys::family::DELEGATED);
        if call.nr == bindings::__NR_restart_syscall {
            // The array of `poll()`, or the remaining time of a sleep.
            let [first, second, _, fourth, ..] = call.args;
            if [first, second, fourth]
                .iter()
                .any(|addr| is_delegated(*addr, 1))
            {
                return true;
            }
        } else if self.thread.done_of(call.nr, &call.args).is_some() && is_delegated(0, u64::MAX) {
            return true;
        }
        if process.is_alone() && !self.borrows() {
            return needs_memory(call) && sys::family::is_needed(0, u64::MAX);
        }
        needs_memory(call) || self.needs_object(call) || self.meets_window(call)
    }

    /// Does a call use an object that the family has taken along, by a descriptor, or unmap one that is needed later? A
    /// message may bring a descriptor to others.
    fn needs_object(&self, call: &Call<'_>) -> bool {
        const SENDS: [u32; 2] = [bindings::__NR_sendmsg, bindings::__NR_sendmmsg];

        let [first, second, third, _, fifth, _] = call.args;
        let is_object = |fd: u64| sys::family::object_user(fd as u32) != 0;
        match call.nr {
            bindings::__NR_read
            | bindings::__NR_pread64
            | bindings::__NR_readv
            | bindings::__NR_preadv
            | bindings::__NR_preadv2
            | bindings::__NR_write
            | bindings::__NR_pwrite64
            | bindings::__NR_writev
            | bindings::__NR_pwritev
            | bindings::__NR_pwritev2
            | bindings::__NR_lseek
            | bindings::__NR_ftruncate
            | bindings::__NR_fallocate => is_object(first),
            bindings::__NR_sendfile => is_object(first) || is_object(second),
            bindings::__NR_splice | bindings::__NR_copy_file_range => {
                is_object(first) || is_object(third)
            }
            bindings::__NR_mmap if is_object(fifth) => true,
            nr if SENDS.contains(&nr) => sys::family::next_object_user() != 0,
            _ => {
                unmapped_range(call).is_some_and(|(start, len)| sys::family::is_needed(start, len))
            }
        }
    }

    /// Whether a call would unmap a window, which another deputy may be using.
    fn meets_window(&self, call: &Call<'_>) -> bool {
        const SPECIAL: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SPECIAL;
        unmapped_range(call).is_some_and(|(start, len)| self.mm().range_has(start, len, SPECIAL))
    }
}

/// Does a call need memory that it does not carry with it? At home there are copies then, which other threads do not see.
fn needs_memory(call: &Call<'_>) -> bool {
    if call.nr == bindings::__NR_restart_syscall {
        return signal::restarts_futex(call.args[0]);
    }
    call.flags & Call::CARRIED == 0 && syscall::may_touch(u64::from(call.nr), &call.args)
}

/// Returns the start and length of the range that a call unmaps or replaces.
fn unmapped_range(call: &Call<'_>) -> Option<(u64, u64)> {
    let [addr, len, new_len, flags, new_addr, _] = call.args;
    let has = |flag: u32| flags & u64::from(flag) != 0;
    match call.nr {
        bindings::__NR_munmap => Some((addr, len)),
        bindings::__NR_mmap if has(bindings::MAP_FIXED) => Some((addr, len)),
        bindings::__NR_mremap if has(bindings::MREMAP_FIXED) => Some((new_addr, new_len)),
        _ => None,
    }
}

/// Does a call look at the pages of the process by a file of `/proc`, or change what such files tell? At home there are
/// none: it comes home with the call.
fn looks_at_pages(nr: u32, args: &Args) -> bool {
    matches!(
        nr,
        bindings::__NR_read
            | bindings::__NR_readv
            | bindings::__NR_pread64
            | bindings::__NR_preadv
            | bindings::__NR_preadv2
            | bindings::__NR_write
            | bindings::__NR_writev
            | bindings::__NR_pwrite64
            | bindings::__NR_pwritev
            | bindings::__NR_pwritev2
            | bindings::__NR_ioctl
    ) && sys::task::shows_pages(args[0])
}
