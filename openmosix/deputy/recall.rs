// SPDX-License-Identifier: GPL-2.0-only

//! The signals and the reasons for a recall that the [state machine](crate::dialogue::deputy) weighs.

use super::Deputy;
use crate::{
    dialogue::deputy::{
        RecallReason,
        StoppedGuest, //
    },
    image,
    process::{
        Destination,
        Process, //
    },
    sys::{
        self,
        signal, //
    },
};
use kernel::prelude::*;

/// The maximum number of signals in one batch. The rest follow after the guest has delivered these,
/// because the guest queues only a few batches.
const MAX_SIGNALS: usize = 1024;

impl Deputy {
    /// Returns the reason to recall the guest now. Has no side effects.
    pub(super) fn recall_reason(&self, process: &Process) -> Option<RecallReason> {
        // The parent of a `vfork()` child answers for the memory that both use.
        let owns_memory = !self.is_vfork_child();
        // A recall that is bound to fail would keep all signals from the process.
        let may_return = || owns_memory && process.fits_home();
        let is_stale = || self.files.has_events() && process.threads().count() > 1;
        if sys::task::traced() || signal::dumps_core() {
            Some(RecallReason::Inspection)
        } else if (self.file_needs_home() || is_stale()) && may_return() {
            Some(RecallReason::MappedFile)
        } else if self.mirror.is_outdated() && may_return() {
            Some(RecallReason::Settings)
        } else {
            self.requested_recall(process)
        }
    }

    /// Returns the last three reasons of [`Self::recall_reason`]. Only these are polled: they end
    /// with a failed migration, while the others would recall the guest again at once.
    pub(super) fn requested_recall(&self, process: &Process) -> Option<RecallReason> {
        if process.threads().is_recalled() || process.family().is_some_and(|it| it.is_recalled()) {
            return Some(RecallReason::Group);
        }
        if process.must_freeze() && !self.is_vfork_child() {
            return Some(RecallReason::Freeze);
        }
        let request = process
            .is_leader()
            .then(|| process.due_request())
            .flatten()?;
        // A `vfork()` child can only return home, together with its parent.
        let is_possible = !self.is_vfork_child() || request.to == Destination::Home;
        (is_possible && process.deferral_ms() == 0).then_some(RecallReason::Request)
    }

    /// Returns whether the thread, which has just stopped, can only return home.
    pub(super) fn needs_home(&self, process: &Process) -> bool {
        self.recall_reason(process)
            .is_some_and(RecallReason::needs_home)
            || self.is_vfork_child()
            || self.thread.vfork_child().is_some()
            || self.robust_futexes.are_held(self.mm())
    }

    /// Dequeues signals while the guest is stopped. Default actions are taken here, so the process
    /// may stop or die. Signals with a handler go to the guest.
    ///
    /// Returns whether any signal was sent.
    pub(super) fn signals(&self) -> Result<bool> {
        for sent in 0..MAX_SIGNALS {
            let Some(delivery) = signal::next() else {
                return Ok(sent > 0);
            };
            image::signals::send(&self.stream, &delivery)?;
            // The return from the handler cancels a pending `restart_syscall()`.
            signal::end_restart();
        }
        Ok(true)
    }

    /// Returns the guest, which must be waiting for home.
    pub(super) fn stopped_guest<'a>(&'a self, process: &'a Process) -> WaitingGuest<'a> {
        WaitingGuest {
            deputy: self,
            process,
        }
    }
}

/// See [`Deputy::stopped_guest`].
pub(super) struct WaitingGuest<'a> {
    deputy: &'a Deputy,
    process: &'a Process,
}

impl StoppedGuest for WaitingGuest<'_> {
    type Error = Error;

    fn recall_reason(&mut self) -> Option<RecallReason> {
        self.deputy.recall_reason(self.process)
    }

    fn has_file_events(&mut self) -> bool {
        self.deputy.files.has_events()
    }

    fn send_invalidations(&mut self) -> Result {
        self.deputy.send_invalidations(self.process)
    }

    fn send_signals(&mut self) -> Result<bool> {
        self.deputy.signals()
    }

    fn abandon_call(&mut self) -> Option<i64> {
        self.deputy.thread.end_unfinished()
    }

    fn drop_needless_request(&mut self) {
        let Self { deputy, process } = *self;
        let is_here = |to| to == Destination::Node(deputy.node);
        if process.is_leader()
            && !deputy.is_vfork_child()
            && process.begin_request(is_here).is_some()
        {
            process.already_there();
        }
    }
}
