// SPDX-License-Identifier: GPL-2.0-only

//! Every function that C calls. Each converts, calls one method, and returns.
//!
//! C headers: [`include/linux/openmosix.h`](srctree/include/linux/openmosix.h),
//! [`include/linux/openmosix_mm.h`](srctree/include/linux/openmosix_mm.h) and
//! [`include/linux/openmosix_edge.h`](srctree/include/linux/openmosix_edge.h). The context of each hook is
//! told there and in Documentation/openmosix/internals/hooks.rst.
//!
//! A task's `openmosix` pointer owns one reference on its [`TaskState`]. It is set and taken away under the
//! task's `alloc_lock`; the task itself may read it without, because it is taken away only at its exit. There
//! `PF_EXITING` is set before, and who finds it set under the lock gives the task no pointer any more.

mod clone;
pub(crate) mod first_steps;

use crate::{
    deputy,
    migrate::{
        self,
        task_state::{
            Role,
            TaskState, //
        },
        NextStep, //
    },
    placement,
    process::{
        stay::Stay,
        Destination,
        MigrationRequest,
        Process, //
    },
    procfs::pid,
    sys::{
        self,
        cpu::Regs,
        mm::AddressSpace,
        signal, //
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
    sync::{
        aref::ARef,
        Arc, //
    },
    task::Task, //
};

/// The state of the current task, if it has one.
///
/// # Safety
///
/// The result must not be used after the exit hook of the task.
unsafe fn current_state<'a>() -> Option<&'a TaskState> {
    // SAFETY: Only the exit hook takes the pointer away, and by the safety requirements it comes later.
    unsafe {
        (*Task::current_raw())
            .openmosix
            .cast::<TaskState>()
            .as_ref()
    }
}

/// A reference on the state of any task.
fn state_of(task: &Task) -> Option<Arc<TaskState>> {
    // SAFETY: The task is alive. Under its lock the pointer, if there, owns a reference.
    unsafe {
        bindings::task_lock(task.as_ptr());
        let raw = (*task.as_ptr()).openmosix.cast::<TaskState>().cast_const();
        let state = raw.as_ref().map(|_| {
            let owned = core::mem::ManuallyDrop::new(Arc::from_raw(raw));
            Arc::clone(&owned)
        });
        bindings::task_unlock(task.as_ptr());
        state
    }
}

/// Gives a task a state, unless it has one already or is on its way out.
fn attach(task: &Task, state: Arc<TaskState>) -> Result<Arc<TaskState>> {
    let raw = Arc::into_raw(state.clone());
    // SAFETY: The task is alive; the pointer is changed under its lock.
    let attached = unsafe {
        bindings::task_lock(task.as_ptr());
        let slot = &raw mut (*task.as_ptr()).openmosix;
        let free = (*slot).is_null() && (*task.as_ptr()).flags & bindings::PF_EXITING == 0;
        if free {
            slot.write(raw.cast_mut().cast());
        }
        bindings::task_unlock(task.as_ptr());
        free
    };
    if attached {
        return Ok(state);
    }
    // SAFETY: The reference was not given away.
    drop(unsafe { Arc::from_raw(raw) });
    state_of(task).ok_or(ESRCH)
}

kernel::sync::global_lock! {
    // SAFETY: `start()` initializes it before the first hook.
    unsafe(uninit) static BECOMING_KNOWN: Mutex<()> = ();
}

/// Makes ready; only the first step of openMosix calls this.
pub(crate) fn start() {
    // SAFETY: This is done once, and hooks are off until the last step.
    unsafe { BECOMING_KNOWN.init() };
}

/// Gives a task a state as a thread of that process, unless it has one already or is on its way out.
fn join(task: &Task, process: &Arc<Process>, role: Role) -> Result<Arc<TaskState>> {
    let state = TaskState::new(process.clone(), role)?;
    // Before it can end.
    let must_stand = process.threads().join();
    let attached = attach(task, state.clone());
    if !matches!(&attached, Ok(its) if Arc::ptr_eq(its, &state)) {
        process.threads().leave();
    } else if must_stand {
        sys::task::quiesce(task);
    }
    attached
}

/// The state of any task. If there is none yet, all threads of its process get one.
pub(crate) fn find_or_make(task: &Task) -> Result<Arc<TaskState>> {
    if let Some(state) = state_of(task) {
        return Ok(state);
    }
    let _ = know_all(task)?;
    state_of(task).ok_or(ESRCH)
}

/// The process of any task. All its threads get a state that have none yet.
pub(crate) fn know_all(task: &Task) -> Result<Arc<Process>> {
    let _one = BECOMING_KNOWN.lock();
    let standing = sys::task::live_thread(task).ok_or(ESRCH)?;
    let process = match state_of(&standing) {
        Some(state) => state.process().clone(),
        None => Process::new(standing)?,
    };
    // One that begins meanwhile is in the list before its parent is looked at, in `__openmosix_forked()`.
    let mut last = ARef::from(task);
    while let Some(thread) = sys::task::unknown_thread(&last) {
        match join(&thread, &process, Role::Local) {
            Err(error) if error != ESRCH => return Err(error),
            _ => last = thread,
        }
    }
    Ok(process)
}

/// Returns the node on which the current process computes, 0 at home.
#[cfg(CONFIG_OPENMOSIX_MFS)]
pub(crate) fn whereabouts() -> u16 {
    // SAFETY: The exit hook cannot come before this returns.
    unsafe { current_state() }.map_or(0, |state| state.process().node())
}

/// C: `__openmosix_syscall()`. Entry of a system call of a guest; may sleep; no locks held.
///
/// # Safety
///
/// `regs` are the user registers of the current task.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_syscall(regs: *mut bindings::pt_regs) -> bool {
    // SAFETY: The exit hook cannot come before this returns.
    let Some(state) = (unsafe { current_state() }) else {
        return false;
    };
    let Role::Guest(guest) = state.role() else {
        return false;
    };
    // SAFETY: By the safety requirements; nobody else uses them meanwhile.
    guest.syscall(Regs::new(unsafe { &mut *regs }))
}

