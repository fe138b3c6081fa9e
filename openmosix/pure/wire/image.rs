// SPDX-License-Identifier: GPL-2.0-only

//! The messages that make up the image of a process.
//!
//! Each part is one frame. `image.rs` defines their order.

use super::{
    pages::FileRef,
    Flags,
    Records,
    Table,
    Wire,
    BULK, //
};

/// The number of signals.
pub const SIGNALS: usize = 64;

/// Bytes of the general registers, as `user_regs_struct` lays them out.
pub const REGISTERS: usize = 27 * 8;

/// The maximum number of threads that migrate with the first thread of a process.
pub const THREADS: usize = 4096;

/// The state of a task other than its registers and signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct TaskRecord {
    /// The name of the task.
    pub comm: [u8; 16],
    /// User address of the rseq area, or 0.
    pub rseq: u64,
    /// Size of that area.
    pub rseq_len: u32,
    /// The signature that precedes rseq abort handlers.
    pub rseq_sig: u32,
    /// The CPU number that the kernel last wrote to the area.
    pub rseq_cpu: u32,
    /// The concurrency id that the kernel last wrote to the area.
    pub rseq_cid: u32,
    /// The NUMA node that the kernel last wrote to the area.
    pub rseq_node: u32,
    /// User address of the robust futex list, or 0.
    pub robust: u64,
    /// User address of the thread id to clear on exit, or 0.
    pub clear_child_tid: u64,
    /// The lowest address of the alternate signal stack.
    pub altstack: u64,
    /// The size of that stack, or 0 if there is none.
    pub altstack_size: u64,
    /// `SS_…`.
    pub altstack_flags: u64,
    /// The offset of the sender's monotonic clock from the receiver's, in nanoseconds.
    pub monotonic_ahead: i64,
    /// The offset of the sender's boot-time clock from the receiver's, in nanoseconds.
    pub boottime_ahead: i64,
    /// The offset of the sender's real-time clock from the receiver's, in nanoseconds.
    pub realtime_ahead: i64,
    /// The soft `RLIMIT_STACK`.
    pub stack_soft: u64,
    /// The hard `RLIMIT_STACK`.
    pub stack_hard: u64,
    /// `RLIMIT_AS` in bytes.
    pub space: u64,
    /// The size of the address space at home in pages.
    pub space_pages: u64,
    /// `personality()`.
    pub personality: u32,
    /// The number of CPUs of the home node.
    pub cpus: u32,
    /// The nanoseconds already spent in a timed futex wait that will be restarted, or 0.
    pub waited_ns: u64,
    /// Further properties of the task.
    pub flags: Flags<TaskFlag>,
}

/// The properties of a [`TaskRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum TaskFlag {
    /// A signal is pending at home, which the guest must ask for before user mode.
    Signalled = 1,
    /// A thread of the process has seccomp filters at home.
    Seccomp = 2,
}

/// A mapping of the address space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct VmaRecord {
    /// The start address.
    pub start: u64,
    /// The end address, exclusive.
    pub end: u64,
    /// The protection and the other properties of the mapping.
    pub flags: Flags<VmaFlag>,
    /// The content of a mapping: `enum openmosix_vma_kind` of C.
    pub kind: u64,
    /// The part of a file that is mapped.
    pub file_ref: FileRef,
    /// The number of the object that a family shares there, or 0.
    pub object: u64,
    /// The offset of the mapping in that object.
    pub offset: u64,
    /// The size of that object in bytes.
    pub size: u64,
}

/// The properties of a [`VmaRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u64)]
pub enum VmaFlag {
    /// `PROT_READ`.
    Read = 1,
    /// `PROT_WRITE`.
    Write = 2,
    /// `PROT_EXEC`.
    Exec = 4,
    /// A stack that grows down.
    GrowsDown = 256,
    /// The mapping has `MADV_HUGEPAGE`.
    Huge = 512,
    /// The mapping has `MADV_NOHUGEPAGE`.
    NoHuge = 1024,
}

/// The maximum number of guard regions in a frame.
pub const GUARDS: usize = 512;

/// A guard region, which lies within one anonymous mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct GuardRecord {
    /// The start address.
    pub start: u64,
    /// The end address, exclusive.
    pub end: u64,
}

/// The action of a signal, as `struct sigaction` of the kernel lays it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ActionRecord {
    /// User address of the handler, or 0 (default) or 1 (ignore).
    pub handler: u64,
    /// `SA_…`.
    pub flags: u64,
    /// User address of the code that returns from the handler.
    pub restorer: u64,
    /// Signals blocked meanwhile.
    pub mask: u64,
}

/// An image follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x20, sender = home)]
pub struct ImageStart {}

/// The fields of the address space other than its mappings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x21, sender = home, max = 512)]
pub struct Mm {
    /// The start of the heap.
    pub start_brk: u64,
    /// The end of the heap.
    pub brk: u64,
    /// The address of the vDSO and its data, or 0.
    pub vdso: u64,
    /// The address below which new mappings are placed. The target ignores an invalid one.
    pub mmap_base: u64,
    /// Where the process may use huge pages: `enum openmosix_huge` of C. It is 0 for nowhere, 1 for
    /// advised mappings and 2 for all. Any other value means nowhere.
    pub huge: u32,
    /// The token by which the members of a family find their shared objects, or all zeros.
    pub family: [u8; 16],
}

/// Mappings of the address space, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x23, sender = home, max = BULK)]
pub struct Vmas<'a> {
    /// The mappings.
    pub areas: Records<'a, VmaRecord>,
}

/// Guard regions of the address space, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x2c, sender = home, max = 16 * GUARDS)]
pub struct Guards<'a> {
    /// The regions.
    pub regions: Records<'a, GuardRecord>,
}

/// The state of the processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x25, sender = home, max = 32 << 10)]
pub struct Cpu<'a> {
    /// General registers.
    pub registers: [u8; REGISTERS],
    /// Extended state, in the format of ptrace.
    pub xstate: &'a [u8],
}

/// The signal mask and actions of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x26, sender = home, max = 4 << 10)]
pub struct Signals<'a> {
    /// The signal mask.
    pub blocked: u64,
    /// The action of each signal, from signal 1 on.
    pub actions: Table<'a, ActionRecord, SIGNALS>,
}

/// The remaining state of the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x27, sender = home, max = 1024)]
pub struct Task {
    /// The state.
    pub state: TaskRecord,
}

/// The per-thread state of one thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x2b, sender = both, max = 33 << 10)]
pub struct Thread<'a> {
    /// The thread's id in the pid namespace of its process.
    pub id: u32,
    /// The signal mask.
    pub blocked: u64,
    /// The remaining state of the task.
    pub state: TaskRecord,
    /// General registers.
    pub registers: [u8; REGISTERS],
    /// Extended state, in the format of ptrace.
    pub xstate: &'a [u8],
}

/// Ends the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x28, sender = both, max = 64)]
pub struct ImageEnd {
    /// Pages that were sent.
    pub pages: u64,
}

/// The image is installed, but the guest does not run yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x29, sender = guest, max = 16)]
pub struct Installed {
    /// Pages that were received.
    pub pages: u64,
}
