// SPDX-License-Identifier: GPL-2.0-only

//! Address spaces, as far as pages and mappings of migrated processes go.
//!
//! C header: [`include/linux/openmosix_edge.h`](srctree/include/linux/openmosix_edge.h)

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

use super::pages::Held;
use crate::wire::pages::Excerpt;

/// Bytes of a page.
pub(crate) const PAGE: usize = 4096;

/// The most pages that are asked for at once.
pub(crate) const RUN: usize = 64;

/// A mapping: start, end, protection, kind, stay reasons.
pub(crate) type Vma = bindings::openmosix_vma;

impl From<bindings::openmosix_excerpt> for Excerpt {
    fn from(from: bindings::openmosix_excerpt) -> Self {
        Self {
            file: from.file,
            version: from.version,
            page: from.page,
        }
    }
}

impl From<Excerpt> for bindings::openmosix_excerpt {
    fn from(from: Excerpt) -> Self {
        Self {
            file: from.file,
            version: from.version,
            page: from.page,
        }
    }
}

/// An address space in pages, as `/proc/PID/statm` has it.
pub(crate) type Statm = bindings::openmosix_statm;

/// Pages of a process that must travel with it.
pub(crate) struct OwnPages {
    /// Where the first one is.
    pub(crate) addr: u64,
    /// How many there are.
    pub(crate) count: usize,
    /// Whether they are all zeros.
    pub(crate) are_zeros: bool,
}

/// The content that [`AddressSpace::peek`] and [`AddressSpace::fresh`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageContent {
    /// The page was copied.
    Copied,
    /// The address space has no content of its own there.
    None,
    /// Nothing is mapped there.
    Unmapped,
}

/// Memory that a process shares and uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SharedUse {
    /// None.
    Nothing,
    /// Such as only a few processes can get at, which may move together.
    Familys,
    /// Such as others can get at, too.
    Strangers,
}

/// An address space with users.
///
/// # Invariants
///
/// Holds a reference on `mm_users` of the `mm_struct`.
pub(crate) struct AddressSpace(NonNull<bindings::mm_struct>);

// SAFETY: An `mm_struct` may be used and put from any task.
unsafe impl Send for AddressSpace {}
// SAFETY: The functions called on it lock what they need.
unsafe impl Sync for AddressSpace {}

impl AddressSpace {
    /// The address space of the current task.
    pub(crate) fn current() -> Result<Self> {
        // SAFETY: `current` is valid; only the task itself changes its `mm`.
        let mm = unsafe { (*Task::current_raw()).mm };
        let mm = NonNull::new(mm).ok_or(ESRCH)?;
        // SAFETY: The task holds a reference on `mm_users`, so it is not zero.
        unsafe { bindings::mmget(mm.as_ptr()) };
        // INVARIANT: The reference was just taken.
        Ok(Self(mm))
    }

    /// The address space of any task, if it has one.
    pub(crate) fn of(task: &Task) -> Option<Self> {
        // SAFETY: The task is alive; the function takes a reference or returns null.
        let mm = unsafe { bindings::get_task_mm(task.as_ptr()) };
        // INVARIANT: The reference was just taken.
        NonNull::new(mm).map(Self)
    }

    /// The address space that C hands over.
    ///
    /// # Safety
    ///
    /// Somebody else holds a reference on its `mm_users` meanwhile.
    pub(crate) unsafe fn from_raw(mm: NonNull<bindings::mm_struct>) -> Self {
        // SAFETY: By the safety requirements.
        unsafe { bindings::mmget(mm.as_ptr()) };
        // INVARIANT: The reference was just taken.
        Self(mm)
    }

    /// The address space that C gives away.
    ///
    /// # Safety
    ///
    /// It comes with a reference on its `mm_users`.
    pub(super) unsafe fn owned(mm: NonNull<bindings::mm_struct>) -> Self {
        // INVARIANT: By the safety requirements.
        Self(mm)
    }

