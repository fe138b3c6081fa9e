// SPDX-License-Identifier: GPL-2.0-only

//! Registers and system calls of the current task.
//!
//! C header: [`include/linux/openmosix/cpu.h`](srctree/include/linux/openmosix/cpu.h)

use crate::{
    access::UserRegisters,
    syscall::{
        self,
        CallOp, //
    },
};
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// Size of the general registers in bytes.
pub(crate) const GENERAL: usize = bindings::OPENMOSIX_GP_LEN as usize;

/// Length of the `SYSCALL` instruction in bytes.
pub(crate) const SYSCALL_LEN: u64 = 2;

/// `-ERESTARTNOINTR`, which restarts a system call even after a signal handler.
pub(crate) const RESTART_NOINTR: i64 = -513;

/// `-ERESTART_RESTARTBLOCK`, which a sleep returns after it has stored the remaining time.
pub(crate) const RESTART_BLOCK: i64 = -516;

/// Returns whether `result` is a restart code. These codes never reach user space.
pub(crate) fn is_restart(result: i64) -> bool {
    (RESTART_BLOCK..=-512).contains(&result)
}

/// Returns whether the registers show an interrupted system call that has yet to be restarted or to
/// fail.
pub(crate) fn is_interrupted(general: &[u8; GENERAL]) -> bool {
    /// Word indices of the result and the call number in `struct user_regs_struct`.
    const RESULT: usize = 10;
    const NUMBER: usize = 15;

    let (words, _) = general.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(-1, |word| i64::from_le_bytes(*word));
    word(NUMBER) >= 0 && is_restart(word(RESULT))
}

/// Returns whether a system call can wait on a futex. In a multithreaded process, such a call runs
/// on the node where the threads run.
pub(crate) fn is_futex_call(nr: u32) -> bool {
    matches!(
        syscall::operation(nr),
        CallOp::Futex | CallOp::Futex2 { waits: true }
    )
}

/// Returns the number and arguments of the system call that the registers have just made or are
/// about to repeat.
pub(crate) fn call_of(general: &[u8; GENERAL]) -> (u32, [u64; 6]) {
    /// Word indices of the call number and the arguments in `struct user_regs_struct`.
    const NUMBER: usize = 15;
    const ARGUMENTS: [usize; 6] = [14, 13, 12, 7, 9, 8];

    let (words, _) = general.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(0, |word| u64::from_le_bytes(*word));
    (word(NUMBER) as u32, ARGUMENTS.map(word))
}

/// Returns whether the registers are about to repeat an interrupted futex call.
pub(crate) fn awaits_futex_next(general: &[u8; GENERAL]) -> bool {
    const RESULT: usize = 10;

    let (nr, _) = call_of(general);
    let (words, _) = general.as_chunks::<8>();
    let result = words
        .get(RESULT)
        .map_or(0, |word| i64::from_le_bytes(*word));
    // A result equal to the call number marks a rewound call, not a count of woken tasks.
    is_futex_call(nr) && (is_restart(result) || result == i64::from(nr))
}

/// Returns whether the FS and GS bases are user addresses.
///
/// `WRFSBASE` and `WRGSBASE` also accept other addresses, which [`set`] cannot install.
pub(crate) fn has_user_bases(general: &[u8; GENERAL]) -> bool {
    // SAFETY: The buffer has the length that is read.
    unsafe { bindings::openmosix_user_bases(general.as_ptr().cast()) }
}

safe_calls! {
    /// Returns the size in bytes of the extended state on this node.
    xstate_size = openmosix_xstate_size() -> usize;

    /// Returns the mask of features in the extended state.
    xfeatures = openmosix_xfeatures() -> u64;

    /// Sets the last trap state of the current task.
    set_trap = openmosix_trap_set(trap: &Trap);
}

/// Returns whether a signal that is being forced on the current task reports an instruction that
/// another processor may execute.
pub(crate) fn is_missing_opcode(info: &bindings::kernel_siginfo) -> bool {
    // SAFETY: `info` is valid, and the function tolerates any address in it.
    unsafe { bindings::openmosix_is_missing_opcode(info) }
}

/// Reads the registers of the current task.
pub(crate) fn get(general: &mut [u8; GENERAL], xstate: &mut [u8]) -> Result {
    // SAFETY: Both buffers have the lengths that are passed.
    to_result(unsafe {
        bindings::openmosix_cpu_get(
            general.as_mut_ptr().cast(),
            xstate.as_mut_ptr().cast(),
            xstate.len(),
        )
    })
}

