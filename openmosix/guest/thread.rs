// SPDX-License-Identifier: GPL-2.0-only

//! One task of a guest: its RPC channel, and the work pending for its return to user mode.

use super::{
    local::LocalCalls,
    parking::Parking,
    rpc::HomeRpc,
    state::PrivateState,
    stub::{
        MappedStub,
        StubPhase, //
    },
    Guest, //
};
use crate::{
    dialogue::guest::{
        GuestDialogue,
        PendingWork, //
    },
    image::cpu::Registers,
    process::{
        thread::ThreadState,
        Process, //
    },
    sys::{
        cpu,
        guest::FetchedPages,
        signal, //
    },
    syscall::filter::CallSet,
    wire::pages::FileRef, //
};
use core::num::NonZeroI64;
use kernel::{
    alloc::KVVec,
    bindings,
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SetOnce,
        SpinLock, //
    },
    task::Task, //
};

/// The per-task state of a guest.
#[pin_data]
pub(crate) struct GuestThread {
    pub(super) guest: Arc<Guest>,
    pub(super) process: Arc<Process>,
    pub(super) thread: Arc<ThreadState>,
    pub(super) task: ARef<Task>,
    /// The channel to the deputy.
    pub(super) rpc: Arc<HomeRpc>,
    /// Registers to install on the first return to user mode.
    #[pin]
    pub(super) cpu: Mutex<Option<Registers>>,
    /// Signals to deliver, in the order in which home dequeued them.
    #[pin]
    pub(super) signals: Mutex<KVVec<signal::Delivery>>,
    /// A fault without a handler, which home must act on. Not part of `state`, because it is
    /// set in any context of the task.
    #[pin]
    pub(super) fault: SpinLock<Option<[u8; signal::INFO]>>,
    #[pin]
    pub(super) stub: SpinLock<Option<MappedStub>>,
    #[pin]
    pub(super) local: LocalCalls,
    /// The calls that need no [seccomp query](super::seccomp), once home has reported them.
    pub(super) allowed_calls: SetOnce<CallSet>,
    /// `None` for the first thread, which is not in the thread table.
    pub(super) parking: Option<Arc<Parking>>,
    /// Accessed only through [`Self::state`] and [`Self::update`], so that no guard escapes.
    #[pin]
    state: SpinLock<PrivateState>,
    /// The process is a `vfork()` child: it uses the memory of its parent, which waits until the
    /// child exits or execs. Until then the child can only return home, after its parent.
    pub(super) is_vfork_child: bool,
}

impl GuestThread {
    /// Returns whether the home node sleeps or has only just woken, so that a timeout means nothing.
    pub(crate) fn is_link_patient(&self) -> bool {
        self.rpc.stream().connection().is_patient()
    }

    /// Creates the state of the current task. `cpu` replaces the task's registers, if given.
    pub(crate) fn new(
        guest: Arc<Guest>,
        process: Arc<Process>,
        thread: Arc<ThreadState>,
        rpc: Arc<HomeRpc>,
        cpu: Option<Registers>,
        is_vfork_child: bool,
    ) -> Result<Arc<Self>> {
        let parking = guest.threads().own_parking();
        let local = LocalCalls::new(guest.clone(), process.clone(), rpc.clone(), is_vfork_child);
        Arc::pin_init(
            pin_init!(Self {
                guest,
                process,
                thread,
                task: crate::sys::task::current(),
                rpc,
                cpu <- new_mutex!(cpu),
                signals <- new_mutex!(KVVec::new()),
                fault <- new_spinlock!(None),
                stub <- new_spinlock!(None, "GuestThread::stub"),
                local <- local,
                allowed_calls: SetOnce::new(),
                parking,
                state <- new_spinlock!(PrivateState::default(), "GuestThread::state"),
                is_vfork_child,
            }),
            GFP_KERNEL,
        )
    }

