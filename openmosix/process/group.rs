// SPDX-License-Identifier: GPL-2.0-only

//! The tasks that migrate together: the threads of a process, and the processes of a family.
//!
//! Two barriers are nested. The threads of a process meet at one, which makes one of them the
//! coordinator. The coordinators of a family then pass the rounds of the other:
//!
//! | step    | every member has ...                      | after a failure       |
//! |---------|-------------------------------------------|-----------------------|
//! | quiesce | stopped: shared memory no longer changes  | all continue in place |
//! | prepare | installed its image at the destination    | all continue in place |
//! | commit  | been acknowledged by the destination      | all continue in place |
//!
//! A barrier with one member passes at once, so a single thread needs no path of its own.

pub(crate) mod family;
pub(crate) mod rendezvous;
pub(crate) mod sharing;
mod small_objects;
pub(crate) mod threads;

use super::{
    error::MigrationError,
    Destination,
    Process, //
};
use crate::{
    backoff::Backoff,
    barrier::{
        Barrier,
        Round,
        RoundKind,
        Vote, //
    },
    link::stream::Stream,
    sys::{
        checkpoint, task,
        wait::{
            poll,
            Deadline,
            Wait, //
        },
    },
};
use family::{
    Family,
    FamilyMove, //
};
use kernel::prelude::*;
use rendezvous::Verdict;
use threads::{
    CallStreams,
    ThreadPart, //
};

/// Milliseconds that the other threads may take to stop.
const QUIESCE_MS: u32 = 100;

/// How often quiescing at home is retried, and the timeouts of the attempts.
const QUIESCE_RETRIES: u32 = 3;
const ATTEMPT_MS: Backoff = Backoff::new(QUIESCE_MS as u64, 800);

/// Milliseconds that the other processes of a family may take to stop at home.
const FAMILY_QUIESCE_MS: u32 = 2_000;

/// The result of a deputy's arrival in a recall.
pub(crate) enum RecallRole<'a> {
    /// The deputy arrived last, and migrates the process. All threads have cast this vote.
    Coordinator(MigrationGroup<'a>, Vote),
    /// The process has returned home.
    Returned,
    /// The process has migrated to another node, where the thread has this call stream.
    Relayed(Stream),
    /// The process continues where it was.
    Aborted,
}

/// A process whose threads are stopped, as its coordinator holds it.
///
/// Dropping the group before [`Self::resume`] aborts the migration of all its members.
#[must_use]
pub(crate) struct MigrationGroup<'a> {
    process: &'a Process,
    /// The closed round of the threads' barrier.
    round: Round,
    family: Option<FamilyMove>,
}

impl<'a> MigrationGroup<'a> {
    /// Stops the other threads of the current process, which runs at home. [`Self::await_family`]
    /// completes the step.
    pub(crate) fn quiesce(
        process: &'a Process,
        family: Option<FamilyMove>,
    ) -> Result<Self, MigrationError> {
        // The missing thread may be waiting for one that was stopped: let all run for a while.
        let stopped = poll(Deadline::NEVER, QUIESCE_MS, |retries| {
            let stopped = Self::stop_threads(process, ATTEMPT_MS.delay(retries) as u32);
            let timed_out = matches!(stopped, Err(MigrationError::QuiesceTimeout));
            Ok((!timed_out || retries == QUIESCE_RETRIES).then_some(stopped))
        });
        let mut group = stopped.unwrap_or(Err(MigrationError::QuiesceTimeout))?;
        group.family = family;
        let threads = process.threads();
        threads.await_exits(&process.leader(), || threads.count())?;
        Ok(group)
    }

    fn stop_threads(process: &'a Process, ms: u32) -> Result<Self, MigrationError> {
        let (threads, leader) = (process.threads(), process.leader());
        let open = |barrier: &mut Barrier| {
            let round = barrier.open(RoundKind::Quiesce)?;
            barrier.arrive(round, Vote::Anywhere).then_some(round)
        };
        let round = threads
            .barrier
            .update(open)
            .ok_or(MigrationError::QuiesceBusy)?;
        let group = Self {
            process,
            round,
            family: None,
        };
        if threads.count() > 1 {
            if process.must_freeze() {
                checkpoint::unstop_threads(&leader);
            }
            match threads.stop_others(&leader, round, ms) {
                Err(error) if error == EINTR => return Err(MigrationError::Killed),
                stopped => stopped.map_err(|_| MigrationError::QuiesceTimeout)?,
            }
        }
        // A thread for which no state could be allocated is not a member, and still runs.
        if task::unknown_thread(&leader).is_some() {
            return Err(MigrationError::QuiesceTimeout);
        }
        match threads.barrier.update(|barrier| barrier.close(round)) {
            Some(Vote::Anywhere) => Ok(group),
            Some(_) => Err(MigrationError::NoMemory),
            None => Err(MigrationError::QuiesceTimeout),
        }
    }

    /// Waits until the other processes of the family have stopped at home.
    pub(crate) fn await_family(&mut self) -> Result<(), MigrationError> {
        let deadline = Deadline::ms(FAMILY_QUIESCE_MS);
        self.family
            .as_mut()
            .map_or(Ok(()), |family| family.pass(deadline))
    }