    /// Identifies the address space, for comparison only.
    pub(crate) fn id(&self) -> usize {
        self.0.as_ptr() as usize
    }

    /// The address space, for other edges.
    pub(super) fn as_ptr(&self) -> *mut bindings::mm_struct {
        self.0.as_ptr()
    }

    /// A reference that does not keep the memory alive.
    pub(crate) fn weak(&self) -> WeakAddressSpace {
        // SAFETY: By the type invariant the `mm_struct` is live.
        unsafe { bindings::mmgrab(self.0.as_ptr()) };
        WeakAddressSpace(self.0)
    }

    /// The first mapping that ends behind `from`.
    pub(crate) fn next_vma(&self, from: u64) -> Option<Vma> {
        let mut vma = Vma::default();
        // SAFETY: By the type invariant; `vma` is room for one.
        unsafe { bindings::openmosix_next_vma(self.0.as_ptr(), from as usize, &mut vma) }
            .then_some(vma)
    }

    /// The next run of pages that must travel with the process, from `addr` on: `most` of them at most. With `objects` they
    /// may be those that it shares with its family.
    pub(crate) fn next_run(
        &self,
        addr: u64,
        most: usize,
        objects: bool,
    ) -> Result<Option<OwnPages>> {
        let (mut at, mut are_zeros) = (addr as usize, false);
        let mm = self.0.as_ptr();
        // SAFETY: By the type invariant; `at` and `are_zeros` are used during the call only.
        let count =
            unsafe { bindings::openmosix_next_run(mm, &mut at, most, objects, &mut are_zeros) };
        if count < 0 {
            return Err(Error::from_errno(count as i32));
        }
        Ok((count > 0).then_some(OwnPages {
            addr: at as u64,
            count: count as usize,
            are_zeros,
        }))
    }

    /// Holds up to `count` pages from `addr` on, faulting them in.
    pub(crate) fn hold(&self, addr: u64, count: usize) -> Result<Held> {
        // SAFETY: By the type invariant; the function does what is required.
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

    /// Holds up to `count` pages of a file, of which a guest has mapped that excerpt at `addr`; `ESTALE` if something else
    /// is there by now.
    pub(crate) fn hold_file(&self, addr: u64, excerpt: Excerpt, count: usize) -> Result<Held> {
        let excerpt = excerpt.into();
        // SAFETY: By the type invariant; the function does what is required.
        unsafe {
            Held::get(count, |pages| {
                let mm = self.0.as_ptr();
                bindings::openmosix_get_file_pages(mm, addr as usize, &excerpt, count, pages)
            })
        }
    }

    /// Notices that there is no uprobe any more.
    pub(crate) fn forget_probes(&self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_forget_probes(self.0.as_ptr()) };
    }

