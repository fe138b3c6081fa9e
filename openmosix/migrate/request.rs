// SPDX-License-Identifier: GPL-2.0-only

//! Submits migration requests.
//!
//! A worker contacts the target first, so a process notices nothing if the target refuses or cannot
//! be reached.

use super::depart::family;
use crate::{
    process::{
        error::MigrationError,
        record::Timer,
        stay::Stay,
        target::Reservation,
        Destination,
        MigrationRequest,
        Process, //
    },
    sys::{
        mm::AddressSpace,
        task,
        wait::{
            poll_until,
            Deadline, //
        },
        workqueue, //
    },
    task_state::{
        Role,
        TaskState, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Submits a request. May sleep, but waits for a target only if the process itself asks.
pub(crate) fn submit(state: &Arc<TaskState>, request: MigrationRequest) {
    let process = state.process();
    if request.to == Destination::Home && !request.at_exec && !fits_home(state) {
        return process.refuse_request(request.to, MigrationError::NoMemory);
    }
    let is_own = process.is_leader();
    let target = request.to.node().filter(|_| !request.at_exec);
    if is_own {
        // A task that requests its own migration expects to run at the destination next.
        process.cooldown().clear();
        if target.is_some() && matches!(state.role(), Role::Local) {
            process.prepare_own_request();
        }
    }
    match target.filter(|_| !is_own) {
        Some(to) if process.request_with_reservation(request) => reserve(state, to),
        Some(_) => {}
        // The process waits anyway, or has only just executed its program.
        None => process.request(request),
    }
    if is_own && !request.at_exec && request.to.number() != process.node() {
        // The request is not due while a worker contacts the target of an earlier one. After a
        // timeout, the process continues until the worker has finished.
        let _ = process.await_reservation();
    }
}

/// Returns whether the process could return home with the memory that it has now.
fn fits_home(state: &TaskState) -> bool {
    let process = state.process();
    if let (false, Role::Deputy(deputy)) = (process.fits_home(), state.role()) {
        // The process may have shrunk since the last poll. Without an answer, that poll counts.
        let _ = deputy.resident(process);
    }
    process.fits_home()
}

/// Starts a worker that contacts the target of the next request.
pub(crate) fn reserve(state: &Arc<TaskState>, to: NodeId) {
    let for_worker = state.clone();
    if workqueue::spawn(move || run(&for_worker, to)).is_err() {
        // The process contacts the target itself.
        state.process().target_accepted(None);
    }
}

fn run(state: &TaskState, to: NodeId) {
    let process = state.process();
    if process.has_active_request() || process.threads().is_recalled() {
        // A migration to the same target may be in progress, which a new reservation would cancel.
        return process.target_accepted(None);
    }
    let timer = process.start_timer(Destination::Node(to));
    match try_reserve(state, to, &timer) {
        Ok(reservation) => process.target_accepted(reservation),
        Err(error) => process.target_refused(timer, error),
    }
}

/// Returns no reservation if the process must check for itself: it is at the target already, or has
/// a stay reason that may be gone by the time it sees the request.
fn try_reserve(
    state: &TaskState,
    to: NodeId,
    timer: &Timer,
) -> Result<Option<KBox<Reservation>>, MigrationError> {
    let process = state.process();
    // A blocked system call is not interrupted for a request that is bound to fail.
    let may_leave = |stay: Stay| match stay.persistent() {
        Some(reason) => Err(MigrationError::Stay(reason)),
        None => Ok(!stay.is_any()),
    };
    let reserve = |resident| {
        process.show_progress(timer);
        Reservation::new(process, resident, to, timer.clone())
    };
    match state.role() {
        Role::Local => {
            let cooldown_ms = || process.cooldown().remaining_ms();
            let ms = cooldown_ms();
            let _ = poll_until(Deadline::ms(ms), ms, || cooldown_ms() == 0);
            process.sharing().await_first_period(&process.leader());
            let mm = AddressSpace::of(&process.leader()).ok_or(MigrationError::Exited)?;
            let (stay, needs_family) = process.assess(&mm);
            if !may_leave(stay)? {
                return Ok(None);
            }
            let reservation = reserve(mm.needed())?;
            if needs_family && matches!(state.role(), Role::Local) {
                family::gather(process, &mm, to)?;
            }
            Ok(Some(reservation))
        }
        Role::Deputy(deputy) => {
            let stay = Stay::of(&process.leader(), Some(deputy.mm())).without_sharing();
            if !may_leave(stay)? || deputy.node() == to {
                return Ok(None);
            }
            let is_stopped =
                |it: Arc<Process>| !Arc::ptr_eq(&it, process) && task::is_stopped(&it.leader());
            if process
                .family()
                .is_some_and(|it| it.members().any(is_stopped))
            {
                // The family cannot move without the member, which must not run.
                return Err(MigrationError::SHARED);
            }
            // A migration is recorded before its last deputy ends the page stream.
            let is_outdated = || deputy.pages().is_over() || process.node() != deputy.node().get();
            match deputy.resident(process) {
                // The process has just left that node, or has executed another program.
                Err(_) if is_outdated() => Ok(None),
                resident => reserve(resident?).map(Some),
            }
        }
        Role::NewDeputy(_) | Role::Guest(_) | Role::NewGuest(_) | Role::Arriving => Ok(None),
    }
}
