// SPDX-License-Identifier: GPL-2.0-only

//! Messages that admit a process to a node and transfer its ownership.
//!
//! ```text
//! source                 target
//!   ClockRequest   ────▶            a few times
//!                ◀────   Clock
//!   Prepare      ────▶
//!                ◀────   Ready, or Refused
//!   the image    ────▶
//!                ◀────   Installed
//!   Join         ────▶            first on the page stream
//!                ◀────   Done
//!   Commit       ────▶
//!                ◀────   Committed
//! ```
//!
//! A [start](PrepareFlag::Start) needs neither `Installed` nor a commit:
//!
//! ```text
//! source                 target
//!   EarlyJoin    ────▶            first on the page stream
//!   Prepare      ────▶
//!   the image    ────▶
//!                ◀────   Ready, or Refused; the guest runs
//!                ◀────   Done, on the page stream
//! ```
//!
//! Either side may send `Abort` until the source has sent `Commit`. A guest that leaves its node
//! sends `Abort` in place of the rest of its image.

use super::{
    gossip::IsaRecord,
    Code,
    Flags,
    Wire, //
};

/// The maximum length of a reason's text in bytes.
pub const TEXT: usize = 64;

/// The reason for a refusal, an abort or a recall. Users see its text in `/proc/PID/migration`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u16)]
pub enum Reason {
    /// An unspecified failure.
    #[wire(text = "failed")]
    Failed = 1,
    /// The nodes run different kernels.
    #[wire(text = "different kernel")]
    Kernel = 2,
    /// The target's CPU lacks a feature that the process may use.
    #[wire(text = "processor lacks a feature")]
    Processor = 3,
    /// The target has too little memory.
    #[wire(text = "not enough memory")]
    Memory = 4,
    /// The target accepts no guests.
    #[wire(text = "takes no guests")]
    Blocked = 5,
    /// The peer has violated the protocol.
    #[wire(text = "protocol error")]
    Protocol = 6,
    /// The link to the peer was lost.
    #[wire(text = "link lost")]
    Link = 7,
    /// The peer did not reply in time.
    #[wire(text = "no answer in time")]
    Timeout = 8,
    /// The process has acquired a stay reason meanwhile.
    #[wire(text = "cannot move now")]
    Stay = 9,
    /// The process has exited meanwhile.
    #[wire(text = "process ended")]
    Ended = 10,
    /// The image cannot be installed on the target.
    #[wire(text = "image does not fit")]
    Image = 11,
    /// The migration was requested.
    #[wire(text = "asked for")]
    Asked = 12,
    /// The target would exceed a limit that its administrator has set.
    #[wire(text = "a limit is reached")]
    Limit = 13,
    /// Too many processes are migrating to the target.
    #[wire(text = "takes others at the moment")]
    Busy = 14,
    /// The target's load is higher than the source assumed.
    #[wire(text = "more to do than was believed")]
    Crowded = 15,
    /// All guests have to leave the node.
    #[wire(text = "guests are expelled")]
    Expel = 16,
    /// The target would report a feature that home lacks, so the process could not return.
    #[wire(text = "home's processor lacks a feature")]
    HomeProcessor = 17,
    /// The nodes store the extended registers at different offsets.
    #[wire(text = "different register layout")]
    Layout = 18,
    /// The OOM killer is about to act on the guest's node.
    #[wire(text = "out of memory")]
    Oom = 19,
    /// The node could not hold the job even if it were idle.
    #[wire(text = "node is too small")]
    TooLarge = 20,
}

