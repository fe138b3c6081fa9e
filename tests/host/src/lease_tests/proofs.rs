// SPDX-License-Identifier: GPL-2.0-only

//! Nothing goes wrong, and each rule is needed for that.

use super::{
    rules::Rules,
    search::{search, wander},
    state::{Deed, Fault, Scene},
};
use std::env;

/// Everybody reads and writes a file that clients have open.
const DATA: Scene = Scene {
    files: 1,
    open: true,
    deeds: &[Deed::Read, Deed::Write],
    budgets: [1, 0],
    local: &[Deed::Read, Deed::Write],
    local_budget: 1,
    in_order: false,
    cuts: 0,
    kills: 0,
};

/// A file is opened, read, closed and removed.
const NAMES: Scene = Scene {
    open: false,
    deeds: &[Deed::Open, Deed::Read, Deed::Close, Deed::Unlink],
    local: &[Deed::Write, Deed::Unlink],
    ..DATA
};

/// A client has a file cached for reading, wants to write, and cannot.
const UPGRADE: Scene = Scene {
    deeds: &[Deed::Read, Deed::Write, Deed::Open, Deed::Read],
    budgets: [4, 0],
    local_budget: 2,
    in_order: true,
    ..DATA
};

/// The same with other numbers.
const fn with(scene: Scene, budgets: [u8; 2], cuts: u8) -> Scene {
    Scene {
        budgets,
        cuts,
        ..scene
    }
}

/// Sees everything that can happen, or as many states as `most` allows.
fn holds(scene: &Scene, most: usize) {
    let found = search(scene, &Rules::ALL, most);
    println!("{:?}, {} cuts: {found}", scene.budgets, scene.cuts);
    assert!(found.fault.is_none(), "{scene:?}: {found}");
    assert!(!found.cut_short || most < usize::MAX, "{scene:?}: {found}");
}

/// Without one rule, that goes wrong.
fn fails(leave_out: impl Fn(&mut Rules), scene: &Scene, fault: Fault) {
    let mut rules = Rules::ALL;
    leave_out(&mut rules);
    let found = search(scene, &rules, usize::MAX);
    let first = found.fault.as_ref().map(|(fault, _)| *fault);
    assert_eq!(first, Some(fault), "{rules:?}: {found}");
}

#[test]
fn data_is_right() {
    holds(&with(DATA, [3, 0], 0), usize::MAX);
    holds(&with(DATA, [1, 1], 0), usize::MAX);
    holds(&UPGRADE, usize::MAX);
}

#[test]
fn names_are_right() {
    holds(&with(NAMES, [3, 0], 0), usize::MAX);
    let scene = Scene {
        local_budget: 2,
        ..with(NAMES, [1, 1], 0)
    };
    holds(&scene, usize::MAX);
}

#[test]
fn two_files_do_not_mix() {
    let scene = Scene {
        files: 2,
        ..with(DATA, [1, 1], 0)
    };
    holds(&scene, usize::MAX);
}

#[test]
fn a_broken_network_harms_nothing() {
    holds(&with(DATA, [2, 0], 1), usize::MAX);
    holds(&with(NAMES, [1, 0], 1), usize::MAX);
}

#[test]
fn killed_programs_harm_nothing() {
    let scene = Scene {
        kills: 1,
        ..with(DATA, [2, 0], 0)
    };
    holds(&scene, usize::MAX);
}

/// How much more than usual is to be seen: `OPENMOSIX_STATES` says how many states one search may look at.
fn more() -> Option<usize> {
    env::var("OPENMOSIX_STATES").ok()?.parse().ok()
}

/// Some of all long stories, of some hundred steps each.
#[test]
fn long_stories_end_well() {
    let data = Scene {
        files: 2,
        deeds: &[Deed::Open, Deed::Read, Deed::Write, Deed::Close],
        local_budget: 6,
        kills: 2,
        ..with(DATA, [8, 8], 2)
    };
    let names = Scene {
        deeds: &[
            Deed::Open,
            Deed::Read,
            Deed::Write,
            Deed::Close,
            Deed::Unlink,
        ],
        local: &[Deed::Read, Deed::Write, Deed::Unlink],
        ..data
    };
    let stories = more().map_or(5_000, |states| states as u64 / 100);
    for seed in 0..stories {
        for scene in [&data, &names] {
            let found = wander(scene, &Rules::ALL, seed);
            assert!(found.fault.is_none(), "{seed}: {found}");
        }
    }
}

/// Searches the first states of scenes that are too large to exhaust. `OPENMOSIX_STATES` raises the
/// bound: ten million states take a gigabyte, and a minute for each scene.
#[test]
fn longer_searches_find_nothing() {
    let most = more().unwrap_or(100_000);
    for (budgets, cuts) in [
        ([4, 0], 0),
        ([3, 0], 1),
        ([2, 0], 2),
        ([1, 1], 1),
        ([2, 1], 0),
    ] {
        for scene in [DATA, NAMES] {
            holds(&with(scene, budgets, cuts), most);
        }
    }
}

