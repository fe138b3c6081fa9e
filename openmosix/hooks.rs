// SPDX-License-Identifier: GPL-2.0-only

//! The entry points that C calls. Each converts its arguments and calls into safe code.
//!
//! C headers: [`include/linux/openmosix/`](srctree/include/linux/openmosix/). The headers and
//! Documentation/openmosix/internals/hooks.rst describe the context of each hook.

mod clone;
mod isa;
mod resources;

use crate::{
    checkpoint::file::ImageFile,
    deputy,
    grants::{
        self,
        pins, //
    },
    guest,
    migrate::{
        self,
        NextStep, //
    },
    placement,
    procfs::{
        changes::ChangesFile,
        pid, //
    },
    recorder,
    sys::{
        self,
        cpu::Regs,
        guest::FetchedPages,
        mm::AddressSpace,
        task_slot::{
            current_state,
            state_of, //
        },
        vfs::VfsPath, //
    },
    syscall::{
        self,
        CallOp, //
    },
    task_state::{
        join,
        Role,
        TaskState, //
    },
};
use core::ptr::NonNull;
use kernel::{
    bindings,
    ffi::{
        c_char,
        c_int,
        c_long,
        c_uint,
        c_ulong,
        c_void, //
    },
    prelude::*,
    seq_file::SeqFile,
    sync::Arc,
    task::Task, //
};

/// C: `mfs_here()`. Returns the node on which the current process runs; does not sleep.
#[cfg(CONFIG_OPENMOSIX_MFS)]
#[export]
pub(crate) extern "C" fn mfs_here() -> u16 {
    // SAFETY: The exit hook cannot run before this returns.
    match unsafe { current_state() }.map_or(0, |state| state.process().node()) {
        0 => crate::cluster::id_self().map_or(0, |id| id.get()),
        node => node,
    }
}

/// C: `__openmosix_syscall()`. Entry of a system call of a guest; may sleep; no locks held.
///
/// # Safety
///
/// `regs` are the user registers of the current task.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_syscall(regs: *mut bindings::pt_regs) -> bool {
    // SAFETY: The exit hook cannot run before this returns.
    let Some(state) = (unsafe { current_state() }) else {
        return false;
    };
    let Role::Guest(guest) = state.role() else {
        return false;
    };
    // SAFETY: By the safety requirements; no other code accesses the registers meanwhile.
    guest.syscall(Regs::new(unsafe { &mut *regs }))
}

/// C: `__openmosix_resume()`. On the way to user mode; may sleep; no locks held.
///
/// # Safety
///
/// Called for the current task on its way to user mode, with its user registers; or null, before it
/// enters a virtual machine.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_resume(regs: *mut bindings::pt_regs) {
    // SAFETY: The exit hook can only run inside `run_deputy()`, which then does not return.
    let Some(state) = (unsafe { current_state() }) else {
        return;
    };
    // SAFETY: By the safety requirements these are the user registers of the current task, if there
    // are any.
    let Some(regs) = (unsafe { regs.as_mut() }) else {
        return migrate::before_vm_entry(state);
    };
    let regs = &mut Regs::new(regs);
    let mut next = migrate::before_user_mode(state, regs);
    while let NextStep::Serve(deputy) = next {
        let raw = Arc::as_ptr(&deputy);
        // The task's role owns the deputy. A reference on this stack frame would leak if the task
        // exits inside `run_deputy()`.
        drop(deputy);
        // SAFETY: Only this task changes its role: in `finish_deputy()`, or in the exit hook.
        let end = migrate::run_deputy(state, unsafe { &*raw });
        next = migrate::finish_deputy(state, end, regs);
    }
}

/// C: `__openmosix_fork()`. In `copy_process()`.
///
/// # Safety
///
/// `child` is not visible yet.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_fork(child: *mut bindings::task_struct) {
    // SAFETY: By the safety requirements, no other task accesses the child.
    unsafe {
        let work = &raw mut (*child).thread_info.syscall_work;
        work.write(work.read() & !(1 << bindings::syscall_work_bit_SYSCALL_WORK_BIT_OPENMOSIX));
        bindings::openmosix_unboost_child(child);
    }
}

