// SPDX-License-Identifier: GPL-2.0-only

//! The per-task state, and the role that a task has in its process.
//!
//! Each thread of a process that [`crate::process`] tracks has one [`TaskState`]. The task's
//! `openmosix` pointer owns one reference. The first writer sets the pointer, and it is cleared
//! when the task exits. Only the task itself changes its role.
//!
//! Locks: `ATTACH_LOCK`, and `TaskState::role`, a spinlock under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

use crate::{
    deputy::Deputy,
    guest::thread::GuestThread,
    process::{
        thread::ThreadState,
        Process, //
    },
    sys::{
        self,
        task_slot::{
            attach,
            state_of,
            SlotContent,
            TaskSlot, //
        },
    },
};
use kernel::{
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

/// The role of a task in a process that may migrate.
#[derive(Clone)]
pub(crate) enum Role {
    /// The thread runs at home.
    Local,
    /// The home side of a thread that runs on [`Deputy::node`].
    Deputy(Arc<Deputy>),
    /// A thread or child that a deputy has cloned, and that has connected to its guest.
    NewDeputy(Arc<Deputy>),
    /// A task that is being set up as a guest.
    Arriving,
    /// A new thread or child of this guest that has not connected to its deputy yet.
    NewGuest(Arc<GuestThread>),
    /// The remote side of a thread, which runs its user code.
    Guest(Arc<GuestThread>),
}

/// The openMosix state of a task.
#[pin_data]
pub(crate) struct TaskState {
    process: Arc<Process>,
    thread: Arc<ThreadState>,
    #[pin]
    role: SpinLock<Role>,
}

impl TaskState {
    /// Creates the state of a thread of `process`.
    pub(crate) fn new(process: Arc<Process>, role: Role) -> Result<Arc<Self>> {
        let thread = ThreadState::new()?;
        Arc::pin_init(
            pin_init!(Self {
                process,
                thread,
                role <- new_spinlock!(role, "TaskState::role"),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the process.
    pub(crate) fn process(&self) -> &Arc<Process> {
        &self.process
    }

    /// Returns the per-thread state.
    pub(crate) fn thread(&self) -> &Arc<ThreadState> {
        &self.thread
    }

    /// Returns the role.
    pub(crate) fn role(&self) -> Role {
        self.role.lock().clone()
    }

    /// Changes the role. Returns the old one, which must be dropped outside the lock.
    pub(crate) fn set_role(&self, role: Role) -> Role {
        core::mem::replace(&mut *self.role.lock(), role)
    }
}

impl SlotContent for TaskSlot {
    type State = TaskState;
}

/// Serialises attaching state to threads, so that they share one [`Process`].
static ATTACH_LOCK: SetOnce<Pin<KBox<Mutex<()>>>> = SetOnce::new();

/// Initializes this module.
pub(crate) fn start() -> Result {
    ATTACH_LOCK.populate(KBox::pin_init(new_mutex!((), "ATTACH_LOCK"), GFP_KERNEL)?);
    Ok(())
}

/// Attaches a task to `process` as a thread, unless the task has a state or is exiting.
pub(crate) fn join(task: &Task, process: &Arc<Process>, role: Role) -> Result<Arc<TaskState>> {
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
    let guard = ATTACH_LOCK.as_ref().ok_or(ENODEV)?.lock();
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
