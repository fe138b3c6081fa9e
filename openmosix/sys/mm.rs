// SPDX-License-Identifier: GPL-2.0-only

//! Address spaces: the pages and mappings of migrated processes.
//!
//! C headers: [`include/linux/openmosix/vma.h`](srctree/include/linux/openmosix/vma.h),
//! [`include/linux/openmosix/pages.h`](srctree/include/linux/openmosix/pages.h)

use core::{
    ptr::NonNull,
    sync::atomic::{
        AtomicBool,
        AtomicPtr,
        AtomicUsize,
        Ordering, //
    },
};
use kernel::{
    bindings,
    prelude::*,
    task::Task, //
};

use super::pages::{
    Held,
    TakenPage, //
};
use crate::wire::pages::FileRef;

/// The page size in bytes.
pub(crate) const PAGE: usize = 4096;

/// The mask of home-resident shared memory among the kinds of mappings.
pub(crate) const HOME_RESIDENT: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_KEPT;

/// The maximum number of pages per request.
pub(crate) const RUN: usize = 64;

/// A mapping: start, end, protection, kind, stay reasons.
pub(crate) type Vma = bindings::openmosix_vma;

impl From<bindings::openmosix_file_ref> for FileRef {
    fn from(from: bindings::openmosix_file_ref) -> Self {
        Self {
            file: from.file,
            version: from.version,
            page: from.page,
        }
    }
}

impl From<FileRef> for bindings::openmosix_file_ref {
    fn from(from: FileRef) -> Self {
        Self {
            file: from.file,
            version: from.version,
            page: from.page,
        }
    }
}

/// The sizes of an address space in pages, as in `/proc/PID/statm`.
pub(crate) type Statm = bindings::openmosix_statm;

/// The pages that an image contains.
#[derive(Clone, Copy)]
#[repr(u32)]
pub(crate) enum PageScope {
    /// The pages of private mappings.
    Private = bindings::openmosix_page_scope_OPENMOSIX_PAGES_PRIVATE,
    /// Also shared memory that has no other user.
    Own = bindings::openmosix_page_scope_OPENMOSIX_PAGES_OWN,
    /// Also the objects of the family.
    Family = bindings::openmosix_page_scope_OPENMOSIX_PAGES_FAMILY,
}

/// A run of pages that must migrate with the process.
pub(crate) struct OwnPages {
    /// The address of the first page.
    pub(crate) addr: u64,
    /// The number of pages.
    pub(crate) count: usize,
    /// Whether all pages are zero.
    pub(crate) are_zeros: bool,
}

/// The content that [`AddressSpace::peek`] and [`AddressSpace::fresh`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageContent {
    /// The page was copied.
    Copied,
    /// The address space has no private content at the address.
    None,
    /// The address is not mapped.
    Unmapped,
}

/// The kind of shared memory that a process has accessed recently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedUse {
    /// No shared memory was accessed.
    Nothing,
    /// Only memory that can migrate with a family.
    FamilyOnly,
    /// Memory that processes outside a family can also reach.
    NonFamily,
}

/// The two classes of shared mappings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SharedSize {
    /// One page, like a semaphore. Home performs a guest's rare accesses to it.
    Small,
    Large,
}

impl SharedSize {
    /// Returns the class of a mapping of `len` bytes.
    pub(crate) fn of(len: u64) -> Self {
        match len <= PAGE as u64 {
            true => Self::Small,
            false => Self::Large,
        }
    }
}

/// An address space with users.
///
/// # Invariants
///
/// Holds a reference on `mm_users` of the `mm_struct`.
pub(crate) struct AddressSpace(NonNull<bindings::mm_struct>);

// SAFETY: An `mm_struct` may be used and put from any task.
unsafe impl Send for AddressSpace {}
// SAFETY: The C functions do their own locking.
unsafe impl Sync for AddressSpace {}

impl AddressSpace {
    /// Returns the address space of the current task.
    pub(crate) fn current() -> Result<Self> {
        // SAFETY: `current` is valid; only the task itself changes its `mm`.
        let mm = unsafe { (*Task::current_raw()).mm };
        let mm = NonNull::new(mm).ok_or(ESRCH)?;
        // SAFETY: The task holds a reference on `mm_users`, so it is not zero.
        unsafe { bindings::mmget(mm.as_ptr()) };
        // INVARIANT: The reference was just taken.
        Ok(Self(mm))
    }

    /// Returns the address space of `task`, if the task has one.
    pub(crate) fn of(task: &Task) -> Option<Self> {
        // SAFETY: The task is alive; the function takes a reference or returns null.
        let mm = unsafe { bindings::get_task_mm(task.as_ptr()) };
        // INVARIANT: The reference was just taken.
        NonNull::new(mm).map(Self)
    }

