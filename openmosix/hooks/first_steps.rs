// SPDX-License-Identifier: GPL-2.0-only

//! The tasks that openMosix makes, and what each does first.

use super::{
    join,
    state_of, //
};
use crate::{
    migrate::{
        arrive::{
            leader::{self, Arrival},
            thread::{self, Follower},
        },
        clone,
        task_state::Role, //
    },
    process::{
        group::family::Family,
        Process, //
    },
    sys::{
        self,
        fsnotify::FileWatch,
        guest::{
            start_child,
            start_thread,
            FirstStep, //
        },
        mm::AddressSpace,
        signal, //
    },
    syscall::clone::CloneArgs, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Makes the task that will be a guest.
pub(crate) fn start_guest(arrival: Arrival) -> Result {
    let (id, holder) = (arrival.id, arrival.holder.clone());
    holder.ids().start_guest(id, arrival).map(drop)
}

impl FirstStep for Arrival {
    fn take(&self) -> Result {
        let task = sys::task::current();
        let process = Process::new(task.clone())?;
        let state = join(&task, &process, Role::Arriving)?;
        leader::become_guest(&state, self)
    }
}

/// Makes the half at home of a thread or a child of the current process, which is away; returns its id. If a descriptor is
/// wanted, it is written to `pidfd`.
pub(crate) fn bear(birth: CloneArgs, pidfd: u64) -> Result<u32> {
    if birth.is_thread() {
        return start_thread(0, NewThread);
    }
    let files = if birth.shares_memory() {
        None
    } else {
        share_objects()?;
        // Before the two have parted: of what changes then, both hear.
        let files = FileWatch::new(&AddressSpace::current()?)?;
        Some(Arc::new(files, GFP_KERNEL)?)
    };
    let (flags, exit_signal) = birth.child_at_home();
    start_child(flags, exit_signal, pidfd, NewChild(files))
}

/// The current process, which is away, and the child that it makes are a family if they share memory.
fn share_objects() -> Result {
    let state = state_of(&sys::task::current()).ok_or(ESRCH)?;
    match state.role() {
        Role::Deputy(_) if sys::family::share() => Family::found(state.process()),
        _ => Ok(()),
    }
}

struct NewThread;

impl FirstStep for NewThread {
    const ENDS_ALL: bool = false;

    fn take(&self) -> Result {
        let state = state_of(&sys::task::current()).ok_or(ENOMEM)?;
        clone::meet_guest(&state, None)
    }
}

/// A child, with a watch of its files if it has memory of its own.
struct NewChild(Option<Arc<FileWatch>>);

impl FirstStep for NewChild {
    fn take(&self) -> Result {
        if self.0.is_some() {
            sys::guest::recount_vm();
            // Drop inherited copies of pages that another deputy of the parent was using.
            AddressSpace::current()?.release();
        }
        let state = state_of(&sys::task::current()).ok_or(ENOMEM);
        let met = state.and_then(|state| clone::meet_guest(&state, self.0.clone()));
        if met == Err(ECANCELED) {
            // The call that was to make it has failed.
            sys::guest::abort_child();
            return met;
        }
        if met.is_err() {
            signal::kill_self();
        }
        Ok(())
    }
}

impl FirstStep for Follower {
    fn take(&self) -> Result {
        let state = join(&sys::task::current(), &self.process, Role::Arriving)?;
        thread::become_thread(&state, self)
    }
}
