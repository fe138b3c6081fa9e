// SPDX-License-Identifier: GPL-2.0-only

//! System calls that a guest forwards to its home node.

use super::{
    direct::DirectFile,
    journal::JournalEntries,
    pages::FileRef,
    List,
    Wire,
    BULK,
    MAX_FIELDS, //
};

/// The maximum number of notices in a reply. A node that has missed more discards its answers.
pub const MAX_NOTICES: usize = 512;

/// The maximum number of steps of a cached lookup.
pub const MAX_STEPS: usize = 64;

/// The size of `struct stat`.
pub const STAT_LEN: usize = 144;

/// The running totals of a guest process since its arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct CallTotals {
    /// The system calls that needed no round trip.
    pub local_calls: u64,
    /// The time of all round trips for calls, without the time spent at home.
    pub overhead_ns: u64,
}

/// The resource limits that the guest's node enforces instead of the home node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ResourceLimits {
    /// The soft `RLIMIT_STACK`.
    pub stack_soft: u64,
    /// The hard `RLIMIT_STACK`.
    pub stack_hard: u64,
    /// The soft `RLIMIT_AS`.
    pub space: u64,
}

/// The state of a thread on which its path lookups depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct LookupScope {
    /// Identifies the credentials and the root; 0 if the thread must not use cached answers.
    pub view: u64,
    /// Identifies the view and the working directory.
    pub cwd: u64,
    /// Increases when any thread changes the root or the working directory.
    pub fs_version: u64,
}

/// A fact on which the answer to a path lookup depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct WalkStep {
    /// Identifies the fact and all that precede it.
    pub id: u64,
    /// The non-blocking lease that keeps the fact true.
    pub lease: u64,
}

/// An open file that the guest may read on its own node, until one of its leases is broken. The
/// guest's node accepts any values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct Handover {
    /// A set of `Handover::…` bits.
    pub flags: u64,
    /// The non-blocking lease on the file, and that on the parent of a directory. A regular
    /// file repeats its own.
    pub leases: [u64; 2],
    /// As [`FileRef::file`].
    pub file: u64,
    /// Identifies the file for a [cached open](super::journal::Deferred::Open), or 0 if the
    /// `open()` must not be cached.
    pub pin: u64,
    /// The file position.
    pub position: u64,
    /// The `struct stat` of the file.
    pub stat: [u8; STAT_LEN],
}

impl Handover {
    /// The file is a directory.
    pub const DIRECTORY: u64 = 1;

    /// The guest may map the file with `PROT_EXEC`.
    pub const MAY_EXEC: u64 = 2;

    /// The guest may map the file with `MAP_SHARED`.
    pub const MAY_SHARE: u64 = 4;

    /// Returns whether the file has one of the `Handover::…` bits.
    pub fn has(&self, flag: u64) -> bool {
        self.flags & flag != 0
    }

    /// Returns `st_size`.
    pub fn size(&self) -> u64 {
        let bytes = self.stat.get(48..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }
}

/// Asks home to execute a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x40, sender = guest, max = BULK + MAX_FIELDS, reply = Reply<'_>)]
pub struct Call<'a> {
    /// The system call number.
    pub nr: u32,
    /// A set of `Call::…` bits.
    pub flags: u32,
    /// The program's original arguments.
    pub args: [u64; 6],
    /// Signals blocked on the guest.
    pub blocked: u64,
    /// The guest's total CPU time.
    pub cpu_ns: u64,
    /// The user instruction pointer.
    pub ip: u64,
    /// The user stack pointer.
    pub sp: u64,
    /// The guest's resident memory in bytes.
    pub resident: u64,
    /// The guest's statistics.
    pub totals: CallTotals,
    /// The number of the latest notice that the guest's node has applied.
    pub notices_seen: u64,
    /// The bytes of a read or write that the guest offers to [transfer](super::direct), or 0.
    pub direct_len: u64,
    /// The calls that the guest has completed since its last message.
    pub journal: JournalEntries<'a>,
    /// Bytes that the call reads from user memory, laid out by the system-call table.
    pub data: &'a [u8],
}

/// The reply to a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x41, sender = home, max = BULK + MAX_FIELDS)]
pub struct Reply<'a> {
    /// The raw result. It is a restart code only if [`Reply::RESTARTS`] is set.
    pub result: i64,
    /// The signal mask after the call.
    pub blocked: u64,
    /// The total CPU time of the process.
    pub cpu_ns: u64,
    /// A set of `Reply::…` bits, and the value at [`Reply::MADE_SHIFT`].
    pub flags: u64,
    /// The part of a file that a new mapping covers.
    pub file_ref: FileRef,
    /// The time that the call has spent at home, in nanoseconds.
    pub home_ns: u64,
    /// The limits after the call.
    pub limits: ResourceLimits,
    /// The scope after the call. It has a view only if the call has [`Call::WANTS_VIEW`].
    pub scope: LookupScope,
    /// The number of home's latest notice.
    pub latest_notice: u64,
    /// The leases that have been broken after [`Call::notices_seen`].
    pub notices: List<'a, u64, MAX_NOTICES>,
    /// The facts on which the result depends, if the call is a lookup that may be cached.
    pub steps: List<'a, WalkStep, MAX_STEPS>,
    /// The numbers below 64 that a cached open may use, as a mask.
    pub free_descriptors: u64,
    /// The file that the call has opened or used, if it becomes a local descriptor.
    pub file: List<'a, Handover, 1>,
    /// The file that the call has read or written, if it becomes a direct descriptor.
    pub direct: List<'a, DirectFile, 1>,
    /// Bytes that the call wrote to user memory, laid out by the system-call table.
    pub data: &'a [u8],
}

impl Call<'_> {
    /// `data` holds the memory that the arguments point to.
    pub const CARRIED: u32 = 1;

    /// The thread answers calls on its own node, and needs its view and the steps of a lookup.
    pub const WANTS_VIEW: u32 = 2;

    /// The thread has yet to deliver signals, so home's signal mask is newer than `blocked`.
    pub const HAS_SIGNALS: u32 = 4;
}

impl Reply<'_> {
    /// The guest must leave its node after this call.
    pub const RECALL: u64 = 1;

    /// `data` holds output for the program.
    pub const ANSWERED: u64 = 2;

    /// The call was interrupted, and `result` is a restart code.
    pub const RESTARTS: u64 = 4;

    /// No blocked signal is pending, and no timer of the process can send one.
    pub const QUIET: u64 = 8;

    /// Home no longer has all notices after [`Call::notices_seen`], and `notices` is empty. The
    /// guest's node discards its cached answers.
    pub const NOTICES_LOST: u64 = 16;

    /// Until its next call or pause, the guest may keep a journal and use local descriptors.
    pub const MAY_DEFER: u64 = 32;

    /// The journal may also change the layout of the address space.
    pub const MAY_DEFER_LAYOUT: u64 = 64;

    /// The descriptor that the call has opened or used is a file for direct access.
    pub const IS_DIRECT: u64 = 128;

    /// The guest may defer further appends to the descriptor that it has written to.
    pub const MAY_DEFER_WRITES: u64 = 256;

    /// The position in `flags` of the kind of a new mapping, or of the pidfd of a new child.
    pub const MADE_SHIFT: u32 = 16;
}