    /// Takes a new reference on an address space that C code passed in.
    ///
    /// # Safety
    ///
    /// The caller must ensure that `mm_users` stays nonzero during the call.
    pub(crate) unsafe fn from_raw(mm: NonNull<bindings::mm_struct>) -> Self {
        // SAFETY: By the safety requirements.
        unsafe { bindings::mmget(mm.as_ptr()) };
        // INVARIANT: The reference was just taken.
        Self(mm)
    }

    /// Takes ownership of a reference from C code.
    ///
    /// # Safety
    ///
    /// The caller must own a reference on `mm_users`, which this function consumes.
    pub(super) unsafe fn owned(mm: NonNull<bindings::mm_struct>) -> Self {
        // INVARIANT: By the safety requirements.
        Self(mm)
    }

    /// Identifies the address space, for comparison only.
    pub(crate) fn id(&self) -> usize {
        self.0.as_ptr() as usize
    }

    /// Returns the raw pointer, for the other wrappers in `sys`.
    pub(super) fn as_ptr(&self) -> *mut bindings::mm_struct {
        self.0.as_ptr()
    }

    /// Returns a reference that does not keep the mappings alive.
    pub(crate) fn weak(&self) -> WeakAddressSpace {
        // SAFETY: By the type invariant the `mm_struct` is live.
        unsafe { bindings::mmgrab(self.0.as_ptr()) };
        WeakAddressSpace(self.0)
    }

    /// Returns the first mapping that ends above `from`.
    pub(crate) fn next_vma(&self, from: u64) -> Option<Vma> {
        let mut vma = Vma::default();
        // SAFETY: By the type invariant; `vma` is valid for writes.
        unsafe { bindings::openmosix_next_vma(self.0.as_ptr(), from as usize, &mut vma) }
            .then_some(vma)
    }

    /// Returns the next run of up to `max` pages, at or above `addr`, in `scope`.
    pub(crate) fn next_run(
        &self,
        addr: u64,
        max: usize,
        scope: PageScope,
    ) -> Result<Option<OwnPages>> {
        let (mut at, mut are_zeros) = (addr as usize, false);
        let mm = self.0.as_ptr();
        // SAFETY: By the type invariant; `at` and `are_zeros` are used during the call only.
        let count =
            unsafe { bindings::openmosix_next_run(mm, &mut at, max, scope as u32, &mut are_zeros) };
        if count < 0 {
            return Err(Error::from_errno(count as i32));
        }
        Ok((count > 0).then_some(OwnPages {
            addr: at as u64,
            count: count as usize,
            are_zeros,
        }))
    }

    /// Faults in and takes references on up to `count` pages, starting at `addr`.
    pub(crate) fn hold(&self, addr: u64, count: usize) -> Result<Held> {
        // SAFETY: By the type invariant; the C function meets the contract of `Held::get`.
        let held = unsafe {
            Held::get(count, |pages| {
                bindings::openmosix_get_pages(self.0.as_ptr(), addr as usize, count, pages)
            })
        }?;
        if held.count() == 0 {
            return Err(EFAULT);
        }
        Ok(held)
    }

    /// Takes references on up to `count` pages of the file range that a guest maps at `addr`. Fails
    /// with `ESTALE` if the mapping has been replaced.
    pub(crate) fn hold_file(&self, addr: u64, file_ref: FileRef, count: usize) -> Result<Held> {
        let file_ref = file_ref.into();
        // SAFETY: By the type invariant; the C function meets the contract of `Held::get`.
        unsafe {
            Held::get(count, |pages| {
                let mm = self.0.as_ptr();
                bindings::openmosix_get_file_pages(mm, addr as usize, &file_ref, count, pages)
            })
        }
    }