/// C: `__openmosix_forked()`. At the end of `copy_process()`, if the parent has a state; may sleep;
/// no locks held.
///
/// # Safety
///
/// `child` is a child of the current task, and does not run yet.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_forked(child: *mut bindings::task_struct) {
    // SAFETY: The exit hook cannot run before this returns.
    let Some(parent) = (unsafe { current_state() }) else {
        return;
    };
    // SAFETY: By the safety requirements the child is alive.
    let child = unsafe { &*child.cast::<Task>() };
    if sys::task::is_worker(child) {
        return;
    }
    let is_thread = !sys::task::is_process(child);
    match parent.role() {
        Role::Guest(thread) => clone::attach_guest(child, parent, thread),
        _ if is_thread => match join(child, parent.process(), Role::Local) {
            Ok(state) => state.thread().inherit_affinity(parent.thread()),
            // The thread is attached later, on demand.
            Err(_) => pr_debug!("no memory for thread {}\n", child.pid()),
        },
        role => {
            let is_away = matches!(role, Role::Deputy(_));
            if let Err(error) = clone::inherit(child, parent, is_away) {
                pr_warn!(
                    "process {} failed to inherit its placement rules: {error:?}\n",
                    child.pid()
                );
            }
        }
    }
}

/// C: `__openmosix_exec()`. In `bprm_execve()`, which has succeeded; may sleep; no locks held.
#[export]
pub(crate) extern "C" fn __openmosix_exec(secure: bool) {
    // SAFETY: The exit hook cannot run before this returns.
    let state = unsafe { current_state() };
    if let Some(state) = state {
        // In these cases the files in `/proc/PID` no longer belong to the previous owner.
        let changes_owner = secure || !sys::task::is_dumpable();
        state.process().exec(changes_owner);
        state.process().vfork().complete();
        // A request that waited for this `execve()` is due now.
        sys::task::raise_resume();
    }
    placement::at_exec(state);
}

/// C: `__openmosix_exit()`. In `do_exit()`; may sleep; no locks held; memory and files still there.
///
/// # Safety
///
/// `task` is current, and has `PF_EXITING`.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_exit(task: *mut bindings::task_struct) {
    // SAFETY: The borrow ends before the state is taken. Page faults need the state.
    if let Some(Role::Deputy(deputy)) = unsafe { current_state() }.map(TaskState::role) {
        deputy.release_futexes();
    }
    // SAFETY: By the safety requirements. No hook that borrows the state returns after this one.
    let state = unsafe { sys::task_slot::take(&*task.cast()) };
    if sys::task::is_process(&sys::task::current()) {
        placement::programs::add_run(state.as_ref().map(|it| &**it.process()));
    }
    if let Some(state) = state {
        migrate::ended(&state);
    }
}

/// C: `__openmosix_force_sig()`. Any context; does not sleep.
///
/// # Safety
///
/// `info` is a complete siginfo, `task` a live task.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_force_sig(
    info: *mut bindings::kernel_siginfo,
    task: *mut bindings::task_struct,
    fatal: bool,
) -> bool {
    if task != Task::current_raw() {
        return false;
    }
    // SAFETY: The exit hook cannot run before this returns.
    let Some(state) = (unsafe { current_state() }) else {
        return false;
    };
    let Role::Guest(guest) = state.role() else {
        return false;
    };
    // SAFETY: By the safety requirements.
    guest.intercept_fault(unsafe { &*info }, fatal)
}

/// C: `__openmosix_stopped()`. After a stop; no locks held.
#[export]
pub(crate) extern "C" fn __openmosix_stopped() {
    // SAFETY: The exit hook cannot run before this returns.
    if let Some(state) = unsafe { current_state() } {
        state.thread().stopped();
    }
}

