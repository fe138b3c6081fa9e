// SPDX-License-Identifier: GPL-2.0-only

//! A process that may move, and which half of it a task is.
//!
//! There is one [`TaskState`] per task that openMosix knows of: all threads of the processes that [`crate::process`] names.
//! The task's
//! `openmosix` pointer owns one reference; it is set once, by whoever is first, and taken away when
//! the task exits. Only the task itself changes its role.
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

/// Which half of a process a task is.
#[derive(Clone)]
pub(crate) enum Role {
    /// A whole process, at home.
    Local,
    /// The half at home: its user part is at [`Deputy::node`].
    Deputy(Arc<Deputy>),
    /// A thread, or a child, that was born at home while its process is away, and has met its other half.
    NewDeputy(Arc<Deputy>),
    /// A task that is being made into a guest.
    Arriving,
    /// A new thread or child of this guest, which has yet to meet its other half.
    NewGuest(Arc<GuestThread>),
    /// The half that computes, away from its home.
    Guest(Arc<GuestThread>),
}

/// See the module.
#[pin_data]
pub(crate) struct TaskState {
    process: Arc<Process>,
    thread: Arc<ThreadState>,
    #[pin]
    role: SpinLock<Role>,
}

impl TaskState {
    /// A thread of that process.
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

    /// The process.
    pub(crate) fn process(&self) -> &Arc<Process> {
        &self.process
    }

    /// The part that is known of the task alone.
    pub(crate) fn thread(&self) -> &Arc<ThreadState> {
        &self.thread
    }

    /// Which half the task is.
    pub(crate) fn role(&self) -> Role {
        self.role.lock().clone()
    }

    /// Makes it another half; returns what it was, to be dropped without a lock.
    pub(crate) fn set_role(&self, role: Role) -> Role {
        core::mem::replace(&mut *self.role.lock(), role)
    }
}