#[test]
fn a_lease_is_not_taken_for_another_one() {
    let leave_out = |rules: &mut Rules| rules.numbers_are_new = false;
    fails(leave_out, &with(DATA, [2, 0], 0), Fault::Conflict);
}

#[test]
fn a_lease_that_is_wanted_back_early_is_not_taken() {
    let leave_out = |rules: &mut Rules| rules.early_wants_count = false;
    fails(leave_out, &DATA, Fault::Conflict);
}

#[test]
fn a_lease_is_found_as_soon_as_it_is_used() {
    let leave_out = |rules: &mut Rules| rules.taken_at_once = false;
    fails(leave_out, &NAMES, Fault::Stuck);
}

#[test]
fn a_lease_is_found_until_all_is_written() {
    let leave_out = |rules: &mut Rules| rules.known_to_the_end = false;
    fails(leave_out, &with(DATA, [1, 1], 0), Fault::OldData);
}

#[test]
fn a_client_hears_again_what_it_has_missed() {
    let leave_out = |rules: &mut Rules| rules.wants_are_repeated = false;
    fails(leave_out, &with(DATA, [1, 0], 1), Fault::Stuck);
}

#[test]
fn pages_go_before_their_lease() {
    let leave_out = |rules: &mut Rules| rules.pages_go_first = false;
    fails(leave_out, &DATA, Fault::OldData);
}

#[test]
fn files_are_opened_before_their_lease_goes() {
    let leave_out = |rules: &mut Rules| rules.opens_go_first = false;
    fails(leave_out, &with(NAMES, [2, 0], 0), Fault::LostFile);
}

#[test]
fn leases_end_by_themselves() {
    let leave_out = |rules: &mut Rules| rules.leases_end = false;
    fails(leave_out, &with(DATA, [1, 0], 1), Fault::Conflict);
}

#[test]
fn a_lease_that_comes_too_late_is_not_taken() {
    let leave_out = |rules: &mut Rules| rules.old_grants_are_void = false;
    let scene = Scene {
        deeds: &[Deed::Open],
        ..with(DATA, [2, 0], 1)
    };
    fails(leave_out, &scene, Fault::Conflict);
}

#[test]
fn the_server_waits_until_leases_have_ended() {
    let leave_out = |rules: &mut Rules| rules.server_is_patient = false;
    fails(leave_out, &with(DATA, [1, 0], 1), Fault::Conflict);
}

#[test]
fn the_server_waits_for_what_it_writes_itself() {
    let leave_out = |rules: &mut Rules| rules.operations_keep_leases = false;
    fails(leave_out, &with(DATA, [2, 0], 1), Fault::OldData);
}

#[test]
fn no_lease_comes_between_an_operation() {
    let leave_out = |rules: &mut Rules| rules.operations_keep_leases_off = false;
    fails(leave_out, &with(DATA, [1, 1], 0), Fault::OldData);
}

#[test]
fn no_lease_comes_beside_a_writer() {
    let leave_out = |rules: &mut Rules| rules.writers_keep_leases_off = false;
    fails(leave_out, &with(DATA, [1, 1], 0), Fault::Conflict);
}

#[test]
fn no_lease_comes_before_those_who_wait() {
    let leave_out = |rules: &mut Rules| rules.waiters_keep_leases_off = false;
    fails(leave_out, &with(NAMES, [2, 0], 0), Fault::Stuck);
}

#[test]
fn a_file_is_leased_before_it_is_told_of() {
    let leave_out = |rules: &mut Rules| rules.leased_before_told = false;
    fails(leave_out, &with(DATA, [3, 0], 0), Fault::OldData);
}

#[test]
fn no_lease_is_taken_beside_an_own_change() {
    let leave_out = |rules: &mut Rules| rules.own_changes_keep_leases_off = false;
    fails(leave_out, &with(DATA, [3, 0], 0), Fault::OldData);
}

#[test]
fn what_a_killed_program_has_sent_is_a_change() {
    let leave_out = |rules: &mut Rules| rules.changes_outlive_programs = false;
    let scene = Scene {
        kills: 1,
        ..with(DATA, [3, 0], 0)
    };
    fails(leave_out, &scene, Fault::OldData);
}

#[test]
fn no_lease_is_taken_with_old_news() {
    let leave_out = |rules: &mut Rules| rules.old_news_are_void = false;
    fails(leave_out, &with(DATA, [3, 0], 0), Fault::OldData);
}

#[test]
fn nobody_takes_a_lease_while_asking_for_one() {
    let leave_out = |rules: &mut Rules| rules.one_at_a_time = false;
    let scene = Scene {
        deeds: &[Deed::Write, Deed::Open],
        in_order: true,
        local_budget: 0,
        ..with(DATA, [2, 2], 0)
    };
    fails(leave_out, &scene, Fault::Stuck);
}

#[test]
fn pages_do_not_wait_for_the_next_lease() {
    let leave_out = |rules: &mut Rules| rules.pages_need_a_lease = false;
    fails(leave_out, &UPGRADE, Fault::OldData);
}
