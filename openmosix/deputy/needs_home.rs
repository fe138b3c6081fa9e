// SPDX-License-Identifier: GPL-2.0-only

//! Identifies forwarded calls that require a return home, based on state that only home has.

use super::Deputy;
use crate::{
    process::Process,
    sys::{
        self,
        mm::{
            SharedSize,
            HOME_RESIDENT, //
        },
        signal,
        uaccess::User, //
    },
    syscall::{
        self,
        marshal::{
            self,
            Fallback, //
        },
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
use kernel::{
    bindings,
    prelude::*, //
};

impl Deputy {
    /// Returns whether the process returns home for a call if it can.
    pub(super) fn call_prefers_home(&self, process: &Process, call: &Call<'_>) -> bool {
        let uses_copies_badly = || {
            (needs_memory(call) && !self.is_alone(process))
                || self.forbids_copies(process, call, 0, u64::MAX)
        };
        inspects_pages(call.nr, &call.args)
            || (maps_file_writable(call) && SharedSize::of(call.args[1]) == SharedSize::Large)
            || (uses_copies_badly() && !self.is_home_futex(call) && self.prefers_return(process))
            || (matches!(syscall::operation(call.nr), CallOp::Clone(_))
                && !self.can_clone(&call.args))
    }

    /// Returns whether a call could use stale pages, or lose stores, unless the process is at home.
    pub(super) fn is_unsafe_remotely(&self, process: &Process, call: &Call<'_>) -> Result<bool> {
        if is_mapping_unusable(call) {
            return Ok(true);
        }
        if self.is_home_futex(call) {
            return Ok(false);
        }
        if self.has_forbidden_buffer(process, call)? {
            return Ok(true);
        }
        if self.is_alone(process) {
            return Ok(false);
        }
        Ok(match syscall::operation(call.nr) {
            // Such an `execve()` does not walk the robust list.
            CallOp::Exec if self.robust_futexes.are_held(self.mm()) => true,
            // The other threads do not see the copy of a futex.
            CallOp::Futex | CallOp::Futex2 { .. } => true,
            _ => restarts_futex(call) || self.needs_object(call) || self.unmaps_window(call),
        })
    }

    /// Returns whether no other task runs in the memory of the process.
    pub(super) fn is_alone(&self, process: &Process) -> bool {
        process.is_alone() && !self.is_vfork_child()
    }

    /// Returns whether a call must not work on [copies](super::copies) of a range. Home's pages of
    /// a delegated mapping belong to the file.
    fn forbids_copies(&self, process: &Process, call: &Call<'_>, start: u64, len: u64) -> bool {
        let has = |kinds| self.mm().range_has(start, len, kinds);
        let is_resumed = !is_restart(call) && self.thread.done_of(call.nr, &call.args).is_some();
        if is_resumed && has(sys::family::DELEGATED) {
            return true;
        }
        needs_memory(call)
            && match self.is_alone(process) {
                true => sys::family::is_needed(start, len),
                // Other deputies may use or free home's pages of such memory.
                false => has(sys::family::MIGRATED),
            }
    }

    /// Returns whether a call may need copies of a range that [forbids](Self::forbids_copies) them.
    fn has_forbidden_buffer(&self, process: &Process, call: &Call<'_>) -> Result<bool> {
        // The array of `poll()`, or the remaining time of a sleep.
        let [first, second, _, fourth, ..] = call.args;
        let is_delegated = |addr| self.mm().range_has(addr, 1, sys::family::DELEGATED);
        if is_restart(call) && [first, second, fourth].into_iter().any(is_delegated) {
            return Ok(true);
        }
        if !self.forbids_copies(process, call, 0, u64::MAX) {
            return Ok(false);
        }
        let mut is_forbidden = is_restart(call);
        let walked = self.with_copies(|| {
            marshal::each_range(call.nr.into(), &call.args, &User, |start, len| {
                is_forbidden |= self.forbids_copies(process, call, start, len);
                (!is_forbidden).then_some(()).ok_or(Fallback::Fault)
            })
        })?;
        // The call stops at a bad address, as the walk has.
        Ok(is_forbidden || walked.is_err_and(|error| error != Fallback::Fault))
    }

    /// Returns whether a call works only on futexes in home-resident memory. It may read a timeout.
    fn is_home_futex(&self, call: &Call<'_>) -> bool {
        let is_futex = syscall::operation(call.nr) == CallOp::Futex || restarts_futex(call);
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

fn is_restart(call: &Call<'_>) -> bool {
    syscall::special(call.nr) == Some(Special::Restart)
}

fn restarts_futex(call: &Call<'_>) -> bool {
    is_restart(call) && signal::restarts_futex(call.args[0])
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
    let [_, _, prot, flags, fd, _] = call.args;
    let has = |flag: u32| flags as u32 & flag != 0;
    if syscall::special(call.nr) != Some(Special::Mmap) || has(bindings::MAP_ANONYMOUS) {
        return false;
    }
    (maps_file_writable(call) && !sys::access::is_regular_file(fd as u32))
        || (has(bindings::MAP_SHARED) && prot as u32 & bindings::PROT_EXEC != 0)
        || sys::access::would_alias(fd as u32, has(bindings::MAP_SHARED))
}

/// Returns whether a call accesses memory that is not part of its message, and so works on copies.
fn needs_memory(call: &Call<'_>) -> bool {
    if is_restart(call) {
        return restarts_futex(call);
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
