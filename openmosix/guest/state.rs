// SPDX-License-Identifier: GPL-2.0-only

//! The state that only a guest's own task changes.

use super::{
    clocks::HomeSecond,
    stub::StubPhase, //
};
use crate::{
    access::{
        rate::AccessRate,
        UserFault, //
    },
    dialogue::guest::GuestDialogue,
    sys::task::KickTime, //
};
use core::num::NonZeroI64;

/// The task-private state of a [`GuestThread`](super::thread::GuestThread).
#[derive(Clone, Copy, Default)]
pub(super) struct PrivateState {
    pub(super) dialogue: GuestDialogue,
    pub(super) vdso: VdsoDeferral,
    pub(super) second: HomeSecond,
    /// The results of `getpid()` and `gettid()`, once known.
    pub(super) pid: Option<NonZeroI64>,
    pub(super) tid: Option<NonZeroI64>,
    /// Home's last reply reported neither a pending signal nor a timer that sends one.
    pub(super) quiet: bool,
    /// The local signal actions may differ from those at home.
    pub(super) stale_actions: bool,
    /// The latest fault on home-resident memory.
    pub(super) fault: UserFault,
    pub(super) stub: StubPhase,
    pub(super) access_rate: AccessRate,
    /// The address of the latest such instruction, if a return for it has failed.
    pub(super) failed_ip: Option<u64>,
    /// The task has killed itself: the process has migrated or exited, or home is lost.
    pub(super) exiting: bool,
}

/// The deferral of signals and recalls while the program is inside a vDSO function.
#[derive(Clone, Copy, Default)]
pub(super) struct VdsoDeferral {
    /// The number of consecutive deferrals.
    pub(super) count: u32,
    /// The end of the latest deferral.
    pub(super) until: Option<KickTime>,
}

impl VdsoDeferral {
    /// Returns whether a deferral is in effect. Without this check, a series of messages from home
    /// could keep the program from ever reaching user mode.
    pub(super) fn is_active(&self) -> bool {
        self.until.is_some_and(KickTime::is_ahead)
    }
}
