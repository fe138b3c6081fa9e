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

/// Like [`runnable`], without the parent of the current task, which is usually about to wait.
pub(super) fn runnable_without_parent() -> u32 {
    runnable().saturating_sub(machine::parent_is_running().into())
}

/// Takes a sample.
pub(super) fn take() -> Sample {
    let (present, running) = guest::table::present();
    let all = runnable();
    Sample {
        local: all.saturating_sub(running),
        guests: running.min(all),
        present: u16::try_from(present).unwrap_or(u16::MAX),
        memory: cluster::memory(),
    }
}