/// Installs the registers of the current task. The task sleeps during the update.
pub(crate) fn set(general: &[u8; GENERAL], xstate: &[u8]) -> Result {
    // SAFETY: Both buffers have the lengths that are passed and live until the call returns.
    to_result(unsafe {
        bindings::openmosix_cpu_set(
            general.as_ptr().cast(),
            xstate.as_ptr().cast(),
            xstate.len(),
        )
    })
}

/// A task's last trap, as reported in signal frames: vector, error code and fault address.
pub(crate) type Trap = bindings::openmosix_trap;

/// Returns the last trap state of the current task.
pub(crate) fn trap() -> Trap {
    let mut out = Trap::default();
    // SAFETY: `out` is valid for writes.
    unsafe { bindings::openmosix_trap_get(&mut out) };
    out
}

// Fail the build if the kernel and the system call table differ in the number of calls.
const _: () = assert!(crate::syscall::COUNT == bindings::NR_syscalls as usize);

/// Runs a system call in the current task and returns its raw result.
pub(crate) fn call(nr: u32, args: &[u64; 6]) -> i64 {
    // SAFETY: The deputy is a user task, and system call handlers validate their arguments.
    unsafe { bindings::openmosix_call_native(nr, args.as_ptr()) as i64 }
}

/// Runs `futex()` in a guest, whose timeouts refer to the clocks of its home node. `waited`
/// nanoseconds of a relative timeout have passed.
pub(crate) fn futex(args: &[u64; 6], waited: u64) -> i64 {
    // SAFETY: There are six arguments, which are checked like those from user space.
    unsafe { bindings::openmosix_futex(args.as_ptr(), waited) as i64 }
}

/// The execution position of a program.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CodePlace {
    /// The instruction pointer.
    pub(crate) ip: u64,
    /// The stack pointer.
    pub(crate) sp: u64,
}

impl CodePlace {
    /// Publishes this position in `/proc` for the current deputy.
    pub(crate) fn show(self) {
        // SAFETY: Sets registers of `current`, a deputy. A deputy either replaces all registers
        // before it returns to user mode, or exits.
        unsafe { bindings::openmosix_show_place(self.ip, self.sp) };
    }
}

/// Returns RAX to R15 in the order of their encoding.
fn general(regs: &mut bindings::pt_regs) -> [&mut usize; 16] {
    macro_rules! fields {
        ($($name:ident)*) => { [$(&mut regs.$name),*] };
    }
    fields!(ax cx dx bx sp bp si di r8 r9 r10 r11 r12 r13 r14 r15)
}

/// The user registers of the current task, inside a hook.
pub(crate) struct Regs<'a>(&'a mut bindings::pt_regs);

impl<'a> Regs<'a> {
    /// Wraps the user registers that the entry code passed to a hook.
    pub(crate) fn new(regs: &'a mut bindings::pt_regs) -> Self {
        Self(regs)
    }

    /// Returns the number and arguments of the system call.
    pub(crate) fn call(&self) -> (u32, [u64; 6]) {
        let mut nr = 0;
        let mut args = [0; 6];
        // SAFETY: All pointers are valid.
        unsafe { bindings::openmosix_call_args(self.0, &mut nr, args.as_mut_ptr()) };
        (nr, args)
    }

    /// Returns the general registers, the instruction pointer and the flags.
    pub(crate) fn user(&self) -> UserRegisters {
        let mut copy = *self.0;
        UserRegisters {
            general: general(&mut copy).map(|it| *it as u64),
            ip: copy.ip as u64,
            flags: copy.flags as u64,
        }
    }

    /// Sets the general registers, the instruction pointer and the arithmetic flags. The task is
    /// then not in a system call.
    pub(crate) fn set_user(&mut self, user: &UserRegisters) {
        /// CF, PF, AF, ZF, SF and OF.
        const ARITHMETIC: usize = 0x8d5;

        for (register, value) in general(self.0).into_iter().zip(user.general) {
            *register = value as usize;
        }
        self.0.ip = user.ip as usize;
        self.0.flags = self.0.flags & !ARITHMETIC | user.flags as usize & ARITHMETIC;
        self.0.orig_ax = usize::MAX;
    }

    /// Sets the return value of the system call.
    pub(crate) fn set_result(&mut self, result: i64) {
        // SAFETY: The registers are valid and exclusively borrowed.
        unsafe { bindings::openmosix_set_result(self.0, result as isize) };
    }

    /// Returns whether the program is in the middle of a vDSO function.
    ///
    /// If so, the task must not migrate: the registers may hold a partial reading of this node's
    /// clock.
    pub(crate) fn in_vdso(&self) -> bool {
        // SAFETY: The registers are valid; `current` has an address space.
        unsafe { bindings::openmosix_in_vdso(self.0) }
    }