    /// Clears the uprobe flag if no uprobes remain.
    pub(crate) fn forget_probes(&self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_forget_probes(self.0.as_ptr()) };
    }

    /// Returns the bytes from `addr` to the end of a mapping that can hold private content, or 0 if
    /// there is no such mapping.
    pub(crate) fn own_room(&self, addr: u64) -> usize {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_private_len(self.0.as_ptr(), addr as usize) }
    }

    /// Installs a page with the content `data`, replacing any existing page.
    pub(crate) fn put(&self, addr: u64, data: &[u8]) -> Result {
        if data.len() != PAGE || addr % PAGE as u64 != 0 {
            return Err(EINVAL);
        }
        // SAFETY: By the type invariant; `data` is a page of bytes.
        kernel::error::to_result(unsafe {
            bindings::openmosix_put_page(self.0.as_ptr(), addr as usize, data.as_ptr().cast())
        })
    }

    /// Like [`Self::put`], but keeps a page that is private to the process already.
    pub(crate) fn supply(&self, addr: u64, data: &[u8]) -> Result {
        if data.len() != PAGE || addr % PAGE as u64 != 0 {
            return Err(EINVAL);
        }
        // SAFETY: By the type invariant; `data` is a page of bytes.
        kernel::error::to_result(unsafe {
            bindings::openmosix_supply_page(self.0.as_ptr(), addr as usize, data.as_ptr().cast())
        })
    }

    /// Overwrites part of an existing page. `data` must not cross a page boundary.
    pub(crate) fn patch(&self, addr: u64, data: &[u8]) -> Result {
        self.store(addr, data, false)
    }

    /// Like [`Self::patch`], but leaves the bytes alone for which `data` has a zero.
    pub(crate) fn patch_nonzero(&self, addr: u64, data: &[u8]) -> Result {
        self.store(addr, data, true)
    }

    fn store(&self, addr: u64, data: &[u8], skips_zeros: bool) -> Result {
        if data.len() > PAGE - addr as usize % PAGE {
            return Err(EINVAL);
        }
        // SAFETY: By the type invariant; `data` has the given length and stays within the page.
        kernel::error::to_result(unsafe {
            bindings::openmosix_patch_page(
                self.0.as_ptr(),
                addr as usize,
                data.as_ptr(),
                data.len(),
                skips_zeros,
            )
        })
    }

    /// Copies a page if its content is private to the address space.
    pub(crate) fn peek(&self, addr: u64, to: &mut [u8; PAGE]) -> Result<PageContent> {
        // SAFETY: By the type invariant; `to` has room for a page.
        content(unsafe {
            bindings::openmosix_peek_page(
                self.0.as_ptr(),
                addr as usize & !(PAGE - 1),
                to.as_mut_ptr().cast(),
            )
        })
    }

    /// Reads part of one page without faulting it in. The bytes come from the mapped page or the
    /// file, or are zero.
    pub(crate) fn read(&self, addr: u64, to: &mut [u8]) -> Result {
        // SAFETY: By the type invariant; `to` is valid for writes of the given length.
        kernel::error::to_result(unsafe {
            bindings::openmosix_read(
                self.0.as_ptr(),
                addr as usize,
                to.as_mut_ptr().cast(),
                to.len(),
            )
        })
    }

    /// Returns the content of a page before the process writes to it: [`PageContent::Copied`] from
    /// a file, or zeros.
    pub(crate) fn fresh(&self, addr: u64, to: &mut [u8; PAGE]) -> Result<PageContent> {
        // SAFETY: By the type invariant; `to` has room for a page.
        content(unsafe {
            bindings::openmosix_fresh_page(self.0.as_ptr(), addr as usize, to.as_mut_ptr().cast())
        })
    }

    /// Returns whether a system call in progress still uses a page on the home node.
    pub(crate) fn is_held(&self, addr: u64) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_is_held(self.0.as_ptr(), addr as usize) }
    }

    /// Removes home's temporary copy of a guest's page, and returns its content. Also returns the
    /// page if I/O may still change it.
    pub(crate) fn take(
        &self,
        addr: u64,
        to: &mut [u8; PAGE],
    ) -> Result<(PageContent, Option<TakenPage>)> {
        let (mm, mut held) = (self.0.as_ptr(), core::ptr::null_mut());
        // SAFETY: By the type invariant; `to` has room for a page.
        let ret = unsafe {
            bindings::openmosix_take_page(mm, addr as usize, to.as_mut_ptr().cast(), &mut held)
        };
        // SAFETY: The C function has taken a reference on the page that it has stored.
        let held = NonNull::new(held).map(|page| unsafe { TakenPage::from_raw(page) });
        Ok((content(ret)?, held))
    }

    /// Drops the pages of a range beyond the end of a truncated file, including private copies.
    pub(crate) fn cut(&self, start: u64, len: u64) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_zap_truncated(self.0.as_ptr(), start as usize, len as usize) };
    }

    /// Frees all memory, and keeps the mappings.
    pub(crate) fn release(&self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_release(self.0.as_ptr()) };
    }

    /// Returns whether the number of mappings is close to the limit, so that a system call that
    /// changes the layout may fail.
    pub(crate) fn near_map_limit(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_near_map_limit(self.0.as_ptr()) }
    }

    /// Returns the number of pages in stack mappings.
    pub(crate) fn stack_pages(&self) -> usize {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_stack_pages(self.0.as_ptr()) }
    }

    /// Returns the mapping that contains `addr`.
    pub(crate) fn vma_at(&self, addr: u64) -> Option<Vma> {
        self.next_vma(addr).filter(|vma| vma.start as u64 <= addr)
    }

    /// Returns whether a range overlaps a mapping of one of `kinds`, a mask of `1 << kind`.
    pub(crate) fn range_has(&self, start: u64, len: u64, kinds: u32) -> bool {
        // SAFETY: By the type invariant.
        unsafe {
            bindings::openmosix_range_has(self.0.as_ptr(), start as usize, len as usize, kinds)
        }
    }

    /// Returns which shared memory of a `size` the process has accessed since the last call, or
    /// `None` if it shares no such memory.
    pub(crate) fn uses_shared(&self, size: SharedSize) -> Option<SharedUse> {
        let is_small = size == SharedSize::Small;
        // SAFETY: By the type invariant.
        match unsafe { bindings::openmosix_uses_shared(self.0.as_ptr(), is_small) } {
            bindings::openmosix_sharing_OPENMOSIX_SHARES_NOTHING => None,
            bindings::openmosix_sharing_OPENMOSIX_SHARES_IDLE => Some(SharedUse::Nothing),
            bindings::openmosix_sharing_OPENMOSIX_USES_FAMILY_ONLY => Some(SharedUse::FamilyOnly),
            _ => Some(SharedUse::NonFamily),
        }
    }

    /// Expands a stack mapping down to `addr`.
    pub(crate) fn grow(&self, addr: u64) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_grow(self.0.as_ptr(), addr as usize) };
    }

    /// Returns the RSS in bytes.
    pub(crate) fn resident(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_resident(self.0.as_ptr()) as u64 }
    }

    /// Returns the RSS in bytes, excluding shared memory.
    pub(crate) fn private(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_private(self.0.as_ptr()) as u64 }
    }

    /// Returns the bytes of memory that migrate with the process, including swap.
    pub(crate) fn needed(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_needed(self.0.as_ptr()) as u64 }
    }

    /// Estimates [`Self::needed`] for a guest, without taking a lock.
    pub(crate) fn dirty(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_dirty_bytes(self.0.as_ptr()) }
    }

    /// Returns the peak RSS in bytes.
    pub(crate) fn peak(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_peak(self.0.as_ptr()) as u64 }
    }

    /// Returns the `/proc/PID/statm` values.
    pub(crate) fn statm(&self) -> Statm {
        let mut statm = Statm::default();
        // SAFETY: By the type invariant; `statm` is valid for writes.
        unsafe { bindings::openmosix_get_statm(self.0.as_ptr(), &mut statm) };
        statm
    }

    /// Marks the address space as belonging to a migrated process, until the claim is dropped.
    pub(crate) fn claim(self) -> Claim {
        let no_huge = self.mark();
        self.claimed(no_huge)
    }

    /// Like [`Self::claim`], for a child that inherits the huge page setting saved in `parent`.
    pub(crate) fn claim_like(self, parent: &Claim) -> Claim {
        self.mark();
        self.claimed(parent.no_huge)
    }

    /// Marks the address space, and returns whether huge pages were already disabled.
    pub(crate) fn mark(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_mm_claim(self.0.as_ptr(), false) }
    }

    /// Like [`Self::claim`], for the address space of a guest, which keeps its huge pages.
    pub(crate) fn claim_as_guest(self) -> Claim {
        // SAFETY: By the type invariant.
        let no_huge = unsafe { bindings::openmosix_mm_claim(self.0.as_ptr(), true) };
        self.claimed(no_huge)
    }

    fn claimed(self, no_huge: bool) -> Claim {
        Claim {
            mm: self,
            marked: AtomicBool::new(true),
            no_huge,
            shown: AtomicUsize::new(0),
            group: AtomicPtr::new(core::ptr::null_mut()),
        }
    }

    /// Returns the start address of the vDSO and its data, or 0.
    pub(crate) fn vdso(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_vdso_start(self.0.as_ptr()) as u64 }
    }
}

