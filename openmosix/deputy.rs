// SPDX-License-Identifier: GPL-2.0-only

//! The half of a migrated process that stays at its home node.
//!
//! Each thread of a departed process has one [`Deputy`]. The thread's task runs [`serve::serve`]
//! and does not enter user mode until the thread returns home. The deputy executes system calls,
//! dequeues signals, and keeps the layout of the address space, whose pages are on the guest's
//! node.
//!
//! A deputy may die inside any system call and inside [`signal::next`],
//! without unwinding. The task's role therefore owns the deputy, the deputy owns all its resources,
//! and the stack holds nothing that needs to be dropped at those points.
//!
//! Locks: only killable mutexes are held while the deputy waits for its guest.

mod access;
mod bandwidth;
pub(crate) mod clone;
mod copies;
pub(crate) mod execute;
pub(crate) mod local;
mod mapped_files;
pub(crate) mod mappers;
pub(crate) mod memory;
pub(crate) mod mirror;
mod needs_home;
pub(crate) mod pipeline;
mod recall;
pub(crate) mod receive;
mod reply;
mod robust;
mod seccomp;
pub(crate) mod serve;
pub(crate) mod shmem;
mod sleep;
mod state;
pub(crate) mod table;
pub(crate) mod usage;
mod window;
mod writeback;

use crate::{
    dialogue::deputy::DeputyDialogue,
    limits::PEER_TIMEOUT_MS,
    link::{
        fatal_signal_pending,
        kick::KickSwitch,
        pool,
        stream::Stream,
        Deadline, //
    },
    process::{
        log::{
            self,
            Name, //
        },
        subscription,
        thread::ThreadState,
        Process, //
    },
    sys::{
        boost::CallBoost,
        fsnotify::FileWatch,
        lazy_vec::LazyVec,
        machine,
        mm::{
            AddressSpace,
            Claim, //
        },
        signal,
        task, //
    },
    wire::{
        call::CallTotals,
        id::NodeId,
        life::Kill, //
    },
};
use kernel::{
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        atomic::Relaxed,
        Arc,
        Mutex,
        SpinLock, //
    },
};
use local::{
    HomeSide,
    LocalPermit, //
};
use memory::PageStream;
use mirror::GuestMirror;
use robust::RobustFutexes;
use state::DeputyState;
use window::ArgumentWindow;

/// The minimum duration of a page fault in nanoseconds.
const MIN_FAULT_NS: u64 = 100;

/// The home side of one migrated thread.
#[pin_data]
pub(crate) struct Deputy {
    /// The state of the deputy's own thread.
    thread: Arc<ThreadState>,
    /// The node on which the guest runs.
    node: NodeId,
    /// The call stream.
    stream: Stream,
    /// The page stream.
    pages: Arc<PageStream>,
    /// Marks the home address space as migrated.
    claim: Arc<Claim>,
    files: Arc<FileWatch>,
    mirror: Arc<GuestMirror>,
    /// See [`Deputy::is_vfork_child`].
    is_vfork_child: bool,
    /// Creates the tasks that the guest clones.
    clone_fn: clone::CloneFn,
    /// The creation time on the monotonic clock.
    since_ns: i64,
    boost: CallBoost,
    /// On during a native call, which the end of the guest must interrupt.
    kicks: Arc<KickSwitch>,
    #[pin]
    state: SpinLock<DeputyState>,
    /// The reply data of the current call. It is kept off the stack while signals are handled.
    #[pin]
    outbox: Mutex<LazyVec<u8>>,
    #[pin]
    window: ArgumentWindow,
    #[pin]
    local: LocalPermit,
    #[pin]
    robust_futexes: RobustFutexes,
}

/// The arguments of [`Deputy::new`] that the deputies of an address space share.
pub(crate) struct DeputyMemory {
    pub(crate) pages: Arc<PageStream>,
    pub(crate) claim: Arc<Claim>,
    pub(crate) files: Arc<FileWatch>,
}

