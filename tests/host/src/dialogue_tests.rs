// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/dialogue/`: a search of the interleavings of a deputy and its guest.
//!
//! The state machines make every decision. [`home`] and [`node`] carry their steps out in place of
//! `deputy/` and `guest/`, and [`node`] also models the kernel's return to user mode.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod home;
mod node;
mod world;

use crate::{
    dialogue::{
        FrameUse,
        deputy::DeputyWait,
        guest::{FutexStep, GuestDialogue, GuestStep, GuestWait, PendingWork, ProgramPlace},
    },
    search::search,
    wire::Kind,
};
use world::{Budget, Defect, Violation, World};

/// Returns the number of states that the events of `budget` lead to, or a violation among them.
fn explore(budget: Budget, defect: Option<Defect>) -> Result<usize, Violation> {
    let first = World::new(budget, defect);
    let found = search(
        first,
        |world| world.violation().is_some(),
        World::successors,
    );
    found.map_err(|world| {
        println!("{world:?}");
        world.violation().unwrap()
    })
}

const ONE_OF_EACH: Budget = Budget {
    calls: 1,
    signals: 1,
    recalls: 1,
    file_events: 1,
    kicks: 1,
    vdso_visits: 1,
};

#[test]
fn no_interleaving_loses_a_signal_or_a_call_or_stalls() {
    let budgets = [
        Budget {
            calls: 2,
            signals: 2,
            ..ONE_OF_EACH
        },
        Budget {
            calls: 2,
            recalls: 2,
            vdso_visits: 0,
            ..ONE_OF_EACH
        },
        Budget {
            signals: 3,
            kicks: 0,
            ..ONE_OF_EACH
        },
    ];
    for budget in budgets {
        let states = explore(budget, None).unwrap();
        println!("{budget:?}: {states} states");
        assert!(states > 10_000);
    }
}

#[test]
fn the_search_finds_known_defects() {
    for (defect, violation) in [
        (Defect::NoWaitAfterAbort, Violation::HandlerBeforeRestart),
        (Defect::NoRestartAfterAbort, Violation::RestartCodeInProgram),
        (Defect::SignalsDroppedWithPauses, Violation::SignalLost),
        (Defect::NoWakeUpForFrames, Violation::Stall),
    ] {
        let budget = Budget {
            signals: 2,
            ..ONE_OF_EACH
        };
        assert_eq!(explore(budget, Some(defect)), Err(violation), "{defect:?}");
    }
}

#[test]
fn a_nested_wait_admits_no_call() {
    for wait in [DeputyWait::Transfer, DeputyWait::LastWrites] {
        for kind in [Kind::Call, Kind::Paused, Kind::Quiesced] {
            assert_ne!(wait.use_of(kind), FrameUse::Handle, "{wait:?} {kind:?}");
        }
    }
}

#[test]
fn every_wait_of_a_guest_notices_a_kill() {
    use GuestWait::*;

    for wait in [Nothing, Reply(1), Resume, Verdict, Kill] {
        let usage = wait.use_of(Kind::Kill, 0);
        assert!(
            matches!(usage, FrameUse::Handle | FrameUse::End),
            "{wait:?}"
        );
    }
}

/// Returns the steps of one return to user mode.
fn steps(guest: &mut GuestDialogue, place: ProgramPlace) -> Vec<GuestStep> {
    guest.add(PendingWork::Messages);
    let mut steps = vec![guest.next(place)];
    while !steps[steps.len() - 1].is_last() {
        steps.push(guest.next(place));
    }
    steps
}

#[test]
fn a_fault_precedes_all_other_duties() {
    let mut guest = GuestDialogue::default();
    for work in [
        PendingWork::Signals,
        PendingWork::Recall,
        PendingWork::InvalidOpcode,
    ] {
        guest.add(work);
    }
    let first = steps(&mut guest, ProgramPlace::default());
    assert_eq!(first, [GuestStep::ReturnHome]);
}

#[test]
fn a_restarted_futex_wait_meets_the_messages() {
    let mut guest = GuestDialogue::default();
    let place = ProgramPlace {
        awaits_futex: true,
        in_vdso: false,
    };
    assert_eq!(steps(&mut guest, place), [GuestStep::Run]);
    assert_eq!(guest.next_in_futex(), FutexStep::Wait);
    guest.add(PendingWork::Recall);
    assert_eq!(guest.next_in_futex(), FutexStep::Leave);
    assert_eq!(guest.after_call(false), GuestStep::Leave { restarts: true });
    guest.add(PendingWork::Signals);
    assert_eq!(guest.next_in_futex(), FutexStep::Interrupt);
}

#[test]
fn a_fast_timer_leaves_the_program_a_turn() {
    let mut guest = GuestDialogue::default();
    let mut after_handler = || {
        guest.add(PendingWork::Mask);
        let step = steps(&mut guest, ProgramPlace::default())[1];
        guest.end_pause(true);
        step
    };
    let pause = GuestStep::Pause { for_mask: true };
    let expected = [pause, pause, pause, pause, GuestStep::ReportMask];
    assert_eq!(expected.map(|_| after_handler()), expected);
}