fn content(ret: c_int) -> Result<PageContent> {
    match ret {
        1 => Ok(PageContent::Copied),
        0 => Ok(PageContent::None),
        ret if ret == EFAULT.to_errno() => Ok(PageContent::Unmapped),
        ret => Err(Error::from_errno(ret)),
    }
}

impl Drop for AddressSpace {
    fn drop(&mut self) {
        // SAFETY: By the type invariant the reference is ours. The task that drops it may sleep.
        unsafe { bindings::mmput(self.0.as_ptr()) };
    }
}

/// An address space that may have lost its users.
///
/// # Invariants
///
/// Holds a reference on `mm_count`.
pub(crate) struct WeakAddressSpace(NonNull<bindings::mm_struct>);

// SAFETY: As for `AddressSpace`.
unsafe impl Send for WeakAddressSpace {}
// SAFETY: As for `AddressSpace`.
unsafe impl Sync for WeakAddressSpace {}

impl WeakAddressSpace {
    /// Returns the same value as [`AddressSpace::id`].
    pub(crate) fn id(&self) -> usize {
        self.0.as_ptr() as usize
    }

    /// Returns the address space if it still has users.
    pub(crate) fn get(&self) -> Option<AddressSpace> {
        // SAFETY: By the type invariant the `mm_struct` is valid. The call takes a reference or
        // fails.
        let alive = unsafe { bindings::mmget_not_zero(self.0.as_ptr()) };
        // INVARIANT: The reference was just taken.
        alive.then_some(self.0).map(AddressSpace)
    }
}

