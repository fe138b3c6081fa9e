// SPDX-License-Identifier: GPL-2.0-only

//! The properties of a task that openMosix reads and sets.
//!
//! C headers: [`include/linux/openmosix/task.h`](srctree/include/linux/openmosix/task.h),
//! [`include/linux/openmosix/usage.h`](srctree/include/linux/openmosix/usage.h),
//! [`include/linux/openmosix/kick.h`](srctree/include/linux/openmosix/kick.h)

use super::machine::now_ns;
use crate::wire::call::ResourceLimits;
use core::ptr::NonNull;
use kernel::{
    bindings,
    prelude::*,
    sync::aref::ARef,
    task::Task,
    time::Delta, //
};

/// User addresses that a task has registered with the kernel: rseq, robust futex list,
/// `clear_child_tid` and signal stack.
pub(crate) type Registrations = bindings::openmosix_registrations;

/// Returns the registrations of the current task.
pub(crate) fn registrations() -> Registrations {
    let mut out = Registrations::default();
    // SAFETY: `out` is valid for writes.
    unsafe { bindings::openmosix_registrations_get(&mut out) };
    out
}

safe_calls! {
    /// Installs the registrations in the current task.
    set_registrations = openmosix_registrations_set(registrations: &Registrations);

    /// Clears the registrations of the current task, except for the robust futex list.
    clear_registrations = openmosix_registrations_clear();

    /// Makes the current task run the resume hook on its next return to user mode.
    raise_resume = openmosix_raise_resume();

    /// Runs the work that is pending for the return to user mode.
    after_call = openmosix_after_call();

    /// Runs the task work of the current task, such as the release of closed files.
    run_work = task_work_run();
    /// Returns the nanoseconds of CPU time until the current process's next CPU timer or limit
    /// expires, or `u64::MAX` if there is none.
    cpu_time_left = openmosix_cpu_time_left() -> u64;

    /// Records the peak RSS, in bytes, that the current process reached as a guest.
    update_max_rss = openmosix_update_max_rss(bytes: u64);

    /// Charges user time to the current task.
    charge = openmosix_account(ns: u64);

    /// Returns the smallest CPU quota of the current task's control groups, or 0 without a limit.
    cpu_quota = openmosix_cpu_quota() -> u64;

    /// Takes up to `ns` from the runtime of those groups, and returns the amount taken.
    take_runtime = openmosix_take_runtime(ns: u64) -> u64;

    /// Returns the nanoseconds until all of those groups have runtime again.
    runtime_refill_ns = openmosix_runtime_refill() -> u64;

    /// Returns the size of the current task's file descriptor table.
    fd_room = openmosix_fdtable_size() -> u32;

    /// Returns the number of CPUs that programs see on this node.
    cpus = openmosix_cpus() -> u32;

    /// Limits the CPU numbers reported to the current guest to the `cpus` that it knows of.
    set_cpus = openmosix_set_cpus(cpus: u32);

    /// Shows the current deputy as sleeping, or as running, outside its system calls.
    set_asleep = openmosix_set_asleep(asleep: bool);

    /// Returns the value of [`set_asleep`].
    is_asleep = openmosix_is_asleep() -> bool;

    /// Tests and clears the mark that another thread closed a descriptor of the current call.
    lost_fd = openmosix_lost_fd() -> bool;

    /// Lets the parent of the current guest return from the kernel's `vfork()` wait.
    wake_vfork_parent = openmosix_wake_vfork_parent();

    /// Returns the current process's CPU time in nanoseconds, as `clock_gettime()` reports it.
    process_cpu_ns = openmosix_process_cpu_ns() -> u64;

    /// Routes the system calls of the current task through [`crate::guest`].
    intercept = openmosix_intercept();
}

/// Clears the robust futex list of the current, exiting task, whose program held the locks on
/// another node.
pub(crate) fn clear_robust_list() {
    // SAFETY: Only the task itself writes this field.
    #[cfg(CONFIG_FUTEX)]
    unsafe {
        (*Task::current_raw()).futex.robust_list = core::ptr::null_mut();
    }
}

/// Runs `exec` without the robust futex list of the current task, and restores it after a failure.
pub(crate) fn exec_without_robust_list(exec: impl FnOnce() -> i64) -> i64 {
    let before = registrations();
    clear_robust_list();
    let result = exec();
    if result != 0 {
        set_registrations(&before);
    }
    result
}

