// SPDX-License-Identifier: GPL-2.0-only

//! The threads of an arriving process other than the first.

use super::COMMIT_MS;
use crate::{
    barrier::{
        Round,
        Vote, //
    },
    guest::{
        rpc::HomeRpc,
        thread::GuestThread,
        Guest, //
    },
    image::thread::ThreadImage,
    link::{
        stream::Frame,
        Deadline, //
    },
    process::{
        group::rendezvous::Rendezvous,
        Process, //
    },
    sys::{
        self,
        boost::PriorityBoost, //
        guest::FirstStep,
        signal,
    },
    task_state::{
        join,
        Role,
        TaskState, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// The arguments of a new thread of a guest.
pub(crate) struct Follower {
    pub(super) guest: Arc<Guest>,
    /// The process that the thread joins.
    pub(crate) process: Arc<Process>,
    /// The thread's id, which is the same as at home.
    pub(super) id: u32,
    /// The thread's `Thread` frame.
    pub(super) part: Frame,
    /// The round that passes when the process may run.
    pub(super) start: (Arc<Rendezvous>, Round),
}

/// Turns the current task, which is new, into a thread of a guest. It then enters user mode.
fn become_thread(state: &TaskState, follower: &Follower) -> Result {
    sys::guest::sandbox()?;
    let _boost = PriorityBoost::begin();
    let guest = &follower.guest;
    let ThreadImage { blocked, task, cpu } = ThreadImage::decode(follower.part.payload())?;
    task.install_name();
    task.install_own(guest.cpus())?;
    guest.confine();
    signal::set_blocked(blocked);
    task.continue_wait(state.thread(), &cpu);
    if cpu.await_futex_next() {
        state.process().threads().begin_requeue(state.thread());
    }
    let stream = guest
        .threads()
        .await_stream(follower.id, Deadline::ms(COMMIT_MS))?;
    let rpc = HomeRpc::new(stream.clone())?;
    guest.channels().add(rpc.clone())?;
    let (process, thread) = (state.process().clone(), state.thread().clone());
    let thread = GuestThread::new(guest.clone(), process, thread, rpc, Some(cpu), false)?;
    if task.is_signalled() {
        thread.request_pause();
    }
    drop(state.set_role(Role::Guest(thread.clone())));
    let (barrier, round) = &follower.start;
    if !barrier.follow(*round, Vote::Anywhere) {
        return Err(EINTR);
    }
    sys::task::intercept();
    thread.watch();
    sys::task::raise_resume();
    Ok(())
}

impl FirstStep for Follower {
    fn take(&self) -> Result {
        let state = join(&sys::task::current(), &self.process, Role::Arriving)?;
        become_thread(&state, self)
    }
}