/// C: `__openmosix_fault()`. Page fault on an empty entry; `mmap_lock` or a VMA lock is held.
///
/// # Safety
///
/// `vmf` is a fault in an address space that has `MMF_OPENMOSIX`.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_fault(
    vmf: *mut bindings::vm_fault,
) -> bindings::vm_fault_t {
    // SAFETY: By the safety requirements.
    let fault = unsafe { sys::fault::PageFault::from_raw(vmf) };
    // SAFETY: The exit hook cannot run before this returns.
    let state = unsafe { current_state() };
    if state.is_none() && fault.is_mine() && fault.is_shmem() {
        // A task releases its robust futexes after the exit hook has taken its state.
        if let Some(guest) = guest::table::find_by_memory(fault.mm()) {
            guest.touch(fault.addr());
            return 0;
        }
    }
    match state.map(TaskState::role) {
        Some(Role::Deputy(deputy)) if deputy.mm().id() == fault.mm() => deputy.fault(fault),
        Some(Role::Guest(guest)) if fault.is_mine() && fault.is_kept() => {
            guest.home_shmem_fault(&fault)
        }
        Some(Role::Guest(thread)) if fault.is_mine() && fault.is_shmem() => {
            thread.guest().touch(fault.addr());
            0
        }
        // None of the task's own memory is on another node.
        Some(Role::Local | Role::Guest(_) | Role::NewGuest(_) | Role::Arriving)
            if fault.is_mine() =>
        {
            0
        }
        None if crate::image::loan::is_reader(fault.mm()) => 0,
        // A uprobe is installed only in the copy at home, and makes the process return there.
        _ if fault.is_probe() => 0,
        // The memory belongs to another process, which must return home first.
        _ if !fault.is_retry() => {
            let mm = fault.mm();
            fault.unlock().map_or(sys::fault::REFUSED, |retry| {
                // If this fails, the retried fault reports the error.
                let _ = deputy::table::return_and_wait(mm);
                retry.result()
            })
        }
        _ => sys::fault::REFUSED,
    }
}

/// C: `openmosix_lacks_memory()`. Before a write fault of a program; may sleep.
#[export]
pub(crate) extern "C" fn openmosix_lacks_memory() -> bool {
    // SAFETY: The exit hook cannot run before this returns.
    unsafe { current_state() }.is_some_and(resources::lacks_memory)
}

/// C: `openmosix_await_memory()`. After [`openmosix_lacks_memory`], with `mmap_lock` or a VMA lock
/// held for reading. Returns whether the task has waited, and must repeat its access.
#[export]
pub(crate) extern "C" fn openmosix_await_memory() -> bool {
    // SAFETY: The exit hook cannot run before this returns.
    unsafe { current_state() }.is_some_and(resources::await_memory)
}

/// C: `__openmosix_may_commit()`. In `__vm_enough_memory()`; `mmap_lock` may be held.
#[export]
pub(crate) extern "C" fn __openmosix_may_commit(pages: u64) -> bool {
    // SAFETY: The exit hook cannot run before this returns.
    unsafe { current_state() }.is_some_and(|state| resources::may_commit(state, pages))
}

/// C: `openmosix_job_cpus()`. Returns the CPUs of the current task's job, or 0; does not sleep.
#[export]
pub(crate) extern "C" fn openmosix_job_cpus() -> u32 {
    // SAFETY: The exit hook cannot run before this returns.
    unsafe { current_state() }.map_or(0, |state| state.process().resources().cpus)
}

/// C: `openmosix_job_memory()`. Returns the bytes of the current task's job, or 0; does not sleep.
#[export]
pub(crate) extern "C" fn openmosix_job_memory() -> u64 {
    // SAFETY: The exit hook cannot run before this returns.
    unsafe { current_state() }.map_or(0, |state| state.process().resources().bytes)
}

/// C: `openmosix_job_affinity()`. In the affinity calls; may sleep; no locks held. Returns `-ENOSYS`
/// if the call refers to the CPUs of this node.
///
/// # Safety
///
/// `task` is alive.
#[export]
pub(crate) unsafe extern "C" fn openmosix_job_affinity(
    task: *mut bindings::task_struct,
    len: u32,
    mask: u64,
    is_set: bool,
) -> c_int {
    // SAFETY: By the safety requirements. The exit hook cannot run before this returns.
    let (task, state) = unsafe { (&*task.cast::<Task>(), current_state()) };
    match state.and_then(|state| resources::affinity(state, task, (len, mask), is_set)) {
        Some(result) => result.map_or_else(Error::to_errno, |size| size as c_int),
        None => -(bindings::ENOSYS as c_int),
    }
}

