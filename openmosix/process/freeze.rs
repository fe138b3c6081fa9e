// SPDX-License-Identifier: GPL-2.0-only

//! A tool's request to freeze a process: see [`crate::checkpoint`].
//!
//! A process is *held* from the moment that a tool begins to replace its state until the tool
//! resumes it. A held process never enters user mode, on any node, and dies if the tool fails.
//!
//! Locks: `Process::freeze` is a leaf spinlock.

use super::{
    log,
    Process, //
};
use crate::{
    link::{
        channel::Channel,
        stream::Frame,
        Deadline, //
    },
    sys::{
        self,
        confinement::{
            Authority,
            ThreadConfinement, //
        },
        mm::WeakAddressSpace,
        task, //
    }, //
};
use kernel::{
    prelude::*,
    sync::{
        atomic::Relaxed,
        Arc, //
    }, //
};

/// The `Thread` and `HomeState` frames and the sandbox that a thread installs on its way to user mode.
pub(crate) struct LoadedThread {
    pub(crate) id: u32,
    pub(crate) thread: Frame,
    pub(crate) home: Frame,
    pub(crate) confinement: Option<ThreadConfinement>,
}

/// An open `/proc/PID/image`, as the process sees it.
pub(crate) struct FreezeRequest {
    pub(crate) channel: Arc<Channel>,
    /// The address space that the tool was permitted to access.
    pub(crate) mm: WeakAddressSpace,
    /// The tool's rights when it opened the file.
    pub(crate) tool: Authority,
}

/// The data behind `Process::freeze`.
#[derive(Default)]
pub(super) struct FreezeState {
    /// Stays until the process has served the request.
    request: Option<Arc<FreezeRequest>>,
    is_served: bool,
    is_held: bool,
    /// The state that a new thread has yet to take.
    loaded: Option<KBox<LoadedThread>>,
    /// A new thread has yet to install its state.
    is_installing: bool,
}

impl Process {
    /// Asks the process to freeze. Fails with `EBUSY` while it has another such request.
    pub(crate) fn request_freeze(&self, request: &Arc<FreezeRequest>) -> Result {
        let mut state = self.freeze.lock();
        if state.request.is_some() {
            return Err(EBUSY);
        }
        state.request = Some(request.clone());
        drop(state);
        self.remind_of_freeze();
        Ok(())
    }

    /// Kicks the process, unless it is already frozen. Job control may have stopped it since the
    /// last kick.
    pub(crate) fn remind_of_freeze(&self) {
        let state = self.freeze.lock();
        if state.request.is_none() || state.is_served {
            return;
        }
        drop(state);
        self.kick();
        self.threads.wake_held();
        sys::checkpoint::unstop_threads(&self.leader());
    }

    /// Returns whether the process is frozen, or must freeze.
    pub(crate) fn must_freeze(&self) -> bool {
        self.freeze.lock().request.is_some()
    }

    /// Returns whether `request` is the one for which the process freezes.
    pub(crate) fn has_freeze(&self, request: &Arc<FreezeRequest>) -> bool {
        let state = self.freeze.lock();
        state
            .request
            .as_ref()
            .is_some_and(|it| Arc::ptr_eq(it, request))
    }

    /// Begins to serve the request. [`Self::end_freeze`] or [`Self::defer_freeze`] must follow.
    pub(crate) fn begin_freeze(&self) -> Option<Arc<FreezeRequest>> {
        let mut state = self.freeze.lock();
        state.is_served = state.request.is_some();
        state.request.clone()
    }

    /// Leaves the request pending, so that the process freezes again.
    pub(crate) fn defer_freeze(&self) {
        self.freeze.lock().is_served = false;
    }

    /// Removes the request that the process has served. A process that is still held dies.
    pub(crate) fn end_freeze(&self) {
        let mut state = self.freeze.lock();
        state.is_served = false;
        let (request, is_held) = (state.request.take(), state.is_held);
        drop(state);
        drop(request);
        if is_held && !sys::wait::fatal_signal_pending() {
            log::kill_held(&self.leader());
        }
    }

    /// Withdraws `request`, unless the process is serving it and ends it itself.
    pub(crate) fn withdraw_freeze(&self, request: &Arc<FreezeRequest>) {
        let mut state = self.freeze.lock();
        if state.is_served {
            return;
        }
        let withdrawn = state.request.take_if(|it| Arc::ptr_eq(it, request));
        let is_held = state.is_held;
        drop(state);
        if withdrawn.is_some() && is_held {
            log::kill_held(&self.leader());
        }
    }

    /// Returns whether the process is held.
    pub(crate) fn is_held(&self) -> bool {
        self.freeze.lock().is_held
    }

    /// Holds or releases the current process.
    pub(crate) fn set_held(&self, is_held: bool) {
        self.kicked.store(true, Relaxed);
        self.freeze.lock().is_held = is_held;
    }

    /// Has the thread that `start` creates install `loaded`, and waits until it has.
    pub(crate) fn load_thread(
        &self,
        loaded: KBox<LoadedThread>,
        start: impl FnOnce() -> Result<u32>,
    ) -> Result<u32> {
        let mut state = self.freeze.lock();
        state.is_installing = true;
        let unused = state.loaded.replace(loaded);
        drop(state);
        drop(unused);
        let id = start()?;
        let is_installed = || !self.freeze.lock().is_installing;
        self.threads.await_held(Deadline::NEVER, is_installed)?;
        Ok(id)
    }

    /// Passes its state to `install`, if the current thread is the new one of
    /// [`Self::load_thread`].
    pub(crate) fn take_loaded(&self, install: impl FnOnce(&LoadedThread)) {
        let (_, id) = task::id(&task::current());
        let loaded = self.freeze.lock().loaded.take_if(|it| it.id == id);
        if let Some(loaded) = loaded {
            install(&loaded);
            self.freeze.lock().is_installing = false;
            self.threads.wake_held();
        }
    }
}
