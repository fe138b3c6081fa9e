// SPDX-License-Identifier: GPL-2.0-only

//! Making guests.
//!
//! C header: [`include/linux/openmosix_edge.h`](srctree/include/linux/openmosix_edge.h)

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

/// The most pages that are asked for at once.
const AT_ONCE: usize = 32;

/// Has `read` fill new pages; returns what it does.
///
/// # Safety
///
/// `pages` are `count` pages that nobody else uses.
pub(crate) unsafe fn fill(
    pages: *mut *mut bindings::page,
    count: usize,
    read: impl FnOnce(&mut [&mut [u8]]) -> Result<usize>,
) -> Result<usize> {
    // SAFETY: By the safety requirements.
    let pages = unsafe { core::slice::from_raw_parts(pages, count.min(AT_ONCE)) };
    let mut room: [&mut [u8]; AT_ONCE] = Default::default();
    for (room, &page) in room.iter_mut().zip(pages) {
        // SAFETY: By the safety requirements.
        *room = unsafe {
            core::slice::from_raw_parts_mut(bindings::page_address(page).cast::<u8>(), PAGE)
        };
    }
    read(room.get_mut(..pages.len()).ok_or(EINVAL)?)
}

/// Marks the shared mappings of the current, quiesced process: they stay at home until its
/// [`Claim`](super::mm::Claim) ends, or are delegated if its family `gathers`. Returns false if the
/// process cannot leave.
pub(crate) fn keep_shared(gathers: bool) -> bool {
    // SAFETY: The function takes the locks that it needs.
    unsafe { bindings::openmosix_keep_shared(gathers) }
}

/// Does the same with a mapping that the current process has made while it is away; whether it is kept.
pub(crate) fn keep_new(addr: u64) -> bool {
    // SAFETY: It takes the locks that it needs.
    unsafe { bindings::openmosix_keep_new(addr as usize) }
}

/// Makes what all guests of this node need.
pub(crate) fn start() -> Result {
    // SAFETY: Called once, before there is any guest.
    to_result(unsafe { bindings::openmosix_guest_start() })
}

/// The ids of guests from one pid namespace at home.
///
/// # Invariants
///
/// Comes from `openmosix_new_ids()`, and is ours to put.
pub(crate) struct Ids(NonNull<bindings::nsproxy>);

// SAFETY: It may be used and put from any task.
unsafe impl Send for Ids {}
// SAFETY: A task that makes others with it only reads it.
unsafe impl Sync for Ids {}

impl Ids {
    /// None is taken yet. Called in a worker.
    pub(crate) fn new() -> Result<Self> {
        // SAFETY: A worker has the namespaces of the machine.
        let ids = from_err_ptr(unsafe { bindings::openmosix_new_ids() })?;
        // INVARIANT: It is new.
        NonNull::new(ids).map(Self).ok_or(ENOMEM)
    }

    /// Makes the task that will be a guest with that id, or any if that is 0. Called in a worker.
    pub(crate) fn start_guest<S: FirstStep>(&self, id: u32, step: S) -> Result<u32> {
        let id = i32::try_from(id)?;
        begin(step, |step| {
            // SAFETY: By the type invariant; `first()` takes over the box that it is given.
            unsafe { bindings::openmosix_start_guest(self.0.as_ptr(), id, Some(first::<S>), step) }
        })
    }
}

/// The first thing that a new task does. If it succeeds, the task enters user mode next; if not, it ends.
pub(crate) trait FirstStep: Send + 'static {
    /// Its process ends with it.
    const ENDS_ALL: bool = true;

    /// Does it.
    fn take(&self) -> Result;
}

/// Has `start` make a task that begins with [`first`], which returns its id or an error.
fn begin<S: FirstStep>(step: S, start: impl FnOnce(*mut c_void) -> c_int) -> Result<u32> {
    let step = KBox::into_raw(KBox::new(step, GFP_KERNEL)?);
    let id = start(step.cast());
    u32::try_from(id).map_err(|_| {
        // SAFETY: There is no task that could have taken it over.
        drop(unsafe { KBox::from_raw(step) });
        Error::from_errno(id)
    })
}

/// Runs in a new task.
///
/// # Safety
///
/// `step` is an `S` in a box, given away.
unsafe extern "C" fn first<S: FirstStep>(step: *mut c_void) -> c_int {
    // SAFETY: By the safety requirements.
    let step = unsafe { KBox::from_raw(step.cast::<S>()) };
    let taken = step.take();
    drop(step);
    match taken {
        Ok(()) => 0,
        // SAFETY: The task has no user context yet, and holds no locks.
        Err(_) if S::ENDS_ALL => unsafe { bindings::do_group_exit(0) },
        // SAFETY: As above.
        Err(_) => unsafe { bindings::do_exit(0) },
    }
}

/// Makes a thread of the current guest with that id; or of another process, with any, if it is 0. Returns the id.
pub(crate) fn start_thread<S: FirstStep>(id: u32, step: S) -> Result<u32> {
    let id = i32::try_from(id)?;
    begin(step, |step| {
        // SAFETY: `first()` takes over the box that it is given.
        unsafe { bindings::openmosix_start_thread(id, Some(first::<S>), step) }
    })
}

/// Would a child of the current process have all that this has, its `memory` included? It may be born into other
/// namespaces, or without some of it.
pub(crate) fn passes_on(memory: bool) -> bool {
    // SAFETY: Looks at `current`.
    unsafe { bindings::openmosix_passes_on(memory) }
}

