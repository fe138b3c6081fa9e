// SPDX-License-Identifier: GPL-2.0-only

//! Registers and system calls of the current task.
//!
//! C header: [`include/linux/openmosix_edge.h`](srctree/include/linux/openmosix_edge.h)

use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// Bytes of the general registers.
pub(crate) const GENERAL: usize = bindings::OPENMOSIX_GP_LEN as usize;

/// `-ERESTARTNOINTR`, with which a call is made once more whatever comes first.
pub(crate) const RESTART_ANYHOW: i64 = -513;

/// `-ERESTART_RESTARTBLOCK`, with which a sleep says that it has told what is left.
pub(crate) const RESTART_BLOCK: i64 = -516;

/// Is it one of the restart codes, which never reach user space?
pub(crate) fn is_restart(result: i64) -> bool {
    (RESTART_BLOCK..=-512).contains(&result)
}

/// Do these general registers stand behind a system call that was interrupted and has yet to be restarted,
/// or to fail?
pub(crate) fn is_interrupted(general: &[u8; GENERAL]) -> bool {
    /// Where `struct user_regs_struct` has the result, and the number of the call.
    const RESULT: usize = 10;
    const NUMBER: usize = 15;

    let (words, _) = general.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(-1, |word| i64::from_le_bytes(*word));
    word(NUMBER) >= 0 && is_restart(word(RESULT))
}

/// Does a call wait for futexes? If there are other threads, it does so where they are.
pub(crate) fn is_futex_call(nr: u32) -> bool {
    matches!(
        nr,
        bindings::__NR_futex | bindings::__NR_futex_wait | bindings::__NR_futex_waitv
    )
}

/// Number and arguments of the system call behind which these general registers stand, or which they make next.
pub(crate) fn call_of(general: &[u8; GENERAL]) -> (u32, [u64; 6]) {
    /// Where `struct user_regs_struct` has the number, and the arguments.
    const NUMBER: usize = 15;
    const ARGUMENTS: [usize; 6] = [14, 13, 12, 7, 9, 8];

    let (words, _) = general.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(0, |word| u64::from_le_bytes(*word));
    (word(NUMBER) as u32, ARGUMENTS.map(word))
}

/// Does the program with these general registers make a call next that waits for a futex, because it was interrupted?
pub(crate) fn awaits_futex_next(general: &[u8; GENERAL]) -> bool {
    const RESULT: usize = 10;

    let (nr, _) = call_of(general);
    let (words, _) = general.as_chunks::<8>();
    let result = words
        .get(RESULT)
        .map_or(0, |word| i64::from_le_bytes(*word));
    // No futex wakes that many: it is the number of the call that is made once more.
    is_futex_call(nr) && (is_restart(result) || result == i64::from(nr))
}

/// Do the bases of FS and GS in these general registers lie in user space? The instructions that write to them take
/// others too, which nobody can install.
pub(crate) fn has_user_bases(general: &[u8; GENERAL]) -> bool {
    // SAFETY: The buffer has the length that is read.
    unsafe { bindings::openmosix_user_bases(general.as_ptr().cast()) }
}

