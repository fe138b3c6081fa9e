// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether a deputy recalls its guest.

use super::Deputy;
use crate::{
    process::{
        Destination,
        Process, //
    },
    sys::{
        self,
        signal, //
    }, //
};
use kernel::prelude::*;

/// The reason for which a guest must leave its node, in descending order of precedence.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RecallReason {
    /// A tracer or a core dump needs the registers.
    Inspection,
    /// A system call, or the mapping that it has made, needs the memory at home.
    Syscall,
    /// A mapped file can change unnoticed, or has changed under several threads. These cannot be
    /// told one by one: the others would continue with stale pages.
    MappedFile,
    /// The resource limits or the clock have been changed at home.
    Settings,
    /// Another thread, or a member of the family, is leaving.
    Group,
    /// A tool has asked the process to freeze, after which the guest continues on its node.
    Freeze,
    /// A migration request is due.
    Request,
}

impl RecallReason {
    /// Returns whether only a return home satisfies the reason.
    fn needs_home(self) -> bool {
        !matches!(self, Self::Group | Self::Freeze | Self::Request)
    }

    /// Returns whether pending signals wait until the process has migrated. A request yields to
    /// their handlers.
    pub(super) fn defers_signals(self) -> bool {
        self != Self::Request
    }
}

impl Deputy {
    /// Returns the reason to recall the guest now. Has no side effects.
    pub(super) fn recall_reason(&self, process: &Process) -> Option<RecallReason> {
        // The parent of a `vfork()` child answers for the memory that both use.
        let owns_memory = !self.is_vfork_child();
        let is_stale = || self.files.has_events() && process.threads().count() > 1;
        if sys::task::traced() || signal::dumps_core() {
            Some(RecallReason::Inspection)
        } else if owns_memory && (self.file_needs_home() || is_stale()) {
            Some(RecallReason::MappedFile)
        } else if owns_memory && self.mirror.is_outdated() {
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

    /// Handles pending signals, unless a recall defers them, and decides on the recall. The guest
    /// is waiting for home. The process may stop or die in here.
    ///
    /// Returns whether signals have been sent to the guest, and the reason to recall it.
    pub(super) fn signals_or_recall(
        &self,
        process: &Process,
        checks_signals: bool,
    ) -> Result<(bool, Option<RecallReason>)> {
        let is_deferred = || {
            self.recall_reason(process)
                .is_some_and(RecallReason::defers_signals)
        };
        self.send_invalidations(process)?;
        let handles = checks_signals && !is_deferred() && self.signals()?;
        if self.files.has_events() {
            // Job control may have stopped the process for a long time.
            self.send_invalidations(process)?;
        }
        let is_here = |to| to == Destination::Node(self.node);
        if process.is_leader() && !self.is_vfork_child() && process.begin_request(is_here).is_some()
        {
            process.already_there();
        }
        // The handlers run first, but a debugger finds the registers at the start of the first one.
        let reason = self.recall_reason(process);
        Ok((
            handles,
            reason.filter(|it| !handles || *it == RecallReason::Inspection),
        ))
    }

    /// Records that the guest is being recalled for `reason`.
    pub(super) fn note_recall(&self, reason: RecallReason) {
        if reason.needs_home() {
            self.state.lock().recall.needs_home = true;
        }
    }

    /// Returns whether the thread, which has just stopped, can only return home.
    pub(super) fn take_needs_home(&self, process: &Process) -> bool {
        let was_recalled_home = core::mem::take(&mut self.state.lock().recall.needs_home);
        was_recalled_home
            || self
                .recall_reason(process)
                .is_some_and(RecallReason::needs_home)
            || self.is_vfork_child()
            || self.thread.vfork_child().is_some()
    }
}
