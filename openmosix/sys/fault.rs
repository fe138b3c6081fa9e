// SPDX-License-Identifier: GPL-2.0-only

//! A page fault in the memory of a migrated process.
//!
//! C header: [`include/linux/mm.h`](srctree/include/linux/mm.h)

use crate::access::UserFault;
use core::ptr::NonNull;
use kernel::{
    bindings,
    task::Task, //
};

/// A page fault in progress.
///
/// # Invariants
///
/// The pointer refers to a fault that is being handled, and the lock that the fault's flags
/// indicate is held.
pub(crate) struct PageFault(NonNull<bindings::vm_fault>);

impl PageFault {
    /// Wraps the argument of the fault handler.
    ///
    /// # Safety
    ///
    /// `vmf` must be a fault that is being handled, with its lock held, and must not be used
    /// elsewhere while the result exists.
    pub(crate) unsafe fn from_raw(vmf: *mut bindings::vm_fault) -> Self {
        // INVARIANT: By the safety requirements.
        // SAFETY: A fault being handled is not null.
        Self(unsafe { NonNull::new_unchecked(vmf) })
    }

    fn vma(&self) -> *mut bindings::vm_area_struct {
        // SAFETY: By the type invariant.
        unsafe { (*self.0.as_ptr()).__bindgen_anon_1.vma }
    }

    /// Identifies the address space, for comparison only.
    pub(crate) fn mm(&self) -> usize {
        // SAFETY: By the type invariant the mapping is locked and live.
        unsafe { (*self.vma()).vm_mm as usize }
    }

    /// Returns whether the fault is in the current task's address space.
    pub(crate) fn is_mine(&self) -> bool {
        // SAFETY: `current` is valid.
        unsafe { (*Task::current_raw()).mm as usize == self.mm() }
    }

    /// Returns the address of the faulting page.
    pub(crate) fn addr(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { (*self.0.as_ptr()).__bindgen_anon_1.address as u64 }
    }

    /// Describes a fault that [the program](Self::is_by_program) has caused.
    pub(crate) fn user_fault(&self) -> UserFault {
        UserFault {
            ip: super::access::user_ip(),
            // SAFETY: By the type invariant.
            addr: unsafe { (*self.0.as_ptr()).__bindgen_anon_1.real_address as u64 },
            is_write: self.flags() & bindings::fault_flag_FAULT_FLAG_WRITE != 0,
        }
    }

    /// Returns whether the fault is in the vDSO or a shared file mapping, where the process has no
    /// private content.
    pub(crate) fn is_common(&self) -> bool {
        // SAFETY: By the type invariant the mapping is locked and live.
        unsafe { bindings::openmosix_is_common(self.vma()) }
    }

    /// Whether the page is in shared memory.
    pub(crate) fn is_shmem(&self) -> bool {
        // SAFETY: By the type invariant the mapping is locked.
        unsafe { bindings::openmosix_is_shmem(self.vma()) }
    }

    /// Returns whether the fault is in home-resident shared memory.
    pub(crate) fn is_kept(&self) -> bool {
        // SAFETY: By the type invariant the mapping is locked and live.
        unsafe { bindings::openmosix_is_home_resident(self.vma()) }
    }

    /// Returns whether the fault came from user mode.
    pub(crate) fn is_by_program(&self) -> bool {
        self.flags() & bindings::fault_flag_FAULT_FLAG_USER != 0
    }

    /// Returns whether the fault comes from installing a uprobe. Such a fault must neither block
    /// nor fail, because that would affect every process that runs the program.
    pub(crate) fn is_probe(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_is_probe(self.0.as_ptr()) }
    }

    fn flags(&self) -> u32 {
        // SAFETY: By the type invariant.
        unsafe { (*self.0.as_ptr()).flags }
    }

    /// Returns whether this is a retry of the fault.
    pub(crate) fn is_retry(&self) -> bool {
        self.flags() & bindings::fault_flag_FAULT_FLAG_TRIED != 0
    }

    /// Drops the lock so that the handler can block. Returns `None` if the fault forbids that.
    pub(crate) fn unlock(self) -> Option<Retry> {
        let flags = self.flags();
        if flags & bindings::fault_flag_FAULT_FLAG_ALLOW_RETRY == 0
            || flags & bindings::fault_flag_FAULT_FLAG_RETRY_NOWAIT != 0
        {
            return None;
        }
        // SAFETY: By the type invariant the lock is held, and the fault is given up here.
        unsafe { bindings::openmosix_unlock_fault(self.0.as_ptr()) };
        Some(Retry)
    }
}

/// The fault result for an unavailable page. The lock is still held.
pub(crate) const REFUSED: bindings::vm_fault_t = bindings::vm_fault_reason_VM_FAULT_SIGBUS;

/// The fault result that retries the access after the next return to user mode. The lock is still
/// held.
pub(crate) const LATER: bindings::vm_fault_t = bindings::vm_fault_reason_VM_FAULT_NOPAGE;

/// A fault whose lock was dropped, and which must be retried.
pub(crate) struct Retry;

impl Retry {
    /// Returns the result for the fault handler.
    pub(crate) fn result(self) -> bindings::vm_fault_t {
        bindings::vm_fault_reason_VM_FAULT_RETRY
    }
}