safe_calls! {
    /// Bytes of the extended state, on this machine.
    xstate_size = openmosix_xstate_size() -> usize;

    /// The features whose state is in it.
    xfeatures = openmosix_xfeatures() -> u64;

    /// Lets a trap have been the last one of the current task.
    set_trap = openmosix_trap_set(trap: &Trap);

    /// Does the handler whose frame was made there return into the middle of a vDSO function? Not if something else is there
    /// now: it has been left by `longjmp()`.
    returns_to_vdso = openmosix_returns_to_vdso(frame: usize) -> bool;

    /// A number that processors with equal features share.
    features = openmosix_cpu_features() -> u64;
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

/// Installs the registers of the current task, which sleeps meanwhile.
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

/// The part of a handler's frame that tells of a task's last trap: its number, its error code, the address of a page
/// fault.
pub(crate) type Trap = bindings::openmosix_trap;

/// That of the current task.
pub(crate) fn trap() -> Trap {
    let mut out = Trap::default();
    // SAFETY: `out` is room for one.
    unsafe { bindings::openmosix_trap_get(&mut out) };
    out
}

// A kernel with more calls than the table knows does not build.
const _: () = assert!(crate::syscall::COUNT == bindings::NR_syscalls as usize);

/// Runs a system call in the current task and returns its raw result.
pub(crate) fn call(nr: u32, args: &[u64; 6]) -> i64 {
    // SAFETY: The deputy is a user task; its handlers check their arguments.
    unsafe { bindings::openmosix_call_native(nr, args.as_ptr()) as i64 }
}

/// Runs `futex()` in the current guest and returns its raw result. Home's real-time clock is
/// `realtime_ahead` nanoseconds ahead, and `waited` nanoseconds of a relative timeout have passed.
pub(crate) fn futex(args: &[u64; 6], realtime_ahead: i64, waited: u64) -> i64 {
    // SAFETY: There are six arguments, which are checked like those from user space.
    unsafe { bindings::openmosix_futex(args.as_ptr(), realtime_ahead, waited) as i64 }
}

/// How deep a program is in its stack: its stack pointer; bit 0 tells that it is in the alternative signal stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StackPlace(pub(crate) usize);

impl StackPlace {
    const ALTERNATIVE: usize = 1;

    /// Whether a function that was here when a handler interrupted it has yet to return.
    pub(crate) fn is_covered_by(self, now: Self) -> bool {
        if (self.0 ^ now.0) & Self::ALTERNATIVE != 0 {
            // A handler runs on the other stack, or what ran there is over.
            return self.0 & Self::ALTERNATIVE == 0;
        }
        now.0 <= self.0
    }
}

/// Where a program is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CodePlace {
    /// Its instruction pointer.
    pub(crate) ip: u64,
    /// Its stack pointer.
    pub(crate) sp: u64,
}

impl CodePlace {
    /// Lets others see that the program of the current deputy is there.
    pub(crate) fn show(self) {
        // SAFETY: Sets registers of `current`, a deputy: before it is in user mode it gets all of them anew, or dies.
        unsafe { bindings::openmosix_show_place(self.ip, self.sp) };
    }
}

/// The user registers of the current task, inside a hook.
pub(crate) struct Regs<'a>(&'a mut bindings::pt_regs);

impl<'a> Regs<'a> {
    /// The user registers that the entry code handed to a hook.
    pub(crate) fn new(regs: &'a mut bindings::pt_regs) -> Self {
        Self(regs)
    }

    /// Number and arguments of the system call.
    pub(crate) fn call(&self) -> (u32, [u64; 6]) {
        let mut nr = 0;
        let mut args = [0; 6];
        // SAFETY: All pointers are to live values.
        unsafe { bindings::openmosix_call_args(self.0, &mut nr, args.as_mut_ptr()) };
        (nr, args)
    }

    /// Lets the system call return `result`.
    pub(crate) fn set_result(&mut self, result: i64) {
        // SAFETY: The registers are live and ours.
        unsafe { bindings::openmosix_set_result(self.0, result as isize) };
    }

    /// Is the program in the middle of a vDSO function?
    ///
    /// It must not move then: its registers may hold half of this node's time.
    pub(crate) fn in_vdso(&self) -> bool {
        // SAFETY: The registers are live; `current` has an address space.
        unsafe { bindings::openmosix_in_vdso(self.0) }
    }

    /// Where the program is.
    pub(crate) fn place(&self) -> CodePlace {
        let mut place = CodePlace::default();
        // SAFETY: All pointers are to live values.
        unsafe { bindings::openmosix_place(self.0, &mut place.ip, &mut place.sp) };
        place
    }

