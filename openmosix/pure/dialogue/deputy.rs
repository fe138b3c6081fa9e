// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's half of the dialogue.
//!
//! ```text
//!      ┌────────── Recall, or a reply that recalls ──────────┐
//!      │                                                     ▼
//!   Running ── Pause sent ──▶ Pausing ── the same ──────▶ Leaving
//!    ▲  ▲                        │                           │
//!    │  └─── Resume or Reply ────┘                           │
//!    └───────────────────────── Quiesced ────────────────────┘
//! ```

use super::FrameUse;
use crate::wire::Kind;
use core::mem::take;

/// The reason for which a guest must leave its node, in descending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecallReason {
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
    pub fn needs_home(self) -> bool {
        !matches!(self, Self::Group | Self::Freeze | Self::Request)
    }

    /// Returns whether pending signals wait until the process has migrated. A request yields to
    /// their handlers.
    fn defers_signals(self) -> bool {
        self != Self::Request
    }
}

/// The event that the deputy's receive loop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeputyWait {
    /// A frame, or an event at home for which the deputy pauses the guest.
    Anything,
    /// The call that the guest restarts. Events at home wait for it.
    RestartedCall,
    /// `Paused`, or a frame with which the guest has stopped before it received `Pause`.
    Pause,
    /// `Quiesced`.
    Image,
    /// The result of a direct transfer, within a call.
    Transfer,
    /// The deferred writes of a process that has been killed.
    LastWrites,
}

impl DeputyWait {
    /// Returns what the deputy does with a frame of this kind.
    pub fn use_of(self, kind: Kind) -> FrameUse {
        match (self, kind) {
            (Self::Transfer, Kind::Transferred) => FrameUse::End,
            (Self::Transfer, Kind::FetchFile | Kind::Journal | Kind::Evict) => FrameUse::Handle,
            (Self::Transfer, _) => FrameUse::Refuse,
            (Self::LastWrites, Kind::Writes) => FrameUse::Handle,
            // The other end of a pipe returns the same content.
            (Self::LastWrites, Kind::Journal | Kind::Evict | Kind::PipeReturn) => FrameUse::Ignore,
            // The guest has sent its writes before anything that it waits for.
            (Self::LastWrites, _) => FrameUse::End,
            (_, Kind::Call | Kind::Paused | Kind::Quiesced) => FrameUse::Handle,
            (_, Kind::FilterQuery | Kind::FetchFile | Kind::Access) => FrameUse::Handle,
            (_, Kind::Journal | Kind::Writes | Kind::PipeReturn | Kind::Evict) => FrameUse::Handle,
            _ => FrameUse::Refuse,
        }
    }
}

/// A guest that waits for its deputy, and the state of its process at home.
pub trait StoppedGuest {
    /// The failure of a message.
    type Error;

    /// Returns the reason to recall the guest now. Has no side effects.
    fn recall_reason(&mut self) -> Option<RecallReason>;
    /// Returns whether a mapped file has changed since the last invalidation.
    fn has_file_events(&mut self) -> bool;
    /// Sends the ranges of mapped files that have changed.
    fn send_invalidations(&mut self) -> Result<(), Self::Error>;
    /// Takes the default actions of the pending signals, so that the process may stop or die, and
    /// sends the others. Returns whether it has sent any.
    fn send_signals(&mut self) -> Result<bool, Self::Error>;
    /// Gives up the call that was to be restarted, and returns its partial result.
    fn abandon_call(&mut self) -> Option<i64>;
    /// Completes a request to migrate to the node on which the guest already is.
    fn drop_needless_request(&mut self);
}

/// The signals and the recall with which the deputy lets a stopped guest continue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventDelivery {
    /// Signals are on their way to the guest.
    has_signalled: bool,
    /// The partial result of the call that these signals have ended.
    partial: Option<i64>,
    recall: Option<RecallReason>,
}

impl EventDelivery {
    /// Sends invalidations and signals, and decides on a recall. Without `checks_signals`, none is
    /// known to be pending.
    pub fn send<G: StoppedGuest>(guest: &mut G, checks_signals: bool) -> Result<Self, G::Error> {
        guest.send_invalidations()?;
        let has_signalled = checks_signals
            && !guest
                .recall_reason()
                .is_some_and(RecallReason::defers_signals)
            && guest.send_signals()?;
        // Job control may have stopped the process for a long time.
        if guest.has_file_events() {
            guest.send_invalidations()?;
        }
        guest.drop_needless_request();
        // The handlers run first, but a debugger finds the registers at the start of the first one.
        let is_due = |reason: &RecallReason| !has_signalled || *reason == RecallReason::Inspection;
        let recall = guest.recall_reason().filter(is_due);
        Ok(Self {
            has_signalled,
            partial: has_signalled.then(|| guest.abandon_call()).flatten(),
            recall,
        })
    }

