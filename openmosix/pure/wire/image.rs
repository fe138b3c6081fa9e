// SPDX-License-Identifier: GPL-2.0-only

//! The messages that make up the image of a process.
//!
//! Each part is one frame. `image.rs` defines their order.

use super::{
    codec::{
        message,
        record,
        Records,
        Table, //
    },
    pages::FileRef, //
};

/// The number of signals.
pub const SIGNALS: usize = 64;

/// Bytes of the general registers, as `user_regs_struct` lays them out.
pub const REGISTERS: usize = 27 * 8;

/// The maximum number of threads that migrate with the first thread of a process.
pub const THREADS: usize = 4096;

record! {
    /// The state of a task other than its registers and signals.
    pub struct TaskRecord {
        /// The name of the task.
        comm: [u8; 16],
        /// User address of the rseq area, or 0.
        rseq: u64,
        /// Size of that area.
        rseq_len: u32,
        /// The signature that precedes rseq abort handlers.
        rseq_sig: u32,
        /// The CPU number that the kernel last wrote to the area.
        rseq_cpu: u32,
        /// The concurrency id that the kernel last wrote to the area.
        rseq_cid: u32,
        /// The NUMA node that the kernel last wrote to the area.
        rseq_node: u32,
        /// User address of the robust futex list, or 0.
        robust: u64,
        /// User address of the thread id to clear on exit, or 0.
        clear_child_tid: u64,
        /// The lowest address of the alternate signal stack.
        altstack: u64,
        /// The size of that stack, or 0 if there is none.
        altstack_size: u64,
        /// `SS_…`.
        altstack_flags: u64,
        /// The offset of the sender's monotonic clock from the receiver's, in nanoseconds.
        monotonic_ahead: i64,
        /// The offset of the sender's boot-time clock from the receiver's, in nanoseconds.
        boottime_ahead: i64,
        /// The offset of the sender's real-time clock from the receiver's, in nanoseconds.
        realtime_ahead: i64,
        /// The soft `RLIMIT_STACK`.
        stack_soft: u64,
        /// The hard `RLIMIT_STACK`.
        stack_hard: u64,
        /// `RLIMIT_AS` in bytes.
        space: u64,
        /// The size of the address space at home in pages.
        space_pages: u64,
        /// `personality()`.
        personality: u32,
        /// The number of CPUs of the home node.
        cpus: u32,
        /// The nanoseconds already spent in a timed futex wait that will be restarted, or 0.
        waited_ns: u64,
        /// A set of `TaskRecord::…` bits.
        flags: u32,
    }
}

impl TaskRecord {
    /// A signal is pending at home, which the guest must ask for before user mode.
    pub const SIGNALLED: u32 = 1;

    /// A thread of the process has seccomp filters at home.
    pub const SECCOMP: u32 = 2;
}

record! {
    /// A mapping of the address space.
    pub struct VmaRecord {
        /// The start address.
        start: u64,
        /// The end address, exclusive.
        end: u64,
        /// `PROT_…`, and a set of `VmaRecord::…` bits.
        flags: u64,
        /// The content of a mapping: `enum openmosix_vma_kind` of C.
        kind: u64,
        /// The part of a file that is mapped.
        file_ref: FileRef,
        /// The number of the object that a family shares there, or 0.
        object: u64,
        /// The offset of the mapping in that object.
        offset: u64,
        /// The size of that object in bytes.
        size: u64,
    }
}

impl VmaRecord {
    /// A stack that grows down.
    pub const GROWS_DOWN: u64 = 1 << 8;

    /// The effects of `MADV_HUGEPAGE` and `MADV_NOHUGEPAGE`.
    pub const HUGE: u64 = 1 << 9;
    pub const NO_HUGE: u64 = 1 << 10;
}

/// The maximum number of guard regions in a frame.
pub const GUARDS: usize = 512;

record! {
    /// A guard region, which lies within one anonymous mapping.
    pub struct GuardRecord {
        /// The start address.
        start: u64,
        /// The end address, exclusive.
        end: u64,
    }
}

record! {
    /// The action of a signal, as `struct sigaction` of the kernel lays it out.
    pub struct ActionRecord {
        /// User address of the handler, or 0 (default) or 1 (ignore).
        handler: u64,
        /// `SA_…`.
        flags: u64,
        /// User address of the code that returns from the handler.
        restorer: u64,
        /// Signals blocked meanwhile.
        mask: u64,
    }
}

message! {
    /// An image follows.
    pub struct ImageStart {
    }

    /// The fields of the address space other than its mappings.
    pub struct Mm {
        /// The start of the heap.
        start_brk: u64,
        /// The end of the heap.
        brk: u64,
        /// The address of the vDSO and its data, or 0.
        vdso: u64,
        /// The address below which new mappings are placed.
        mmap_base: u64,
        /// Where the process may use huge pages: `enum openmosix_huge` of C.
        huge: u32,
        /// The token by which the members of a family find their shared objects, or all zeros.
        family: [u8; 16],
    }

    /// Mappings of the address space, in ascending order.
    pub struct Vmas<'a> {
        /// The mappings.
        areas: Records<'a, VmaRecord>,
    }

    /// Guard regions of the address space, in ascending order.
    pub struct Guards<'a> {
        /// The regions.
        regions: Records<'a, GuardRecord>,
    }

    /// The state of the processor.
    pub struct Cpu<'a> {
        /// General registers.
        registers: [u8; REGISTERS],
        /// Extended state, in the format of ptrace.
        xstate: &'a [u8],
    }

    /// The signal mask and actions of the process.
    pub struct Signals<'a> {
        /// The signal mask.
        blocked: u64,
        /// The action of each signal, from signal 1 on.
        actions: Table<'a, ActionRecord, SIGNALS>,
    }

    /// The remaining state of the task.
    pub struct Task {
        /// The state.
        state: TaskRecord,
    }

    /// The per-thread state of one thread.
    pub struct Thread<'a> {
        /// The thread's id in the pid namespace of its process.
        id: u32,
        /// The signal mask.
        blocked: u64,
        /// The remaining state of the task.
        state: TaskRecord,
        /// General registers.
        registers: [u8; REGISTERS],
        /// Extended state, in the format of ptrace.
        xstate: &'a [u8],
    }

    /// Ends the image.
    pub struct ImageEnd {
        /// Pages that were sent.
        pages: u64,
    }

    /// The image is installed, but the guest does not run yet.
    pub struct Installed {
        /// Pages that were received.
        pages: u64,
    }
}
