// SPDX-License-Identifier: GPL-2.0-only

//! Guest creation.
//!
//! C header: [`include/linux/openmosix/guest.h`](srctree/include/linux/openmosix/guest.h)

use super::mm::{
    Vma,
    PAGE, //
};
use crate::wire::id::NodeId;
use core::ptr::NonNull;
use kernel::{
    bindings,
    error::{
        from_err_ptr,
        to_result, //
    },
    prelude::*, //
};

/// The pages that a fetch fills.
pub(crate) struct FetchedPages<'a>(&'a [*mut bindings::page]);

impl FetchedPages<'_> {
    /// Wraps `count` pages.
    ///
    /// # Safety
    ///
    /// `pages` must point to `count` pages to which the result has exclusive access while it lives.
    pub(crate) unsafe fn from_raw(pages: *mut *mut bindings::page, count: usize) -> Self {
        // SAFETY: By the safety requirements.
        Self(unsafe { core::slice::from_raw_parts(pages, count) })
    }

    /// Returns the number of pages.
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Iterates over the contents of the pages.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut [u8; PAGE]> {
        // SAFETY: By the safety requirements of `from_raw()`; x86-64 has no highmem.
        (self.0.iter()).map(|&page| unsafe { &mut *bindings::page_address(page).cast() })
    }
}

/// Marks the shared mappings of the current, quiesced process. The mappings are home-resident until
/// the [`Claim`](super::mm::Claim) ends, or are delegated if `with_family` says that the family
/// migrates too. Returns false if the process cannot leave.
pub(crate) fn mark_shared(with_family: bool) -> bool {
    // SAFETY: The C function does its own locking.
    unsafe { bindings::openmosix_mark_shared(with_family) }
}

/// Makes a new mapping of the current deputy home-resident if it is shared. Returns whether the
/// mapping is home-resident.
pub(crate) fn mark_new_shared(addr: u64) -> bool {
    // SAFETY: The C function does its own locking.
    unsafe { bindings::openmosix_mark_new_shared(addr as usize) }
}

/// Initializes the state that all guests of this node share.
pub(crate) fn start() -> Result {
    // SAFETY: Called once, before there is any guest.
    to_result(unsafe { bindings::openmosix_guest_start() })
}

/// The pid namespace for the guests from one pid namespace of a home node.
///
/// # Invariants
///
/// The pointer comes from `openmosix_new_ids()`, and this value owns the reference.
pub(crate) struct Ids(NonNull<bindings::nsproxy>);

// SAFETY: Any task may use and release the `nsproxy`.
unsafe impl Send for Ids {}
// SAFETY: Creating a task only reads the `nsproxy`.
unsafe impl Sync for Ids {}

impl Ids {
    /// Creates an empty namespace. Must be called from a workqueue worker.
    pub(crate) fn new() -> Result<Self> {
        // SAFETY: A worker runs in the initial namespaces.
        let ids = from_err_ptr(unsafe { bindings::openmosix_new_ids() })?;
        // INVARIANT: The `nsproxy` was just created.
        NonNull::new(ids).map(Self).ok_or(ENOMEM)
    }

    /// Creates the task that will become the guest with pid `id`, or with any pid if `id` is 0.
    /// Must be called from a workqueue worker.
    pub(crate) fn start_guest<S: FirstStep>(&self, id: u32, step: S) -> Result<u32> {
        let id = i32::try_from(id)?;
        begin(step, |step| {
            // SAFETY: By the type invariant; `first()` takes ownership of the box.
            unsafe { bindings::openmosix_start_guest(self.0.as_ptr(), id, Some(first::<S>), step) }
        })
    }
}

/// The setup that a new task runs first. The task enters user mode on success and exits on failure.
pub(crate) trait FirstStep: Send + 'static {
    /// Whether a failure terminates the whole process, not only this task.
    const ENDS_ALL: bool = true;

    /// Runs the setup.
    fn take(&self) -> Result;

    /// Returns the wait status with which the task exits if the setup fails.
    fn exit_status(&self) -> u16 {
        0
    }
}

/// Calls `start`, which creates a task that runs [`first`] and returns the pid or an error.
fn begin<S: FirstStep>(step: S, start: impl FnOnce(*mut c_void) -> c_int) -> Result<u32> {
    let step = KBox::into_raw(KBox::new(step, GFP_KERNEL)?);
    let id = start(step.cast());
    u32::try_from(id).map_err(|_| {
        // SAFETY: No task was created, so we still own the box.
        drop(unsafe { KBox::from_raw(step) });
        Error::from_errno(id)
    })
}