/// Makes a child of the current process, which gets `exit_signal` at its end; returns its id. If the flags ask for a
/// descriptor, it is written to `pidfd`.
pub(crate) fn start_child<S: FirstStep>(
    flags: u64,
    exit_signal: u32,
    pidfd: u64,
    step: S,
) -> Result<u32> {
    let exit_signal = i32::try_from(exit_signal)?;
    begin(step, |step| {
        // SAFETY: `first()` takes over the box that it is given.
        unsafe {
            bindings::openmosix_start_child(flags, exit_signal, pidfd, Some(first::<S>), step)
        }
    })
}

/// Counts the mappings of the current process, a child with memory of its own that was born while its parent was away.
pub(crate) fn count_child() {
    // SAFETY: Called in process context, by a task that has memory.
    unsafe { bindings::openmosix_count_child() };
}

/// Lets nobody notice that the current process ends, which has run nothing.
pub(crate) fn unborn() {
    // SAFETY: Acts on `current`.
    unsafe { bindings::openmosix_unborn() };
}

/// Makes another task of the current guest as `clone()` does: flags, stack, where to write the id for the parent and for
/// the child, and the child's own data.
pub(crate) fn clone_guest(id: u32, args: &[u64; 5]) -> Result {
    let id = i32::try_from(id)?;
    // SAFETY: `args` has as many; they are checked as those of `clone()` are.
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

/// Makes one mapping of the current guest, whose home is that node. With `replace` it atomically
/// replaces existing mappings.
pub(crate) fn map(home: NodeId, vma: &Vma, replace: bool) -> Result {
    // SAFETY: Acts on `current`; `vma` is checked as the arguments of `mmap()` are.
    to_result(unsafe { bindings::openmosix_map(home.get(), vma, replace) })
}

/// Files have changed that the current guest maps in that range.
pub(crate) fn forget_files(start: u64, len: u64) {
    // SAFETY: Acts on `current`, which has an address space.
    unsafe { bindings::openmosix_forget_files(start as usize, len as usize) };
}

/// A file that the kernel has made for itself.
///
/// # Invariants
///
/// Holds a reference on the file.
pub(super) struct OwnedFile(NonNull<bindings::file>);

// SAFETY: A `struct file` may be used and put from any task.
unsafe impl Send for OwnedFile {}
// SAFETY: The functions called on it lock what they need.
unsafe impl Sync for OwnedFile {}

impl OwnedFile {
    /// Takes over what a function has made, or its error.
    pub(super) fn new(file: *mut bindings::file) -> Result<Self> {
        // INVARIANT: The new file is ours.
        NonNull::new(from_err_ptr(file)?).map(Self).ok_or(ENOMEM)
    }

    /// The same file.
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

/// Puts the current task into the control group of guests, if the owner of the machine has made it.
pub(crate) fn join_slice() {
    // SAFETY: Acts on `current`.
    unsafe { bindings::openmosix_join_slice() };
}

/// Takes every right on this node from the current task.
pub(crate) fn sandbox() -> Result {
    // SAFETY: Acts on `current`.
    to_result(unsafe { bindings::openmosix_sandbox() })
}

/// Lets the clocks of the current task go on from those of its home, which are so far ahead.
pub(crate) fn set_clocks(monotonic: i64, boottime: i64, realtime: i64) -> Result {
    // SAFETY: Acts on `current`.
    to_result(unsafe { bindings::openmosix_set_clocks(monotonic, boottime, realtime) })
}

/// Maps the vDSO of this kernel where it was at home.
pub(crate) fn map_vdso(addr: u64) -> Result {
    // SAFETY: Acts on `current`, which has an address space.
    to_result(unsafe { bindings::openmosix_map_vdso(addr as usize) })
}

/// Begin and end of the heap of the current task.
pub(crate) fn brk() -> (u64, u64) {
    let (mut start, mut end) = (0, 0);
    // SAFETY: `current` has an address space; both are live.
    unsafe { bindings::openmosix_get_brk(&mut start, &mut end) };
    (start as u64, end as u64)
}

/// Sets begin and end of the heap of the current guest.
pub(crate) fn set_brk(start: u64, end: u64) -> Result {
    // SAFETY: `current` has an address space.
    to_result(unsafe { bindings::openmosix_set_brk(start as usize, end as usize) })
}

/// Unmaps a range of the current guest.
pub(crate) fn unmap(start: u64, len: u64) -> Result {
    // SAFETY: `current` has an address space; the range is checked as that of `munmap()` is.
    to_result(unsafe { bindings::vm_munmap(start as usize, len as usize) })
}

/// Memory of the deputy's own, for the arguments of calls; unmapped when dropped.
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

    /// Where it is.
    pub(crate) fn addr(&self) -> u64 {
        self.addr
    }

    /// The current task has another address space by now: what is left in the one before.
    pub(crate) fn leave(self) -> LeftWindow {
        let left = LeftWindow(self.addr, self.len);
        core::mem::forget(self);
        left
    }

    /// Its bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }
}

/// A window in memory that the current task does not use any more.
pub(crate) struct LeftWindow(u64, usize);

impl LeftWindow {
    /// The current task uses that memory.
    pub(crate) fn close(self) {
        let Self(addr, len) = self;
        drop(Window { addr, len });
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        // SAFETY: The range is ours. A task that has lost its memory has lost the window too.
        unsafe { bindings::openmosix_close_window(self.addr as usize, self.len) };
    }
}
