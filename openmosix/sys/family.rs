// SPDX-License-Identifier: GPL-2.0-only

//! Objects of memory that only a few processes share.
//!
//! C header: [`include/linux/openmosix_edge.h`](srctree/include/linux/openmosix_edge.h)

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

/// The most processes that move together.
const MOST: usize = 256;

/// The kinds of mappings that show what a family has taken along, as a mask.
pub(crate) const KINDS: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY
    | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY_PART;

/// The kinds of mappings that may be delegated: those of a family, and small files.
pub(crate) const DELEGATED: u32 = KINDS | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_PART;

/// The pages of a delegated mapping that are written back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// At least the pages that this process has touched. Another process writes back the rest.
    Touched,
    /// All pages with content.
    All,
}

impl AddressSpace {
    /// Returns which pages of the mapping at `addr` must return when the process exits.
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

    /// Lets other tasks use the files of a process that has ended while away.
    pub(crate) fn end_delegation(&self) {
        // SAFETY: The reference keeps the address space alive.
        unsafe { bindings::openmosix_end_delegation(self.as_ptr()) };
    }
}

safe_calls! {
    /// The address space, for comparison only, of a process that has taken along what the current one has open by that
    /// descriptor; 0 if that is no object, or at home.
    object_user = openmosix_object_user(fd: u32) -> usize;

    /// The same by any descriptor.
    next_object_user = openmosix_next_object_user() -> usize;

    /// May a child share all objects that the current process, which is away, has alone?
    can_share = openmosix_can_share() -> bool;

    /// A child will share them: they are their family's from then on. Returns whether there are any.
    share = openmosix_share() -> bool;
}

/// Would something of an object that the current process, which is away, unmaps be needed later?
pub(crate) fn is_needed(start: u64, len: u64) -> bool {
    // SAFETY: It takes the locks that it needs.
    unsafe { bindings::openmosix_is_needed(start as usize, len as usize) }
}

/// Calls `check` with pointers to tasks, and how many there are.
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

/// Do all who use objects of the current process move together? They stand still, and are marked as a family; `users` are
/// their tasks.
pub(crate) fn is_gathered(users: &[ARef<Task>]) -> Result<bool> {
    with_pointers(users.iter().cloned(), |tasks, count| {
        // SAFETY: The references keep all of them alive.
        unsafe { bindings::openmosix_is_gathered(tasks, count) }
    })
}

/// Has nobody but these processes the objects open that the first of them uses?
pub(crate) fn are_theirs(users: &[(ARef<Task>, AddressSpace)]) -> Result<bool> {
    let Some((_, mm)) = users.first() else {
        return Ok(false);
    };
    with_pointers(
        users.iter().map(|(task, _)| task.clone()),
        |tasks, count| {
            // SAFETY: The references keep all of them alive.
            unsafe { bindings::openmosix_are_theirs(mm.as_ptr(), tasks, count) }
        },
    )
}

/// The address spaces that share objects, directly or by others, the given one first; none if there are more than [`MOST`].
pub(crate) fn members(mm: &AddressSpace) -> Result<Option<KVec<AddressSpace>>> {
    let mut found = KVec::from_elem(core::ptr::null_mut(), MOST, GFP_KERNEL)?;
    // The references that come are given back by dropping these.
    let mut members = KVec::with_capacity(MOST, GFP_KERNEL)?;
    let mut count = 0;
    // SAFETY: The address space is live, and there is room for `MOST` pointers.
    let all =
        unsafe { bindings::openmosix_family(mm.as_ptr(), found.as_mut_ptr(), MOST, &mut count) };
    for member in found.iter().take(count).copied().filter_map(NonNull::new) {
        // SAFETY: It comes with a reference on its users, which is ours.
        let member = unsafe { AddressSpace::owned(member) };
        members.push_within_capacity(member).map_err(|_| EINVAL)?;
    }
    Ok(all.then_some(members))
}

/// A task of the process that uses an address space; none if that ends, or has yet to begin.
pub(crate) fn user(mm: &AddressSpace) -> Option<ARef<Task>> {
    // SAFETY: The address space is live.
    let user = unsafe { bindings::openmosix_user(mm.as_ptr()) };
    // SAFETY: It comes with a reference, which is ours.
    NonNull::new(user.cast::<Task>()).map(|task| unsafe { ARef::from_raw(task) })
}

/// An object that guests of one family share.
pub(crate) struct SharedObject(OwnedFile);

impl SharedObject {
    /// Makes one of so many bytes.
    pub(crate) fn new(size: usize) -> Result<Self> {
        // SAFETY: May be called anywhere where one may sleep.
        OwnedFile::new(unsafe { bindings::openmosix_new_object(size) }).map(Self)
    }

    /// The same object.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.share())
    }

    /// Maps it into the current guest.
    pub(crate) fn map(&self, vma: &Vma) -> Result {
        // SAFETY: The file is live; `vma` is checked as the arguments of `mmap()` are.
        to_result(unsafe { bindings::openmosix_map_object(self.0.as_ptr(), vma) })
    }
}
