// SPDX-License-Identifier: GPL-2.0-only

//! A thread arrives from its home after the first one of its process: the other end of [`super::follow`].

use super::{
    arrive::COMMIT_MS,
    task_state::{
        Role,
        TaskState, //
    }, //
};
use crate::{
    guest::{
        rpc::HomeRpc,
        thread::GuestThread,
        Guest, //
    },
    image::thread::ArrivedThread,
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::Process,
    sys::{
        self,
        signal,
        task::Hurry,
        wait::WaitQueue, //
    },
};
use kernel::{
    prelude::*,
    static_lock_class,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    }, //
};

/// The threads that arrive beside the first one: all are in place before the process is this node's, and begin with it.
#[pin_data]
pub(super) struct Start {
    missing: Atomic<usize>,
    /// The first thread waits here for the others.
    #[pin]
    complete: WaitQueue,
    begun: Atomic<bool>,
    /// They wait here.
    #[pin]
    waiting: WaitQueue,
}

impl Start {
    /// So many threads.
    pub(super) fn new(threads: usize) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                missing: Atomic::new(threads),
                complete <- WaitQueue::new(c"migrate::Start::complete", static_lock_class!()),
                begun: Atomic::new(false),
                waiting <- WaitQueue::new(c"migrate::Start::waiting", static_lock_class!()),
            }),
            GFP_KERNEL,
        )
    }

    /// Waits until all are in place. One that cannot be ends the process, and with it this wait.
    pub(super) fn await_all(&self) -> Result {
        let all = || self.missing.load(Relaxed) == 0;
        self.complete.wait(Wait::Killable, Deadline::NEVER, all)
    }

    /// The process runs.
    pub(super) fn begin(&self) {
        self.begun.store(true, Relaxed);
        self.waiting.wake_all();
    }

    /// The current thread is in place: waits until the process runs.
    fn wait(&self) -> Result {
        if self.missing.fetch_sub(1, Relaxed) == 1 {
            self.complete.wake_all();
        }
        let begun = || self.begun.load(Relaxed);
        self.waiting.wait(Wait::Killable, Deadline::NEVER, begun)
    }
}

/// The things that a new thread of a guest starts with.
pub(crate) struct Follower {
    pub(super) guest: Arc<Guest>,
    pub(crate) process: Arc<Process>,
    /// Its id at home, and here.
    pub(super) id: u32,
    /// Its part of the image.
    pub(super) part: Frame,
    pub(super) start: Arc<Start>,
}

/// Becomes a thread of a guest: the first thing that the new task does. On success it enters user mode next.
pub(crate) fn become_thread(state: &TaskState, follower: &Follower) -> Result {
    sys::guest::sandbox()?;
    let _hurry = Hurry::begin();
    let guest = &follower.guest;
    let ArrivedThread { blocked, task, cpu } = ArrivedThread::read(&follower.part)?;
    task.install_name();
    task.install_own()?;
    guest.confine();
    signal::set_blocked(blocked);
    task.go_on_waiting(state.thread(), &cpu);
    if cpu.await_futex_next() {
        state.process().rejoins(state.thread());
    }
    let stream = guest
        .threads()
        .answer(follower.id, Deadline::ms(COMMIT_MS))?;
    let line = HomeRpc::new(stream.clone())?;
    guest.lines().add(line.clone())?;
    let (process, thread) = (state.process().clone(), state.thread().clone());
    let thread = GuestThread::new(guest.clone(), process, thread, line, Some(cpu), false)?;
    drop(state.set_role(Role::Guest(thread)));
    follower.start.wait()?;
    sys::task::intercept();
    stream
        .connection()
        .notify(Some(sys::task::current().into()));
    sys::task::raise_resume();
    Ok(())
}
