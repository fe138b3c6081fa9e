// SPDX-License-Identifier: GPL-2.0-only

//! The reasons for which a migration fails.

use super::stay::StayReason;
use crate::wire::{
    prepare::Reason,
    Code, //
};
use kernel::{
    alloc::AllocError,
    prelude::*, //
};

/// Why a process has not migrated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MigrationError {
    /// The process, or a member of its family, has a stay reason.
    Stay(StayReason),
    /// The target or the source node has refused.
    Refused(Reason),
    /// A node has refused for a reason that this kernel does not know.
    UnknownRefusal,
    /// The guest that was sending its memory is lost. The process cannot continue.
    GuestLost(Error),
    /// A member of the group has failed.
    MemberFailed,
    NoMemory,
    Timeout,
    Protocol,
    Killed,
    InjectedFault,
    UnreadableMemory,
    Unreachable,
    LinkLost,
    NodeDown,
    Disabled,
    Exited,
    TooManyThreads,
    /// A thread has not stopped in time.
    QuiesceTimeout,
    /// A test is stopping the threads.
    QuiesceBusy,
    /// The administrator has set `bring`.
    BringingHome,
    /// The administrator has set `stay` or `lstay`.
    NodeKeeps,
    /// The process already runs at the destination.
    AlreadyThere,
    /// The process has executed a program that the requester may not control.
    PrivilegesChanged,
    /// The process has not begun the balancer's request in time.
    Late,
    /// A recall has replaced the request of a stopped process.
    Recalled,
    /// The balancer's request has been withdrawn.
    Withdrawn,
    /// The program has executed an invalid opcode on the target, or on two other nodes.
    InvalidOpcode,
    /// A clock of either node has been set since the nodes compared their clocks.
    ClockSet,
}

impl MigrationError {
    /// The shared memory of the process cannot migrate with it.
    pub(crate) const SHARED: Self = Self::Stay(StayReason::SHM);

    /// Converts the reason code in a peer's message.
    pub(crate) fn from_peer(code: Code<Reason>) -> Self {
        code.variant().map_or(Self::UnknownRefusal, Self::Refused)
    }

    /// Returns the text for `/proc/PID/migration` and `/proc/PID/why`. These strings are a released
    /// interface, and must not change.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Stay(reason) => reason.name(),
            Self::Refused(reason) => reason.words(),
            Self::UnknownRefusal => "refused",
            Self::GuestLost(error) => Self::from(error).as_str(),
            Self::MemberFailed => "failed",
            Self::NoMemory => "not enough memory",
            Self::Timeout => "no answer in time",
            Self::Protocol => "protocol error",
            Self::Killed => "killed",
            Self::InjectedFault => "injected fault",
            Self::UnreadableMemory => "memory cannot be read",
            Self::Unreachable => "node cannot be reached",
            Self::LinkLost => "link lost",
            Self::NodeDown => "node is not up",
            Self::Disabled => "openMosix is off",
            Self::Exited => "the process has ended",
            Self::TooManyThreads => "too many threads",
            Self::QuiesceTimeout => "a thread does not stand still",
            Self::QuiesceBusy => "its threads stand still for somebody else",
            Self::BringingHome => "processes are brought home",
            Self::NodeKeeps => "processes have to stay here",
            Self::AlreadyThere => "it is there",
            Self::PrivilegesChanged => "the program has other privileges",
            Self::Late => "the process is stopped, or busy",
            Self::Recalled => "the process was recalled",
            Self::Withdrawn => "withdrawn",
            Self::InvalidOpcode => "invalid opcode away from home",
            Self::ClockSet => "a clock was set",
        }
    }
}

impl From<Error> for MigrationError {
    fn from(error: Error) -> Self {
        match error {
            error if error == ENOMEM || error == ENOSPC => Self::NoMemory,
            error if error == ETIMEDOUT => Self::Timeout,
            error if error == EPROTO => Self::Protocol,
            error if error == EINTR => Self::Killed,
            error if error == EIO => Self::InjectedFault,
            error if error == EFAULT || error == EHWPOISON => Self::UnreadableMemory,
            error if error == EBUSY => Self::Stay(StayReason::PINNED),
            error if error == EHOSTUNREACH => Self::Unreachable,
            error if error == ESRCH => Self::Exited,
            _ => Self::LinkLost,
        }
    }
}

impl From<AllocError> for MigrationError {
    fn from(_: AllocError) -> Self {
        Self::NoMemory
    }
}
