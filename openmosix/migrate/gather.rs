// SPDX-License-Identifier: GPL-2.0-only

//! A process that shares memory leaves, and calls those along with whom it shares that.
//!
//! ```text
//!   each member, at home                        target
//!     Prepare …             ───────────────▶    has a place for it
//!     stands still
//!   all stand: what they share changes no more
//!     its image             ───────────────▶    Installed; the first that maps an object has made it
//!   all are there
//!     Commit                ───────────────▶    Committed
//!   all are given away: they have left
//!     Resume                ───────────────▶    runs
//! ```
//!
//! If one of them cannot go on before that, all go on at home.

use super::{
    order,
    task_state::TaskState, //
};
use crate::{
    deputy,
    link::{
        Deadline,
        Wait, //
    },
    process::{
        family::{
            self,
            Family, //
        },
        record::Timer,
        target::{
            words,
            Failure,
            Reservation,
            Target, //
        },
        Process, //
    },
    sys::{
        killable_mutex::{
            new_gate,
            KillableMutex, //
        },
        mm::AddressSpace,
        wait::sleep_ms, //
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

/// Milliseconds that one of them may take to come home that is away by itself.
const RETURN_MS: u32 = 2_000;

/// Milliseconds to wait for others who find their families.
const TURN_MS: u32 = 10_000;

/// The most milliseconds that a member's fork or exit may delay the search, and the polling interval.
const SETTLE_MS: u32 = 1_000;
const SETTLE_STEP_MS: u32 = 5;

/// Begins to know a process and its threads.
pub(crate) type Introducer = fn(&Task) -> Result<Arc<Process>>;

/// Finds what is known of a task.
pub(crate) type StateFinder = fn(&Task) -> Result<Arc<TaskState>>;

/// See the module.
#[pin_data]
struct Gathering {
    introduce: Introducer,
    find: StateFinder,
    #[pin]
    turn: KillableMutex<()>,
}

static GATHERING: SetOnce<Pin<KBox<Gathering>>> = SetOnce::new();

/// Makes ready.
pub(crate) fn start(introduce: Introducer, find: StateFinder) -> Result {
    let gathering = pin_init!(Gathering {
        introduce,
        find,
        turn <- new_gate!((), "migrate::Gathering::turn"),
    });
    GATHERING.populate(KBox::pin_init(gathering, GFP_KERNEL)?);
    Ok(())
}

/// The current process, which is about to leave home, may need others along: a worker calls them, and it goes on meanwhile.
pub(super) fn await_others(process: &Process) {
    let Some(to) = process.await_others() else {
        return;
    };
    let state = GATHERING.as_ref().map(|it| (it.find)(&process.task()));
    match state {
        Some(Ok(state)) => order::begin(&state, to),
        // It calls them by itself.
        _ => process.target_accepted(None),
    }
}

/// Calls those who share memory with a process, which has that address space, to go to a node with it. That node
/// is asked before they notice.
pub(super) fn call_others(
    process: &Process,
    mm: &AddressSpace,
    to: NodeId,
) -> Result<Arc<Family>, Failure> {
    let family = Family::new(to).map_err(words)?;
    let called = find_members(&family, mm).and_then(|()| ask_for_all(&family));
    match called {
        Ok(()) => {
            family.call_along(process);
            Ok(family)
        }
        Err(failure) => {
            family.fail();
            Err(failure)
        }
    }
}

/// Like [`family::relatives`], but waits for members that fork or exit: while their mappings are
/// being copied or removed, the object seems to have a user outside the family.
fn settled_relatives(mm: &AddressSpace) -> Result<KVec<(ARef<Task>, AddressSpace)>, Failure> {
    let deadline = Deadline::ms(SETTLE_MS);
    loop {
        let relatives = family::relatives(mm);
        if relatives.is_ok() || deadline.is_over() || sleep_ms(SETTLE_STEP_MS).is_err() {
            return relatives;
        }
    }
}

/// Finds all who share memory with a process, which comes first.
fn find_members(family: &Arc<Family>, mm: &AddressSpace) -> Result<(), Failure> {
    let gathering = GATHERING.as_ref().ok_or("not ready")?;
    // Those who call each other at the same time must not each have some.
    let turn = Deadline::ms(TURN_MS);
    let _one = gathering.turn.enter(Wait::Killable, turn).map_err(words)?;
    // Children of members are members. Some may have been born before their parents were.
    for _ in 0..2 {
        for (task, its) in settled_relatives(mm)? {
            let added = deputy::table::bring_one(&its, &task, Deadline::ms(RETURN_MS))
                .and_then(|()| (gathering.introduce)(&task))
                .and_then(|member| family.add(&member));
            match added {
                // It ends.
                Err(error) if error == ESRCH => {}
                added => added.map_err(words)?,
            }
        }
    }
    Ok(())
}

/// Asks the node for a place for each but the first.
fn ask_for_all(family: &Family) -> Result<(), Failure> {
    let mut number = 1;
    while let Some(member) = family.member(number) {
        number += 1;
        let Some(mm) = AddressSpace::of(&member.task()) else {
            continue;
        };
        let timer = Timer::start(member.next_epoch(), 0, family.to.get());
        let target = Target::ask(&member, mm.needed(), family.to, &timer)?;
        member.keep_place(Reservation::new(target, timer).map_err(words)?);
    }
    Ok(())
}
