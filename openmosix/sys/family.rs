// SPDX-License-Identifier: GPL-2.0-only

//! Shared memory objects that migrate with a family.
//!
//! C header: [`include/linux/openmosix/shared.h`](srctree/include/linux/openmosix/shared.h)

use super::{
    guest::OwnedFile,
    mm::{
        AddressSpace,
        Vma,
        RUN, //
    }, //
};
use core::{
    ops::{
        Deref,
        Range, //
    },
    ptr::NonNull, //
};
use kernel::{
    bindings,
    error::to_result,
    prelude::*,
    sync::aref::ARef,
    task::Task, //
};

/// The maximum number of processes in a family.
const MAX_MEMBERS: usize = 256;

/// Mask of the mapping kinds that belong to family objects.
pub(crate) const KINDS: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY
    | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY_PART;

/// The kinds of mappings that may be delegated: those of a family, and small files.
pub(crate) const DELEGATED: u32 = KINDS | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_PART;

/// The kinds of shared mappings whose pages migrate with their users.
pub(crate) const MIGRATED: u32 = DELEGATED | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHMEM;

/// The pages of a delegated mapping that are written back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// At least the pages that this process has touched. Another process writes back the rest.
    Touched,
    /// All pages with content.
    All,
}

impl AddressSpace {
    /// Returns which pages of the mapping at `addr` to write back when the process exits.
    pub(crate) fn writeback_at(&self, addr: u64) -> Option<Extent> {
        // SAFETY: The reference keeps the address space alive.
        match unsafe { bindings::openmosix_writeback_at(self.as_ptr(), addr as usize) } {
            bindings::openmosix_writeback_OPENMOSIX_WRITEBACK_TOUCHED => Some(Extent::Touched),
            bindings::openmosix_writeback_OPENMOSIX_WRITEBACK_ALL => Some(Extent::All),
            _ => None,
        }
    }

    /// Returns the address and page count of the first run of shared memory in `range`.
    pub(crate) fn next_shared_run(&self, range: Range<u64>) -> Option<(u64, usize)> {
        let (mut addr, end) = (range.start as usize, range.end as usize);
        // SAFETY: The reference keeps the address space alive.
        let count =
            unsafe { bindings::openmosix_next_shared_run(self.as_ptr(), &mut addr, end, RUN) };
        (count > 0).then_some((addr as u64, count))
    }

    /// Returns whether the writeback of a delegated mapping may need the space that the copies of a
    /// restart take on `device`.
    pub(crate) fn must_return(&self, device: u32) -> bool {
        // SAFETY: The reference keeps the address space alive.
        unsafe { bindings::openmosix_must_return(self.as_ptr(), device) }
    }

    /// Releases the delegated files of a process that exited while migrated.
    pub(crate) fn end_delegation(&self) {
        // SAFETY: The reference keeps the address space alive.
        unsafe { bindings::openmosix_end_delegation(self.as_ptr()) };
    }
}

safe_calls! {
    /// Returns the address space, for comparison only, of a process to which the open file `fd` is
    /// delegated, or 0 if the file is not delegated.
    object_user = openmosix_object_user(fd: u32) -> usize;

    /// Like [`object_user`], for any descriptor of the current process.
    next_object_user = openmosix_next_object_user() -> usize;

    /// Returns whether a child can share all shared memory of the current deputy.
    can_share = openmosix_can_share() -> bool;

    /// Marks that memory as family memory before a fork. Returns whether there is any.
    share = openmosix_share() -> bool;
}

/// Returns whether a range that the current deputy unmaps has delegated content that outlives the
/// mapping.
pub(crate) fn is_needed(start: u64, len: u64) -> bool {
    // SAFETY: The C function does its own locking.
    unsafe { bindings::openmosix_is_needed(start as usize, len as usize) }
}

/// Calls `check` with an array of task pointers and its length.
fn with_pointers<T: Deref<Target = Task>>(
    users: impl ExactSizeIterator<Item = T>,
    check: impl FnOnce(*const *mut bindings::task_struct, u32) -> bool,
) -> Result<bool> {
    let mut tasks = KVec::with_capacity(users.len(), GFP_KERNEL)?;
    for user in users {
        tasks.push(user.as_ptr(), GFP_KERNEL)?;
    }
    Ok(check(tasks.as_ptr(), u32::try_from(tasks.len())?))
}

/// Returns whether `users` includes all users of the current process's shared objects.
///
/// The members must be quiesced and must have marked their mappings.
pub(crate) fn is_complete(users: &[ARef<Task>]) -> Result<bool> {
    with_pointers(users.iter().cloned(), |tasks, count| {
        // SAFETY: The references keep the tasks alive.
        unsafe { bindings::openmosix_family_is_complete(tasks, count) }
    })
}

/// Returns whether only `users` have the shared objects of the first user open.
pub(crate) fn is_family_only(users: &[(ARef<Task>, AddressSpace)]) -> Result<bool> {
    let Some((_, mm)) = users.first() else {
        return Ok(false);
    };
    with_pointers(
        users.iter().map(|(task, _)| task.clone()),
        |tasks, count| {
            // SAFETY: The references keep the tasks and the address space alive.
            unsafe { bindings::openmosix_is_family_only(mm.as_ptr(), tasks, count) }
        },
    )
}

/// Returns the address spaces that share objects with `mm`, directly or transitively, starting with
/// `mm`. Returns `None` if there are more than [`MAX_MEMBERS`].
pub(crate) fn members(mm: &AddressSpace) -> Result<Option<KVec<AddressSpace>>> {
    let mut found = KVec::from_elem(core::ptr::null_mut(), MAX_MEMBERS, GFP_KERNEL)?;
    // Allocate first, so that every reference from C gets an owner that drops it.
    let mut members = KVec::with_capacity(MAX_MEMBERS, GFP_KERNEL)?;
    let mut count = 0;
    // SAFETY: The address space is live, and there is room for `MAX_MEMBERS` pointers.
    let all = unsafe {
        bindings::openmosix_family(mm.as_ptr(), found.as_mut_ptr(), MAX_MEMBERS, &mut count)
    };
    for member in found.iter().take(count).copied().filter_map(NonNull::new) {
        // SAFETY: The C function took an `mm_users` reference, which we now own.
        let member = unsafe { AddressSpace::owned(member) };
        members.push_within_capacity(member).map_err(|_| EINVAL)?;
    }
    Ok(all.then_some(members))
}

/// Returns a task that uses `mm`, or `None` if the process is exiting or not yet visible.
pub(crate) fn user(mm: &AddressSpace) -> Option<ARef<Task>> {
    // SAFETY: The address space is live.
    let user = unsafe { bindings::openmosix_user(mm.as_ptr()) };
    // SAFETY: The C function returned a reference, which we now own.
    NonNull::new(user.cast::<Task>()).map(|task| unsafe { ARef::from_raw(task) })
}

/// An object that guests of one family share.
pub(crate) struct SharedObject(OwnedFile);

impl SharedObject {
    /// Creates an object of `size` bytes.
    pub(crate) fn new(size: usize) -> Result<Self> {
        // SAFETY: The only requirement is a context that may sleep.
        OwnedFile::new(unsafe { bindings::openmosix_new_object(size) }).map(Self)
    }

    /// Returns another reference to the object.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.share())
    }

    /// Maps the object into the current guest.
    pub(crate) fn map(&self, vma: &Vma) -> Result {
        // SAFETY: The file is live; `vma` is checked as the arguments of `mmap()` are.
        to_result(unsafe { bindings::openmosix_map_object(self.0.as_ptr(), vma) })
    }
}
