// SPDX-License-Identifier: GPL-2.0-only

//! The threads of a process as members of a barrier.
//!
//! Each thread stops on its own way to user mode, and leaves its part of the image for the
//! coordinator. If the process migrates, the coordinator leaves a call stream for each thread.
//!
//! A thread that wakes a futex without changing its value expects to find the waiters. So waiters
//! are interrupted only after all other threads have stopped, and wait again before those resume.
//!
//! Locks: `ThreadGroup::parts` and `ThreadGroup::streams` are leaves.

use super::rendezvous::Rendezvous;
use crate::{
    barrier::{
        Barrier,
        Round,
        RoundKind,
        Vote, //
    },
    limits::PEER_TIMEOUT_MS,
    link::stream::Stream,
    process::thread::ThreadState,
    sys::{
        task,
        wait::{
            poll_until,
            Deadline, //
        },
    },
};
use kernel::{
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        atomic::Relaxed,
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};

/// Milliseconds for which quiescing waits for threads that only lack a CPU.
const RUNNABLE_MS: u32 = 5_000;

/// Milliseconds for which resuming threads wait for the futex waiters, one of which may have been
/// killed or may lack memory.
const REQUEUE_MS: u32 = 100;

/// The encoded image of one thread.
pub(crate) struct ThreadPart {
    /// The thread's id in its pid namespace.
    pub(crate) id: u32,
    /// A `Thread` message.
    pub(crate) bytes: KVVec<u8>,
    /// The thread's task at home, and its state there.
    pub(crate) task: ARef<Task>,
    pub(crate) thread: Arc<ThreadState>,
}

/// The call streams of threads, with their ids.
pub(crate) type CallStreams = KVec<(u32, Stream)>;

/// See the module documentation.
#[pin_data]
pub(crate) struct ThreadGroup {
    #[pin]
    pub(super) barrier: Rendezvous,
    /// The threads that a migration has taken out of a futex wait.
    #[pin]
    futex_waiters: Rendezvous,
    /// The images for the coordinator. A late thread may leave one behind, hence the round.
    #[pin]
    parts: Mutex<KVec<(Round, ThreadPart)>>,
    /// The streams from the coordinator. All threads take theirs at once, and with a mutex each
    /// would wait for its predecessor's turn among thousands of runnable tasks.
    #[pin]
    streams: SpinLock<CallStreams>,
}

