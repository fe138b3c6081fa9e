// SPDX-License-Identifier: GPL-2.0-only

//! Finds or creates the state of any task, and recalls processes by their task or memory.

use super::{
    attach,
    state_of,
    ATTACH_LOCK, //
};
use crate::{
    deputy,
    migrate::task_state::{
        Role,
        TaskState, //
    },
    process::{
        Destination,
        MigrationRequest,
        Process, //
    },
    sys, //
};
use kernel::{
    prelude::*,
    sync::{
        aref::ARef,
        Arc, //
    },
    task::Task, //
};

/// Attaches a task to `process` as a thread, unless the task has a state or is exiting.
pub(super) fn join(task: &Task, process: &Arc<Process>, role: Role) -> Result<Arc<TaskState>> {
    let state = TaskState::new(process.clone(), role)?;
    // Count the thread before its exit hook can run.
    let must_quiesce = process.threads().join();
    let attached = attach(task, state.clone());
    if !matches!(&attached, Ok(current) if Arc::ptr_eq(current, &state)) {
        process.threads().leave();
    } else if must_quiesce {
        sys::task::quiesce(task);
    }
    attached
}

/// Returns the state of any task. If it has none, attaches all threads of its process.
pub(crate) fn find_or_make(task: &Task) -> Result<Arc<TaskState>> {
    if let Some(state) = state_of(task) {
        return Ok(state);
    }
    let _ = attach_process(task)?;
    state_of(task).ok_or(ESRCH)
}

/// Returns the process of any task, after attaching all its threads that have no state.
pub(crate) fn attach_process(task: &Task) -> Result<Arc<Process>> {
    let guard = ATTACH_LOCK.lock();
    let live = sys::task::live_thread(task).ok_or(ESRCH)?;
    let process = match state_of(&live) {
        Some(state) => state.process().clone(),
        None => Process::new(live)?,
    };
    // A thread created concurrently is on the thread list before `__openmosix_forked()` checks its
    // parent, so either that hook or this loop attaches it.
    let mut last = ARef::from(task);
    while let Some(thread) = sys::task::unknown_thread(&last) {
        match join(&thread, &process, Role::Local) {
            Err(error) if error != ESRCH => return Err(error),
            _ => last = thread,
        }
    }
    drop(guard);
    // The leader may have exited before it had a state, and then has appointed no successor.
    process.replace_exited_leader();
    Ok(process)
}

/// Recalls the process that owns `mm`, and waits until its memory is at home.
pub(super) fn return_and_wait(mm: usize) -> Result {
    let Some(entry) = deputy::table::find(mm) else {
        // The process has just returned. If it exited instead, the mark left on `mm` shows that.
        return Ok(());
    };
    request_return(&entry.task)?;
    deputy::table::await_return(mm)
}

/// Requests the return of a process whose home is this node, unless it is already returning.
pub(crate) fn request_return(task: &Task) -> Result {
    // The thread that departed may have exited.
    let live = sys::task::live_thread(task).ok_or(ESRCH)?;
    let state = state_of(&live).ok_or(ESRCH)?;
    let process = state.process();
    if process.destination() != Some(Destination::Home) {
        process.request(MigrationRequest::HOME);
    }
    Ok(())
}
