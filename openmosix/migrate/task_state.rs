// SPDX-License-Identifier: GPL-2.0-only

//! The per-task state, and the role that a task has in its process.
//!
//! Each thread of a process that [`crate::process`] tracks has one [`TaskState`]. The task's
//! `openmosix` pointer owns one reference. The first writer sets the pointer, and it is cleared
//! when the task exits. Only the task itself changes its role.
//!
//! Locks: `TaskState::role`, a spinlock under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

use crate::{
    deputy::Deputy,
    guest::thread::GuestThread,
    process::{
        thread::ThreadState,
        Process, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        Arc,
        SpinLock, //
    }, //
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