impl Drop for WeakAddressSpace {
    fn drop(&mut self) {
        // SAFETY: By the type invariant the reference is ours.
        unsafe { bindings::mmdrop(self.0.as_ptr()) };
    }
}

/// The mark on an address space of a migrated process. Cleared on drop at the latest.
///
/// Only the process's own task sets and clears the mark.
pub(crate) struct Claim {
    mm: AddressSpace,
    /// Whether the mark still has to be cleared.
    marked: AtomicBool,
    /// Whether huge pages were disabled before the claim.
    pub(super) no_huge: bool,
    /// The number of remote pages accounted to the address space.
    shown: AtomicUsize,
    /// An owned reference to the cgroup that is charged for those pages, or null.
    group: AtomicPtr<bindings::mem_cgroup>,
}

/// The effect of a control group's limit on memory that is on another node.
#[derive(Clone, Copy)]
#[repr(u32)]
pub(crate) enum GroupLimit {
    /// A charge that exceeds the limit fails.
    Fails = bindings::openmosix_limit_OPENMOSIX_LIMIT_FAILS,
    /// Such a charge is also an OOM event of the group, with the caller as victim.
    Kills = bindings::openmosix_limit_OPENMOSIX_LIMIT_KILLS,
    /// The group is not charged, unless it has been since the process left.
    Exempt = bindings::openmosix_limit_OPENMOSIX_LIMIT_EXEMPT,
}

impl Claim {
    /// Accounts `bytes` of remote memory to the address space, visible to the process itself too.
    /// Only the process's own task may call this method.
    ///
    /// # Errors
    ///
    /// `ENOMEM` if the cgroup limit would be exceeded.
    pub(crate) fn show(&self, bytes: u64, limit: GroupLimit) -> Result {
        let (mm, shown) = (self.mm.0.as_ptr(), self.shown.load(Ordering::Relaxed));
        let mut group = self.group.load(Ordering::Relaxed);
        // SAFETY: By the type invariant of `AddressSpace`; `group` is null or was set by an earlier
        // call.
        let now = unsafe {
            bindings::openmosix_show_resident(mm, &mut group, shown, bytes, limit as u32)
        };
        self.group.store(group, Ordering::Relaxed);
        if now < 0 {
            return Err(Error::from_errno(now as i32));
        }
        self.shown.store(now as usize, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the accounted bytes, which are 0 during a return.
    pub(crate) fn shown(&self) -> u64 {
        (self.shown.load(Ordering::Relaxed) * PAGE) as u64
    }

    /// Removes the accounting of remote memory.
    pub(crate) fn hide(&self) {
        // Uncharging cannot fail.
        let _ = self.show(0, GroupLimit::Fails);
    }

    /// Clears the mark, if set.
    pub(crate) fn end(&self) {
        self.hide();
        if self.marked.swap(false, Ordering::AcqRel) {
            // SAFETY: By the type invariant of `AddressSpace`.
            unsafe { bindings::openmosix_mm_free(self.mm.0.as_ptr(), self.no_huge) };
        }
    }

    /// Leaves the mark set permanently, for an exiting process whose memory is lost.
    pub(crate) fn keep(&self) {
        self.hide();
        self.marked.store(false, Ordering::Release);
    }

    /// Returns whether the process itself had disabled huge pages.
    pub(crate) fn had_no_huge(&self) -> bool {
        self.no_huge
    }

    /// Returns the address space.
    pub(crate) fn mm(&self) -> &AddressSpace {
        &self.mm
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.end();
    }
}