/// Returns a reference to the current task.
pub(crate) fn current() -> ARef<Task> {
    ARef::from(&**current!())
}

/// Returns the live thread that represents the process of `thread`, or `None` if the process is
/// exiting. `thread` itself may have exited.
pub(crate) fn live_thread(thread: &Task) -> Option<ARef<Task>> {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    let live = unsafe { bindings::openmosix_live_thread(thread.as_ptr()) };
    // SAFETY: The C function returned a reference, which we now own.
    NonNull::new(live.cast::<Task>()).map(|task| unsafe { ARef::from_raw(task) })
}

/// Returns a thread of the same process that has no openMosix state yet. The search starts at
/// `thread`.
pub(crate) fn unknown_thread(thread: &Task) -> Option<ARef<Task>> {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    let unknown = unsafe { bindings::openmosix_unknown_thread(thread.as_ptr()) };
    // SAFETY: The C function returned a reference, which we now own.
    NonNull::new(unknown.cast::<Task>()).map(|task| unsafe { ARef::from_raw(task) })
}

/// Returns the id of a task's pid namespace and the task's id in that namespace. The task id is 0
/// if no guest could have it.
pub(crate) fn id(task: &Task) -> (u64, u32) {
    let mut namespace = 0;
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited;
    // `namespace` is valid.
    let id = unsafe { bindings::openmosix_id(task.as_ptr(), &mut namespace) };
    (namespace, id)
}

/// Returns whether a task is a user worker, which runs only in the kernel.
pub(crate) fn is_worker(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive; this flag never changes.
    let flags = unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).flags) };
    flags & bindings::PF_USER_WORKER != 0
}

/// Returns whether a task is the thread group leader.
pub(crate) fn is_process(task: &Task) -> bool {
    task.pid() == task.tgid()
}

/// Returns whether a task is exiting.
pub(crate) fn is_ending(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive. Only the task writes its flags, and a racy read
    // is acceptable.
    let flags = unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).flags) };
    flags & bindings::PF_EXITING != 0
}

/// Returns whether the current task is exiting because of a signal.
pub(crate) fn is_killed() -> bool {
    // SAFETY: `current` is valid, and only the task itself writes its flags.
    let flags = unsafe { (*Task::current_raw()).flags };
    flags & bindings::PF_SIGNALED != 0
}

/// Whether a task is the current one.
pub(crate) fn is_current(task: &Task) -> bool {
    core::ptr::eq(task.as_ptr(), Task::current_raw())
}

/// Returns the name of a task.
pub(crate) fn comm(task: &Task) -> [u8; 16] {
    let mut comm = [0; 16];
    // SAFETY: The reference keeps the task alive. The name has 16 bytes and the last is always 0. A
    // concurrent rename can yield a mix of both names, as in the kernel's own messages.
    let raw = unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).comm) };
    for (to, from) in comm.iter_mut().zip(raw) {
        *to = from;
    }
    comm
}

/// Sets the name of the current task.
pub(crate) fn set_comm(comm: &[u8; 16]) {
    let mut name = *comm;
    name[15] = 0;
    // SAFETY: `name` ends with a NUL.
    unsafe { bindings::__set_task_comm(Task::current_raw(), name.as_ptr().cast(), false) };
}

/// Returns the stay reasons of a task as `OPENMOSIX_STAY_…` bits, excluding those of its mappings.
pub(crate) fn stay(task: &Task) -> u32 {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_task_stay(task.as_ptr()) }
}

/// Makes a task check for migration requests and poll its connection. The task leaves an
/// interruptible sleep as if signaled (`TIF_NOTIFY_SIGNAL`) and runs the resume hook.
pub(crate) fn kick(task: &Task) {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_kick(task.as_ptr()) };
}

/// Makes a task run the resume hook before it next runs in user mode. A futex wait is not
/// interrupted.
pub(crate) fn quiesce(task: &Task) {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_quiesce(task.as_ptr()) };
}

/// Quiesces every thread of the process of `task` in the same way.
pub(crate) fn quiesce_threads(task: &Task) {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_quiesce_threads(task.as_ptr()) };
}

/// Returns the number of threads of the process that wait on a futex and will run the resume hook
/// before they return to user mode.
pub(crate) fn quiesced_threads(task: &Task) -> u32 {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_quiesced_threads(task.as_ptr()) }
}