    /// Bytes from `addr` to the end of a mapping in which the process can have content of its own; 0 if there is none.
    pub(crate) fn own_room(&self, addr: u64) -> usize {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_own_room(self.0.as_ptr(), addr as usize) }
    }

    /// Gives a page its content, in place of whatever is there.
    pub(crate) fn put(&self, addr: u64, data: &[u8]) -> Result {
        if data.len() != PAGE || addr % PAGE as u64 != 0 {
            return Err(EINVAL);
        }
        // SAFETY: By the type invariant; `data` is a page of bytes.
        kernel::error::to_result(unsafe {
            bindings::openmosix_put_page(self.0.as_ptr(), addr as usize, data.as_ptr().cast())
        })
    }

    /// Changes bytes of a page that is there: of one page at most.
    pub(crate) fn patch(&self, addr: u64, data: &[u8]) -> Result {
        if data.len() > PAGE - addr as usize % PAGE {
            return Err(EINVAL);
        }
        // SAFETY: By the type invariant; `data` is as long as said, and does not reach beyond the page.
        kernel::error::to_result(unsafe {
            bindings::openmosix_patch_page(
                self.0.as_ptr(),
                addr as usize,
                data.as_ptr().cast(),
                data.len(),
            )
        })
    }

    /// Copies a page if the address space has content of its own there.
    pub(crate) fn peek(&self, addr: u64, to: &mut [u8; PAGE]) -> Result<PageContent> {
        // SAFETY: By the type invariant; `to` is room for a page.
        content(unsafe {
            bindings::openmosix_peek_page(
                self.0.as_ptr(),
                addr as usize & !(PAGE - 1),
                to.as_mut_ptr().cast(),
            )
        })
    }

    /// Reads bytes of one page without mapping it: what is mapped there, the file's content, or zeros.
    pub(crate) fn read(&self, addr: u64, to: &mut [u8]) -> Result {
        // SAFETY: By the type invariant; `to` is room for its length.
        kernel::error::to_result(unsafe {
            bindings::openmosix_read(
                self.0.as_ptr(),
                addr as usize,
                to.as_mut_ptr().cast(),
                to.len(),
            )
        })
    }

    /// Returns the content of a page before the process writes to it: [`PageContent::Copied`] from a file, or zeros.
    pub(crate) fn fresh(&self, addr: u64, to: &mut [u8; PAGE]) -> Result<PageContent> {
        // SAFETY: By the type invariant; `to` is room for a page.
        content(unsafe {
            bindings::openmosix_fresh_page(self.0.as_ptr(), addr as usize, to.as_mut_ptr().cast())
        })
    }

    /// Does a call that is under way use a page at home yet?
    pub(crate) fn is_held(&self, addr: u64) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_is_held(self.0.as_ptr(), addr as usize) }
    }

    /// Removes home's temporary copy of a guest's page, and returns its last content.
    pub(crate) fn take(&self, addr: u64, to: &mut [u8; PAGE]) -> Result<PageContent> {
        // SAFETY: By the type invariant; `to` has room for a page.
        content(unsafe {
            bindings::openmosix_take_page(self.0.as_ptr(), addr as usize, to.as_mut_ptr().cast())
        })
    }

    /// Forgets a range that is behind the end of the file that is mapped there, all of what was written to it too.
    pub(crate) fn cut(&self, start: u64, len: u64) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_cut(self.0.as_ptr(), start as usize, len as usize) };
    }

    /// Frees all memory, and keeps the mappings.
    pub(crate) fn release(&self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_release(self.0.as_ptr()) };
    }

    /// Whether there are nearly as many mappings as there may be. A call that changes them may fail then.
    pub(crate) fn is_crowded(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_is_crowded(self.0.as_ptr()) }
    }

    /// Pages in mappings that grow down.
    pub(crate) fn stack_pages(&self) -> usize {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_stack_pages(self.0.as_ptr()) }
    }

    /// Does a range touch mappings of one of these kinds (a mask of `1 << kind`)?
    pub(crate) fn range_has(&self, start: u64, len: u64, kinds: u32) -> bool {
        // SAFETY: By the type invariant.
        unsafe {
            bindings::openmosix_range_has(self.0.as_ptr(), start as usize, len as usize, kinds)
        }
    }

    /// Which memory that it shares has the process touched since this was asked last? None if it shares none.
    pub(crate) fn uses_shared(&self) -> Option<SharedUse> {
        // SAFETY: By the type invariant.
        match unsafe { bindings::openmosix_uses_shared(self.0.as_ptr()) } {
            bindings::openmosix_sharing_OPENMOSIX_SHARES_NOTHING => None,
            bindings::openmosix_sharing_OPENMOSIX_SHARES_QUIETLY => Some(SharedUse::Nothing),
            bindings::openmosix_sharing_OPENMOSIX_USES_FAMILYS => Some(SharedUse::Familys),
            _ => Some(SharedUse::Strangers),
        }
    }

    /// Lets a mapping that grows down reach down to `addr`.
    pub(crate) fn grow(&self, addr: u64) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_grow(self.0.as_ptr(), addr as usize) };
    }

    /// Bytes of memory in use.
    pub(crate) fn resident(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_resident(self.0.as_ptr()) as u64 }
    }

    /// The same without what it may share.
    pub(crate) fn private(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_private(self.0.as_ptr()) as u64 }
    }

    /// Bytes of memory that the process takes along, in swap too.
    pub(crate) fn needed(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_needed(self.0.as_ptr()) as u64 }
    }

    /// The most bytes of memory that were ever in use.
    pub(crate) fn peak(&self) -> u64 {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_peak(self.0.as_ptr()) as u64 }
    }

    /// Its pages, counted.
    pub(crate) fn statm(&self) -> Statm {
        let mut statm = Statm::default();
        // SAFETY: By the type invariant; `statm` is room for one.
        unsafe { bindings::openmosix_get_statm(self.0.as_ptr(), &mut statm) };
        statm
    }

    /// Marks the address space as half of a migrated process, until the claim is dropped.
    pub(crate) fn claim(self) -> Claim {
        let no_huge = self.mark();
        self.claimed(no_huge)
    }

    /// The same for that of a child, whose parent's is marked.
    pub(crate) fn claim_like(self, parent: &Claim) -> Claim {
        self.mark();
        self.claimed(parent.no_huge)
    }

    /// Marks it; whether huge pages were kept out of it before.
    pub(crate) fn mark(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_mm_claim(self.0.as_ptr()) }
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

    /// Where the vDSO and its data begin, or 0.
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

