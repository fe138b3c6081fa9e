// SPDX-License-Identifier: GPL-2.0-only

//! Sets up the state of a newly cloned task, before the task runs.

use crate::{
    balance::isa::IsaNeeds,
    deputy,
    guest::thread::GuestThread,
    process::Process,
    sys::{
        self,
        mm::AddressSpace,
        signal, //
    },
    task_state::{
        find_or_make,
        join,
        Role,
        TaskState, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc,
    task::Task, //
};

/// Attaches a thread or child that a guest has cloned.
pub(super) fn attach_guest(child: &Task, parent: &TaskState, thread: Arc<GuestThread>) {
    let process = if sys::task::is_process(child) {
        Process::new(child.into())
    } else {
        Ok(parent.process().clone())
    };
    let guest = thread.guest().clone();
    let joined = process.and_then(|process| join(child, &process, Role::NewGuest(thread)));
    if let Ok(state) = &joined {
        link_vfork_child(child, state, parent);
    }
    if joined.is_err() {
        // The task must not run without a state.
        signal::kill(child);
        if sys::task::is_process(child) {
            guest.release(true);
        }
    }
    sys::task::quiesce(child);
}

/// Links a child that uses the memory of the current task to that task.
fn link_vfork_child(child: &Task, state: &TaskState, parent: &TaskState) {
    let mm_of = |task: &Task| AddressSpace::of(task).map(|mm| mm.id());
    if sys::task::is_process(child) && mm_of(child) == mm_of(&sys::task::current()) {
        parent.thread().vforked(state.process().clone());
    }
}

/// Makes a child inherit the placement rules, the needs, the node and the family of its parent.
pub(super) fn inherit(child: &Task, creator: &TaskState, is_away: bool) -> Result {
    let parent = creator.process();
    let rules = parent.rules().inherited();
    let (needs, commit_limit) = (parent.needs(), parent.commit_limit());
    let is_default = rules.is_default() && needs == IsaNeeds::default() && commit_limit == 0;
    if is_default && !is_away && parent.family().is_none() {
        return Ok(());
    }
    let state = find_or_make(child)?;
    drop(
        state
            .process()
            .set_rules(|current| core::mem::replace(current, rules)),
    );
    state.process().set_needs(needs);
    state.process().raise_commit_limit(commit_limit);
    state.thread().inherit_affinity(creator.thread());
    let mm = AddressSpace::of(child).ok_or(ESRCH)?;
    if is_away {
        deputy::table::add_child(&mm, child, state.process())?;
        state.process().inherit_node(parent);
        link_vfork_child(child, &state, creator);
    }
    let has_own_memory = AddressSpace::current()?.id() != mm.id();
    let family = parent.family().filter(|_| has_own_memory);
    family.map_or(Ok(()), |family| family.add(state.process(), is_away))
}