/// Returns the number of threads of the process that wait on a futex.
pub(crate) fn waiting_threads(task: &Task) -> u32 {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_waiting_threads(task.as_ptr()) }
}

/// Interrupts the futex waits of all threads of the process.
pub(crate) fn interrupt_futex_waits(task: &Task) {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_interrupt_futex_waits(task.as_ptr()) };
}

/// Kicks every thread of the process, including stopped deputies.
pub(crate) fn kick_threads(task: &Task) {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_kick_threads(task.as_ptr()) };
}

/// Returns up to `max` thread ids of a process in its own pid namespace, excluding the leader.
pub(crate) fn other_threads(process: &Task, max: u32) -> Result<KVec<u32>> {
    let mut ids = KVec::from_elem(0, max as usize, GFP_KERNEL)?;
    // SAFETY: The reference keeps the task alive, and there is room for `max`.
    let count = unsafe { bindings::openmosix_thread_ids(process.as_ptr(), ids.as_mut_ptr(), max) };
    ids.truncate(count as usize);
    Ok(ids)
}

/// Returns the process of a session with the lowest pid above `pid`.
#[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
pub(crate) fn next_process(session: i32, pid: i32) -> Option<ARef<Task>> {
    // SAFETY: The C function accepts any arguments.
    let next = unsafe { bindings::openmosix_next_process(session, pid) };
    // SAFETY: The C function returned a reference, which we now own.
    NonNull::new(next.cast::<Task>()).map(|task| unsafe { ARef::from_raw(task) })
}

/// Wakes a stopped deputy to handle a migration request, after which the deputy stops again. Must
/// not be called under `siglock`.
pub(crate) fn unstop(task: &Task) {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_unstop(task.as_ptr()) };
}

/// Returns whether job control has stopped a task.
pub(crate) fn is_stopped(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_is_stopped(task.as_ptr()) }
}

/// Tests and clears whether a kick interrupted a system call of the current task. Returns how long
/// the call had slept.
pub(crate) fn take_kick() -> Option<Delta> {
    // SAFETY: Acts on `current`.
    let kick = unsafe { bindings::openmosix_take_kick() };
    let slept = i64::try_from(kick.checked_sub(1)?).unwrap_or(0);
    Some(Delta::from_nanos(slept))
}

/// The earliest time of a delayed kick, in nanoseconds of the monotonic clock.
#[derive(Clone, Copy)]
pub(crate) struct KickTime(pub(crate) i64);

impl KickTime {
    /// A time that has passed.
    pub(crate) const PAST: Self = Self(0);

    /// Returns whether this time is in the future.
    pub(crate) fn is_ahead(self) -> bool {
        self.0 > now_ns()
    }
}

/// Kicks the current task after a delay that lets the task run in user mode.
pub(crate) fn kick_later(delay: Delta) -> KickTime {
    let time = now_ns().saturating_add(delay.as_nanos());
    // SAFETY: Acts on `current`.
    match unsafe { bindings::openmosix_kick_later(time) } {
        true => KickTime(time),
        false => KickTime::PAST,
    }
}

/// Interrupts the current task's system call, as if the task had been kicked while sleeping.
pub(crate) fn leave_call() {
    let task = Task::current_raw();
    // SAFETY: `current` is valid. Other tasks write `openmosix_kick` only while this task sleeps.
    unsafe {
        (&raw mut (*task).openmosix_kick).write_volatile(1);
        bindings::set_notify_signal(task);
        bindings::openmosix_raise_resume();
    }
}

/// Returns the CPU time of a task in nanoseconds.
pub(crate) fn cpu_time(task: &Task) -> u64 {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::task_sched_runtime(task.as_ptr()) }
}

/// Returns whether a task is runnable.
pub(crate) fn is_running(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_is_running(task.as_ptr()) }
}

/// Whether a task sleeps in a futex wait.
pub(crate) fn awaits_futex(task: &Task) -> bool {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_awaits_futex(task.as_ptr()) }
}

/// Returns the number of runnable threads in the process of `task`.
pub(crate) fn running_threads(task: &Task) -> u32 {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_running_threads(task.as_ptr()) }
}

/// Returns the number of threads in the process of `task` that still use the address space.
pub(crate) fn memory_users(task: &Task) -> u32 {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_memory_users(task.as_ptr()) }
}

/// The highest nice value.
const MAX_NICE: i32 = 19;

