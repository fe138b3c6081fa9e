// SPDX-License-Identifier: GPL-2.0-only

//! Identifies forwarded calls that require a return home, based on state that only home has.

use super::Deputy;
use crate::{
    process::Process,
    sys::{
        self,
        mm::HOME_RESIDENT,
        signal, //
    },
    syscall::{
        self,
        pointers,
        Args,
        CallOp,
        SocketData,
        Special, //
    },
    wire::call::{
        Call,
        CallFlag, //
    },
};
use kernel::bindings;

/// The size of the largest writable file mapping that a guest creates if it cannot return. Every
/// access costs a round trip, so a larger one is refused.
const MAX_REMOTE_MAPPING: u64 = 1 << 20;

impl Deputy {
    /// Returns whether the process must return home for a call.
    pub(super) fn call_needs_home(&self, process: &Process, call: &Call<'_>) -> bool {
        inspects_pages(call.nr, &call.args)
            || maps_file_writable(call)
            || self.is_unsafe_remotely(process, call)
            || (matches!(syscall::operation(call.nr), CallOp::Clone(_))
                && !self.can_clone(&call.args))
    }

    /// Returns whether a call could use stale pages, or lose stores, unless the process is at home.
    pub(super) fn is_unsafe_remotely(&self, process: &Process, call: &Call<'_>) -> bool {
        if is_mapping_unusable(call) {
            return true;
        }
        if self.is_home_futex(call) {
            return false;
        }
        // Home's pages of a delegated mapping belong to the file, and cannot serve as copies.
        let is_delegated = |start, len| self.mm().range_has(start, len, sys::family::DELEGATED);
        if syscall::special(call.nr) == Some(Special::Restart) {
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
        if process.is_alone() && !self.is_vfork_child() {
            return needs_memory(call) && sys::family::is_needed(0, u64::MAX);
        }
        // Such an `execve()` does not walk the robust list.
        let is_exec = syscall::operation(call.nr) == CallOp::Exec;
        needs_memory(call)
            || self.needs_object(call)
            || self.unmaps_window(call)
            || (is_exec && self.robust_futexes.are_held(self.mm()))
    }

    /// Returns whether a call works only on futexes in home-resident memory. It may read a timeout.
    fn is_home_futex(&self, call: &Call<'_>) -> bool {
        let is_restart = syscall::special(call.nr) == Some(Special::Restart);
        let is_futex = syscall::operation(call.nr) == CallOp::Futex
            || (is_restart && signal::restarts_futex(call.args[0]));
        let is_at_home = |addr| self.mm().range_has(addr, 1, HOME_RESIDENT);
        is_futex && (pointers::futex_words(&call.args).values(&call.args)).all(is_at_home)
    }

    /// Returns whether a call accesses a migrated shared object through a descriptor, or unmaps one
    /// that is needed later. A message can pass such a descriptor to another process.
    fn needs_object(&self, call: &Call<'_>) -> bool {
        let Some(entry) = syscall::entry(call.nr.into()) else {
            return false;
        };
        let is_object = |fd: u64| sys::family::object_user(fd as u32) != 0;
        let passes_descriptors =
            matches!(entry.operation, CallOp::Send(data) if data != SocketData::Buffer);
        entry.accesses.values(&call.args).any(is_object)
            || (passes_descriptors && sys::family::next_object_user() != 0)
            || unmapped_range(call).is_some_and(|(start, len)| sys::family::is_needed(start, len))
    }

    /// Returns whether a call would unmap a window, which another deputy may be using.
    fn unmaps_window(&self, call: &Call<'_>) -> bool {
        const SPECIAL: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SPECIAL;
        unmapped_range(call).is_some_and(|(start, len)| self.mm().range_has(start, len, SPECIAL))
    }
}

/// Returns whether a call creates a shared writable mapping of a file.
fn maps_file_writable(call: &Call<'_>) -> bool {
    let [prot, flags] = [call.args[2] as u32, call.args[3] as u32];
    syscall::special(call.nr) == Some(Special::Mmap)
        && prot & bindings::PROT_WRITE != 0
        && flags & (bindings::MAP_SHARED | bindings::MAP_ANONYMOUS) == bindings::MAP_SHARED
}

/// Returns whether a call creates a file mapping that a guest cannot use as home-resident memory.
fn is_mapping_unusable(call: &Call<'_>) -> bool {
    let [_, len, prot, flags, fd, _] = call.args;
    let has = |flag: u32| flags as u32 & flag != 0;
    if syscall::special(call.nr) != Some(Special::Mmap) || has(bindings::MAP_ANONYMOUS) {
        return false;
    }
    let is_too_slow = || len > MAX_REMOTE_MAPPING || !sys::access::is_regular_file(fd as u32);
    (maps_file_writable(call) && is_too_slow())
        || (has(bindings::MAP_SHARED) && prot as u32 & bindings::PROT_EXEC != 0)
        || sys::access::would_alias(fd as u32, has(bindings::MAP_SHARED))
}

/// Returns whether a call accesses memory that is not part of its message. Such a call works on
/// copies at home, which the other threads do not see.
fn needs_memory(call: &Call<'_>) -> bool {
    if syscall::special(call.nr) == Some(Special::Restart) {
        return signal::restarts_futex(call.args[0]);
    }
    !call.flags.contains(CallFlag::Carried) && syscall::may_touch(u64::from(call.nr), &call.args)
}

/// Returns the start and length of the range that a call unmaps or replaces.
fn unmapped_range(call: &Call<'_>) -> Option<(u64, u64)> {
    let [addr, len, new_len, flags, new_addr, _] = call.args;
    let has = |flag: u32| flags & u64::from(flag) != 0;
    match syscall::special(call.nr)? {
        Special::Munmap => Some((addr, len)),
        Special::Mmap if has(bindings::MAP_FIXED) => Some((addr, len)),
        Special::Mremap if has(bindings::MREMAP_FIXED) => Some((new_addr, new_len)),
        _ => None,
    }
}

/// Returns whether a call uses a `/proc` file that reports or resets the state of the process's
/// pages. Home does not have these pages.
fn inspects_pages(nr: u32, args: &Args) -> bool {
    matches!(syscall::operation(nr), CallOp::Transfer(_) | CallOp::Ioctl)
        && sys::task::shows_pages(args[0])
}
