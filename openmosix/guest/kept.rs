// SPDX-License-Identifier: GPL-2.0-only

//! Memory that the process shares with others, which is kept at home: who touches it comes there.

use super::thread::GuestThread;
use crate::{
    sys::{
        fault::{
            PageFault,
            LATER,
            REFUSED, //
        },
        mm::AddressSpace,
        task, //
    },
    syscall::Args, //
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    bindings,
    prelude::*, //
};

/// The kind of such mappings, and its mask.
pub(super) const KIND: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_KEPT;
pub(super) const KEPT: u32 = 1 << KIND;

/// Has an address space any?
pub(super) fn has_any(mm: &AddressSpace) -> bool {
    mm.range_has(0, u64::MAX, KEPT)
}

impl GuestThread {
    /// A page of it is needed; asks for no sleep. The program makes its access once more at home. A call gets no such page:
    /// one that home does for the guest is then done with the program's own pointers.
    pub(crate) fn touches_kept(&self, fault: &PageFault) -> bindings::vm_fault_t {
        if !fault.is_by_program() {
            return REFUSED;
        }
        self.touched.store(true, Relaxed);
        task::raise_resume();
        LATER
    }

    /// May a call that is not done at home need such memory?
    pub(super) fn may_need_kept(&self, args: &Args) -> Result<bool> {
        if !self.guest.keeps.load(Relaxed) {
            return Ok(false);
        }
        let mm = AddressSpace::current()?;
        Ok(args.iter().any(|arg| mm.range_has(*arg, 1, KEPT)))
    }
}