/// The entry point of a new task.
///
/// # Safety
///
/// `step` must come from `KBox::<S>::into_raw`, and the caller must give up ownership.
unsafe extern "C" fn first<S: FirstStep>(step: *mut c_void) -> c_int {
    // SAFETY: By the safety requirements.
    let step = unsafe { KBox::from_raw(step.cast::<S>()) };
    let (taken, status) = (step.take(), step.exit_status());
    drop(step);
    match taken {
        Ok(()) => 0,
        // SAFETY: The task has no user context yet, and holds no locks.
        Err(_) if S::ENDS_ALL => unsafe { bindings::do_group_exit(status.into()) },
        // SAFETY: As above.
        Err(_) => unsafe { bindings::do_exit(status as c_long) },
    }
}

/// Adds a thread to the current process and returns the thread id. A guest passes the required
/// `id`; any other process passes 0.
pub(crate) fn start_thread<S: FirstStep>(id: u32, step: S) -> Result<u32> {
    let id = i32::try_from(id)?;
    begin(step, |step| {
        // SAFETY: `first()` takes ownership of the box.
        unsafe { bindings::openmosix_start_thread(id, Some(first::<S>), step) }
    })
}

/// Returns whether a child would inherit the namespaces of the current process and, if `memory` is
/// set, all of its memory.
pub(crate) fn child_inherits_all(memory: bool) -> bool {
    // SAFETY: Only reads state of `current`.
    unsafe { bindings::openmosix_child_inherits_all(memory) }
}

/// Returns the number in the file `name` of the guests' control group, if it has one.
pub(crate) fn slice_number(name: &CStr) -> Option<u64> {
    // SAFETY: `name` is a valid string.
    Some(unsafe { bindings::openmosix_slice_number(name.as_char_ptr()) })
        .filter(|number| *number != u64::MAX)
}

/// Forks the current process and returns the child's pid. The parent receives `exit_signal` when
/// the child exits. With `CLONE_PIDFD`, the descriptor is written to `pidfd`.
pub(crate) fn start_child<S: FirstStep>(
    flags: u64,
    exit_signal: u32,
    pidfd: u64,
    step: S,
) -> Result<u32> {
    let exit_signal = i32::try_from(exit_signal)?;
    begin(step, |step| {
        // SAFETY: `first()` takes ownership of the box.
        unsafe {
            bindings::openmosix_start_child(flags, exit_signal, pidfd, Some(first::<S>), step)
        }
    })
}

/// Recomputes the address space size of the current process, which a migrated parent forked without
/// `CLONE_VM`.
pub(crate) fn recount_vm() {
    // SAFETY: Called in process context, by a task that has an address space.
    unsafe { bindings::openmosix_recount_vm() };
}

/// Makes the current process exit unnoticed by its parent, after an aborted fork.
pub(crate) fn abort_child() {
    // SAFETY: Acts on `current`.
    unsafe { bindings::openmosix_abort_child() };
}

/// Clones the current guest. `args` holds the flags, stack, `parent_tid`, `child_tid` and `tls`
/// arguments of `clone()`.
pub(crate) fn clone_guest(id: u32, args: &[u64; 5]) -> Result {
    let id = i32::try_from(id)?;
    // SAFETY: `args` has five elements, which are validated as for `clone()`.
    to_result(unsafe { bindings::openmosix_clone_guest(id, args.as_ptr()) })
}

impl Drop for Ids {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_put_ids(self.0.as_ptr()) };
    }
}

/// Gives the current task an ordinary, empty user address space.
pub(crate) fn become_guest() -> Result {
    // SAFETY: Acts on `current`.
    to_result(unsafe { bindings::openmosix_become_guest() })
}

/// Creates one mapping in the current guest. With `replace`, existing mappings are replaced
/// atomically.
pub(crate) fn map(home: NodeId, vma: &Vma, replace: bool) -> Result {
    // SAFETY: Acts on `current`; `vma` is checked as the arguments of `mmap()` are.
    to_result(unsafe { bindings::openmosix_map(home.get(), vma, replace) })
}

