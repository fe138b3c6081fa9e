// SPDX-License-Identifier: GPL-2.0-only

//! Calls for which the number alone does not say where they run.

use super::{
    class::{
        Route,
        Special, //
    },
    param::register,
    pointers::FUTEX_FLAGS,
    Args, //
};

/// The property of the arguments to look at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The clock in argument 0: those that run on every node, and those that home alone knows.
    Clock,
    /// The operation in argument 1 of `futex`.
    Futex,
    /// The flags in argument 3 of `futex_wake`.
    FutexWake,
    /// The code in argument 0 of `arch_prctl`.
    ArchPrctl,
    /// `mbind`: the policy in argument 2, its nodes in argument 3, and the flags in argument 5.
    MemoryPolicy,
    /// The option in argument 0 of `prctl`.
    Prctl,
    /// The request in argument 1 of `ioctl`.
    Ioctl,
    /// `personality`: asking is for home, changing is not for a guest.
    Personality,
    /// `prlimit64`: asking is for home, but for the stack, whose limits the guest has, too.
    Prlimit,
    /// The resource in argument 0 of `setrlimit`.
    Setrlimit,
    /// `get_robust_list`: of oneself, or of another process.
    RobustList,
    /// The flags in argument 2 of `rseq`.
    Rseq,
    /// The flags of a sending call, in the argument given.
    Send(u8),
    /// The level in argument 1 of `setsockopt`.
    SocketOption,
}

impl Choice {
    /// Where a call with these arguments runs.
    pub fn settle(self, args: &Args) -> Route {
        match self {
            Self::Clock => clock(register(args, 0)),
            Self::Futex => futex(register(args, 1)),
            Self::FutexWake => wake(register(args, 3)),
            Self::ArchPrctl => arch_prctl(register(args, 0)),
            Self::MemoryPolicy => {
                memory_policy(register(args, 2), register(args, 3), register(args, 5))
            }
            Self::Prctl => prctl(register(args, 0)),
            Self::Ioctl => ioctl(register(args, 1)),
            Self::Personality => personality(register(args, 0)),
            Self::Prlimit if (0..3).map(|arg| register(args, arg)).eq([0, STACK, 0]) => {
                Route::Guest
            }
            Self::Prlimit if register(args, 2) == 0 => Route::Home,
            Self::Prlimit => set_limit(register(args, 1)),
            Self::Setrlimit => set_limit(register(args, 0)),
            Self::RobustList if int(register(args, 0)) == 0 => Route::Guest,
            Self::RobustList => Route::HomeFirst,
            Self::Rseq => rseq(register(args, 2)),
            Self::Send(flags) => send(register(args, flags)),
            Self::SocketOption => socket_option(register(args, 1)),
        }
    }
}

/// `RLIMIT_STACK`.
const STACK: u64 = 3;

/// The guest's node enforces the limits of the stack and the address space, and home all others.
fn set_limit(resource: u64) -> Route {
    const ADDRESS_SPACE: u64 = 9;

    match u64::from(int(resource)) {
        STACK | ADDRESS_SPACE => Route::Special(Special::SetLimit),
        _ => Route::Home,
    }
}

/// A register that the kernel declares as `int`.
fn int(register: u64) -> u32 {
    (register & u64::from(u32::MAX)) as u32
}

/// The clock of which `time()` tells the seconds.
pub const REALTIME_COARSE: u64 = 5;

/// The clock that the vDSO of a guest asks for in `time()`: that clock, behind all that there are (`MAX_CLOCKS`).
pub(super) const SECOND: u32 = REALTIME_COARSE as u32 + 16;

/// The monotonic clocks run on every node, but for the raw one: nobody adjusts it, and two nodes do not agree on a
/// second. The time of day is home's, which may set it at any time; CPU-time clocks belong to home's accounting,
/// dynamic clocks to home's files, alarm clocks to home's hardware.
fn clock(id: u64) -> Route {
    const MONOTONIC: u32 = 1;
    const PROCESS_CPU: u32 = 2;
    const MONOTONIC_COARSE: u32 = 6;
    const BOOTTIME: u32 = 7;

    match int(id) {
        MONOTONIC | MONOTONIC_COARSE | BOOTTIME => Route::Special(Special::Clock),
        PROCESS_CPU => Route::Special(Special::CpuClock),
        SECOND => Route::Special(Special::Second),
        _ => Route::Home,
    }
}

/// The priority-inheriting operations look up the owner by the thread id in the futex word. That is
/// an id of home, and means nobody, or somebody else, on the guest's node.
///
/// A call that waits does so at home, where its signals and timeouts are.
fn futex(op: u64) -> Route {
    const WAIT: u32 = 0;
    const WAIT_BITSET: u32 = 9;
    const LOCK_PI: u32 = 6;
    const UNLOCK_PI: u32 = 7;
    const TRYLOCK_PI: u32 = 8;
    const WAIT_REQUEUE_PI: u32 = 11;
    const CMP_REQUEUE_PI: u32 = 12;
    const LOCK_PI2: u32 = 13;

    match int(op) & !FUTEX_FLAGS {
        // This looks up no owner. glibc uses it to test for priority inheritance.
        UNLOCK_PI if wake(op) == Route::Guest => Route::Guest,
        LOCK_PI | UNLOCK_PI | TRYLOCK_PI | WAIT_REQUEUE_PI | CMP_REQUEUE_PI | LOCK_PI2 => {
            Route::HomeFirst
        }
        WAIT | WAIT_BITSET => Route::Home,
        _ => wake(op),
    }
}