/// C: `openmosix_announce_sleep()`. Before tasks are frozen, and after they are thawed; may sleep.
#[export]
pub(crate) extern "C" fn openmosix_announce_sleep(is_asleep: bool) {
    if let Err(error) = crate::cluster::sleep::announce(is_asleep) {
        pr_warn!("cannot announce the sleep or its end to all nodes with processes: {error:?}\n");
    }
}

/// C: `openmosix_call_traits()`. Reads the table of system calls; any context.
#[export]
pub(crate) extern "C" fn openmosix_call_traits(nr: u32) -> bindings::openmosix_call_traits {
    let operation = syscall::operation(nr);
    bindings::openmosix_call_traits {
        blocks_on: syscall::entry(nr.into()).map_or(0, |entry| entry.blocks_on.0),
        awaits_futex: sys::cpu::is_futex_call(nr),
        is_sleep: matches!(operation, CallOp::Sleep { .. }),
        is_poll: operation == CallOp::Poll,
        is_exec: operation == CallOp::Exec,
        is_nestable: syscall::is_nestable(nr),
    }
}

/// C: `openmosix_recall()`. The current task needs a file that is delegated to the process with
/// that address space; may sleep; no locks held.
#[export]
pub(crate) extern "C" fn openmosix_recall(mm: c_ulong) {
    // The caller checks for signals.
    let _ = deputy::table::recall(mm, sys::wait::Wait::Interruptible);
}

/// Returns the deputy of the current task, if `mm` is its address space.
fn own_deputy(mm: usize) -> Option<Arc<deputy::Deputy>> {
    // SAFETY: The exit hook cannot run before this returns.
    match unsafe { current_state() }.map(TaskState::role) {
        Some(Role::Deputy(deputy)) if deputy.mm().id() == mm => Some(deputy),
        _ => None,
    }
}

/// C: `__openmosix_is_away()`. Returns whether `mm` belongs to a migrated process other than the
/// current one. `mmap_lock` is held.
///
/// # Safety
///
/// None: the pointer is not dereferenced.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_is_away(mm: *mut bindings::mm_struct) -> bool {
    own_deputy(mm as usize).is_none() && deputy::table::is_away(mm as usize)
}

/// C: `__openmosix_access()`. May sleep; no locks held.
///
/// # Safety
///
/// `buf` has room for, or holds, `len` bytes; the caller holds a reference on the users of `mm`.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_access(
    mm: *mut bindings::mm_struct,
    addr: c_ulong,
    buf: *mut c_void,
    len: c_int,
    gup_flags: c_uint,
) -> c_int {
    const NATIVE: c_int = -(bindings::EAGAIN as c_int);

    if let Some(deputy) = own_deputy(mm as usize) {
        // The deputy's own call. Fetch the pages now, because the faults would occur under a lock.
        deputy.prefault_range(addr as u64, len.max(0) as u64);
        return NATIVE;
    }
    let (Some(mut entry), Some(raw)) = (deputy::table::find(mm as usize), NonNull::new(mm)) else {
        return NATIVE;
    };
    if gup_flags & bindings::FOLL_WRITE != 0 {
        return match deputy::table::return_and_wait(mm as usize) {
            Ok(()) => NATIVE,
            Err(_) => 0,
        };
    }
    // SAFETY: By the safety requirements.
    let to = unsafe { core::slice::from_raw_parts_mut(buf.cast::<u8>(), len.max(0) as usize) };
    // SAFETY: By the safety requirements.
    let home = unsafe { AddressSpace::from_raw(raw) };
    loop {
        let done = entry.read(&home, addr as u64, to);
        if done == to.len() && entry.pages.is_some() {
            return done as c_int;
        }
        // Either the readable range ends here, or the process has migrated in the meantime.
        entry = match deputy::table::find(mm as usize) {
            None => return NATIVE,
            Some(now) if !now.has_same_location(&entry) => now,
            Some(_) => return done as c_int,
        };
    }
}

