// SPDX-License-Identifier: GPL-2.0-only

//! The threads that do not coordinate the migration of their process to another node.
//!
//! Each leaves its image for the coordinator, waits, and becomes a deputy with the call stream that
//! the coordinator has opened for it.

use crate::{
    deputy::{
        self,
        Deputy, //
    },
    image::thread::ThreadImage,
    link::{
        stream::Stream,
        Deadline, //
    },
    process::{
        group::threads::ThreadPart,
        log, //
    },
    retry,
    sys::{
        self,
        cpu::Regs,
        mm::AddressSpace, //
    },
    task_state::{
        Role,
        TaskState, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds for which the allocation of a deputy is retried: the process has already left.
const ALLOC_MS: u32 = 60_000;

/// Returns the current thread's part of the image.
pub(super) fn capture(state: &TaskState) -> Result<ThreadPart> {
    let mut image = ThreadImage::capture(state.thread())?;
    // The guest of a held process must ask home before it enters user mode, and is frozen then.
    image.task.set_signalled(state.process().is_held());
    image.to_part(state.thread())
}

/// Stops the current thread at home if its process is quiescing. Returns its deputy if the process
/// has left.
pub(in crate::migrate) fn follow(state: &TaskState, regs: &mut Regs<'_>) -> Option<Arc<Deputy>> {
    let threads = state.process().threads();
    let round = threads.quiescing()?;
    // These read the program's code, which is about to leave.
    let (calls_home, awaits_futex) = (regs.calls_home_next(false), regs.awaits_futex_next());
    let stream = threads.stop(round, capture(state))?;
    // The guest's thread cannot run without its deputy.
    let deputy = new_deputy(state, stream)
        .inspect_err(|error| log::kill_current(fmt!("cannot create a deputy: {error:?}")))
        .ok()?;
    if calls_home {
        deputy.await_restart();
    }
    sys::task::set_asleep(awaits_futex);
    threads.end_requeue(state.thread());
    drop(state.set_role(Role::Deputy(deputy.clone())));
    sys::task::clear_registrations();
    Some(deputy)
}

/// Creates the deputy of the current thread, whose process has just migrated to another node.
pub(in crate::migrate) fn new_deputy(state: &TaskState, stream: Stream) -> Result<Arc<Deputy>> {
    let deputy = retry::on_enomem(Deadline::ms(ALLOC_MS), || {
        let coordinator = deputy::table::first_deputy(&AddressSpace::current()?).ok_or(ESRCH)?;
        coordinator.new_sharing_mm(state.thread().clone(), stream.clone(), false)
    });
    deputy.inspect_err(|_| stream.close())
}