/// In private memory nobody waits but the program itself, and it does not while it wakes. On a file that it maps others
/// may wait, at home.
fn wake(flags: u64) -> Route {
    /// `FUTEX_PRIVATE_FLAG`, and `FUTEX2_PRIVATE`.
    const PRIVATE: u32 = 128;

    if int(flags) & PRIVATE == 0 {
        Route::Home
    } else {
        Route::Guest
    }
}

/// The bases of `FS` and `GS` are registers. All else asks for features of the CPU or of the
/// address space which a move has to know of.
fn arch_prctl(code: u64) -> Route {
    const SET_GS: u32 = 0x1001;
    const GET_GS: u32 = 0x1004;

    match int(code) {
        SET_GS..=GET_GS => Route::Guest,
        _ => Route::HomeFirst,
    }
}

/// A guest has memory near its processor in any case; numerical libraries ask for that with each buffer. Other policies
/// name memory nodes of one machine, or move pages.
fn memory_policy(mode: u64, nodes: u64, flags: u64) -> Route {
    const DEFAULT: u32 = 0;
    const PREFERRED: u32 = 1;
    const LOCAL: u32 = 4;

    match int(mode) {
        DEFAULT | PREFERRED | LOCAL if nodes == 0 && int(flags) == 0 => Route::Home,
        _ => Route::HomeFirst,
    }
}

/// Identity, privileges and accounting are home's, and so is what this kernel does not know.
fn prctl(option: u64) -> Route {
    const SET_NAME: u32 = 15;
    const SET_SECCOMP: u32 = 22;
    const SET_TSC: u32 = 26;
    const SET_MM: u32 = 35;
    const GET_TID_ADDRESS: u32 = 40;
    const SET_THP_DISABLE: u32 = 41;
    const GET_THP_DISABLE: u32 = 42;
    const SET_SPECULATION_CTRL: u32 = 53;
    const SET_SYSCALL_USER_DISPATCH: u32 = 59;
    const SCHED_CORE: u32 = 62;
    const SET_MDWE: u32 = 65;
    const SET_MEMORY_MERGE: u32 = 67;
    const GET_SHADOW_STACK_STATUS: u32 = 74;
    const SET_SHADOW_STACK_STATUS: u32 = 75;
    const LOCK_SHADOW_STACK_STATUS: u32 = 76;
    const FUTEX_HASH: u32 = 78;
    const RSEQ_SLICE_EXTENSION: u32 = 79;
    const GET_CFI: u32 = 80;
    const SET_CFI: u32 = 81;

    match int(option) {
        // The name shows on both nodes; the flags of the address space rule both halves of it.
        SET_NAME | SET_MDWE | SET_MEMORY_MERGE => Route::Both,
        // Kept where the exit-time write happens.
        GET_TID_ADDRESS => Route::Guest,
        // State of the CPU, of the entry code or of the scheduler, which a move has to know of.
        // The setting for huge pages travels with the image, and home has it disabled meanwhile.
        SET_THP_DISABLE
        | GET_THP_DISABLE
        | SET_SECCOMP
        | SET_TSC
        | SET_MM
        | SET_SPECULATION_CTRL
        | SET_SYSCALL_USER_DISPATCH
        | SCHED_CORE
        | GET_SHADOW_STACK_STATUS
        | SET_SHADOW_STACK_STATUS
        | LOCK_SHADOW_STACK_STATUS
        | FUTEX_HASH
        | RSEQ_SLICE_EXTENSION
        | GET_CFI
        | SET_CFI => Route::HomeFirst,
        _ => Route::Home,
    }
}

/// Some drivers keep hold of the caller's memory, or change what a touch of it does: they need it at home, and keep
/// it there by a stay reason.
fn ioctl(request: u64) -> Route {
    const USERFAULTFD: u32 = 0xaa;
    const KVM: u32 = 0xae;
    const VFIO: u32 = 0x3b;
    const RDMA: u32 = 0x1b;
    const DRM: u32 = 0x64;
    const USBFS: u32 = 0x55;
    const VHOST: u32 = 0xaf;
    const VDUSE: u32 = 0x81;
    const TEE: u32 = 0xa4;
    const USER_EVENTS: u32 = 0x2a;
    /// Virtual consoles have the same letter; their requests do not tell the size of the argument.
    const VIDEO: u32 = 0x56;

    match int(request) >> 8 & 0xff {
        USERFAULTFD | KVM | VFIO | RDMA | DRM | USBFS | VHOST | VDUSE | TEE | USER_EVENTS => {
            Route::HomeFirst
        }
        VIDEO if int(request) >> 16 != 0 => Route::HomeFirst,
        _ => Route::Home,
    }
}

/// Changing the personality changes how the address space is laid out.
fn personality(value: u64) -> Route {
    match int(value) {
        u32::MAX => Route::Home,
        _ => Route::HomeFirst,
    }
}

/// A time slice that can be extended is a matter of the scheduler, and keeps a process at home.
fn rseq(flags: u64) -> Route {
    const SLICE_EXT_DEFAULT_ON: u32 = 2;

    if int(flags) & SLICE_EXT_DEFAULT_ON == 0 {
        Route::Guest
    } else {
        Route::HomeFirst
    }
}

/// A zero-copy send keeps the sender's pages beyond its return.
fn send(flags: u64) -> Route {
    const ZEROCOPY: u32 = 0x0400_0000;

    if int(flags) & ZEROCOPY == 0 {
        Route::Home
    } else {
        Route::HomeFirst
    }
}

/// An XDP socket keeps the memory that it is given for its frames.
fn socket_option(level: u64) -> Route {
    const XDP: u32 = 283;

    match int(level) {
        XDP => Route::HomeFirst,
        _ => Route::Home,
    }
}