    /// Returns a snapshot of the task-private state.
    pub(super) fn state(&self) -> PrivateState {
        *self.state.lock()
    }

    /// Changes the task-private state. `change` must not sleep or access user memory.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut PrivateState) -> T) -> T {
        change(&mut self.state.lock())
    }

    /// Consults the state machine.
    pub(super) fn dialogue<T>(&self, step: impl FnOnce(&mut GuestDialogue) -> T) -> T {
        self.update(|state| step(&mut state.dialogue))
    }

    /// Makes the thread do `work` before it enters user mode. Does not sleep.
    pub(super) fn add_work(&self, work: PendingWork) {
        self.dialogue(|it| it.add(work));
        crate::sys::task::raise_resume();
    }

    /// Takes over a signal that is being forced on the task, and returns true, if home must act on
    /// it. With `fatal`, handlers are bypassed. Does not sleep.
    pub(crate) fn intercept_fault(&self, info: &bindings::kernel_siginfo, fatal: bool) -> bool {
        let (signal, code) = signal::number_and_code(info);
        if self.stop_stub(StubPhase::Faulted { signal, code }) {
            return true;
        }
        if cpu::is_missing_opcode(info) {
            // The handler must not run either: at home the program would not have faulted.
            self.dialogue(|it| it.add(PendingWork::InvalidOpcode));
        } else if let Some(info) = signal::unhandled(info, fatal) {
            *self.fault.lock() = Some(info);
        } else {
            return false;
        }
        crate::sys::task::raise_resume();
        true
    }

    /// Sets the results of `gettid()` and `getpid()`; 0 if only home knows the value.
    pub(crate) fn set_ids(&self, tid: u32, pid: u32) {
        self.update(|state| {
            state.tid = NonZeroI64::new(tid.into());
            state.pid = NonZeroI64::new(pid.into());
        });
    }

    /// Kicks the task whenever an event arrives from now on.
    pub(crate) fn watch(&self) {
        self.rpc.watch();
    }

    /// Returns the process of this task.
    pub(crate) fn guest(&self) -> &Arc<Guest> {
        &self.guest
    }

    /// Returns whether other tasks can observe the program only through the home node.
    pub(super) fn is_isolated(&self) -> bool {
        self.guest.is_isolated(&self.process)
    }

    /// Returns whether this is the only thread of its process.
    pub(super) fn is_single_threaded(&self) -> bool {
        self.process.threads().count() < 2
    }

    /// Reads pages of a mapped file. Returns the number of pages read.
    pub(crate) fn read_files(
        &self,
        addr: u64,
        file_ref: FileRef,
        pages: FetchedPages<'_>,
    ) -> Result<usize> {
        // Home must have the mapping.
        self.local.flush()?;
        self.rpc.read_files(addr, file_ref, pages)
    }

    /// Cleans up when the task exits. Home learns of the exit whatever its cause.
    pub(crate) fn ended(&self, is_last: bool) {
        self.drop_stub();
        self.local.close_pipes();
        let ended_at_home = self.rpc.end();
        self.guest.channels.remove(&self.rpc);
        self.guest.threads.ended();
        if is_last {
            self.guest.release(ended_at_home);
        }
    }

    /// Kills the task after an error on its channel. Either home is unreachable, or it has ended
    /// the guest with a message that may still be unread.
    pub(super) fn lost(&self, error: Error) {
        if error != EINTR && !self.rpc.has_ended() {
            pr_warn!(
                "guest {} of node {}: lost its home node, which was silent for {} s: {:?}\n",
                self.guest.origin.pid,
                self.guest.origin.node,
                self.rpc.stream().connection().silence_s(),
                error
            );
        }
        self.exit_silently();
    }

    /// Kills the task without a message: the process has migrated or exited, or home is lost.
    pub(super) fn exit_silently(&self) {
        self.update(|state| state.exiting = true);
        signal::kill_self();
    }
}
