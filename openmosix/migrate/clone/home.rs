// SPDX-License-Identifier: GPL-2.0-only

//! Creates the half at home of a task that a guest clones.

use super::connect_to_guest;
use crate::{
    process::{
        group::family::Family,
        log, //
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
        task_slot::state_of,
        wait::fatal_signal_pending, //
    },
    syscall::clone::CloneArgs,
    task_state::Role, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Creates the home half of a thread or child of the current process, which is away. Returns its
/// id. A requested pidfd is written to `pidfd`.
pub(crate) fn clone_deputy(clone_args: CloneArgs, pidfd: u64) -> Result<u32> {
    if clone_args.is_thread() {
        return start_thread(0, NewThread);
    }
    let files = if clone_args.shares_memory() {
        None
    } else {
        share_objects()?;
        // Watch before forking, so that both processes see changes made during the fork.
        let files = FileWatch::new(&AddressSpace::current()?)?;
        Some(Arc::new(files, GFP_KERNEL)?)
    };
    let (flags, exit_signal) = clone_args.child_at_home();
    start_child(flags, exit_signal, pidfd, NewChild(files))
}

/// Creates a family for the current process, which is away, if its child will share memory with it.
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
        connect_to_guest(&state, None)
    }
}

/// A child process, with a file watch if it has its own address space.
struct NewChild(Option<Arc<FileWatch>>);

impl FirstStep for NewChild {
    fn take(&self) -> Result {
        if self.0.is_some() {
            sys::guest::recount_vm();
            // Drop inherited copies of pages that another deputy of the parent was using.
            AddressSpace::current()?.release();
        }
        let state = state_of(&sys::task::current()).ok_or(ENOMEM);
        let connected = state.and_then(|state| connect_to_guest(&state, self.0.clone()));
        if connected == Err(ECANCELED) {
            // The `clone()` has failed on the guest's node.
            sys::guest::abort_child();
            return connected;
        }
        if let Some(error) = connected.err().filter(|_| !fatal_signal_pending()) {
            log::kill_current(fmt!("cannot connect to its new guest: {error:?}"));
        }
        Ok(())
    }
}