    /// Returns whether the vDSO has made the current system call.
    pub(crate) fn calls_from_vdso(&self) -> bool {
        // SAFETY: The registers are valid; `current` has an address space.
        unsafe { bindings::openmosix_calls_from_vdso(self.0) }
    }

    /// Returns the execution position of the program.
    pub(crate) fn place(&self) -> CodePlace {
        let mut place = CodePlace::default();
        // SAFETY: All pointers are valid.
        unsafe { bindings::openmosix_place(self.0, &mut place.ip, &mut place.sp) };
        place
    }

    /// Returns the number, arguments and result of the 64-bit system call that is returning, unless
    /// the call has been rewound.
    pub(crate) fn ended_call(&mut self) -> Option<(u32, [u64; 6], i64)> {
        let mut result = 0;
        if self.is_rewound() {
            return None;
        }
        // SAFETY: Both pointers are valid.
        if !unsafe { bindings::openmosix_ended_call(self.0, &mut result) } {
            return None;
        }
        let (nr, args) = self.call();
        Some((nr, args, result as i64))
    }

    /// Returns whether a 32-bit or 64-bit system call is returning `EINTR`.
    pub(crate) fn is_interrupted(&mut self) -> bool {
        // SAFETY: The registers are valid.
        unsafe { bindings::openmosix_is_interrupted(self.0) }
    }

    /// Makes user mode repeat the system call that is returning.
    pub(crate) fn repeat_call(&mut self) {
        // SAFETY: The registers are valid and exclusively borrowed.
        unsafe { bindings::openmosix_repeat_call(self.0) };
    }

    /// Makes a rewound futex wait repeat `futex()` instead of calling `restart_syscall()`, because
    /// the restart block does not migrate. Returns whether there was such a wait.
    pub(crate) fn repeat_futex_call(&mut self) -> bool {
        // SAFETY: The registers are valid and exclusively borrowed.
        unsafe { bindings::openmosix_repeat_futex_call(self.0) }
    }

    /// Completes a rewound call with `result`, which may be a restart code.
    pub(crate) fn end_rewound_call(&mut self, result: i64) {
        // SAFETY: The registers are valid and exclusively borrowed.
        unsafe { bindings::openmosix_end_rewound_call(self.0, result as isize) };
    }

    /// Preserves the result of a completed call even if the value equals a restart code. For
    /// example, `lseek()` on `/proc/self/mem` can return any number.
    pub(crate) fn keep_result(&mut self) {
        if self.ended_call().is_some_and(|(_, _, it)| is_restart(it)) {
            // SAFETY: The registers are valid and exclusively borrowed.
            unsafe { bindings::openmosix_end_call(self.0) };
        }
    }

    /// Returns whether user mode is about to repeat an interrupted system call.
    pub(crate) fn is_rewound(&mut self) -> bool {
        // SAFETY: The registers are valid; `current` has an address space.
        unsafe { bindings::openmosix_is_rewound(self.0) }
    }

    /// Returns whether user mode is about to repeat a call that a guest would forward to the home
    /// node. `alone` means that the process has a single thread.
    pub(crate) fn calls_home_next(&mut self, alone: bool) -> bool {
        self.is_rewound() && (alone || !is_futex_call(self.call().0))
    }

    /// Returns whether user mode is about to repeat a futex call.
    pub(crate) fn awaits_futex_next(&mut self) -> bool {
        self.is_rewound() && is_futex_call(self.call().0)
    }

    /// Runs a rewound call immediately, so that a pending signal interrupts the call instead of
    /// being handled before it.
    pub(crate) fn make_rewound_call(&mut self) {
        // SAFETY: The registers are valid and exclusively borrowed, and no locks are held.
        unsafe { bindings::openmosix_make_rewound_call(self.0) };
    }

    /// Returns whether this is a 32-bit system call, which uses different call numbers.
    pub(crate) fn is_compat(&self) -> bool {
        // SAFETY: Only reads state of `current`.
        unsafe { bindings::openmosix_compat_call() }
    }

    /// Makes user mode repeat the system call, and returns the previous registers.
    pub(crate) fn rewind(&mut self) -> bindings::pt_regs {
        let before = *self.0;
        // SAFETY: The registers are valid and exclusively borrowed.
        unsafe { bindings::openmosix_rewind_call(self.0) };
        before
    }

    /// Restores the registers that [`Self::rewind`] returned.
    pub(crate) fn restore(&mut self, before: bindings::pt_regs) {
        *self.0 = before;
    }
}
