// SPDX-License-Identifier: GPL-2.0-only

//! A process leaves the node on which it is a guest.
//!
//! ```text
//! each thread of the guest              its deputy
//!   Quiesced, Thread          ───────▶    recalls the other threads and the family, and waits
//!                                       the last deputy to arrive
//!                             ◀───────    MemoryRequest
//!   Pages…, ImageEnd          ───────▶    installs the pages at home, or relays them
//!                                       each deputy
//!   exits, or continues       ◀───────    Commit or Abort
//! ```
//!
//! The destination is chosen only when all threads have stopped, because any of them may need home.
//! A guest that has sent its memory only waits for the verdict, so home needs no acknowledgement.

use super::{
    depart::{
        relay,
        thread, //
    },
    DeputyEnd, //
};
use crate::{
    barrier::Vote,
    checkpoint,
    deputy::{
        self,
        receive::QuiescedThread,
        Deputy, //
    },
    link::{
        fatal_signal_pending,
        Deadline, //
    },
    process::{
        error::MigrationError,
        group::{
            MigrationGroup,
            RecallRole, //
        },
        log,
        record::{
            Stage,
            Timer, //
        },
        Destination,
        Process, //
    },
    sys::{
        self,
        boost::PriorityBoost,
        family::KINDS,
        signal,
        wait::poll, //
    },
    task_state::TaskState,
    wire::{
        life::{
            HomeNeed,
            Pause, //
        },
        prepare::{
            Abort,
            Commit,
            Reason, //
        },
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds by which the parent of a `vfork()` child may exit later at home than on its node.
const ORPHAN_MS: u32 = 1_000;

/// The place where a recalled thread continues.
enum NewPlace {
    Unchanged,
    Home,
    Node(Arc<Deputy>),
}

/// Migrates the thread whose guest has stopped. Returns `None` if it continues where it was.
///
/// # Errors
///
/// The guest is lost, or the process is killed.
#[inline(never)]
pub(super) fn run(
    state: &TaskState,
    deputy: &Deputy,
    mut stopped: QuiescedThread,
) -> Result<Option<DeputyEnd>> {
    let _boost = PriorityBoost::begin_if(state.process().is_migration_boosted());
    deputy.note_stop();
    let threads = state.process().threads();
    let awaits_futex = stopped.awaits_futex();
    if awaits_futex && threads.count() > 1 {
        threads.begin_requeue(state.thread());
    }
    let place = match deputy.is_vfork_child() {
        true => follow_vfork_parent(state, deputy, &mut stopped)?,
        false => migrate(state, deputy, &mut stopped)?,
    };
    if !matches!(place, NewPlace::Home) {
        threads.end_requeue(state.thread());
        // A restarted call sets its temporary signal mask again.
        signal::end_call_mask();
    } else if stopped.need == HomeNeed::Access {
        state.process().sharing().record_return();
    }
    let end = match place {
        NewPlace::Unchanged => {
            die_if_too_large(state.process(), &stopped)?;
            state.process().note_unmet(stopped.need, stopped.needed_for);
            return resume_guest(state.process(), deputy, &stopped).map(|()| None);
        }
        // The guest cannot continue on its stale copy of the memory.
        NewPlace::Home => DeputyEnd::Returned(stopped.image.map_err(|_| ENOMEM)?),
        NewPlace::Node(next) => {
            if stopped.restarts_at_home {
                next.await_restart();
            }
            sys::task::set_asleep(awaits_futex);
            DeputyEnd::Relayed(next)
        }
    };
    // If this fails, the end of the stream tells the guest the same.
    let _ = deputy.stream().send(0, &Commit {});
    deputy.dismiss();
    Ok(Some(end))
}

/// Carries out a fatal signal whose core dump needs a return, if the process cannot return. The
/// guest must not continue then.
#[inline(never)]
fn die_if_too_large(process: &Process, stopped: &QuiescedThread) -> Result {
    let too_large = process.too_large_for_home();
    if let Some(bytes) = too_large.filter(|_| stopped.die_without_core()) {
        let cause = fmt!(
            "no core dump, because its {} MiB do not fit at home",
            bytes >> 20
        );
        log::kill_current(cause);
        return Err(EINTR);
    }
    Ok(())
}

/// Lets the guest continue as if it had never been stopped.
fn resume_guest(process: &Process, deputy: &Deputy, stopped: &QuiescedThread) -> Result {
    if stopped.restarts_at_home {
        deputy.await_restart();
    }
    let is_signalled = || stopped.image.as_ref().is_ok_and(|it| it.is_signalled());
    if process.is_held() || (stopped.vote == Vote::Anywhere && is_signalled()) {
        deputy.stream().send(0, &Pause {})?;
    }
    deputy.defer_pause(stopped.since);
    deputy.stream().send(
        0,
        &Abort {
            reason: Reason::Failed.into(),
            text: &[],
        },
    )
}

/// Waits for the other threads. The last one to arrive migrates the process.
fn migrate(state: &TaskState, deputy: &Deputy, stopped: &mut QuiescedThread) -> Result<NewPlace> {
    let process = state.process();
    let round = MigrationGroup::recall(process)?;
    if let (Vote::Anywhere, Ok(image)) = (stopped.vote, &mut stopped.image) {
        // The window is not part of the image, but would count towards `RLIMIT_AS`.
        deputy.close_window();
        if image
            .encode(state.thread(), process.is_held())
            .and_then(|part| process.threads().add_part(round, part))
            .is_err()
        {
            stopped.vote = Vote::Stay;
        }
    }
    match MigrationGroup::arrive(process, round, stopped.vote)? {
        RecallRole::Coordinator(group, vote) => {
            match coordinate(state, deputy, group, vote, stopped) {
                Err(MigrationError::GuestLost(error)) => Err(error),
                Err(_) if fatal_signal_pending() => Err(EINTR),
                place => Ok(place.unwrap_or(NewPlace::Unchanged)),
            }
        }
        RecallRole::Returned => Ok(NewPlace::Home),
        RecallRole::Relayed(stream) => thread::new_deputy(state, stream).map(NewPlace::Node),
        RecallRole::Aborted => Ok(NewPlace::Unchanged),
    }
}

fn coordinate(
    state: &TaskState,
    deputy: &Deputy,
    mut group: MigrationGroup<'_>,
    vote: Vote,
    stopped: &QuiescedThread,
) -> Result<NewPlace, MigrationError> {
    let process = state.process();
    let is_family_recalled = process.family().is_some_and(|it| it.is_recalled());
    if vote == Vote::Anywhere && process.must_freeze() && !is_family_recalled {
        checkpoint::away(process, deputy, &group).map_err(MigrationError::GuestLost)?;
        return Ok(NewPlace::Unchanged);
    }
    match group.choose_destination(vote) {
        Ok(None) => Ok(NewPlace::Unchanged),
        Ok(Some(Destination::Node(to))) => {
            relay::relay(state, deputy, group, to).map(NewPlace::Node)
        }
        Ok(Some(Destination::Home)) => {
            return_home(process, deputy, group, start_return(process, stopped))?;
            Ok(NewPlace::Home)
        }
        Err(error) => {
            let error = stopped.image.as_ref().err().copied().unwrap_or(error);
            fail_return(process, deputy, start_return(process, stopped), error);
            Err(error)
        }
    }
}

/// Starts the record of a return. The freeze time counts from when this thread stopped.
fn start_return(process: &Process, stopped: &QuiescedThread) -> Timer {
    let mut timer = process.start_timer(Destination::Home);
    timer.enter(Stage::Copy);
    timer.backdate(stopped.since);
    process.show_progress(&timer);
    timer
}

/// Records a failed return. The due requests fail with it, or they would be retried at once.
fn fail_return(process: &Process, deputy: &Deputy, timer: Timer, error: MigrationError) {
    deputy.note_failed_return();
    drop(process.begin_request(|_| true));
    checkpoint::refuse(process, error);
    process.failed(timer, error);
}

/// Fetches the memory of a quiesced process, and makes its address space an ordinary one again.
fn return_home(
    process: &Process,
    deputy: &Deputy,
    mut group: MigrationGroup<'_>,
    mut timer: Timer,
) -> Result<(), MigrationError> {
    let pages = match group.commit_home(deputy.fetch_memory(), deputy::shmem::fetch_objects) {
        Ok(pages) => pages,
        Err(error) => {
            fail_return(process, deputy, timer, error);
            deputy.mm().release();
            return Err(error);
        }
    };
    timer.add_pages(pages);
    timer.enter(Stage::Commit);
    if group.family().is_some() {
        process.leave_family();
        process.sharing().record_family_use();
        process.cool_down(timer.record().total_ms());
    }
    deputy.release_claim();
    sys::huge::collapse(deputy.mm());
    process.migrated(timer.done());
    group.resume(KVec::new());
    Ok(())
}

/// Returns a `vfork()` child, whose parent has brought the memory home, has failed to, or is dead.
fn follow_vfork_parent(
    state: &TaskState,
    deputy: &Deputy,
    stopped: &mut QuiescedThread,
) -> Result<NewPlace> {
    let (process, mm) = (state.process(), deputy.mm());
    let is_orphaned = poll(Deadline::ms(ORPHAN_MS), 10, |_| {
        if !deputy::table::is_away(mm.id()) {
            return Ok(Some(false));
        }
        let is_alone = deputy::table::has_one_user(mm) && !mm.range_has(0, u64::MAX, KINDS);
        Ok(is_alone.then_some(true))
    });
    match is_orphaned {
        Ok(true) => migrate(state, deputy, stopped),
        Ok(false) => {
            process.migrated(start_return(process, stopped).done());
            Ok(NewPlace::Home)
        }
        Err(error) if error == ETIMEDOUT => {
            let timer = start_return(process, stopped);
            fail_return(process, deputy, timer, MigrationError::MemberFailed);
            Ok(NewPlace::Unchanged)
        }
        Err(error) => Err(error),
    }
}