    /// How deep the program is in its stack.
    pub(crate) fn stack_place(&self) -> StackPlace {
        // SAFETY: The registers are live.
        StackPlace(unsafe { bindings::openmosix_stack_place(self.0) } as usize)
    }

    /// Number, arguments and result of the system call from which the program returns, if it is one of 64 bits
    /// that will not be made once more.
    pub(crate) fn ended_call(&mut self) -> Option<(u32, [u64; 6], i64)> {
        let mut result = 0;
        if self.is_rewound() {
            return None;
        }
        // SAFETY: Both pointers are to live values.
        if !unsafe { bindings::openmosix_ended_call(self.0, &mut result) } {
            return None;
        }
        let (nr, args) = self.call();
        Some((nr, args, result as i64))
    }

    /// Does the program return from a system call, of 32 bits or 64, with `EINTR`?
    pub(crate) fn is_interrupted(&mut self) -> bool {
        // SAFETY: The registers are live.
        unsafe { bindings::openmosix_is_interrupted(self.0) }
    }

    /// Lets user mode make the call that has ended once more.
    pub(crate) fn repeat_call(&mut self) {
        // SAFETY: The registers are live and ours.
        unsafe { bindings::openmosix_repeat_call(self.0) };
    }

    /// Lets user mode make a call that was rewound with all that it waited for, if that is a futex: what it would go on with
    /// stays on this node.
    pub(crate) fn repeat_futex_call(&mut self) {
        // SAFETY: The registers are live and ours.
        unsafe { bindings::openmosix_repeat_futex_call(self.0) };
    }

    /// Lets a call that was rewound have ended with `result`, which may be a restart code.
    pub(crate) fn end_rewound_call(&mut self, result: i64) {
        // SAFETY: The registers are live and ours.
        unsafe { bindings::openmosix_end_rewound_call(self.0, result as isize) };
    }

    /// Keeps the result of a call that is over, even if it looks like that of an interrupted one: `lseek()` in `/proc/self/mem`
    /// returns any number.
    pub(crate) fn keep_result(&mut self) {
        if self.ended_call().is_some_and(|(_, _, it)| is_restart(it)) {
            // SAFETY: The registers are live and ours.
            unsafe { bindings::openmosix_end_call(self.0) };
        }
    }

    /// Was a system call interrupted, and will user mode make it once more at once?
    pub(crate) fn is_rewound(&mut self) -> bool {
        // SAFETY: The registers are live; `current` has an address space.
        unsafe { bindings::openmosix_is_rewound(self.0) }
    }

    /// Will user mode at once make a call that runs at home, if the program is away by then, with other threads or alone?
    pub(crate) fn calls_home_next(&mut self, alone: bool) -> bool {
        self.is_rewound() && (alone || !is_futex_call(self.call().0))
    }

    /// Will user mode at once make a call that waits for a futex?
    pub(crate) fn awaits_futex_next(&mut self) -> bool {
        self.is_rewound() && is_futex_call(self.call().0)
    }

    /// Makes a call that is rewound at once, so that a signal which waits interrupts it and does not come
    /// before it.
    pub(crate) fn make_rewound_call(&mut self) {
        // SAFETY: The registers are live and ours; no locks are held.
        unsafe { bindings::openmosix_make_rewound_call(self.0) };
    }

    /// Is it a 32-bit system call, whose numbers mean something else?
    pub(crate) fn is_compat(&self) -> bool {
        // SAFETY: Looks at `current`.
        unsafe { bindings::openmosix_compat_call() }
    }

    /// Lets user mode make the system call once more; returns what the registers were.
    pub(crate) fn rewind(&mut self) -> bindings::pt_regs {
        let before = *self.0;
        // SAFETY: The registers are live and ours.
        unsafe { bindings::openmosix_rewind_call(self.0) };
        before
    }

    /// Puts back what [`Self::rewind`] returned.
    pub(crate) fn restore(&mut self, before: bindings::pt_regs) {
        *self.0 = before;
    }
}
