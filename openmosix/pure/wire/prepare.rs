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
//! Either side may send `Abort` until the source has sent `Commit`. A guest that leaves its node
//! sends `Abort` in place of the rest of its image.

use super::{
    codec::message,
    gossip::IsaRecord, //
};

/// The maximum length of a reason's text in bytes.
pub const TEXT: usize = 64;

/// Declares the reasons, each with its name, number and text.
macro_rules! reasons {
    ( $( $(#[$meta:meta])* $name:ident = $number:literal, $words:literal; )* ) => {
        /// The reason for a refusal, an abort or a recall.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u16)]
        pub enum Reason {
            $( $(#[$meta])* $name = $number, )*
        }

        impl Reason {
            /// Returns the reason with this number, if there is one.
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $( $number => Some(Reason::$name), )*
                    _ => None,
                }
            }

            /// Returns the text that users see.
            pub const fn words(self) -> &'static str {
                match self {
                    $( Reason::$name => $words, )*
                }
            }
        }
    };
}

reasons! {
    /// An unspecified failure.
    Failed = 1, "failed";
    /// The nodes run different kernels.
    Kernel = 2, "different kernel";
    /// The target's CPU lacks a feature that the process may use.
    Processor = 3, "processor lacks a feature";
    /// The target has too little memory.
    Memory = 4, "not enough memory";
    /// The target accepts no guests.
    Blocked = 5, "takes no guests";
    /// The peer has violated the protocol.
    Protocol = 6, "protocol error";
    /// The link to the peer was lost.
    Link = 7, "link lost";
    /// The peer did not reply in time.
    Timeout = 8, "no answer in time";
    /// The process has acquired a stay reason meanwhile.
    Stay = 9, "cannot move now";
    /// The process has exited meanwhile.
    Ended = 10, "process ended";
    /// The image cannot be installed on the target.
    Image = 11, "image does not fit";
    /// The migration was requested.
    Asked = 12, "asked for";
    /// The target would exceed a limit that its administrator has set.
    Limit = 13, "a limit is reached";
    /// Too many processes are migrating to the target.
    Busy = 14, "takes others at the moment";
    /// The target's load is higher than the source assumed.
    Crowded = 15, "more to do than was believed";
    /// All guests have to leave the node.
    Expel = 16, "guests are expelled";
    /// The target would report a feature that home lacks, so the process could not return.
    HomeProcessor = 17, "home's processor lacks a feature";
    /// The nodes store the extended registers at different offsets.
    Layout = 18, "different register layout";
}

message! {
    /// Asks the target to admit a process.
    pub struct Prepare {
        /// A hash that is equal for all kernels that can exchange processes.
        kernel: [u8; 32],
        /// The instruction set of the home node.
        isa: IsaRecord,
        /// The features that the process requires of the target.
        required: [u8; 12],
        /// The home node of the process.
        home: u16,
        /// A set of `Prepare::…` bits.
        flags: u16,
        /// The pid at home.
        pid: u32,
        /// The sequence number of this migration.
        epoch: u32,
        /// The bytes of memory to be transferred.
        resident: u64,
        /// Home's estimate of the target's runnable processes, in hundredths.
        believed: u32,
        /// The fraction of time for which the process is runnable, in hundredths.
        share: u32,
        /// The nice value on the target.
        nice: i32,
        /// The name of the process.
        comm: [u8; 16],
        /// The number of the process's pid namespace at home.
        namespace: u64,
        /// The id in that namespace, or 0 if any id is acceptable.
        id: u32,
    }

    /// Requests the peer's clocks.
    pub struct ClockRequest {
    }

    /// The clocks of a node, in nanoseconds.
    pub struct Clock {
        /// `CLOCK_MONOTONIC`.
        monotonic: i64,
        /// `CLOCK_BOOTTIME`.
        boottime: i64,
        /// `CLOCK_REALTIME`.
        realtime: i64,
    }

    /// The target admits the process.
    pub struct Ready {
        /// The secret with which home opens the page stream of this process.
        token: [u8; 16],
        /// The instruction set of the target.
        isa: IsaRecord,
    }

    /// The target refuses the process.
    pub struct Refused<'a> {
        /// A [`Reason`].
        reason: u16,
        /// Details for users, at most [`TEXT`] bytes.
        text: &'a [u8],
    }

    /// Identifies the process. The first message on a page stream or on a thread's call stream.
    pub struct Join {
        /// From [`Ready`].
        token: [u8; 16],
        /// The id of the thread, 0 for the page stream.
        id: u32,
    }

    /// Accepts the image. A target owns the process once home has read `Committed`, and keeps it
    /// stopped until `Resume`. Sent to a guest that leaves its node, this means that home has the
    /// process.
    pub struct Commit {
    }

    /// The target owns the process.
    pub struct Committed {
    }

    /// Cancels the migration.
    pub struct Abort<'a> {
        /// A [`Reason`].
        reason: u16,
        /// Details for users, at most [`TEXT`] bytes.
        text: &'a [u8],
    }
}

impl Prepare {
    /// The target was requested explicitly, so only hard limits can cause a refusal.
    pub const ORDERED: u16 = 1;
}