/// Returns the nice value of a task.
pub(crate) fn nice(task: &Task) -> i32 {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::task_nice(task.as_ptr()) }
}

/// Returns the nice value for the guest of `task`. `SCHED_IDLE` maps to the highest nice value,
/// because both get little more than an otherwise idle CPU.
pub(crate) fn nice_away(task: &Task) -> i32 {
    // SAFETY: The reference keeps the task alive. The next call picks up a concurrent policy
    // change.
    let policy = unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).policy) };
    if policy == bindings::SCHED_IDLE {
        MAX_NICE
    } else {
        nice(task)
    }
}

/// Sets the nice value of a guest. Negative values are clamped to 0: they are a privilege on the
/// home node only, and a guest must not outrank local tasks.
pub(crate) fn set_guest_nice(task: &Task, wanted: i32) {
    let wanted = wanted.clamp(0, MAX_NICE);
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::set_user_nice(task.as_ptr(), wanted as isize) };
}

/// Returns the state of a task, a letter as in `/proc/PID/stat`.
pub(crate) fn state(task: &Task) -> char {
    // SAFETY: The reference keeps the task alive.
    char::from(unsafe { bindings::task_state_to_char(task.as_ptr()) })
}

/// Returns the minor and major page fault counts of a task.
pub(crate) fn faults(task: &Task) -> (u64, u64) {
    let task = task.as_ptr();
    // SAFETY: The reference keeps the task alive, and a racy snapshot is acceptable.
    unsafe {
        (
            core::ptr::read_volatile(&raw const (*task).min_flt) as u64,
            core::ptr::read_volatile(&raw const (*task).maj_flt) as u64,
        )
    }
}

/// Adds to the page fault counts of the current task.
pub(crate) fn charge_faults(minor: u64, major: u64) {
    let task = Task::current_raw();
    // SAFETY: Only the task itself writes these fields.
    unsafe {
        (*task).min_flt = (*task).min_flt.wrapping_add(minor as usize);
        (*task).maj_flt = (*task).maj_flt.wrapping_add(major as usize);
    }
}

/// Returns whether a blocking write to `fd` may be split, as for a pipe, socket or terminal.
pub(crate) fn writes_in_parts(fd: u64) -> bool {
    // SAFETY: The C function validates `fd` against the file table of `current`.
    unsafe { bindings::openmosix_writes_in_parts(fd as u32) }
}

/// Returns whether `fd` is a blocking stream socket.
pub(crate) fn is_stream(fd: u64) -> bool {
    // SAFETY: The C function validates `fd` against the file table of `current`.
    unsafe { bindings::openmosix_is_stream(fd as u32) }
}

/// Returns whether `fd` is a blocking character device, such as a terminal.
pub(crate) fn is_device(fd: u64) -> bool {
    // SAFETY: The C function validates `fd` against the file table of `current`.
    unsafe { bindings::openmosix_is_device(fd as u32) }
}

/// Makes the next call on socket `fd` report `error`. Applies only to TCP unless `any` is set.
pub(crate) fn leave_error(fd: u64, error: i32, any: bool) {
    // SAFETY: The C function validates `fd` against the file table of `current`.
    unsafe { bindings::openmosix_leave_error(fd as u32, error, any) };
}

/// Returns whether `fd` is a `/proc` file that exposes the pages of the current process.
pub(crate) fn shows_pages(fd: u64) -> bool {
    // SAFETY: The C function validates `fd` against the file table of `current`.
    unsafe { bindings::openmosix_shows_pages(fd as u32) }
}

/// Returns whether the current task is being traced.
pub(crate) fn traced() -> bool {
    // SAFETY: Reads a field of `current`.
    unsafe { (*Task::current_raw()).ptrace != 0 }
}

/// The clocks of this node, in nanoseconds.
pub(crate) struct Clocks {
    /// `CLOCK_MONOTONIC`.
    pub(crate) monotonic: i64,
    /// `CLOCK_BOOTTIME`.
    pub(crate) boottime: i64,
    /// `CLOCK_REALTIME`.
    pub(crate) realtime: i64,
}

/// Reads the clocks of this node.
pub(crate) fn clocks() -> Clocks {
    // SAFETY: These may be called anywhere.
    unsafe {
        Clocks {
            monotonic: bindings::ktime_get(),
            boottime: bindings::ktime_get_with_offset(bindings::tk_offsets_TK_OFFS_BOOT),
            realtime: bindings::ktime_get_with_offset(bindings::tk_offsets_TK_OFFS_REAL),
        }
    }
}