    /// Sends only invalidations.
    pub fn invalidate<G: StoppedGuest>(guest: &mut G) -> Result<Self, G::Error> {
        guest.send_invalidations().map(|()| Self::default())
    }

    /// Recalls the guest for its call. Home then handles the signals and the restart.
    pub fn recall_for_call<G: StoppedGuest>(guest: &mut G) -> Result<Self, G::Error> {
        Ok(Self {
            recall: Some(RecallReason::Syscall),
            ..Self::invalidate(guest)?
        })
    }
}

/// The end of a call, as its reply reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CallEnd {
    pub result: i64,
    /// `result` is a restart code.
    pub restarts: bool,
    /// The guest leaves its node.
    pub leaves: bool,
}

/// The deputy's answer to `Paused`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseEnd {
    Resume,
    Recall,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum DeputyPhase {
    #[default]
    Running,
    Pausing,
    Leaving,
}

/// The deputy's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeputyDialogue {
    phase: DeputyPhase,
    /// See [`Self::await_restart`].
    awaits_restart: bool,
    /// The guest has been recalled for the call that it makes next.
    is_call_deferred: bool,
    /// The guest has been recalled for a reason that only a return home satisfies.
    needs_home: bool,
}

impl DeputyDialogue {
    /// Returns what the receive loop waits for.
    pub fn wait(&self) -> DeputyWait {
        match self.phase {
            DeputyPhase::Running if self.awaits_restart => DeputyWait::RestartedCall,
            DeputyPhase::Running => DeputyWait::Anything,
            DeputyPhase::Pausing => DeputyWait::Pause,
            DeputyPhase::Leaving => DeputyWait::Image,
        }
    }

    /// Defers signals and recalls until the guest has restarted its interrupted call.
    ///
    /// A pending signal must interrupt that call. If the handler ran first, a program that waits
    /// for the signal in the call would wait forever.
    pub fn await_restart(&mut self) {
        self.awaits_restart = true;
    }

    /// Records that the guest has been silent for too long to be restarting a call.
    pub fn time_out(&mut self) {
        self.awaits_restart = false;
    }

    /// Records that `Pause` is being sent.
    pub fn begin_pause(&mut self) {
        self.phase = DeputyPhase::Pausing;
    }

    /// Returns whether the deputy [delivers all events](EventDelivery::send) in a pause. Otherwise
    /// the pause serves only to invalidate files, because signals and recalls must meet the
    /// restarted call. A process that a checkpoint tool holds `is_frozen`, and restarts nothing
    /// until it is released.
    pub fn delivers_in_pause(&self, is_frozen: bool) -> bool {
        !self.awaits_restart || is_frozen
    }

    /// Returns the answer to `Paused`.
    pub fn end_pause(&mut self, delivery: &EventDelivery) -> PauseEnd {
        match self.release(delivery.recall) {
            true => PauseEnd::Recall,
            false => PauseEnd::Resume,
        }
    }

    /// Records that the guest has to send its call again, with its data.
    pub fn decline_call(&mut self) {
        self.release(None);
    }

    /// Records the start of a call. Returns whether a return home for this call has failed.
    pub fn begin_call(&mut self) -> bool {
        self.awaits_restart = false;
        take(&mut self.is_call_deferred)
    }

    /// Records that the call does not run now, but is restarted after a return home.
    pub fn defer_call(&mut self) {
        (self.is_call_deferred, self.awaits_restart) = (true, true);
    }

    /// Returns the reply to a call that has ended with `result`, which is a restart code if it
    /// `restarts`. A call that has crossed a `Pause` also ends that pause.
    pub fn end_call(&mut self, result: i64, restarts: bool, delivery: &EventDelivery) -> CallEnd {
        let is_deferred = delivery.recall.is_some_and(RecallReason::defers_signals);
        if restarts && !delivery.has_signalled && !is_deferred {
            self.awaits_restart = true;
        }
        CallEnd {
            result: delivery.partial.unwrap_or(result),
            restarts: restarts && delivery.partial.is_none(),
            leaves: self.release(delivery.recall),
        }
    }

    /// Records that the guest stops waiting. Returns whether it is recalled.
    fn release(&mut self, recall: Option<RecallReason>) -> bool {
        self.needs_home |= recall.is_some_and(RecallReason::needs_home);
        self.phase = match self.phase {
            // The guest remembers an earlier recall.
            DeputyPhase::Leaving => DeputyPhase::Leaving,
            _ if recall.is_some() => DeputyPhase::Leaving,
            _ => DeputyPhase::Running,
        };
        recall.is_some()
    }

    /// Records `Quiesced`, and returns whether the guest was recalled to its home. If the guest has
    /// stopped `for_call` and the return fails, that call does not reach home.
    pub fn quiesce(&mut self, for_call: bool) -> bool {
        self.phase = DeputyPhase::Running;
        self.awaits_restart &= !for_call;
        take(&mut self.needs_home)
    }
}