impl ThreadGroup {
    /// Creates an empty group.
    pub(crate) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            barrier <- Rendezvous::new(),
            futex_waiters <- Rendezvous::new(),
            parts <- new_mutex!(KVec::new(), "ThreadGroup::parts"),
            streams <- new_spinlock!(KVec::new(), "ThreadGroup::streams"),
        })
    }

    /// Adds a thread. Returns whether the caller must kick it, because the group is quiescing.
    pub(crate) fn join(&self) -> bool {
        self.barrier.update(|barrier| {
            barrier.join();
            barrier.current(RoundKind::Quiesce).is_some()
        })
    }

    /// Removes a thread, and returns how many remain.
    pub(crate) fn leave(&self) -> u32 {
        self.barrier.update(Barrier::leave)
    }

    /// Returns the number of threads.
    pub(crate) fn count(&self) -> u32 {
        self.barrier.get().members()
    }

    /// Returns the round for which threads must stop before they enter user mode.
    pub(crate) fn quiescing(&self) -> Option<Round> {
        self.barrier.get().current(RoundKind::Quiesce)
    }

    /// Returns whether deputies must stop their guests, or have done so.
    pub(crate) fn is_recalled(&self) -> bool {
        self.barrier.get().current(RoundKind::Recall).is_some()
    }

    /// Ends the recall that `execve()` has overtaken, after it has killed the other threads.
    pub(crate) fn cancel_recall(&self) {
        if let Some(round) = self.barrier.get().current(RoundKind::Recall) {
            self.abort(round);
        }
    }

    /// Stops all threads but the current one, which has arrived in `round`.
    ///
    /// # Errors
    ///
    /// `ETIMEDOUT` if a thread does not arrive within `ms`: it may be waiting for a stopped one.
    /// `EAGAIN` if a thread was killed.
    pub(super) fn stop_others(&self, leader: &Task, round: Round, ms: u32) -> Result {
        task::quiesce_threads(leader);
        self.await_runnable(leader, round, ms, &|| task::quiesced_threads(leader))?;
        // No thread is left that could wake the futex waiters before they wait again.
        task::interrupt_futex_waits(leader);
        self.await_runnable(leader, round, ms, &|| 0)
    }

    /// Waits for the threads. The timeout starts again while some are runnable: on a loaded node
    /// they arrive late, but they do arrive.
    fn await_runnable(
        &self,
        leader: &Task,
        round: Round,
        ms: u32,
        blocked: &dyn Fn() -> u32,
    ) -> Result {
        let limit = Deadline::ms(RUNNABLE_MS);
        let aborted = || self.barrier.get().outcome(round).is_some();
        let progresses = || task::running_threads(leader) > 1 && !limit.is_over();
        loop {
            match self
                .barrier
                .await_members(Deadline::ms(ms), blocked, aborted)
            {
                Err(error) if error == ETIMEDOUT && progresses() => {}
                result => return result,
            }
        }
    }

    /// Stops all threads of another process and resumes them. Futex waiters keep waiting.
    #[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
    pub(crate) fn stop_briefly(&self, leader: &Task, ms: u32) -> Result {
        let open = |barrier: &mut Barrier| barrier.open(RoundKind::Quiesce);
        let round = self.barrier.update(open).ok_or(EBUSY)?;
        task::quiesce_threads(leader);
        let blocked = || task::quiesced_threads(leader);
        let aborted = || self.barrier.get().outcome(round).is_some();
        let stopped = self
            .barrier
            .await_members(Deadline::ms(ms), blocked, aborted);
        self.abort(round);
        stopped
    }

    /// Stops the current thread until `round` ends. Returns its call stream if the process has
    /// left home.
    pub(crate) fn stop(&self, round: Round, part: Result<ThreadPart>) -> Option<Stream> {
        let added = part.and_then(|part| self.add_part(round, part));
        let vote = added.map_or(Vote::Stay, |()| Vote::Anywhere);
        self.barrier
            .follow(round, vote)
            .then(|| self.take_stream())?
    }

    /// Blocks a thread of a [held](crate::process::freeze) process until `done` returns true. The
    /// condition is checked after each change of the barrier, and after [`Self::wake_held`].
    pub(crate) fn await_held(&self, deadline: Deadline, done: impl FnMut() -> bool) -> Result {
        self.barrier.observe(deadline, done)
    }

    /// Wakes the threads in [`Self::await_held`].
    pub(in crate::process) fn wake_held(&self) {
        self.barrier.update(|_| ());
    }

    /// Leaves the image of the current thread for the coordinator of `round`.
    pub(crate) fn add_part(&self, round: Round, part: ThreadPart) -> Result {
        Ok(self.parts.lock().push((round, part), GFP_KERNEL)?)
    }

    /// Takes the images of the threads that have arrived in `round`.
    pub(super) fn take_parts(&self, round: Round) -> Result<KVec<ThreadPart>> {
        let all = core::mem::take(&mut *self.parts.lock());
        let mut parts = KVec::with_capacity(all.len(), GFP_KERNEL)?;
        for (_, part) in all.into_iter().filter(|(its, _)| *its == round) {
            parts.push(part, GFP_KERNEL)?;
        }
        Ok(parts)
    }

    /// Takes the current thread's call stream to its new node. There is none after a return home.
    pub(super) fn take_stream(&self) -> Option<Stream> {
        let (_, id) = task::id(&task::current());
        let streams = &mut *self.streams.lock();
        let at = streams.iter().position(|(its, _)| *its == id)?;
        // Thousands of threads take their streams, so the others must not be shifted.
        let last = streams.len() - 1;
        streams.swap(at, last);
        streams.pop().map(|(_, stream)| stream)
    }

    /// Lets `round` pass. The other threads continue at home, or with `streams`.
    pub(super) fn resume(&self, round: Round, streams: CallStreams) {
        let parts = core::mem::take(&mut *self.parts.lock());
        let streams = core::mem::replace(&mut *self.streams.lock(), streams);
        self.barrier.update(|barrier| barrier.decide(round, true));
        drop((parts, streams));
    }

    /// Fails `round`, unless it has ended. The threads continue where they were.
    pub(super) fn abort(&self, round: Round) {
        self.parts.lock().retain(|(its, _)| *its != round);
        self.barrier.update(|barrier| barrier.decide(round, false));
    }

    /// Waits until at most `stopped` threads have an address space. An exiting thread still writes
    /// to memory, for `pthread_join()` and robust futexes.
    pub(crate) fn await_exits(&self, leader: &Task, stopped: impl Fn() -> u32) -> Result {
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        poll_until(deadline, 1, || task::memory_users(leader) <= stopped())
    }

    /// Records that the next system call of the current thread restarts a futex wait.
    pub(crate) fn begin_requeue(&self, thread: &ThreadState) {
        if !thread.requeues.xchg(true, Relaxed) {
            self.futex_waiters.update(Barrier::join);
        }
    }

    /// Records that this call has ended, or will be made on another node.
    pub(crate) fn end_requeue(&self, thread: &ThreadState) {
        if thread.requeues.xchg(false, Relaxed) {
            self.futex_waiters.update(Barrier::leave);
        }
    }

    /// Delays the current thread until the futex waiters wait again, unless it is one of them.
    pub(crate) fn await_requeue(&self, thread: &ThreadState, cancelled: impl Fn() -> bool) {
        if self.futex_waiters.get().members() == 0 || thread.requeues.load(Relaxed) {
            return;
        }
        let blocked = || task::waiting_threads(&task::current());
        let _ = self
            .futex_waiters
            .await_members(Deadline::ms(REQUEUE_MS), blocked, cancelled);
    }
}