// SAFETY: As for `Mm`.
unsafe impl Send for WeakAddressSpace {}
// SAFETY: As for `Mm`.
unsafe impl Sync for WeakAddressSpace {}

impl WeakAddressSpace {
    /// The address space, if it still has users.
    pub(crate) fn get(&self) -> Option<AddressSpace> {
        // SAFETY: By the type invariant the struct is there; this takes a reference or fails.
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

/// The mark on half of a migrated process; taken off when dropped, at the latest. Only the process's own task puts it on
/// and takes it off.
pub(crate) struct Claim {
    mm: AddressSpace,
    /// It is there, and has to be taken off.
    marked: AtomicBool,
    /// Huge pages were kept out of the address space before.
    no_huge: bool,
    /// Pages that it shows, and has elsewhere.
    shown: AtomicUsize,
    /// The control group that bears them, if there are any: a reference of ours.
    group: AtomicPtr<bindings::mem_cgroup>,
}

impl Claim {
    /// Has the address space show so many bytes of memory, which the process has elsewhere: to itself, too. Only the
    /// process's own task does that.
    ///
    /// # Errors
    ///
    /// `ENOMEM` if that is more than its control group may have.
    pub(crate) fn show(&self, bytes: u64) -> Result {
        let shown = self.shown.load(Ordering::Relaxed);
        let mut group = self.group.load(Ordering::Relaxed);
        // SAFETY: By the type invariant of `Mm`; `group` is what this function has left there.
        let now = unsafe {
            bindings::openmosix_show_resident(self.mm.0.as_ptr(), &mut group, shown, bytes)
        };
        self.group.store(group, Ordering::Relaxed);
        if now < 0 {
            return Err(Error::from_errno(now as i32));
        }
        self.shown.store(now as usize, Ordering::Relaxed);
        Ok(())
    }

    /// Shows none any more.
    pub(crate) fn hide(&self) {
        // There is always room for less.
        let _ = self.show(0);
    }

    /// Takes the mark off, if it is there.
    pub(crate) fn end(&self) {
        self.hide();
        if self.marked.swap(false, Ordering::AcqRel) {
            // SAFETY: By the type invariant of `Mm`.
            unsafe { bindings::openmosix_mm_free(self.mm.0.as_ptr(), self.no_huge) };
        }
    }

    /// Leaves the mark on for good: the address space ends, and its memory is lost.
    pub(crate) fn keep(&self) {
        self.hide();
        self.marked.store(false, Ordering::Release);
    }

    /// The address space.
    pub(crate) fn mm(&self) -> &AddressSpace {
        &self.mm
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.end();
    }
}
