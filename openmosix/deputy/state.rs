// SPDX-License-Identifier: GPL-2.0-only

//! The mutable state of a deputy.
//!
//! Locks: `Deputy::state` is a leaf spinlock that page faults take too. Its guard must not be alive
//! across code that sleeps, accesses user memory or may end the task.

use super::bandwidth::BandwidthState;
use crate::{
    balance::pipeline::RelayMeter,
    dialogue::deputy::DeputyDialogue,
    syscall::Args, //
};

/// The data behind `Deputy::state`.
#[derive(Default)]
pub(super) struct DeputyState {
    pub(super) charged: ChargedUsage,
    pub(super) dialogue: DeputyDialogue,
    pub(super) timers: Timers,
    pub(super) files: FileState,
    pub(super) bandwidth: BandwidthState,
    /// The reads of the standard input, and the writes to the standard output.
    pub(super) relayed: [RelayMeter; 2],
    /// The current call works on [copies](super::copies) beside other threads.
    pub(super) uses_copies: bool,
    /// The call of the latest seccomp query, if the filters have allowed it.
    pub(super) allowed_call: Option<(u32, Args)>,
    /// The call that would undo the latest one, and that is therefore exempt from the filters.
    pub(super) undo_call: Option<(u32, Args)>,
}

/// The part of the guest's usage that has been charged at home.
#[derive(Default)]
pub(super) struct ChargedUsage {
    pub(super) cpu_ns: Charged,
    pub(super) minor_faults: Charged,
    pub(super) major_faults: Charged,
}

/// A running total that never decreases.
#[derive(Default)]
pub(super) struct Charged(u64);

impl Charged {
    /// Raises the value to at least `total`, and returns the increase.
    pub(super) fn advance(&mut self, total: u64) -> u64 {
        let increase = total.saturating_sub(self.0);
        self.0 += increase;
        increase
    }
}

/// The times that pace the main loop, in milliseconds since boot.
#[derive(Clone, Copy, Default)]
pub(super) struct Timers {
    /// The last poll of the guest's usage.
    pub(super) polled_ms: u64,
    /// That poll has found the thread in a futex wait, whose end the guest will report.
    pub(super) is_parked: bool,
    /// The earliest time for the next pause.
    pub(super) next_pause_ms: u64,
}

impl Timers {
    /// Returns the milliseconds for which the guest may still run without a pause.
    pub(super) fn pause_delay_ms(self, now_ms: u64) -> u32 {
        u32::try_from(self.next_pause_ms.saturating_sub(now_ms)).unwrap_or(0)
    }
}

/// The result of the last check of the mapped files.
#[derive(Clone, Copy, Default)]
pub(super) struct FileState {
    /// The time of the last invalidation, in milliseconds since boot.
    pub(super) invalidated_ms: u64,
    /// The number of batches of events that the guest's thread has been told of.
    pub(super) takes: u32,
    /// The guest may have a direct descriptor, so an invalidation must not wait.
    pub(super) is_urgent: bool,
    /// A mapped file requires a return home.
    pub(super) needs_home: bool,
}
