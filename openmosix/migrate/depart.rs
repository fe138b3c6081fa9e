// SPDX-License-Identifier: GPL-2.0-only

//! A process leaves home. Runs in its own task, at the return to user mode.

use super::{
    gather,
    task_state::{
        Role,
        TaskState, //
    }, //
};
use crate::{
    balance::vector::Status,
    cluster,
    deputy::{
        self,
        memory::PageStream,
        table::Departing,
        Deputy, //
    },
    fault_inject::{
        self,
        Point, //
    },
    image::{
        self,
        Way, //
    },
    link::Deadline,
    process::{
        family::Family,
        record::{
            Stage,
            Timer, //
        },
        standstill::Halted,
        stay::Stay,
        target::{
            await_installed,
            words,
            Failure,
            Reservation,
            Target,
            Token, //
        },
        thread::ThreadState,
        Process, //
    },
    sys::{
        self,
        cpu::Regs,
        fsnotify::FileWatch,
        mm::{
            AddressSpace,
            Claim, //
        },
        task::{
            Hurry,
            ResourceLimits, //
        },
        wait::sleep_ms, //
    },
    wire::id::NodeId,
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// How long the other threads of a process may take to stand.
const PATIENCE_MS: u32 = 100;

/// How often quiescing is tried again, each time with twice the timeout.
const RETRIES: u32 = 3;

/// How long the other processes of a family may take to stand, while those that do wait.
const GATHER_MS: u32 = 2_000;

/// Moves the current task from home to another node. `None` when that failed: the process goes on here.
pub(super) fn depart(
    state: &TaskState,
    to: NodeId,
    agreed: Option<KBox<Reservation>>,
    regs: &mut Regs<'_>,
) -> Option<Arc<Deputy>> {
    let process = state.process();
    // It takes a look at the program, which will be away.
    let (calls_home, calls_alone) = (regs.calls_home_next(false), regs.calls_home_next(true));
    sys::task::set_asleep(false);
    let (mut timer, target) = match agreed.filter(|agreed| agreed.holds()) {
        Some(agreed) => {
            let Reservation { target, timer, .. } = KBox::into_inner(agreed);
            (timer.from(0), Some(target))
        }
        None => (Timer::start(process.next_epoch(), 0, to.get()), None),
    };
    process.moves_on(timer.record());
    match attempt(state, to, target, &mut timer) {
        Ok(deputy) => {
            if calls_home || (calls_alone && process.is_lonely()) {
                deputy.hold();
            }
            let record = timer.done();
            let (bytes, us) = record.copied();
            // If its control group has no room for that, the next look at the guest tells.
            let _ = deputy.claim().show(bytes);
            cluster::gossip::transferred(to, bytes, us);
            process.arrived(record);
            Some(deputy)
        }
        Err(failure) => {
            if let Some(family) = process.family() {
                family.fail();
                process.leave(&family);
            }
            process.failed(timer.failed(failure));
            None
        }
    }
}

fn attempt(
    state: &TaskState,
    to: NodeId,
    target: Option<Target>,
    timer: &mut Timer,
) -> Result<Arc<Deputy>, Failure> {
    let process = state.process();
    let mm = AddressSpace::current().map_err(words)?;

    // Step 1: may it come? Mostly that has been asked before. From here on, the watch notices changes of its files.
    let files = FileWatch::new(&mm).map_err(words)?;
    let gathered = process.gathered(to);
    may_leave(process, &mm, gathered.is_some())?;
    let family = match gathered {
        // The finding on which `may_leave()` relied may have expired since.
        None if process.still_uses_familys(&mm) => Some(gather::call_others(process, &mm, to)?),
        gathered => gathered,
    };
    let all_go_on = |deadline| {
        family
            .as_ref()
            .map_or(Ok(()), |family| family.step(deadline))
    };
    let target = match target {
        Some(target) => target,
        None => Target::ask(process, mm.needed(), to, timer)?,
    };

    // Step 2: the image. The process stands still from here on.
    let _hurry = Hurry::begin();
    let halted = halt_others(process)?;
    if halted.is_some() {
        may_leave(process, &mm, family.is_some())?;
    }
    if sys::task::unknown_thread(&process.task()).is_some() {
        // It does not stand, and would be waited for.
        return Err(words(EAGAIN));
    }
    process.await_ended(|| process.threads()).map_err(words)?;
    timer.enter(Stage::Copy);
    process.moves_on(timer.record());
    fault_inject::hit(Point::DepartCopy).map_err(words)?;
    // Register the process as departing before setting `MMF_OPENMOSIX`, and clear the flag before removing the entry: a
    // task that sees the flag must always find the entry. From here on, writing to this memory from another task brings
    // the process home first (`__openmosix_access()`).
    let departing = Departing::begin(&mm, &process.task(), to).map_err(words)?;
    if let Some(reason) = kept(process) {
        return Err(reason);
    }
    let claim = Arc::new(mm.claim(), GFP_KERNEL).map_err(|_| words(ENOMEM))?;
    if !sys::guest::keep_shared(family.is_some()) {
        return Err(Stay::SHARING);
    }
    all_go_on(Deadline::ms(GATHER_MS))?;
    if let Some(family) = &family {
        await_gathered(family)?;
    }
    // Of the time before they are sent: a change that comes between is noticed.
    let limits = ResourceLimits::now();
    let token = family
        .as_ref()
        .map_or(Token::default(), |family| family.token);
    let way = Way::Out(target.ahead, token);
    let party = halted
        .as_ref()
        .map(|_| target.party(process.threads() - 1))
        .transpose()?;
    let others = match (&halted, &party) {
        (Some(halted), Some(party)) => halted.take_along(party)?,
        _ => KVec::new(),
    };
    let pages = image::send(&target.stream, state.thread(), &others, claim.mm(), way);
    let pages = pages.map_err(words)?;
    timer.add_pages(pages);
    await_installed(&target.stream)?;

    // Step 3: the page stream.
    let files = Arc::new(files, GFP_KERNEL).map_err(|_| words(ENOMEM))?;
    let deputy = make_deputy(state.thread(), &target, claim, files, limits)?;
    deputy::table::replace(&deputy);

    // Step 4: whose is it?
    timer.enter(Stage::Commit);
    process.moves_on(timer.record());
    let given = all_go_on(Deadline::NEVER)
        .and_then(|()| target.commit())
        .and_then(|()| all_go_on(Deadline::NEVER));
    if let Err(failure) = given {
        deputy.let_go();
        deputy.abandon();
        return Err(failure);
    }
    if let Some(party) = party {
        party.decide(true);
    }

    // Step 5: it is the target's.
    departing.done();
    process.rejoined(state.thread());
    drop(state.set_role(Role::Deputy(deputy.clone())));
    sys::task::clear_registrations();
    deputy.release_after(|| {
        target.resume();
        timer.enter(Stage::Done);
    });
    Ok(deputy)
}

/// All who share memory with the current process stand, but for one that ends: waits until that is gone.
fn await_gathered(family: &Family) -> Result<(), Failure> {
    let deadline = Deadline::ms(PATIENCE_MS);
    let tasks = family.tasks().map_err(words)?;
    while !sys::family::is_gathered(&tasks).map_err(words)? {
        if deadline.is_over() || sleep_ms(1).is_err() {
            return Err(Stay::SHARING);
        }
    }
    Ok(())
}

/// Tells why a process has to stay, if so. With a family it takes along what it shares.
fn may_leave(process: &Process, mm: &AddressSpace, with_family: bool) -> Result<(), Failure> {
    let stay = if with_family && !process.vfork().is_child() {
        Stay::of(&process.task(), Some(mm)).without_sharing()
    } else {
        process.stay(mm)
    };
    stay.names().next().map_or(Ok(()), Err)
}

/// Has the other threads of a process stand, if there are any.
fn halt_others(process: &Process) -> Result<Option<Halted<'_>>, Failure> {
    if process.threads() < 2 {
        return Ok(None);
    }
    let mut halted = process.halt_others(PATIENCE_MS);
    for retry in 1..=RETRIES {
        // The missing thread may be waiting for one that was quiesced: let them run for a while.
        if halted.as_ref().err() != Some(&ETIMEDOUT) || sleep_ms(PATIENCE_MS).is_err() {
            break;
        }
        halted = process.halt_others(PATIENCE_MS << retry);
    }
    halted.map(Some).map_err(|error| match error {
        error if error == ETIMEDOUT => "a thread does not stand still",
        error if error == EBUSY => "its threads stand still for somebody else",
        error => words(error),
    })
}

/// Why the administrator does not let a process leave, who may have said so since it was told to. To be called when it
/// counts among those that `bring` waits for: it does not go unseen.
fn kept(process: &Process) -> Option<Failure> {
    let settings = cluster::settings();
    let stays = |switch| settings.switches.has(switch) && process.offer().is_some();
    if settings.bring {
        Some("processes are brought home")
    } else if stays(Status::STAY) || stays(Status::LSTAY) {
        Some("processes have to stay here")
    } else {
        None
    }
}

/// Step 3: opens the page stream, and makes the deputy that there will be.
pub(super) fn make_deputy(
    thread: &Arc<ThreadState>,
    target: &Target,
    claim: Arc<Claim>,
    files: Arc<FileWatch>,
    limits: ResourceLimits,
) -> Result<Arc<Deputy>, Failure> {
    let pages = PageStream::new(target.join()?, target.token).map_err(words)?;
    let stream = target.stream.clone();
    Deputy::new(
        thread.clone(),
        stream,
        pages,
        claim,
        files,
        limits,
        target.realtime_offset_ns,
    )
    .map_err(words)
}