/// C: `openmosix_fill()`. Reading pages of a file that the current guest maps; may sleep.
///
/// # Safety
///
/// As for [`FetchedPages::from_raw`]; `file_ref` is valid for reads.
#[export]
pub(crate) unsafe extern "C" fn openmosix_fill(
    addr: c_ulong,
    file_ref: *const bindings::openmosix_file_ref,
    pages: *mut *mut bindings::page,
    nr: c_ulong,
) -> c_long {
    // SAFETY: The exit hook cannot run before this returns.
    let role = unsafe { current_state() }.map(TaskState::role);
    // SAFETY: By the safety requirements.
    let file_ref = unsafe { *file_ref }.into();
    // SAFETY: By the safety requirements.
    let pages = unsafe { FetchedPages::from_raw(pages, nr) };
    let filled = match role {
        Some(Role::Guest(guest)) => guest.read_files(addr as u64, file_ref, pages),
        _ => Err(EPERM),
    };
    filled.map_or_else(|error| error.to_errno() as c_long, |count| count as c_long)
}

/// C: `openmosix_grant_nonblocking()`. May sleep, but does not allocate memory in a way that waits.
///
/// # Safety
///
/// `inode` is valid.
#[export]
pub(crate) unsafe extern "C" fn openmosix_grant_nonblocking(inode: *mut bindings::inode) -> u64 {
    // SAFETY: By the safety requirements; `VfsInode` is transparent.
    grants::grant_nonblocking(unsafe { &*inode.cast() }).unwrap_or(0)
}

/// C: `openmosix_break_nonblocking()`. May sleep, and may be called in reclaim.
///
/// # Safety
///
/// `inode` is valid.
#[export]
pub(crate) unsafe extern "C" fn openmosix_break_nonblocking(inode: *mut bindings::inode) {
    // SAFETY: By the safety requirements; `VfsInode` is transparent.
    grants::break_nonblocking(unsafe { &*inode.cast() });
}

/// C: `__openmosix_unpin_files()`. Before an unmount; may sleep; no locks held.
///
/// # Safety
///
/// The caller holds a reference to `mount`.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_unpin_files(
    mount: *const bindings::path,
    is_lazy: bool,
) {
    // SAFETY: By the safety requirements; `VfsPath` is transparent.
    pins::release_mount(unsafe { &*mount.cast::<VfsPath>() }, is_lazy);
}

/// C: `openmosix_unpin_deleted()`. On the way to user mode; may sleep; no locks held.
#[export]
pub(crate) extern "C" fn openmosix_unpin_deleted(lease: u64) {
    pins::release_deleted(lease);
}

/// C: `openmosix_await_descriptors()`. In `pidfd_getfd()`; may sleep; no locks held.
///
/// # Safety
///
/// `task` is alive.
#[export]
pub(crate) unsafe extern "C" fn openmosix_await_descriptors(task: *mut bindings::task_struct) {
    // SAFETY: By the safety requirements.
    pins::await_descriptors(unsafe { &*task.cast::<Task>() });
}

/// C: `openmosix_recall_pipe()`. Before a task gets a descriptor for a pipe; may sleep.
#[export]
pub(crate) extern "C" fn openmosix_recall_pipe(key: u64) -> bool {
    grants::pipes::recall(key)
}

/// C: `openmosix_write()`. Writing a file of `/proc/PID`; may sleep.
///
/// # Safety
///
/// `task` is alive; `text` is `len` bytes.
#[export]
pub(crate) unsafe extern "C" fn openmosix_write(
    task: *mut bindings::task_struct,
    what: u32,
    text: *const c_char,
    len: usize,
) -> c_int {
    // SAFETY: By the safety requirements.
    let (task, text) = unsafe {
        (
            &*task.cast::<Task>(),
            core::slice::from_raw_parts(text.cast::<u8>(), len),
        )
    };
    match pid::write(task, what, text) {
        Ok(()) => 0,
        Err(error) => error.to_errno(),
    }
}