/// Asks the target to admit a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x10, sender = home, max = 256, reply = Ready)]
pub struct Prepare {
    /// A hash that is equal for all kernels that can exchange processes.
    pub kernel: [u8; 32],
    /// The instruction set of the home node.
    pub isa: IsaRecord,
    /// The features that the process requires of the target.
    pub required: [u8; 12],
    /// The home node of the process.
    pub home: u16,
    /// The properties of the request.
    pub flags: Flags<PrepareFlag>,
    /// The pid at home.
    pub pid: u32,
    /// The sequence number of this migration.
    pub epoch: u32,
    /// The bytes of memory to be transferred.
    pub resident: u64,
    /// Home's estimate of the target's runnable processes, in hundredths.
    pub believed: u32,
    /// The fraction of time for which the process is runnable, in hundredths.
    pub share: u32,
    /// The nice value on the target.
    pub nice: i32,
    /// The name of the process.
    pub comm: [u8; 16],
    /// The number of the process's pid namespace at home.
    pub namespace: u64,
    /// The id in that namespace, or 0 if any id is acceptable.
    pub id: u32,
    /// The secret with which home opens the further streams of this process.
    pub token: [u8; 16],
}

/// Requests the peer's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x14, sender = home, reply = Clock)]
pub struct ClockRequest {}

/// The clocks of a node, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x15, sender = guest)]
pub struct Clock {
    /// `CLOCK_MONOTONIC`.
    pub monotonic: i64,
    /// `CLOCK_BOOTTIME`.
    pub boottime: i64,
    /// `CLOCK_REALTIME`.
    pub realtime: i64,
}

/// The target admits the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x11, sender = guest)]
pub struct Ready {
    /// The secret with which home opens the page stream of this process.
    pub token: [u8; 16],
    /// The instruction set of the target.
    pub isa: IsaRecord,
    /// The clocks of the target, against which home checks the offsets that it has measured.
    pub clock: Clock,
    /// The nanoseconds between reading the clocks and sending this message.
    pub delay_ns: i64,
    /// The bytes of the largest mapping that the target's overcommit heuristic allows.
    pub commit_limit: u64,
}

/// Reserves resources for a job until the connection ends, which carries nothing else. The reply
/// is [`Done`](super::pages::Done) or [`Refused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x17, sender = home, reply = super::pages::Done)]
pub struct Allocate {
    /// Bytes of memory.
    pub bytes: u64,
    /// The number of processors.
    pub cpus: u32,
}

/// The target refuses the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x12, sender = guest, max = 2 + TEXT)]
pub struct Refused<'a> {
    /// The reason.
    pub reason: Code<Reason>,
    /// Details for users, at most 64 bytes ([`TEXT`]).
    pub text: &'a [u8],
}

/// Identifies the process. The first message on a page stream or on a thread's call stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x13, sender = home, reply = super::pages::Done)]
pub struct Join {
    /// As in [`Prepare`], or for a child as in its [`Ready`].
    pub token: [u8; 16],
    /// The id of the thread, 0 for the page stream.
    pub id: u32,
}

/// Opens the page stream of a [start](PrepareFlag::Start). This may arrive before its `Prepare`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x16, sender = home, reply = super::pages::Done)]
pub struct EarlyJoin {
    /// As in [`Prepare`].
    pub token: [u8; 16],
}

/// Accepts the image. A target owns the process once home has read `Committed`, and keeps it
/// stopped until `Resume`. Sent to a guest that leaves its node, this means that home has the
/// process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x30, sender = home, max = 16, reply = Committed)]
pub struct Commit {}

/// The target owns the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x31, sender = guest, max = 16)]
pub struct Committed {}

/// Cancels the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x32, sender = both, max = 2 + TEXT)]
pub struct Abort<'a> {
    /// The reason.
    pub reason: Code<Reason>,
    /// Details for users, at most 64 bytes ([`TEXT`]).
    pub text: &'a [u8],
}

/// The properties of a [`Prepare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u16)]
pub enum PrepareFlag {
    /// The target was requested explicitly, so only hard limits can cause a refusal.
    Ordered = 1,
    /// The image follows at once, and the guest runs without a commit. The process has one thread
    /// and no family, so it has no effect until home serves it.
    Start = 2,
}
