// SPDX-License-Identifier: GPL-2.0-only

//! Gathers the processes that must leave home together because they share memory.
//!
//! The target reserves room for every member before any of them is disturbed. Each member then
//! departs in its own leader thread, in step with the others: see [`crate::process::group`].

use crate::{
    deputy,
    link::{
        Deadline,
        Wait, //
    },
    migrate::request,
    process::{
        error::MigrationError,
        group::family::{
            relatives,
            Family, //
        },
        target::Reservation,
        Destination,
        Process, //
    },
    sys::{
        self,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        mm::AddressSpace,
        task_slot::state_of,
        wait::poll_until, //
    },
    task_state::{
        attach_process,
        find_or_make, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        SetOnce, //
    },
    task::Task, //
};

/// Milliseconds in which a member that is away by itself must return.
const RETURN_MS: u32 = 2_000;

/// Milliseconds to wait for the gathering of other families.
const LOCK_MS: u32 = 10_000;

/// The milliseconds for which a member's fork or exit may delay a step of the departure, and the
/// poll interval.
const SETTLE_MS: u32 = 1_000;
const SETTLE_POLL_MS: u32 = 5;

/// Keeps two members that gather at the same time from splitting their family.
static GATHERING: SetOnce<Pin<KBox<KillableMutex<()>>>> = SetOnce::new();

/// Initializes the module.
pub(crate) fn start() -> Result {
    let lock = new_killable_mutex!((), "migrate::GATHERING");
    GATHERING.populate(KBox::pin_init(lock, GFP_KERNEL)?);
    Ok(())
}

/// Hands the due request of the current process to a worker if a family may have to be gathered
/// first. The process continues to run meanwhile.
pub(in crate::migrate) fn defer_request(process: &Process) {
    let Some(to) = process.defer_for_family() else {
        return;
    };
    match find_or_make(&process.leader()) {
        Ok(state) => request::reserve(&state, to),
        // The process gathers its family itself.
        Err(_) => process.target_accepted(None),
    }
}

/// Gathers the family of `requester`, which uses `mm`, and summons the other members to `to`.
pub(in crate::migrate) fn gather(
    requester: &Process,
    mm: &AddressSpace,
    to: NodeId,
) -> Result<(), MigrationError> {
    let family = Family::departing(to)?;
    let reserved = add_members(&family, mm).and_then(|()| reserve(&family, requester, to));
    reserved.inspect_err(|_| family.abort_departure())?;
    family.summon(requester);
    Ok(())
}

/// Like [`relatives`], but waits for members that fork or exit: while their mappings are being
/// copied or removed, an object seems to have a user outside the family.
fn settled_relatives(
    mm: &AddressSpace,
) -> Result<KVec<(ARef<Task>, AddressSpace)>, MigrationError> {
    let mut found = Err(MigrationError::SHARED);
    let _ = poll_until(Deadline::ms(SETTLE_MS), SETTLE_POLL_MS, || {
        found = relatives(mm);
        found.is_ok()
    });
    found
}

/// Recalls the process of `task` if it is away, and waits for its return.
fn recall(mm: &AddressSpace, task: &Task) -> Result {
    if deputy::table::is_away(mm.id()) {
        let state = sys::task::live_thread(task).and_then(|live| state_of(&live));
        state.ok_or(ESRCH)?.process().request_return();
    }
    deputy::table::await_return(mm.id(), Wait::Killable, Deadline::ms(RETURN_MS))
}

fn add_members(family: &Arc<Family>, mm: &AddressSpace) -> Result<(), MigrationError> {
    let gathering = GATHERING.as_ref().ok_or(MigrationError::Disabled)?;
    let _guard = gathering.enter(Wait::Killable, Deadline::ms(LOCK_MS))?;
    // The second pass finds children that were forked before their parents became members.
    for _ in 0..2 {
        for (task, its) in settled_relatives(mm)? {
            let added = recall(&its, &task)
                .and_then(|()| attach_process(&task))
                .and_then(|member| family.add(&member, false));
            match added {
                // The process is exiting.
                Err(error) if error == ESRCH => {}
                Err(error) if error == EBUSY => return Err(MigrationError::SHARED),
                added => added?,
            }
        }
    }
    Ok(())
}

/// Reserves room on `to` for every member but `requester`.
fn reserve(family: &Arc<Family>, requester: &Process, to: NodeId) -> Result<(), MigrationError> {
    for member in family
        .members()
        .filter(|member| !core::ptr::eq(&**member, requester))
    {
        if let Some(mm) = AddressSpace::of(&member.leader()) {
            let timer = member.start_timer(Destination::Node(to));
            member.reserve_with(family, Reservation::new(&member, mm.needed(), to, timer)?);
        }
    }
    Ok(())
}

/// Waits until only the stopped members map the objects of the current process. A member that has
/// left the family by exiting may still have its mappings.
pub(super) fn await_exits(family: &Family) -> Result<(), MigrationError> {
    let (deadline, tasks) = (Deadline::ms(SETTLE_MS), family.tasks()?);
    let mut is_complete = Ok(false);
    let _ = poll_until(deadline, SETTLE_POLL_MS, || {
        is_complete = sys::family::is_complete(&tasks);
        is_complete != Ok(false)
    });
    is_complete?.then_some(()).ok_or(MigrationError::SHARED)
}