/// C: `openmosix_show()`. Reading a file of `/proc/PID`; may sleep.
///
/// # Safety
///
/// `task` is alive; `m` is the file being read.
#[export]
pub(crate) unsafe extern "C" fn openmosix_show(
    task: *mut bindings::task_struct,
    what: u32,
    m: *mut bindings::seq_file,
) -> c_int {
    // SAFETY: By the safety requirements.
    let (task, to) = unsafe { (&*task.cast::<Task>(), SeqFile::from_raw(m)) };
    let state = state_of(task);
    match pid::show(task, state.as_deref(), what, to) {
        Ok(()) => 0,
        Err(error) => error.to_errno(),
    }
}

/// C: `openmosix_image_open()`. Opening `/proc/PID/image`; may sleep.
///
/// # Safety
///
/// `task` is alive, and the caller holds a reference on the users of `mm`.
#[export]
pub(crate) unsafe extern "C" fn openmosix_image_open(
    task: *mut bindings::task_struct,
    mm: *mut bindings::mm_struct,
) -> *mut c_void {
    // SAFETY: By the safety requirements.
    let mm = unsafe { AddressSpace::from_raw(NonNull::new_unchecked(mm)) };
    // SAFETY: By the safety requirements.
    sys::image_file::into_private_data(ImageFile::open(unsafe { &*task.cast() }, &mm))
}

/// C: `openmosix_changes_open()`. Opening `/proc/PID/changes`; may sleep.
///
/// # Safety
///
/// `task` is alive.
#[export]
pub(crate) unsafe extern "C" fn openmosix_changes_open(
    task: *mut bindings::task_struct,
) -> *mut c_void {
    // SAFETY: By the safety requirements.
    sys::image_file::into_private_data(ChangesFile::open(unsafe { &*task.cast() }))
}

/// C: `openmosix_report_change()`. In the hooks of `<linux/openmosix/hooks/changes.h>`; may sleep.
///
/// # Safety
///
/// `change` satisfies the invariants of [`sys::recorder::FileChange`].
#[export]
pub(crate) unsafe extern "C" fn openmosix_report_change(
    change: *const bindings::openmosix_change,
) -> u64 {
    // SAFETY: By the safety requirements.
    recorder::report(unsafe { &*change.cast() })
}

/// C: `openmosix_charge_store()`. Before a store to a mapped file; may sleep.
///
/// # Safety
///
/// `store` satisfies the invariants of [`sys::recorder::FileChange`].
#[export]
pub(crate) unsafe extern "C" fn openmosix_charge_store(
    store: *const bindings::openmosix_change,
    allocates_late: bool,
) -> i64 {
    // SAFETY: By the safety requirements.
    let store = unsafe { &*store.cast() };
    recorder::space::charge_store(store, allocates_late).unwrap_or_else(|it| it.to_errno().into())
}

/// C: `openmosix_reclaim_for_store()`. After such a store has failed; may sleep.
///
/// # Safety
///
/// `store` satisfies the invariants of [`sys::recorder::FileChange`].
#[export]
pub(crate) unsafe extern "C" fn openmosix_reclaim_for_store(
    store: *const bindings::openmosix_change,
    generation: i64,
) -> c_int {
    // SAFETY: By the safety requirements.
    let store = unsafe { &*store.cast() };
    recorder::space::reclaim_for_store(store, generation).map_or_else(Error::to_errno, |()| 0)
}

/// C: `openmosix_is_answering()`. Before the recall of a delegated mapping; does not sleep.
#[export]
pub(crate) extern "C" fn openmosix_is_answering() -> bool {
    recorder::is_answering()
}

/// C: `openmosix_has_copies()`. Before the delegation of a mapping; does not sleep.
#[export]
pub(crate) extern "C" fn openmosix_has_copies(device: u32, user: u32) -> bool {
    recorder::space::has_copies(device, user)
}

/// C: `openmosix_divert_kill()`. In `kill()`; does not sleep.
///
/// # Safety
///
/// `task` is alive.
#[export]
pub(crate) unsafe extern "C" fn openmosix_divert_kill(
    sig: u32,
    task: *mut bindings::task_struct,
) -> bool {
    // SAFETY: By the safety requirements.
    crate::process::subscription::divert(sig, unsafe { &*task.cast() })
}
