// SPDX-License-Identifier: GPL-2.0-only

//! A sample of this machine: what runs, and how much memory there is.

use crate::{
    balance::local_node::Sample,
    cluster,
    deputy,
    guest,
    sys::machine, //
};

/// Returns the number of tasks that run or wait for a processor.
fn runnable() -> u32 {
    // Deputies do not count: their processes compute elsewhere. They are awake for moments, often in the same tick as the
    // task that takes the sample.
    machine::running().saturating_sub(deputy::table::running())
}

/// Like [`runnable`], without the tasks that are about to wait for the current one.
pub(super) fn rivals() -> u32 {
    machine::rivals().saturating_sub(deputy::table::running())
}

/// Takes a sample.
pub(super) fn take() -> Sample {
    let guests = guest::table::census();
    let all = runnable();
    Sample {
        local: all.saturating_sub(guests.running),
        guests: guests.usable.min(all),
        present: u16::try_from(guests.arrived).unwrap_or(u16::MAX),
        memory: cluster::memory(),
    }
}
