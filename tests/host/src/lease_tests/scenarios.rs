// SPDX-License-Identifier: GPL-2.0-only

//! The scenarios of the search. `--nocapture` prints the number of states of each.

use super::{
    search::explore,
    world::{
        Faults,
        Op::{Chmod, DirectWrite, Fsync, Read, Rename, Stat, Store, Write},
        Program, SERVER,
    },
};
use crate::lease::{REVOKE_MS, TERM_MS, table::OVERDUE_MS};
use std::env;

// The clients.
const A: usize = 0;
const B: usize = 1;

// The files.
const F: usize = 0;
const G: usize = 1;

/// Searches all states of a scenario.
///
/// With `OPENMOSIX_STATES`, also searches up to that many states with each additional fault.
fn verify(setup: &[Program], racing: &[Program], faults: Faults) {
    assert!(
        explore(setup, racing, faults, 1_000_000),
        "too many states to exhaust"
    );
    let Ok(limit) = env::var("OPENMOSIX_STATES") else {
        return;
    };
    let limit = limit.parse().expect("a number in OPENMOSIX_STATES");
    let mut variants = [faults; 5];
    variants[0].outages = [faults.outages, &[REVOKE_MS]].concat().leak();
    variants[1].partitions += 1;
    variants[2].duplicates += 1;
    variants[3].kills += 1;
    variants[4].restarts += 1;
    for faults in variants {
        if !explore(setup, racing, faults, limit) {
            println!("stopped after {limit} states: {faults:?}");
        }
    }
}

#[test]
fn three_nodes_write() {
    verify(
        &[],
        &[
            (A, &[(Write, F)]),
            (B, &[(Write, F)]),
            (SERVER, &[(Write, F)]),
        ],
        Faults::default(),
    );
}

#[test]
fn three_nodes_store_to_a_mapping() {
    verify(
        &[],
        &[
            (A, &[(Store, F)]),
            (B, &[(Store, F)]),
            (SERVER, &[(Store, F)]),
        ],
        Faults::default(),
    );
}

#[test]
fn readers_upgrade() {
    verify(
        &[(A, &[(Read, F)]), (B, &[(Read, F)])],
        &[(A, &[(Store, F)]), (B, &[(Write, F), (Read, F)])],
        Faults::default(),
    );
}

#[test]
fn two_files_are_taken_in_opposite_order() {
    verify(
        &[(A, &[(Write, F)]), (B, &[(Write, G)])],
        &[(A, &[(Store, G)]), (B, &[(Store, F)])],
        Faults::default(),
    );
}

#[test]
fn blocked_requests_cancel_each_others_tentative_leases() {
    verify(
        &[],
        &[(A, &[(Rename, F)]), (B, &[(Rename, G)])],
        Faults::default(),
    );
}

#[test]
fn a_tentative_lease_races_with_a_change_and_a_mapping() {
    verify(
        &[],
        &[
            (A, &[(Stat, F)]),
            (B, &[(Store, F)]),
            (SERVER, &[(Chmod, F)]),
        ],
        Faults::default(),
    );
}

#[test]
fn tasks_of_one_client_share_a_lease() {
    verify(
        &[],
        &[
            (A, &[(Write, F), (Fsync, F)]),
            (A, &[(Read, F)]),
            (SERVER, &[(Read, F)]),
        ],
        Faults::default(),
    );
}

#[test]
fn attribute_replies_are_reordered() {
    verify(
        &[(A, &[(Stat, F)])],
        &[
            (A, &[(Chmod, F)]),
            (A, &[(Chmod, F), (Stat, F)]),
            (SERVER, &[(Chmod, F)]),
        ],
        Faults::default(),
    );
}

#[test]
fn a_grant_is_delayed_past_its_revocation() {
    verify(
        &[],
        &[(A, &[(Read, F)]), (SERVER, &[(Write, F)])],
        Faults {
            outages: &[TERM_MS - 1_000, REVOKE_MS],
            ..Faults::default()
        },
    );
}

#[test]
fn an_outage_spares_files_that_no_other_node_needs() {
    verify(
        &[(A, &[(Write, F), (Write, G)])],
        &[(A, &[(Fsync, G)]), (SERVER, &[(Write, F)])],
        Faults {
            outages: &[90_000],
            ..Faults::default()
        },
    );
}

#[test]
fn an_outage_interrupts_a_handover() {
    verify(
        &[(A, &[(Write, F)])],
        &[(B, &[(Store, F)])],
        Faults {
            outages: &[REVOKE_MS],
            ..Faults::default()
        },
    );
}

#[test]
fn an_overdue_holder_keeps_polling() {
    verify(
        &[(A, &[(Write, F)])],
        &[(SERVER, &[(Write, F)])],
        Faults {
            outages: &[OVERDUE_MS - 1_000, 1_000],
            ..Faults::default()
        },
    );
}

#[test]
fn a_sole_user_loses_nothing_in_an_outage() {
    verify(
        &[(A, &[(Write, F)])],
        &[(A, &[(Chmod, F), (Read, F), (DirectWrite, F), (Fsync, F)])],
        Faults {
            outages: &[REVOKE_MS, 90_000],
            ..Faults::default()
        },
    );
}

#[test]
fn an_unreachable_holder_blocks_nobody() {
    verify(
        &[(A, &[(Write, F)])],
        &[(B, &[(Store, F)]), (SERVER, &[(Read, F)])],
        Faults {
            partitions: 1,
            ..Faults::default()
        },
    );
}

#[test]
fn requests_are_duplicated() {
    verify(
        &[],
        &[
            (A, &[(DirectWrite, F), (Write, F), (Fsync, F)]),
            (SERVER, &[(Write, F)]),
        ],
        Faults {
            duplicates: 2,
            ..Faults::default()
        },
    );
}

#[test]
fn an_uncached_writer_is_killed() {
    verify(
        &[],
        &[
            (A, &[(DirectWrite, F), (Write, F), (Fsync, F)]),
            (SERVER, &[(Read, F)]),
        ],
        Faults {
            kills: 1,
            duplicates: 1,
            ..Faults::default()
        },
    );
}

#[test]
fn writeback_is_killed() {
    verify(
        &[(A, &[(Write, F)])],
        &[
            (A, &[(Fsync, F), (Write, F), (Fsync, F)]),
            (A, &[(Write, F)]),
            (SERVER, &[(Write, F)]),
        ],
        Faults {
            kills: 1,
            ..Faults::default()
        },
    );
}

#[test]
fn an_exempt_change_is_killed() {
    verify(
        &[(A, &[(Write, F)])],
        &[(A, &[(Chmod, F), (Stat, F)]), (B, &[(Store, F)])],
        Faults {
            kills: 1,
            ..Faults::default()
        },
    );
}

#[test]
fn the_session_is_lost() {
    verify(
        &[(A, &[(Write, F)])],
        &[
            (A, &[(Write, F), (Read, G)]),
            (SERVER, &[(Write, F), (Write, G)]),
        ],
        Faults {
            restarts: 1,
            ..Faults::default()
        },
    );
}