/// C: `__openmosix_resume()`. On the way to user mode; may sleep; no locks held.
///
/// # Safety
///
/// Called for the current task on its way to user mode, with its user registers; or null, before it enters a virtual
/// machine.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_resume(regs: *mut bindings::pt_regs) {
    // SAFETY: The exit hook runs at the latest inside of `live()`, which then does not return.
    let Some(state) = (unsafe { current_state() }) else {
        return;
    };
    // SAFETY: By the safety requirements these are the user registers of the current task, if there are any.
    let Some(regs) = (unsafe { regs.as_mut() }) else {
        return migrate::before_vm_entry(state);
    };
    let regs = &mut Regs::new(regs);
    let mut next = migrate::before_user_mode(state, regs);
    while let NextStep::Serve(deputy) = next {
        let raw = Arc::as_ptr(&deputy);
        // The process's role owns the deputy. A reference of this frame would never be dropped if the
        // task dies in there.
        drop(deputy);
        // SAFETY: Only this task changes its role: in `settle()`, or in the exit hook.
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
    // SAFETY: By the safety requirements nobody else uses it.
    unsafe {
        let work = &raw mut (*child).thread_info.syscall_work;
        work.write(work.read() & !(1 << bindings::syscall_work_bit_SYSCALL_WORK_BIT_OPENMOSIX));
    }
}

/// C: `__openmosix_forked()`. At the end of `copy_process()`, if the parent has a state; may sleep; no locks held.
///
/// # Safety
///
/// `child` is a child of the current task, and does not run yet.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_forked(child: *mut bindings::task_struct) {
    // SAFETY: The exit hook cannot come before this returns.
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
        Role::Guest(thread) => clone::to_guest(child, parent, thread),
        _ if is_thread => {
            if join(child, parent.process(), Role::Local).is_err() {
                // It gets one when somebody asks for it.
                pr_debug!("no memory for thread {}\n", child.pid());
            }
        }
        role => {
            let is_away = matches!(role, Role::Deputy(_));
            if let Err(error) = clone::inherit(child, parent, is_away) {
                pr_warn!("process {} has lost its rules: {error:?}\n", child.pid());
            }
        }
    }
}

/// C: `__openmosix_exec()`. In `bprm_execve()`, which has succeeded; may sleep; no locks held.
#[export]
pub(crate) extern "C" fn __openmosix_exec(secure: bool) {
    // SAFETY: The exit hook cannot come before this returns.
    if let Some(state) = unsafe { current_state() } {
        // It is then that the files of `/proc/PID` are not those of the owner of the program before.
        let changes_hands = secure || !sys::task::is_dumpable();
        state.process().exec(changes_hands);
        state.process().vfork().complete();
        // A request that waited for this `execve()` is due now.
        sys::task::raise_resume();
    }
    if !placement::is_at_exec() {
        return;
    }
    let task = sys::task::current();
    if Stay::of(&task, None).is_any() {
        return;
    }
    if let Ok(state) = find_or_make(&task) {
        placement::at_exec(&state);
    }
}

/// C: `__openmosix_exit()`. In `do_exit()`; may sleep; no locks held; memory and files still there.
///
/// # Safety
///
/// `task` is current, and has `PF_EXITING`.
#[export]
pub(crate) unsafe extern "C" fn __openmosix_exit(task: *mut bindings::task_struct) {
    // SAFETY: By the safety requirements. A task that had the lock before has left its pointer here; one that gets it
    // later finds `PF_EXITING`.
    let raw = unsafe {
        bindings::task_lock(task);
        let raw = core::mem::replace(&mut (*task).openmosix, core::ptr::null_mut());
        bindings::task_unlock(task);
        raw.cast::<TaskState>().cast_const()
    };
    if raw.is_null() {
        return;
    }
    // SAFETY: The reference that the pointer owned is taken over.
    let state = unsafe { Arc::from_raw(raw) };
    migrate::ended(&state);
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
    // SAFETY: The exit hook cannot come before this returns.
    let Some(state) = (unsafe { current_state() }) else {
        return false;
    };
    let Role::Guest(guest) = state.role() else {
        return false;
    };
    // SAFETY: By the safety requirements.
    match unsafe { signal::unhandled(&*info, fatal) } {
        Some(info) => {
            guest.set_fault(info);
            true
        }
        None => false,
    }
}