impl Deputy {
    /// Creates the deputy of the current task, for the guest at the other end of `stream`.
    pub(crate) fn new(
        thread: Arc<ThreadState>,
        stream: Stream,
        DeputyMemory {
            pages,
            claim,
            files,
        }: DeputyMemory,
        mirror: Arc<GuestMirror>,
        is_vfork_child: bool,
        clone_fn: clone::CloneFn,
    ) -> Result<Arc<Self>> {
        let node = stream.connection().peer();
        let (boost, kicks) = (CallBoost::new()?, KickSwitch::new()?);
        kicks.watch(stream.connection());
        let mut state = DeputyState::default();
        state.timers.polled_ms = machine::now_ms();
        Arc::pin_init(
            pin_init!(Self {
                thread,
                node,
                stream,
                pages,
                claim,
                files,
                mirror,
                is_vfork_child,
                clone_fn,
                since_ns: machine::now_ns(),
                boost,
                kicks,
                state <- new_spinlock!(state, "Deputy::state"),
                outbox <- new_mutex!(LazyVec::default(), "Deputy::outbox"),
                window <- ArgumentWindow::new(),
                local <- LocalPermit::new(*node, *is_vfork_child),
                robust_futexes <- RobustFutexes::new(),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the node on which the guest runs.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the call stream.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Returns the claim that marks the home address space as migrated.
    pub(crate) fn claim(&self) -> &Arc<Claim> {
        &self.claim
    }

    /// Consults the state machine.
    fn dialogue<T>(&self, step: impl FnOnce(&mut DeputyDialogue) -> T) -> T {
        step(&mut self.state.lock().dialogue)
    }

    /// See [`DeputyDialogue::await_restart`].
    pub(crate) fn await_restart(&self) {
        self.dialogue(DeputyDialogue::await_restart);
    }

    /// Returns the parts of the process on which local calls act.
    fn home_side<'a>(&'a self, process: &'a Process) -> HomeSide<'a> {
        HomeSide {
            process,
            mm: self.mm(),
            files: &self.files,
            window: &self.window,
            holds: &self.mirror.holds,
            node: self.node,
        }
    }

    /// Unmaps the window for the arguments of calls, if there is one.
    pub(crate) fn close_window(&self) {
        self.window.close();
    }

    /// Returns the home address space.
    pub(crate) fn mm(&self) -> &AddressSpace {
        self.claim.mm()
    }

    /// Returns the page stream.
    pub(crate) fn pages(&self) -> &Arc<PageStream> {
        &self.pages
    }

    /// Returns the bytes of memory that the process has on its node.
    pub(crate) fn resident(&self, process: &Process) -> Result<u64> {
        let usage = self.pages.usage(&process.leader())?;
        process.set_needed(usage.needed);
        // Each member of a family needs the memory that all share.
        Ok(match process.family() {
            Some(_) => usage.resident,
            None => usage.resident.max(usage.needed),
        })
    }

    /// Returns whether the guest's node responds to a usage request for the current task. An
    /// overloaded node may respond late, or only to the threads that have asked first.
    fn node_responds(&self) -> bool {
        let replies = || self.pages.replies.load(Relaxed);
        let (deadline, before) = (Deadline::ms(PEER_TIMEOUT_MS), replies());
        match self.pages.usage_by(deadline) {
            Err(error) => error == ETIMEDOUT && replies() != before,
            Ok(_) => true,
        }
    }

    /// Kills the current process, which cannot continue after `error`, unless a signal already has.
    /// A supervisor of the job is notified first.
    #[inline(never)]
    pub(crate) fn kill_after(&self, error: Error) {
        if fatal_signal_pending() {
            return;
        }
        let (node, connection) = (self.node, self.stream.connection());
        if error != ETIMEDOUT && connection.is_open() && self.pages.is_open() {
            subscription::report_loss();
            return log::kill_current(fmt!("cannot serve its guest on node {node}: {error:?}"));
        }
        let current = kernel::current!();
        pr_warn!(
            "process {} ({}) lost its guest on node {node}, which was silent for {} s: {error:?}\n",
            current.tgid(),
            Name(task::comm(current.group_leader())),
            connection.silence_s()
        );
        subscription::report_loss();
        signal::kill_self();
    }

    /// Charges the guest's CPU time, given as a running total and capped at the elapsed time.
    fn charge(&self, total_ns: u64) {
        let total_ns = total_ns.min(self.elapsed_ns());
        let increase_ns = self.state.lock().charged.cpu_ns.advance(total_ns);
        if increase_ns > 0 {
            task::charge(increase_ns);
        }
        self.charge_bandwidth(increase_ns);
    }

    /// Ends the claim on the address space, after all memory has returned home. The claim ends
    /// first, because a task that sees the claim expects to find the table entry.
    pub(crate) fn release_claim(&self) {
        self.claim.end();
        table::remove(self);
    }

    /// Ends the guest after a successful `execve()` at home.
    ///
    /// # Errors
    ///
    /// As [`Self::terminate`]. The process must be killed; its exit tries again.
    pub(crate) fn end_after_exec(&self, process: &Process) -> Result {
        if !self.is_vfork_child() {
            self.terminate(process)?;
        }
        table::leave(self.mm());
        self.dismiss_thread();
        Ok(())
    }

    /// Charges the guest's page faults, given as running totals and capped by the elapsed time.
    fn charge_faults(&self, minor: u64, major: u64) {
        let max = self.elapsed_ns() / MIN_FAULT_NS;
        let mut state = self.state.lock();
        let minor = state.charged.minor_faults.advance(minor.min(max));
        let major = state.charged.major_faults.advance(major.min(max));
        drop(state);
        task::charge_faults(minor, major);
    }

    /// Accounts the guest's statistics. Those of a `vfork()` child are part of its parent's.
    fn report(&self, process: &Process, totals: CallTotals) {
        if !self.is_vfork_child {
            self.mirror.report(process, totals);
        }
    }

    /// Returns the nanoseconds since the deputy was created.
    fn elapsed_ns(&self) -> u64 {
        let passed = machine::now_ns().saturating_sub(self.since_ns);
        u64::try_from(passed).unwrap_or(0)
    }

    /// Releases the robust mutexes that the exiting thread holds in home-resident memory.
    pub(crate) fn release_futexes(&self) {
        self.robust_futexes.release(self.mm());
    }

    /// Ends the guest after the process has exited or returned home.
    pub(crate) fn dismiss(&self) {
        self.dismiss_thread();
        self.pages.close_left();
        self.pages.retire();
    }

    /// Ends a guest that has failed. Its call stream is in an unknown state and cannot be reused.
    pub(crate) fn abandon(&self) {
        self.stream.close();
        self.dismiss();
    }

    /// Ends this thread of the guest.
    pub(crate) fn dismiss_thread(&self) {
        self.local.dismiss(&self.mirror.holds);
        match self.stream.send(0, &Kill {}) {
            Ok(()) => pool::keep(&self.stream),
            // The guest treats the end of the stream like `Kill`.
            Err(_) => self.stream.close(),
        }
        self.local.revoke_shares();
        self.window.close();
        self.boost.end();
    }
}
