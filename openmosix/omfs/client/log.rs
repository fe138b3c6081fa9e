// SPDX-License-Identifier: GPL-2.0-only

//! The changes that a server has acknowledged, until they are on its disk. Hard mounts only.
//!
//! A server answers from its memory, so a crash can undo the last seconds. The client therefore
//! keeps each change until a [commit](super::commit), and [repeats](super::redo) it after a crash.

use super::{
    changes::{
        Change,
        ChangeOutcome,
        Effect,
        KnownRights, //
    },
    session::FileServer, //
};
use crate::{
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        machine,
        mfs::call::FileCall,
        monitor::Monitor, //
    },
    wire::files::{
        FileOption,
        ObjectName, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNodeReservation, //
    },
    sync::Arc, //
};

/// The size of a full log is a sixteenth of the memory, within these bounds.
const LIMITS: (u64, u64) = (8 << 20, 256 << 20);

/// The interval at which a wait for a commit checks that its session still exists.
const CHECK_MS: u32 = 500;

/// The decision of a recovery on one change. It holds until the commit, even after another crash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RedoDecision {
    Undecided,
    Repeat,
    /// Another program has changed the file since the crash.
    Conflict,
    /// The change cannot be repeated, and its caller has gone on after a failed commit.
    Unrepeatable,
    /// The disk has the change, or it does not matter any more.
    Skip,
    /// The change has been reported as lost.
    Lost,
}

/// One change and its progress.
#[derive(Clone)]
pub(super) struct LogEntry {
    /// Orders the changes by their start.
    pub(super) serial: u64,
    pub(super) change: Arc<Change>,
    /// `None` if the change is in flight or in doubt.
    pub(super) outcome: Option<ChangeOutcome>,
    /// Its end, on the same scale as `serial`.
    pub(super) ended: Option<u64>,
    pub(super) verdict: RedoDecision,
    /// The rights of its subject when the unfinished recovery last read or set them.
    pub(super) rights: Option<KnownRights>,
}

impl LogEntry {
    /// Returns the file that the change has created or renamed, or else its target.
    pub(super) fn subject(&self) -> ObjectName {
        let created = self.outcome.and_then(|it| it.created());
        (created.or(self.change.source)).unwrap_or(self.change.request.at)
    }
}

#[derive(Default)]
struct LogState {
    entries: RBTree<u64, LogEntry>,
    /// Advances with the start and the end of each change.
    clock: u64,
    /// The size of the changes that have ended.
    size: usize,
    /// Counts the commits that have failed.
    failures: u32,
    /// The last of them was for the changes that had ended here.
    failed_at: u64,
}

/// See the module documentation.
#[pin_data]
pub(super) struct ChangeLog {
    limit: usize,
    #[pin]
    state: Monitor<LogState>,
}

impl ChangeLog {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            limit: (machine::memory() / 16).clamp(LIMITS.0, LIMITS.1) as usize,
            state <- Monitor::new(new_spinlock!(LogState::default(), "ChangeLog::state")),
        })
    }

    /// Returns whether no change awaits a commit.
    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().size == 0
    }

    /// Returns whether a change that had started at `clock` is still in the log.
    pub(super) fn has_entries_until(&self, clock: u64) -> bool {
        let oldest = self.state.lock().entries.keys().next().copied();
        oldest.is_some_and(|serial| serial <= clock)
    }

    pub(super) fn is_full(&self) -> bool {
        self.state.lock().size >= self.limit
    }

    /// Returns whether a commit has to start now, if changes are to go on during it.
    pub(super) fn is_half_full(&self) -> bool {
        self.state.lock().size >= self.limit / 2
    }

    /// Waits until the log has room, or the caller `is_urgent`.
    pub(super) fn wait_for_room(&self, is_urgent: impl Fn() -> bool) -> Result {
        while self.is_full() && !is_urgent() {
            let has_room = |state: &mut LogState| state.size < self.limit;
            match self
                .state
                .wait_until(Wait::Killable, Deadline::ms(CHECK_MS), has_room)
            {
                Err(error) if error == ETIMEDOUT => {}
                result => return result,
            }
        }
        Ok(())
    }

    /// Waits up to `ms` for a commit that leaves the log empty. Returns false after a failed one.
    pub(super) fn wait_until_empty(&self, ms: u32) -> Result<bool> {
        let (failures, mut is_empty) = (self.state.lock().failures, false);
        self.state
            .wait_until(Wait::Killable, Deadline::ms(ms), |state| {
                is_empty = state.size == 0;
                is_empty || state.failures != failures
            })?;
        Ok(is_empty)
    }

    /// Waits killably up to `ms` until the changes that had ended at `clock` are committed, or their
    /// commit has failed.
    pub(super) fn wait_for_commit(&self, clock: u64, ms: u32) -> Result {
        let is_over = |state: &mut LogState| {
            let mut older = state.entries.values().take_while(|it| it.serial <= clock);
            state.failed_at >= clock || older.all(|it| it.ended.is_none_or(|ended| ended > clock))
        };
        (self.state).wait_until(Wait::Killable, Deadline::ms(ms), is_over)
    }

    pub(super) fn clock(&self) -> u64 {
        self.state.lock().clock
    }

    /// Iterates over the entries in the order of their start, without holding the lock.
    pub(super) fn entries(&self) -> impl Iterator<Item = LogEntry> + '_ {
        let (mut next, end) = (0, self.clock());
        core::iter::from_fn(move || {
            let state = self.state.lock();
            let entry = state.entries.cursor_lower_bound(&next)?.current().1.clone();
            drop(state);
            next = entry.serial + 1;
            (entry.serial <= end).then_some(entry)
        })
    }

    pub(super) fn set_verdict(&self, serial: u64, verdict: RedoDecision) {
        if let Some(entry) = self.state.lock().entries.get_mut(&serial) {
            entry.verdict = verdict;
        }
    }

    pub(super) fn set_rights(&self, serial: u64, rights: Option<KnownRights>) {
        if let Some(entry) = self.state.lock().entries.get_mut(&serial) {
            entry.rights = rights;
        }
    }

    fn set_change(&self, serial: u64, mut change: Arc<Change>) {
        // The old change is freed without the lock.
        if let Some(entry) = self.state.lock().entries.get_mut(&serial) {
            core::mem::swap(&mut entry.change, &mut change);
        }
    }

    fn append(&self, change: Arc<Change>) -> Result<u64> {
        let node = RBTreeNodeReservation::new(GFP_KERNEL)?;
        let mut state = self.state.lock();
        state.clock += 1;
        let entry = LogEntry {
            serial: state.clock,
            change,
            outcome: None,
            ended: None,
            verdict: RedoDecision::Undecided,
            rights: None,
        };
        state.entries.insert(node.into_node(entry.serial, entry));
        Ok(state.clock)
    }

    pub(super) fn remove(&self, serial: u64) {
        // The change is freed without the lock.
        drop(self.state.update(|state| {
            let entry = state.entries.remove(&serial)?;
            state.size -= entry.ended.map_or(0, |_| entry.change.size());
            Some(entry)
        }));
    }

    /// Iterates over the changes that had ended at `clock`.
    pub(super) fn ended_by(&self, clock: u64) -> impl Iterator<Item = LogEntry> + '_ {
        self.entries()
            .filter(move |entry| entry.ended.is_some_and(|ended| ended <= clock))
    }

    /// Removes the changes that had ended at `clock`.
    pub(super) fn trim(&self, clock: u64) {
        self.ended_by(clock)
            .for_each(|entry| self.remove(entry.serial));
    }

    pub(super) fn note_failure(&self, clock: u64) {
        (self.state)
            .update(|state| (state.failures, state.failed_at) = (state.failures + 1, clock));
    }
}

