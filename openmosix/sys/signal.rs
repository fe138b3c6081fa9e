// SPDX-License-Identifier: GPL-2.0-only

//! Signals of the current task.
//!
//! C headers: [`include/linux/openmosix/signal.h`](srctree/include/linux/openmosix/signal.h),
//! [`include/linux/openmosix/task.h`](srctree/include/linux/openmosix/task.h),
//! [`include/linux/openmosix/kick.h`](srctree/include/linux/openmosix/kick.h)

use kernel::{
    bindings,
    error::to_result,
    prelude::*,
    task::Task, //
};

/// The number of signals.
pub(crate) const COUNT: usize = 64;

/// The size of a `siginfo_t` in bytes.
pub(crate) const INFO: usize = 128;

/// The action of a signal: handler, flags, restorer, mask.
#[derive(Clone, Copy, Default)]
pub(crate) struct Action {
    /// User address of the handler, 0 (default) or 1 (ignore).
    pub(crate) handler: u64,
    /// `SA_…`.
    pub(crate) flags: u64,
    /// User address of the code that returns from the handler.
    pub(crate) restorer: u64,
    /// Signals blocked while the handler runs.
    pub(crate) mask: u64,
}

impl Action {
    /// Parses the user-space layout of the action, in native byte order.
    pub(crate) fn from_bytes(bytes: &[u8; 32]) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        let word = |at: usize| words.get(at).map_or(0, |word| u64::from_le_bytes(*word));
        Self {
            handler: word(0),
            flags: word(1),
            restorer: word(2),
            mask: word(3),
        }
    }

    fn from_raw(raw: &bindings::sigaction) -> Self {
        Self {
            handler: raw.sa_handler.map_or(0, |handler| handler as usize as u64),
            flags: raw.sa_flags as u64,
            restorer: raw
                .sa_restorer
                .map_or(0, |restorer| restorer as usize as u64),
            mask: raw.sa_mask.sig[0] as u64,
        }
    }

    fn to_raw(self) -> bindings::sigaction {
        // SAFETY: The C type holds any address or null, and the kernel never calls the pointer.
        let sa_handler = unsafe {
            core::mem::transmute::<usize, bindings::__sighandler_t>(self.handler as usize)
        };
        // SAFETY: As above.
        let sa_restorer = unsafe {
            core::mem::transmute::<usize, bindings::__sigrestore_t>(self.restorer as usize)
        };
        bindings::sigaction {
            sa_handler,
            sa_flags: self.flags as usize,
            sa_restorer,
            sa_mask: bindings::sigset_t {
                sig: [self.mask as usize],
            },
        }
    }
}

/// A signal that the home node has dequeued for delivery to a handler.
#[derive(Clone, Copy)]
pub(crate) struct Delivery {
    /// `siginfo_t`.
    pub(crate) info: [u8; INFO],
    /// The handler.
    pub(crate) action: Action,
    /// The signal mask at the time of delivery.
    pub(crate) blocked: u64,
    /// The mask to restore after the handler, if a system call installed a temporary mask.
    pub(crate) saved: Option<u64>,
}

impl Delivery {
    /// Whether an interval timer or a POSIX timer has sent the signal.
    pub(crate) fn is_from_timer(&self) -> bool {
        let (words, _) = self.info.as_chunks::<4>();
        let [number, _, code, ..] = words else {
            return false;
        };
        let is_alarm = matches!(
            u32::from_ne_bytes(*number),
            bindings::SIGALRM | bindings::SIGVTALRM | bindings::SIGPROF
        );
        i32::from_ne_bytes(*code) == bindings::SI_TIMER
            || (is_alarm && u32::from_ne_bytes(*code) == bindings::SI_KERNEL)
    }

    /// Returns whether the signal has a handler. The home node performs all default actions.
    pub(crate) fn has_handler(&self) -> bool {
        let number = self
            .info
            .first_chunk()
            .map_or(0, |n| u32::from_ne_bytes(*n));
        let own = number == bindings::SIGKILL || number == bindings::SIGSTOP;
        (1..=COUNT as u32).contains(&number) && !own && self.action.handler > 1
    }
}

/// Dequeues the next signal whose handler must run, and performs default actions on the way.
/// Returns `None` if no signal is left or if the next action needs the registers.
pub(crate) fn next() -> Option<Delivery> {
    let mut raw = bindings::openmosix_signal::default();
    // SAFETY: `raw` is valid for writes, and a deputy holds no locks here.
    if !unsafe { bindings::openmosix_next_signal(&mut raw) } {
        return None;
    }
    Some(Delivery {
        info: info_bytes(&raw.info),
        action: Action::from_raw(&raw.action),
        blocked: raw.blocked,
        saved: raw.has_saved.then_some(raw.saved),
    })
}