/// C: `__openmosix_stopped()`. After a stop; no locks held.
#[export]
pub(crate) extern "C" fn __openmosix_stopped() {
    // SAFETY: The exit hook cannot come before this returns.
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
    // SAFETY: The exit hook cannot come before this returns.
    let state = unsafe { current_state() };
    match state.map(TaskState::role) {
        Some(Role::Deputy(deputy)) if deputy.mm().id() == fault.mm() => deputy.fault(fault),
        Some(Role::Guest(guest)) if fault.is_mine() && fault.is_kept() => {
            guest.touches_kept(&fault)
        }
        Some(Role::Guest(thread)) if fault.is_mine() && fault.is_shmem() => {
            thread.guest().touch(fault.addr());
            0
        }
        // Nothing of it is away yet, or any more.
        Some(Role::Local | Role::Guest(_) | Role::NewGuest(_) | Role::Arriving)
            if fault.is_mine() =>
        {
            0
        }
        // It is in the program at home only, which has its process come home.
        _ if fault.is_probe() => 0,
        // Somebody else's memory: its process comes home with it.
        _ if !fault.is_retry() => {
            let mm = fault.mm();
            fault.unlock().map_or(sys::fault::REFUSED, |retry| {
                // If that fails, the second try says so.
                let _ = bring_home(mm);
                retry.result()
            })
        }
        _ => sys::fault::REFUSED,
    }
}

/// Has the process with that address space come home, for somebody who needs its memory there.
fn bring_home(mm: usize) -> Result {
    let Some(entry) = deputy::table::find(mm) else {
        // It has come home just now. If it has ended instead, the mark that is left tells.
        return Ok(());
    };
    call_home(&entry.task)?;
    deputy::table::await_return(mm)
}

/// Has a process of this node come home, unless it does already.
pub(crate) fn call_home(task: &Task) -> Result {
    // The thread that departed may have exited.
    let live = sys::task::live_thread(task).ok_or(ESRCH)?;
    let state = state_of(&live).ok_or(ESRCH)?;
    let process = state.process();
    if process.destination() != Some(Destination::Home) {
        process.request(MigrationRequest::HOME);
    }
    Ok(())
}

/// C: `openmosix_recall()`. The current task needs a file that is delegated to the process with
/// that address space; may sleep; no locks held.
#[export]
pub(crate) extern "C" fn openmosix_recall(mm: c_ulong) {
    // The caller checks for signals.
    let _ = deputy::table::recall(mm, sys::wait::Wait::Interruptible);
}

/// The deputy that the current task is, if that is its address space.
fn own_deputy(mm: usize) -> Option<Arc<deputy::Deputy>> {
    // SAFETY: The exit hook cannot come before this returns.
    match unsafe { current_state() }.map(TaskState::role) {
        Some(Role::Deputy(deputy)) if deputy.mm().id() == mm => Some(deputy),
        _ => None,
    }
}

/// C: `__openmosix_is_away()`. Has the process with that address space departed, and is it not the current one?
/// `mmap_lock` is held.
///
/// # Safety
///
/// None: the address is not followed.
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
        // A call of its own: it borrows the pages beforehand, because faults come under a lock here.
        deputy.prefault_range(addr as u64, len.max(0) as u64);
        return NATIVE;
    }
    let (Some(mut entry), Some(raw)) = (deputy::table::find(mm as usize), NonNull::new(mm)) else {
        return NATIVE;
    };
    if gup_flags & bindings::FOLL_WRITE != 0 {
        return match bring_home(mm as usize) {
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
        // There is no more, or it has moved meanwhile.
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
/// As [`sys::guest::fill`]; `file_ref` can be read.
#[export]
pub(crate) unsafe extern "C" fn openmosix_fill(
    addr: c_ulong,
    file_ref: *const bindings::openmosix_file_ref,
    pages: *mut *mut bindings::page,
    nr: c_ulong,
) -> c_long {
    // SAFETY: The exit hook cannot come before this returns.
    let role = unsafe { current_state() }.map(TaskState::role);
    // SAFETY: By the safety requirements.
    let file_ref = unsafe { *file_ref }.into();
    let read = |room: &mut [&mut [u8]]| match role {
        Some(Role::Guest(guest)) => guest.read_files(addr as u64, file_ref, room),
        _ => Err(EPERM),
    };
    // SAFETY: By the safety requirements.
    let filled = unsafe { sys::guest::fill(pages, nr, read) };
    filled.map_or_else(|error| error.to_errno() as c_long, |count| count as c_long)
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
    match pid::write(task, what, text, find_or_make) {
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
    match pid::show(task, state.as_deref(), what, to, find_or_make) {
        Ok(()) => 0,
        Err(error) => error.to_errno(),
    }
}