/// A change in flight. Dropping it removes it from the log.
pub(super) struct PendingChange {
    server: &'static FileServer,
    serial: u64,
    effect: Effect,
}

impl FileServer {
    /// Enters `call` into the log before it is sent, if it needs that.
    pub(super) fn log_change(
        &'static self,
        call: &mut FileCall<'_>,
    ) -> Result<Option<PendingChange>> {
        let effect = self.is_logging().then(|| Effect::of(call)).flatten();
        let Some(effect) = effect.filter(|it| *it != Effect::Sync || !self.log.is_empty()) else {
            return Ok(None);
        };
        if effect.is_versioned() || call.request().touches_content() {
            call.request_mut().options |= FileOption::Logged;
        }
        Ok(Some(PendingChange {
            server: self,
            serial: self.log.append(Change::new(effect, call)?.into())?,
            effect,
        }))
    }
}

impl PendingChange {
    /// Records the end of the change, unless its session, `generation`, has ended before.
    fn end(self, outcome: Option<ChangeOutcome>, generation: Option<u32>) -> bool {
        let server = self.server;
        let mut state = server.log.state.lock();
        // A recovery may have read the log already.
        if generation.is_some_and(|generation| generation != server.term().generation) {
            drop(state);
            return false;
        }
        state.clock += 1;
        let ended = Some(state.clock);
        let size = state.entries.get_mut(&self.serial).map_or(0, |entry| {
            (entry.outcome, entry.ended) = (outcome, ended);
            entry.change.size()
        });
        state.size += size;
        drop(state);
        core::mem::forget(self);
        server.schedule_commit(server.log.is_half_full());
        true
    }

    /// Records that the server may execute the change although its caller has given up.
    pub(super) fn keep_in_doubt(self) {
        self.end(None, None);
    }

    /// Keeps the times of the failed `call`, which a recovery would take for another program's.
    #[inline(never)]
    fn keep_failure(self, call: &FileCall<'_>) {
        if let Ok(change) = Change::new(Effect::Failed, call) {
            self.server.log.set_change(self.serial, change.into());
            let outcome = ChangeOutcome::new(Effect::Failed, call);
            self.end(outcome, Some(call.generation()));
        }
    }

    /// Records the reply in `call`. Returns false if a crash may have undone the change for good.
    pub(super) fn finish(self, call: &FileCall<'_>) -> bool {
        if Effect::has_failed(call) {
            self.keep_failure(call);
            return true;
        }
        let (server, serial, effect) = (self.server, self.serial, self.effect);
        let Some(outcome) = ChangeOutcome::new(effect, call) else {
            return true;
        };
        if !self.end(Some(outcome), Some(call.generation())) {
            return false;
        }
        if let ([Some(file), ..], true) = (call.inodes(), call.request().appends()) {
            server.schedule_commit(file.state().note_append(outcome.pos, outcome.len as u64));
        }
        if effect != Effect::Opaque {
            return true;
        }
        server.schedule_commit(true);
        loop {
            let is_over = |state: &mut LogState| {
                (state.entries.get(&serial)).is_none_or(|it| it.ended <= Some(state.failed_at))
            };
            let waited =
                (server.log.state).wait_until(Wait::Killable, Deadline::ms(CHECK_MS), is_over);
            let is_current = server.term().generation == call.generation();
            if waited.is_ok() && is_current {
                server.log.set_verdict(serial, RedoDecision::Unrepeatable);
            }
            if waited != Err(ETIMEDOUT) || !is_current {
                return is_current;
            }
        }
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        self.server.log.remove(self.serial);
    }
}