fn info_bytes(raw: &bindings::kernel_siginfo) -> [u8; INFO] {
    let mut info = [0; INFO];
    let len = core::mem::size_of::<bindings::kernel_siginfo>().min(INFO);
    // SAFETY: A siginfo is plain data of `len` bytes, all of which the kernel initialises.
    let bytes = unsafe { core::slice::from_raw_parts((&raw const *raw).cast::<u8>(), len) };
    for (to, from) in info.iter_mut().zip(bytes) {
        *to = *from;
    }
    info
}

/// Returns the siginfo of a signal that is being forced on the current task, unless a handler will
/// take the signal. With `fatal`, handlers are bypassed.
pub(crate) fn unhandled(raw: &bindings::kernel_siginfo, fatal: bool) -> Option<[u8; INFO]> {
    // SAFETY: `si_signo` is valid in every siginfo, and is range-checked before use.
    let handled = unsafe {
        let signo = raw.__bindgen_anon_1.si_signo;
        !(1..=COUNT as c_int).contains(&signo)
            || signo == bindings::SIGKILL as c_int
            || (!fatal && bindings::openmosix_handled(signo))
    };
    (!handled).then(|| info_bytes(raw))
}

fn raw_info(info: &[u8; INFO]) -> bindings::kernel_siginfo {
    let mut raw = bindings::kernel_siginfo::default();
    let len = core::mem::size_of::<bindings::kernel_siginfo>().min(INFO);
    // SAFETY: A siginfo is plain data of `len` bytes, for which any bit pattern is valid.
    unsafe {
        core::ptr::copy_nonoverlapping(info.as_ptr(), (&raw mut raw).cast::<u8>(), len);
    }
    raw
}

/// Queues a signal to the current task; the regular signal code builds the frame. On `ENOMEM`, the
/// caller must retry.
pub(crate) fn deliver(delivery: &Delivery) -> Result {
    let raw = bindings::openmosix_signal {
        info: raw_info(&delivery.info),
        action: delivery.action.to_raw(),
        blocked: delivery.blocked,
        saved: delivery.saved.unwrap_or(0),
        has_saved: delivery.saved.is_some(),
    };
    // SAFETY: `raw` is initialized, and the C function validates the signal number.
    to_result(unsafe { bindings::openmosix_deliver_signal(&raw) })
}

/// Returns whether the signal reports an access to an unmapped address. The faulting instruction
/// has not completed.
pub(crate) fn is_unmapped(info: &[u8; INFO]) -> bool {
    let raw = raw_info(info).__bindgen_anon_1;
    raw.si_signo == bindings::SIGSEGV as c_int && raw.si_code == bindings::SEGV_MAPERR as c_int
}

/// Returns the number of a signal.
pub(crate) fn number(info: &[u8; INFO]) -> u32 {
    raw_info(info).__bindgen_anon_1.si_signo as u32
}

/// Forces a signal on the current task, as a synchronous fault would.
pub(crate) fn force(info: &[u8; INFO]) {
    let mut raw = raw_info(info);
    // SAFETY: `force_sig_info()` accepts any siginfo with a valid signal number.
    unsafe {
        let signo = raw.__bindgen_anon_1.si_signo;
        if (1..=COUNT as c_int).contains(&signo) {
            bindings::force_sig_info(&mut raw);
        }
    }
}

/// Sends `SIGKILL` to the current task.
pub(crate) fn kill_self() {
    // SAFETY: `current` is valid.
    unsafe { bindings::send_sig(bindings::SIGKILL as c_int, Task::current_raw(), 1) };
}

/// Sends `SIGKILL` to the process of `task`.
pub(crate) fn kill(task: &Task) {
    // SAFETY: The reference keeps the task alive.
    unsafe { bindings::openmosix_kill(task.as_ptr()) };
}

