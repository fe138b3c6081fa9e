// SPDX-License-Identifier: GPL-2.0-only

//! The hooks by which a process sees and uses the resources of other nodes.

use crate::{
    room,
    sys::{
        mm::PAGE,
        task_slot::state_of,
        wait::fatal_signal_pending, //
    },
    task_state::{
        Role,
        TaskState, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc,
    task::Task, //
};

/// Milliseconds for which a page fault waits for memory before the access is repeated.
const FAULT_WAIT_MS: u32 = 20;

/// Returns whether the current task may have a mapping that exceeds this node's memory.
pub(super) fn may_commit(state: &TaskState, pages: u64) -> bool {
    match state.role() {
        // Home has allowed the mapping.
        Role::Guest(_) | Role::NewGuest(_) | Role::Arriving => true,
        _ => pages <= state.process().commit_limit() / PAGE as u64,
    }
}

/// Runs an affinity call for `task`, if that belongs to the job and the user of the caller.
pub(super) fn affinity(
    caller: &TaskState,
    task: &Task,
    (len, mask): (u32, u64),
    is_set: bool,
) -> Option<Result<u32>> {
    let (target, job) = (state_of(task)?, caller.process().rules().job?);
    let is_same_job = Arc::ptr_eq(&job, &target.process().rules().job?);
    let (thread, cpus) = (target.thread(), job.resources.cpus);
    (is_same_job && task.uid() == current!().uid()).then(|| match is_set {
        true => thread.set_affinity(cpus, len, mask),
        false => thread.get_affinity(cpus, len, mask),
    })
}

/// Returns whether the current task is about to take the last memory, and could avoid that.
pub(super) fn lacks_memory(state: &TaskState) -> bool {
    match state.role() {
        Role::Guest(_) => room::for_guest() == 0,
        Role::Local => state.process().may_outgrow_home() && room::on_node() == 0,
        _ => false,
    }
}

/// Asks for room, and waits for a moment if there is a prospect of it. Returns whether there is.
pub(super) fn await_memory(state: &TaskState) -> bool {
    let waits = match state.role() {
        Role::Guest(thread) => thread.guest().request_room(0),
        _ => state.process().request_escape(),
    };
    if waits && !fatal_signal_pending() {
        room::wait(FAULT_WAIT_MS, || !lacks_memory(state));
    }
    waits
}
