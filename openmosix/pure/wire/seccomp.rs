// SPDX-License-Identifier: GPL-2.0-only

//! The messages by which a guest consults the seccomp filters of its deputy.

use super::{
    Malformed,
    Wire, //
};

/// The length of a bitmap of system call numbers, in 64-bit words.
pub const CALL_WORDS: usize = 8;

/// The highest error number of a system call.
const MAX_ERRNO: u32 = 4095;

/// Asks home to evaluate the thread's filters for a call, without executing the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x58, sender = guest, reply = FilterReply)]
pub struct FilterQuery {
    /// The system call number.
    pub nr: u32,
    /// The program's arguments.
    pub args: [u64; 6],
    /// The user instruction pointer.
    pub ip: u64,
    /// The user stack pointer.
    pub sp: u64,
}

/// The reply to a [`FilterQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x59, sender = home)]
pub struct FilterReply {
    /// An encoded [`FilterAction`]: an error number, 4096 to allow the call, or 4097 to return home.
    pub action: u32,
    /// The calls that need no query, as a bitmap.
    pub allowed: [u64; CALL_WORDS],
}

/// The effect of the filters on a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterAction {
    /// The call runs.
    Allow,
    /// The call is skipped, and returns this error number, which may be 0.
    Fail(u32),
    /// The process repeats the call at home, where the kernel traps, kills or traces it.
    ReturnHome,
}

impl FilterAction {
    const ALLOW: u32 = MAX_ERRNO + 1;
    const RETURN_HOME: u32 = MAX_ERRNO + 2;
}

impl From<FilterAction> for u32 {
    fn from(action: FilterAction) -> Self {
        match action {
            FilterAction::Fail(errno) => errno.min(MAX_ERRNO),
            FilterAction::Allow => FilterAction::ALLOW,
            FilterAction::ReturnHome => FilterAction::RETURN_HOME,
        }
    }
}

impl TryFrom<u32> for FilterAction {
    type Error = Malformed;

    fn try_from(action: u32) -> Result<Self, Malformed> {
        match action {
            0..=MAX_ERRNO => Ok(Self::Fail(action)),
            Self::ALLOW => Ok(Self::Allow),
            Self::RETURN_HOME => Ok(Self::ReturnHome),
            _ => Err(Malformed),
        }
    }
}