/// Returns `CLOCK_REALTIME` minus `CLOCK_MONOTONIC` in nanoseconds. The offset changes only when
/// the time is set or the node sleeps; frequency adjustments affect both clocks equally.
pub(crate) fn realtime_offset_ns() -> i64 {
    // SAFETY: This may be called anywhere.
    unsafe { bindings::ktime_mono_to_any(0, bindings::tk_offsets_TK_OFFS_REAL) }
}

/// Returns the soft and hard stack limits of the current task.
pub(crate) fn stack_limit() -> (u64, u64) {
    // SAFETY: `current` has a signal struct; the limits are read as `getrlimit()` may.
    unsafe {
        let limit = (*(*Task::current_raw()).signal).rlim[bindings::RLIMIT_STACK as usize];
        (limit.rlim_cur as u64, limit.rlim_max as u64)
    }
}

/// Sets the stack limits of the current guest.
pub(crate) fn set_stack_limit(soft: u64, hard: u64) {
    let leader = kernel::current!().group_leader().as_ptr();
    // SAFETY: `current` has a signal struct. The leader's lock protects the pair, as in
    // `do_prlimit()`, and the leader does not change, because a guest never executes a program.
    unsafe {
        let limit = &raw mut (*(*Task::current_raw()).signal).rlim[bindings::RLIMIT_STACK as usize];
        bindings::task_lock(leader);
        (*limit).rlim_cur = soft as usize;
        (*limit).rlim_max = hard as usize;
        bindings::task_unlock(leader);
    }
}

/// Returns the current task's soft `RLIMIT_AS` in bytes.
pub(crate) fn space_limit() -> u64 {
    // SAFETY: `current` has a signal struct; the limit is read as `getrlimit()` may.
    unsafe { (*(*Task::current_raw()).signal).rlim[bindings::RLIMIT_AS as usize].rlim_cur as u64 }
}

/// Returns the size of the current task's address space in pages.
pub(crate) fn space_pages() -> u64 {
    // SAFETY: `current` has an address space.
    unsafe { bindings::openmosix_space_pages() as u64 }
}

/// Sets the current guest's `RLIMIT_AS` to allow the same growth as on the home node, where the
/// limit is `bytes` and the address space is smaller by `extra_pages`.
pub(crate) fn set_space_limit(bytes: u64, extra_pages: i64) {
    let limit = if bytes == bindings::RLIM_INFINITY as u64 {
        bytes
    } else {
        bytes.saturating_add_signed(extra_pages.saturating_mul(super::mm::PAGE as i64))
    };
    // SAFETY: `current` has a signal struct, and readers of this one word take no lock.
    unsafe {
        let rlim = &raw mut (*(*Task::current_raw()).signal).rlim[bindings::RLIMIT_AS as usize];
        (*rlim).rlim_cur = limit as usize;
    }
}

/// Reads the limits of the current process. Other processes can change them at any time.
pub(crate) fn resource_limits() -> ResourceLimits {
    let (stack_soft, stack_hard) = stack_limit();
    ResourceLimits {
        stack_soft,
        stack_hard,
        space: space_limit(),
    }
}

/// Returns the personality of the current task.
pub(crate) fn personality() -> u32 {
    // SAFETY: Only the task itself writes this field.
    unsafe { (*Task::current_raw()).personality }
}

/// Sets the personality of the current task.
pub(crate) fn set_personality(personality: u32) {
    // SAFETY: Only the task itself writes this field.
    unsafe { (*Task::current_raw()).personality = personality };
}

/// Returns a counter that changes with each successful `execve()` of the task.
pub(crate) fn exec_id(task: &Task) -> u64 {
    // SAFETY: The reference keeps the task alive; the field is read as `ptrace` code reads it.
    unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).self_exec_id) }
}

/// Returns whether the owner of the current task may inspect and control it. False for a program
/// that gained privileges on exec or that the caller cannot read.
pub(crate) fn is_dumpable() -> bool {
    // SAFETY: `current` is valid.
    let dumpable = unsafe { bindings::task_exec_state_get_dumpable(Task::current_raw()) };
    dumpable == bindings::task_dumpable_TASK_DUMPABLE_OWNER
}
