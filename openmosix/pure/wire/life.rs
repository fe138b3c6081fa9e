// SPDX-License-Identifier: GPL-2.0-only

//! Messages between a deputy and its guest, other than system calls.

use super::{
    call::CallTotals,
    codec::message,
    image::ActionRecord, //
};

message! {
    /// Delivers a signal to its handler. Home to guest. A guest returns undelivered signals after
    /// [`Quiesced`].
    pub struct Signal {
        /// `siginfo_t`.
        info: [u8; 128],
        /// The action that home has for the signal.
        action: ActionRecord,
        /// The current signal mask.
        blocked: u64,
        /// The mask to restore after the handler, if `has_saved` is set.
        saved: u64,
        /// 1 if `saved` is valid, otherwise 0.
        has_saved: u64,
    }

    /// Asks the guest to pause. Home to guest.
    pub struct Pause {
    }

    /// The guest has paused, on request or because its signal mask has changed. Guest to home.
    pub struct Paused {
        /// Signals blocked on the guest.
        blocked: u64,
        /// The guest's total CPU time.
        cpu_ns: u64,
        /// The user instruction pointer.
        ip: u64,
        /// The user stack pointer.
        sp: u64,
    }

    /// Lets the guest run. Home to guest.
    pub struct Resume {
    }

    /// Asks the guest to leave its node and to send its image. Home to guest.
    pub struct Recall {
        /// A [`Reason`](super::prepare::Reason).
        why: u64,
    }

    /// The thread has stopped to leave its node, and its image follows. Guest to home.
    pub struct Quiesced {
        /// A [`Reason`](super::prepare::Reason). Only `Asked` allows a relay to another node.
        /// `Processor` reports an invalid opcode, which the thread repeats at home.
        why: u64,
        /// The guest's total CPU time.
        cpu_ns: u64,
    }

    /// Invalidates the unmodified pages in a range whose file has changed. Home to guest, while the
    /// guest is paused or waits for the reply to a call.
    pub struct Stale {
        /// The user address of the first page.
        start: u64,
        /// The length in bytes.
        len: u64,
        /// The bytes before the new end of the file. Pages beyond it are dropped even if modified.
        kept: u64,
    }

    /// Requests the memory of the process after all threads have quiesced. Home to guest.
    pub struct MemoryRequest {
    }

    /// The home side of a guest's child exists. Home to the child's guest, after
    /// [`Join`](super::prepare::Join). The reply is [`Ready`](super::prepare::Ready), or
    /// [`Installed`](super::image::Installed) if the child uses its parent's memory.
    pub struct Forked {
        /// The child's pid at home.
        pid: u32,
    }

    /// The guest's resource usage. Guest to home.
    pub struct Usage {
        /// CPU time so far, in nanoseconds.
        cpu_ns: u64,
        /// The resident memory in bytes.
        resident: u64,
        /// The peak resident memory on this node in bytes.
        peak: u64,
        /// The total minor and major page faults.
        minor_faults: u64,
        major_faults: u64,
        /// The number of runnable threads of the process.
        running: u64,
        /// 1 if the thread that home asked about sleeps in a futex wait, otherwise 0.
        asleep: u64,
        /// The statistics of the process.
        totals: CallTotals,
    }

    /// Ends the guest immediately. Home to guest.
    pub struct Kill {
    }

    /// Asks home to migrate the guest elsewhere. The node repeats the request until the guest has
    /// left, and the guest runs meanwhile. Guest's node to home, at any time after the image.
    pub struct Evict {
        /// A [`Reason`](super::prepare::Reason): `Memory`, `Limit` or `Expel`.
        why: u64,
    }

    /// The program has caused a synchronous signal for which it has no handler. Guest to home.
    pub struct Fault {
        /// `siginfo_t`.
        info: [u8; 128],
        /// The guest's total CPU time.
        cpu_ns: u64,
        /// The exception number of the last trap.
        trap: u64,
        /// The error code of that trap.
        error: u64,
        /// The address of the last page fault.
        address: u64,
    }
}