    /// Has all deputies of the process and of its family stop their guests. Returns the round for
    /// [`Self::arrive`].
    pub(crate) fn recall(process: &Process) -> Result<Round> {
        let kick = || task::kick_threads(&process.leader());
        let round = process.threads().barrier.recall(kick)?;
        // The members of a family freeze one by one. If this process has to migrate after all,
        // `choose_destination()` recalls the others.
        if let Some(family) = process.family().filter(|_| !process.must_freeze()) {
            family.recall()?;
        }
        Ok(round)
    }

    /// Reports that the guest of the current deputy has stopped, and waits for the other threads.
    /// A coordinator completes the step with [`Self::choose_destination`].
    pub(crate) fn arrive(process: &'a Process, round: Round, vote: Vote) -> Result<RecallRole<'a>> {
        let threads = process.threads();
        let kick = || task::kick_threads(&process.leader());
        let verdict = threads
            .barrier
            .meet(round, vote, Wait::Freezable, Deadline::NEVER, &kick)?;
        Ok(match verdict {
            Verdict::Coordinate(vote) => RecallRole::Coordinator(
                Self {
                    process,
                    round,
                    family: None,
                },
                vote,
            ),
            Verdict::Decided(true) => threads
                .take_stream()
                .map_or(RecallRole::Returned, RecallRole::Relayed),
            Verdict::Decided(false) => RecallRole::Aborted,
        })
    }

    /// Waits until the guests of the whole family have stopped, and returns where all of them go.
    /// There is no destination if the request that caused the recall has been withdrawn.
    pub(crate) fn choose_destination(
        &mut self,
        vote: Vote,
    ) -> Result<Option<Destination>, MigrationError> {
        let Some(family) = self.process.family() else {
            return choose(vote, core::iter::once(self.process.due_destination()));
        };
        self.family
            .insert(FamilyMove::recall(family)?)
            .choose_destination(vote)
    }

    /// Returns the process.
    pub(crate) fn process(&self) -> &Process {
        self.process
    }

    /// Returns the family, if there is one.
    pub(crate) fn family(&self) -> Option<&Family> {
        self.family.as_ref().map(FamilyMove::family)
    }

    /// Adds the image of the coordinator's own thread.
    pub(crate) fn add_part(&self, part: ThreadPart) -> Result {
        self.process.threads().add_part(self.round, part)
    }

    /// Takes the images that the threads have left.
    pub(crate) fn take_parts(&self) -> Result<KVec<ThreadPart>> {
        self.process.threads().take_parts(self.round)
    }

    /// Waits until all processes have completed a stage of the transfer. The last stage ends when
    /// the target has installed the image.
    pub(crate) fn prepare(&mut self) -> Result<(), MigrationError> {
        self.family
            .as_mut()
            .map_or(Ok(()), |family| family.pass(Deadline::NEVER))
    }

    /// Waits until the target has acknowledged all processes. The migration cannot fail afterwards.
    pub(crate) fn commit(&mut self) -> Result<(), MigrationError> {
        self.family.as_mut().map_or(Ok(()), FamilyMove::commit)
    }

    /// Combines [`Self::prepare`] and [`Self::commit`] for a return, which needs no
    /// acknowledgement. `prepared` is this process's result. If all processes have succeeded, one
    /// of them calls `fetch_shared`.
    pub(crate) fn commit_home<T>(
        &mut self,
        prepared: Result<T, MigrationError>,
        fetch_shared: impl FnOnce(&Family) -> Result,
    ) -> Result<T, MigrationError> {
        let Some(family) = &mut self.family else {
            return prepared;
        };
        if let Err(error @ MigrationError::GuestLost(_)) = prepared {
            // This process exits, and the others return without it.
            return Err(error);
        }
        let committed = family.commit_home(prepared.is_ok(), fetch_shared);
        prepared.and_then(|prepared| committed.map(|()| prepared))
    }

    /// Lets the other threads continue: at home, or as deputies with `streams`.
    pub(crate) fn resume(self, streams: CallStreams) {
        self.process.threads().resume(self.round, streams);
    }

    /// Lets all members continue where they were, and tells the family why.
    pub(crate) fn abort(self, error: MigrationError) {
        if let Some(family) = self.family() {
            family.note_failure(error);
        }
    }
}

impl Drop for MigrationGroup<'_> {
    fn drop(&mut self) {
        self.process.threads().abort(self.round);
    }
}

/// Chooses a destination for processes with this vote and these due requests. A request to return
/// home takes precedence; otherwise the first request does.
fn choose(
    vote: Vote,
    requests: impl Iterator<Item = Option<Destination>>,
) -> Result<Option<Destination>, MigrationError> {
    match vote {
        Vote::Stay => Err(MigrationError::MemberFailed),
        Vote::Home => Ok(Some(Destination::Home)),
        Vote::Anywhere => Ok(requests.flatten().min_by_key(|to| *to != Destination::Home)),
    }
}
