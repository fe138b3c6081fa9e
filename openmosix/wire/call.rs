// SPDX-License-Identifier: GPL-2.0-only

//! System calls that a guest forwards to its home node.

use super::{
    codec::message,
    pages::FileRef, //
};

message! {
    /// Asks home to execute a system call.
    pub(crate) struct Call<'a> {
        /// The system call number.
        nr: u32,
        /// [`Call::CARRIED`], or 0.
        flags: u32,
        /// The program's original arguments.
        args: [u64; 6],
        /// Signals blocked on the guest.
        blocked: u64,
        /// The guest's total CPU time.
        cpu_ns: u64,
        /// The user instruction pointer.
        ip: u64,
        /// The user stack pointer.
        sp: u64,
        /// The guest's resident memory in bytes.
        resident: u64,
        /// Bytes that the call reads from user memory, laid out by the system-call table.
        data: &'a [u8],
    }

    /// The reply to a [`Call`].
    pub(crate) struct Reply<'a> {
        /// The raw result. It is a restart code only if [`Reply::RESTARTS`] is set.
        result: i64,
        /// The signal mask after the call.
        blocked: u64,
        /// The total CPU time of the process.
        cpu_ns: u64,
        /// A set of `Reply::…` bits, and the value at [`Reply::MADE_SHIFT`].
        flags: u64,
        /// The part of a file that a new mapping covers.
        file_ref: FileRef,
        /// Bytes that the call wrote to user memory, laid out by the system-call table.
        data: &'a [u8],
    }
}

impl Call<'_> {
    /// `data` holds the memory that the arguments point to.
    pub(crate) const CARRIED: u32 = 1;
}

impl Reply<'_> {
    /// The guest must leave its node after this call.
    pub(crate) const RECALL: u64 = 1;

    /// `data` holds output for the program.
    pub(crate) const ANSWERED: u64 = 2;

    /// The call was interrupted, and `result` is a restart code.
    pub(crate) const RESTARTS: u64 = 4;

    /// No blocked signal is pending, and no timer of the process can send one.
    pub(crate) const QUIET: u64 = 8;

    /// The position in `flags` of the kind of a new mapping, or of the pidfd of a new child.
    pub(crate) const MADE_SHIFT: u32 = 8;
}