safe_calls! {
    /// Clears a pending kick, so that the kick does not interrupt the next operation.
    forget_kick = openmosix_forget_kick();

    /// Lets the current task, if it is exiting, use killable waits again.
    consume_kill = openmosix_consume_kill();

    /// Makes `wait()` report that `signal` ended the current, exiting process.
    fail_exit = openmosix_fail_exit(signal: u32);

    /// Whether `restart_syscall()` with this first argument register resumes a futex wait.
    restarts_futex = openmosix_restarts_futex(first: u64) -> bool;

    /// Returns the nanoseconds that such a wait has lasted, given the address of its timeout.
    futex_waited = openmosix_futex_waited(timeout: u64) -> u64;

    /// Returns whether a pending signal would dump core, which requires the registers.
    dumps_core = openmosix_dumps_core() -> bool;

    /// Ends the current process with `signal`, or for 0 with a pending one that would dump core,
    /// but dumps none. Returns false if there is no such signal.
    die_without_core = openmosix_die_without_core(signal: u32) -> bool;

    /// Returns the signal mask, ignoring the temporary mask of a system call.
    blocked = openmosix_blocked() -> u64;

    /// Sets the signal mask, and discards the temporary mask of a system call.
    set_blocked = openmosix_set_blocked(mask: u64);

    /// Returns whether the current task has no pending signal, blocked or not, and its process has
    /// no timer that will send one.
    is_quiet = openmosix_is_quiet() -> bool;

    /// Returns whether the interrupted call installed a temporary mask (`sigsuspend()`, `ppoll()`).
    /// A signal that this mask unblocks has yet to be dequeued.
    has_call_mask = openmosix_has_call_mask() -> bool;

    /// Restores the original mask. The restarted call installs the temporary mask again.
    end_call_mask = openmosix_end_call_mask();

    /// Makes the return to user mode restart an interrupted system call.
    raise_restart = openmosix_raise_restart();

    /// Returns whether the restart block for the next `restart_syscall()` is on this node.
    restarts_here = openmosix_restarts_here() -> bool;

    /// Clears the restart block of the current task.
    end_restart = openmosix_end_restart();
}

/// Returns whether a signal is pending. A kick does not count.
pub(crate) fn pending() -> bool {
    // SAFETY: `current` is valid.
    unsafe { bindings::task_sigpending(Task::current_raw()) }
}

/// Updates [`pending`], which stays true after `SIGCONT` or a thaw has removed its cause. The
/// registers must not hold a restart code, because the return to user mode would not handle it.
pub(crate) fn recalculate_pending() {
    // SAFETY: Acts on `current`, and takes the signal lock itself.
    unsafe { bindings::calculate_sigpending() };
}

/// Returns whether job control stops the current task when it next checks for signals.
pub(crate) fn stop_pending() -> bool {
    // SAFETY: `current` is valid. Other tasks change the field, so the read is volatile.
    let jobctl = unsafe { core::ptr::read_volatile(&raw const (*Task::current_raw()).jobctl) };
    jobctl & bindings::JOBCTL_STOP_PENDING as usize != 0
}

/// Returns the action of signal `number` (1 to 64).
pub(crate) fn action(number: usize) -> Action {
    let mut raw = bindings::sigaction::default();
    if (1..=COUNT).contains(&number) {
        // SAFETY: The number is in range.
        unsafe { bindings::openmosix_get_action(number as c_int, &mut raw) };
    }
    Action::from_raw(&raw)
}

/// Sets the action of signal `number` (1 to 64).
pub(crate) fn set_action(number: usize, action: Action) {
    if (1..=COUNT).contains(&number) {
        // SAFETY: The number is in range; the kernel only stores the action.
        unsafe { bindings::openmosix_set_action(number as c_int, &action.to_raw()) };
    }
}

/// Sets the action of a signal like `sigaction()`, which also discards pending instances of a
/// signal that becomes ignored.
pub(crate) fn take_action(number: u64, action: Action) -> Result {
    let mut action = bindings::k_sigaction {
        sa: action.to_raw(),
    };
    let number = c_int::try_from(number)?;
    // SAFETY: `action` is initialized, and `do_sigaction()` validates the number.
    to_result(unsafe { bindings::do_sigaction(number, &mut action, core::ptr::null_mut()) })
}

/// Returns the user address that an interrupted call writes to on restart, or 0.
pub(crate) fn restart_pointer(nr: u32) -> u64 {
    // SAFETY: Reads a field of `current`.
    unsafe { bindings::openmosix_restart_pointer(nr) as u64 }
}

/// Makes an interrupted call write to `addr` on restart.
pub(crate) fn set_restart_pointer(nr: u32, addr: u64) {
    // SAFETY: Sets a field of `current`, a user address that is checked when it is used.
    unsafe { bindings::openmosix_set_restart_pointer(nr, addr as usize) };
}

/// Returns `si_signo` and `si_code`.
pub(crate) fn number_and_code(info: &bindings::kernel_siginfo) -> (u32, i32) {
    (
        info.__bindgen_anon_1.si_signo as u32,
        info.__bindgen_anon_1.si_code,
    )
}
