// SPDX-License-Identifier: GPL-2.0-only

//! Messages between a deputy and its guest, other than system calls.

use super::{
    call::CallTotals,
    image::ActionRecord,
    prepare::Reason,
    Code,
    Wire, //
};

/// Delivers a signal to its handler. A guest returns undelivered signals after [`Quiesced`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x42, sender = both, max = 512)]
pub struct Signal {
    /// `siginfo_t`.
    pub info: [u8; 128],
    /// The action that home has for the signal.
    pub action: ActionRecord,
    /// The current signal mask.
    pub blocked: u64,
    /// The mask to restore after the handler, if `has_saved` is set.
    pub saved: u64,
    /// 1 if `saved` is valid, otherwise 0.
    pub has_saved: u64,
}

/// Asks the guest to pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x43, sender = home, reply = Paused)]
pub struct Pause {}

/// The guest has paused, on request or because its signal mask has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x44, sender = guest)]
pub struct Paused {
    /// Signals blocked on the guest.
    pub blocked: u64,
    /// The guest's total CPU time.
    pub cpu_ns: u64,
    /// The user instruction pointer.
    pub ip: u64,
    /// The user stack pointer.
    pub sp: u64,
}

/// Lets the guest run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x45, sender = home, max = 16)]
pub struct Resume {}

/// Asks the guest to leave its node and to send its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x46, sender = home, max = 16, reply = Quiesced)]
pub struct Recall {
    /// The reason.
    pub why: Code<Reason, u64>,
}

/// The thread has stopped to leave its node, and its image follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x47, sender = guest, max = 64)]
pub struct Quiesced {
    /// The reason. Only `Asked` allows a relay to another node.
    /// `Processor` reports an invalid opcode, which the thread repeats at home.
    pub why: Code<Reason, u64>,
    /// The guest's total CPU time.
    pub cpu_ns: u64,
    /// The effect on the thread if it cannot return.
    pub need: HomeNeed,
    /// The number of the call, or the address of the instruction.
    pub needed_for: u64,
}

/// The effect of a failed return on the thread that has stopped for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum HomeNeed {
    /// The thread continues.
    None = 0,
    /// Its call fails with `ENOMEM`.
    RefusedCall = 1,
    /// It repeats its call until the process has returned.
    Call = 2,
    /// It repeats its instruction until then.
    Instruction = 3,
    /// It repeats its access to shared memory, which home then performs if it can.
    Access = 4,
}

/// Invalidates the unmodified pages in a range whose file has changed. Home to guest, while the
/// guest is paused or waits for the reply to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x48, sender = home)]
pub struct Stale {
    /// The user address of the first page.
    pub start: u64,
    /// The length in bytes.
    pub len: u64,
    /// The bytes before the new end of the file. Pages beyond it are dropped even if modified.
    pub kept: u64,
}

/// Requests the memory of the process after all threads have quiesced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x50, sender = home)]
pub struct MemoryRequest {}

/// The home side of a guest's child exists. Home to the child's guest, after
/// [`Join`](super::prepare::Join). The reply is [`Ready`](super::prepare::Ready), or
/// [`Installed`](super::image::Installed) if the child uses its parent's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x51, sender = home)]
pub struct Forked {
    /// The child's pid at home.
    pub pid: u32,
}

/// The guest's resource usage, on the page stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x49, sender = guest)]
pub struct Usage {
    /// CPU time so far, in nanoseconds.
    pub cpu_ns: u64,
    /// The resident memory in bytes.
    pub resident: u64,
    /// The bytes that would migrate, including swap.
    pub needed: u64,
    /// The peak resident memory on this node in bytes.
    pub peak: u64,
    /// The total minor and major page faults.
    pub minor_faults: u64,
    pub major_faults: u64,
    /// The number of runnable threads of the process.
    pub running: u64,
    /// 1 if the thread that home asked about sleeps in a futex wait, otherwise 0.
    pub asleep: u64,
    /// 1 if the thread will send a frame when that wait ends, otherwise 0.
    pub parked: u64,
    /// 1 if the guest reads its clocks at home because home has slept, otherwise 0.
    pub clocks_stopped: u64,
    /// The statistics of the process.
    pub totals: CallTotals,
}

/// Ends the guest's thread immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x4a, sender = home)]
pub struct Kill {}

/// Asks home to migrate the guest elsewhere. The node repeats the request until the guest has
/// left, and the guest runs meanwhile. Guest's node to home, at any time after the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x4d, sender = guest, max = 16)]
pub struct Evict {
    /// The reason: `Memory`, `Oom`, `Limit` or `Expel`.
    pub why: Code<Reason, u64>,
    /// The bytes that the guest needs on its next node.
    pub needed: u64,
}

/// The program has caused a synchronous signal for which it has no handler. Follows [`Quiesced`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x4c, sender = guest, max = 256)]
pub struct Fault {
    /// `siginfo_t`.
    pub info: [u8; 128],
    /// The guest's total CPU time.
    pub cpu_ns: u64,
    /// The exception number of the last trap.
    pub trap: u64,
    /// The error code of that trap.
    pub error: u64,
    /// The address of the last page fault.
    pub address: u64,
}
