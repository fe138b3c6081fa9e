// SPDX-License-Identifier: GPL-2.0-only

//! A process leaves home. This runs in its leader thread, on the way to user mode.

use super::{
    family,
    Transfer, //
};
use crate::{
    balance::vector::Status,
    cluster,
    deputy::{
        table::Departing,
        Deputy, //
    },
    image::{
        self,
        lanes,
        loan::Loan, //
    },
    link::connection::Together,
    process::{
        clock,
        error::MigrationError,
        group::{
            family::FamilyMove,
            MigrationGroup, //
        },
        record::{
            Stage,
            Timer, //
        },
        stay::Stay,
        target::{
            Reservation,
            Target, //
        },
        Process, //
    },
    room,
    sys::{
        self,
        boost::PriorityBoost,
        cpu::Regs,
        fsnotify::FileWatch,
        mm::{
            AddressSpace,
            GroupLimit,
            PageScope, //
        },
    },
    task_state::{
        Role,
        TaskState, //
    },
    wire::{
        id::NodeId,
        image::ImageEnd, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// The most memory that is sent to a target which has not accepted the process yet. A program has
/// less after `execve()`, unless its arguments are very long.
const MAX_START_BYTES: u64 = 128 << 10;

/// Migrates the current process to `to`. Returns `None` if that fails: the process continues here.
pub(in crate::migrate) fn depart(
    state: &TaskState,
    to: NodeId,
    reservation: Option<KBox<Reservation>>,
    regs: &mut Regs<'_>,
) -> Option<Arc<Deputy>> {
    let process = state.process();
    // These read the program's code, which is about to leave.
    let (calls_home, calls_if_alone) = (regs.calls_home_next(false), regs.calls_home_next(true));
    sys::task::set_asleep(false);
    let (mut timer, mut target) = super::begin(process, to, reservation);
    match clock::retry_if_set(|| attempt(state, to, target.take(), &mut timer)) {
        Ok(deputy) => {
            if calls_home || (calls_if_alone && process.is_alone()) {
                deputy.await_restart();
            }
            Some(deputy)
        }
        Err(error) => {
            process.abort_departure();
            process.failed(timer, error);
            None
        }
    }
}

fn attempt(
    state: &TaskState,
    to: NodeId,
    target: Option<Target>,
    timer: &mut Timer,
) -> Result<Arc<Deputy>, MigrationError> {
    let process = state.process();
    let mm = AddressSpace::current()?;
    // From here on, the watch records changes to the mapped files.
    let files = Arc::new(FileWatch::new(&mm)?, GFP_KERNEL)?;
    let family = join_family(process, &mm, to)?;
    let has_family = family.is_some();
    let (resident, is_single) = (mm.needed(), !has_family && process.threads().count() == 1);
    // New connections take a dozen round trips, and each would wait for its turn on a busy CPU.
    let _boost = PriorityBoost::begin_if(process.is_migration_boosted());
    let target = match target {
        Some(target) => target,
        None if is_single && resident <= MAX_START_BYTES => {
            Target::for_start(process, resident, to, timer)?
        }
        None => Target::reserve(process, resident, to, timer)?,
    };

    let mut group = MigrationGroup::quiesce(process, family)?;
    if process.threads().count() > 1 {
        // Another thread may have acquired a stay reason since the first check.
        check_stay(process, &mm, has_family)?;
    }
    timer.enter(Stage::Copy);
    process.show_progress(timer);
    // A task that sees `MMF_OPENMOSIX` must find the table entry, so the entry is made before the
    // claim and dropped after it. A write to this memory by another task now recalls the process.
    let departing = Departing::begin(&mm, process, to)?;
    check_switches(process)?;
    let claim = Arc::new(mm.claim(), GFP_KERNEL)?;
    if !sys::guest::mark_shared(has_family) {
        return Err(MigrationError::SHARED);
    }
    group.await_family()?;
    if let Some(family) = group.family() {
        family::await_exits(family)?;
    }

    group.add_part(super::thread::capture(state)?)?;
    let together = target.stream.connection().together();
    let mut transfer = Transfer::send_head(&group, target, &claim)?;
    // Only the process itself may be allowed to read a delegated file.
    let is_private = !has_family && !claim.mm().range_has(0, u64::MAX, sys::family::DELEGATED);
    let private = if is_private { resident } else { 0 };
    timer.add_pages(send_memory(
        &transfer.target,
        claim.mm(),
        private,
        together,
    )?);
    let deputy = transfer.commit(state, &mut group, (claim, files), timer)?;

    departing.done();
    process.threads().end_requeue(state.thread());
    drop(state.set_role(Role::Deputy(deputy.clone())));
    sys::task::clear_registrations();
    deputy.release_after(|| {
        transfer.target.resume();
        timer.enter(Stage::Done);
    });
    let record = timer.clone().done();
    let (bytes, us) = record.copied();
    // If the cgroup has no room for these bytes, the next poll of the guest finds that again.
    let _ = deputy
        .claim()
        .show(bytes, room::remote_limit(GroupLimit::Fails));
    cluster::gossip::transferred(to, bytes, us);
    process.migrated(record);
    group.resume(transfer.streams);
    Ok(deputy)
}

/// Sends the memory, on several lanes if its `private` bytes are worth that. Returns the number of
/// pages. `together` holds back the head of the image.
fn send_memory(
    target: &Target,
    mm: &AddressSpace,
    private: u64,
    together: Together,
) -> Result<u64, MigrationError> {
    let home = cluster::id_self().ok_or(MigrationError::Disabled)?;
    let (lend, collect) = lanes::plan(private, home, target.node);
    if collect.lanes > 1 && !target.is_start() {
        drop(together);
        let loan = Loan::new(mm, lend)?;
        let collected = target.collect(&collect);
        loan.check()?;
        if let Some(pages) = collected? {
            target.stream.send(0, &ImageEnd { pages })?;
            return Ok(pages);
        }
    }
    Ok(image::send_memory(&target.stream, mm, PageScope::Family)?)
}

/// Checks that the process may leave, and returns its part in its family's departure if it needs
/// one. A process whose family has not been gathered yet gathers it now.
fn join_family(
    process: &Process,
    mm: &AddressSpace,
    to: NodeId,
) -> Result<Option<FamilyMove>, MigrationError> {
    let family = process.join_departure(to);
    if family.is_none() && !process.has_active_request() {
        // The process was summoned by a family that has given up since.
        return Err(MigrationError::SHARED);
    }
    if !check_stay(process, mm, family.is_some())? {
        return Ok(family);
    }
    family::gather(process, mm, to)?;
    process
        .join_departure(to)
        .map(Some)
        .ok_or(MigrationError::SHARED)
}

/// Fails with the first stay reason. Returns whether the process needs a family that it lacks.
fn check_stay(
    process: &Process,
    mm: &AddressSpace,
    has_family: bool,
) -> Result<bool, MigrationError> {
    let (stay, needs_family) = match has_family && !process.vfork().is_child() {
        true => (
            Stay::of(&process.leader(), Some(mm)).without_sharing(),
            false,
        ),
        false => process.assess(mm),
    };
    stay.check().map(|()| needs_family)
}

/// Fails if the administrator has forbidden the departure since it was requested. The process must
/// already be in the table of departed processes, so that `bring` cannot miss it.
fn check_switches(process: &Process) -> Result<(), MigrationError> {
    let settings = cluster::settings();
    let keeps = settings.switches.has(Status::STAY) || settings.switches.has(Status::LSTAY);
    if settings.bring {
        Err(MigrationError::BringingHome)
    } else if keeps && process.offer().is_some() {
        Err(MigrationError::NodeKeeps)
    } else {
        Ok(())
    }
}