/// Invalidates the cached pages of the files that the current guest maps in a range.
pub(crate) fn invalidate_files(start: u64, len: u64) {
    // SAFETY: Acts on `current`, which has an address space.
    unsafe { bindings::openmosix_invalidate_files(start as usize, len as usize) };
}

/// A kernel-internal file.
///
/// # Invariants
///
/// Holds a reference on the file.
pub(super) struct OwnedFile(NonNull<bindings::file>);

// SAFETY: A `struct file` may be used and put from any task.
unsafe impl Send for OwnedFile {}
// SAFETY: The C functions do their own locking.
unsafe impl Sync for OwnedFile {}

impl OwnedFile {
    /// Takes ownership of a newly created file, or converts an error pointer.
    pub(super) fn new(file: *mut bindings::file) -> Result<Self> {
        // INVARIANT: The new file is ours.
        NonNull::new(from_err_ptr(file)?).map(Self).ok_or(ENOMEM)
    }

    /// Returns another reference to the file.
    pub(super) fn share(&self) -> Self {
        // SAFETY: By the type invariant there is a reference.
        unsafe { bindings::get_file(self.0.as_ptr()) };
        // INVARIANT: The reference was just taken.
        Self(self.0)
    }

    pub(super) fn as_ptr(&self) -> *mut bindings::file {
        self.0.as_ptr()
    }
}

impl Drop for OwnedFile {
    fn drop(&mut self) {
        // SAFETY: By the type invariant the reference is ours.
        unsafe { bindings::fput(self.0.as_ptr()) };
    }
}

/// Drops all privileges of the current task on this node.
pub(crate) fn sandbox() -> Result {
    // SAFETY: Acts on `current`.
    to_result(unsafe { bindings::openmosix_sandbox() })
}

/// Maps this kernel's vDSO at the address that the vDSO has on the home node.
pub(crate) fn map_vdso(addr: u64) -> Result {
    // SAFETY: Acts on `current`, which has an address space.
    to_result(unsafe { bindings::openmosix_map_vdso(addr as usize) })
}

/// Returns the start and end of the current task's heap.
pub(crate) fn brk() -> (u64, u64) {
    let (mut start, mut end) = (0, 0);
    // SAFETY: `current` has an address space, and both pointers are valid.
    unsafe { bindings::openmosix_get_brk(&mut start, &mut end) };
    (start as u64, end as u64)
}

/// Sets the start and end of the current guest's heap.
pub(crate) fn set_brk(start: u64, end: u64) -> Result {
    // SAFETY: `current` has an address space.
    to_result(unsafe { bindings::openmosix_set_brk(start as usize, end as usize) })
}

/// Unmaps a range of the current guest.
pub(crate) fn unmap(start: u64, len: u64) -> Result {
    // SAFETY: `current` has an address space; the range is checked as that of `munmap()` is.
    to_result(unsafe { bindings::vm_munmap(start as usize, len as usize) })
}

/// Scratch memory in which the deputy places system call arguments. Unmapped on drop.
pub(crate) struct Window {
    addr: u64,
    len: usize,
}

impl Window {
    /// Maps `len` bytes.
    pub(crate) fn new(len: usize) -> Result<Self> {
        // SAFETY: `current` has an address space.
        let addr = unsafe { bindings::openmosix_window(len) };
        if addr as isize >= -4095 && (addr as isize) < 0 {
            return Err(Error::from_errno(addr as i32));
        }
        Ok(Self {
            addr: addr as u64,
            len,
        })
    }

    /// Returns the start address.
    pub(crate) fn addr(&self) -> u64 {
        self.addr
    }

    /// Detaches the window without unmapping it, after the current task has switched to another
    /// address space.
    pub(crate) fn leave(self) -> LeftWindow {
        let left = LeftWindow(self.addr, self.len);
        core::mem::forget(self);
        left
    }

    /// Returns the size in bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }
}

/// A window in an address space that the current task no longer uses.
pub(crate) struct LeftWindow(u64, usize);

impl LeftWindow {
    /// Unmaps the window. The current task must use the address space that contains the window.
    pub(crate) fn close(self) {
        let Self(addr, len) = self;
        drop(Window { addr, len });
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        // SAFETY: We own the range. If the task has released its `mm`, the C function does nothing.
        unsafe { bindings::openmosix_close_window(self.addr as usize, self.len) };
    }
}
