// SPDX-License-Identifier: GPL-2.0-only

//! Limits, deadlines, fairness and allocation failures of the lease table.

use super::map::{FAIL_AFTER, Table};
use crate::lease::{
    LeaseId, LeaseMode, REVOKE_MS,
    table::{FileAccess, LeaseClaim, OVERDUE_MS},
};

const HOLDER: u64 = 1;
const MAX_LEASES: u64 = 1 << 15;

fn claim(file: u64, id: LeaseId) -> LeaseClaim {
    LeaseClaim {
        file,
        holder: HOLDER,
        id,
        mode: LeaseMode::Write,
    }
}

fn grant(table: &mut Table, id: LeaseId) {
    assert!(table.offer(claim(id, id)));
    table.activate_tentatively(claim(id, id));
    assert!(table.confirm(claim(id, id), 0));
}

/// Returns a table with `count` write leases, each on the file with the same number.
fn with_leases(count: u64) -> Table {
    let mut table = Table::default();
    table.add_holder(HOLDER, 0).unwrap();
    (1..=count).for_each(|id| grant(&mut table, id));
    table
}

/// Tries a local write to file 1.
fn write(table: &mut Table, now: u64) -> bool {
    table.admit(
        &FileAccess {
            file: 1,
            mode: LeaseMode::Write,
            counted: true,
            holder: 0,
            exempt: &[],
        },
        now,
    )
}

fn recalls(table: &mut Table, now: u64) -> Vec<LeaseId> {
    let mut due = [0; 4];
    let (count, _) = table.due_recalls(HOLDER, now, &mut due);
    due[..count].to_vec()
}

#[test]
fn a_lease_that_waits_for_space_is_not_revoked_and_delays_no_shutdown() {
    let mut table = with_leases(1);
    for now in (0..3 * OVERDUE_MS).step_by(1_000) {
        table.hear(HOLDER, now);
        assert!(table.renew(HOLDER, now));
        assert!(table.begin_use(HOLDER, 1, LeaseMode::Write));
        table.set_stalled(HOLDER, 1, Some(7), now);
        let stall = table.stall(1).unwrap();
        assert_eq!((stall.holder, stall.lease), (HOLDER, 1));
        assert_eq!((stall.size, stall.refused_at), (7, now));
        table.end_use(HOLDER, 1, now);
        assert!(!write(&mut table, now));
    }
    assert_eq!(table.awaited_until(HOLDER, 0), OVERDUE_MS);
}

#[test]
fn metadata_passes_a_stalled_lease_and_only_a_change_recalls_it() {
    let mut table = with_leases(1);
    let access = |mode| FileAccess {
        file: 1,
        mode,
        counted: false,
        holder: 0,
        exempt: &[],
    };
    table.set_stalled(HOLDER, 1, Some(7), 0);
    assert!(table.admit_metadata(&access(LeaseMode::Read), 0));
    assert_eq!(recalls(&mut table, 0), []);
    assert!(table.admit_metadata(&access(LeaseMode::Write), 0));
    assert_eq!(recalls(&mut table, 0), [1]);
    assert!(!table.admit(&access(LeaseMode::Read), 0));
    table.set_stalled(HOLDER, 1, None, 0);
    assert!(!table.admit_metadata(&access(LeaseMode::Read), 0));

    // The size of a silent holder would not last.
    table.set_stalled(HOLDER, 1, Some(7), 0);
    assert!(table.admit_metadata(&access(LeaseMode::Read), REVOKE_MS - 1));
    assert!(table.stall(1).is_some());
    assert!(table.admit_metadata(&access(LeaseMode::Read), REVOKE_MS));
    assert_eq!(table.stall(1), None);
}

#[test]
fn a_watch_delays_nothing_and_ends_with_the_first_write() {
    let mut table = with_leases(1);
    table.recall(HOLDER, 1, 0);
    table.watch(claim(1, 1));
    assert_eq!(recalls(&mut table, 0), []);
    assert!(table.offer(claim(1, 2)));
    table.release(HOLDER, 2);
    table.enqueue(claim(1, 3)).unwrap();
    assert!(table.advance(claim(1, 3), 0));
    table.release(HOLDER, 3);
    assert!(table.is_unwritten(HOLDER, 1));
    assert!(write(&mut table, 0));
    assert!(!table.is_unwritten(HOLDER, 1));
    assert!(!table.has_leases(1));
}

#[test]
fn a_lease_that_is_revoked_or_has_blocked_a_write_leaves_no_watch() {
    for now in [0, REVOKE_MS] {
        let mut table = with_leases(1);
        assert_eq!(write(&mut table, now), now == REVOKE_MS);
        table.watch(claim(1, 1));
        assert!(!table.is_unwritten(HOLDER, 1));
        assert!(table.renew(HOLDER, now));
    }
}

#[test]
fn each_lease_above_the_limit_evicts_the_oldest() {
    let mut table = with_leases(MAX_LEASES);
    assert_eq!(recalls(&mut table, 0), []);
    grant(&mut table, MAX_LEASES + 1);
    grant(&mut table, MAX_LEASES + 2);
    assert_eq!(recalls(&mut table, 0), [1, 2]);
    (1..=3).for_each(|id| table.release(HOLDER, id));
    grant(&mut table, MAX_LEASES + 3);
    assert_eq!(recalls(&mut table, 1_000), []);
}

#[test]
fn an_overdue_holder_loses_its_term_and_then_the_lease() {
    let mut table = with_leases(2);
    let last_renewal = OVERDUE_MS - 1_000;
    for now in (0..=last_renewal + REVOKE_MS).step_by(1_000) {
        table.hear(HOLDER, now);
        assert_eq!(write(&mut table, now), now == last_renewal + REVOKE_MS);
        assert_eq!(table.renew(HOLDER, now), now <= last_renewal);
    }
    assert!(!table.begin_use(HOLDER, 1, LeaseMode::Read));
    assert!(table.begin_use(HOLDER, 2, LeaseMode::Write));
    table.release(HOLDER, 1);
    assert!(table.renew(HOLDER, 2 * OVERDUE_MS));
}

#[test]
fn slow_writeback_is_not_overdue() {
    let mut table = with_leases(1);
    for now in (0..5).map(|round| round * (OVERDUE_MS - 1)) {
        table.hear(HOLDER, now);
        assert!(!write(&mut table, now) && table.renew(HOLDER, now));
        assert!(table.begin_use(HOLDER, 1, LeaseMode::Write));
        table.end_use(HOLDER, 1, now);
    }
}

#[test]
fn a_lease_behind_the_writeback_of_another_is_not_overdue() {
    let mut table = with_leases(2);
    for now in (0..5).map(|round| round * (OVERDUE_MS - 1)) {
        table.hear(HOLDER, now);
        assert!(!write(&mut table, now) && table.renew(HOLDER, now));
        assert!(table.begin_use(HOLDER, 2, LeaseMode::Write));
        table.end_use(HOLDER, 2, now);
        assert_eq!(table.awaited_until(HOLDER, 0), now + REVOKE_MS);
    }
}

#[test]
fn recalls_are_repeated_with_backoff() {
    let mut table = with_leases(1);
    table.recall(HOLDER, 1, 0);
    let sent: Vec<_> = (0..3_000)
        .filter(|&now| recalls(&mut table, now) == [1])
        .collect();
    assert_eq!(sent, [0, 50, 100, 200, 400, 800, 1_600, 2_600]);
    assert_eq!(table.due_recalls(HOLDER, 3_000, &mut [0]), (0, 3_600));
}

#[test]
fn queued_leases_keep_their_order_and_yield_to_waiting_accesses() {
    let mut table = with_leases(1);
    table.enqueue(claim(1, 2)).unwrap();
    table.enqueue(claim(1, 3)).unwrap();
    assert!(!write(&mut table, 0) && table.take_news());
    table.release(HOLDER, 1);
    assert!(table.take_news());
    assert!(!table.advance(claim(1, 2), 0) && write(&mut table, 0));
    assert!(!table.advance(claim(1, 3), 0) && !table.advance(claim(1, 3), 100));
    assert!(table.advance(claim(1, 2), 100) && !write(&mut table, 100));
}

#[test]
fn failed_allocations_leave_the_table_unchanged() {
    let mut table = with_leases(1);
    for successes in [0, 1] {
        FAIL_AFTER.set(Some(successes));
        assert!(!table.offer(claim(2, 2)));
    }
    assert!(table == with_leases(1));
    // Without a recall, the holder would never learn of the revocation.
    FAIL_AFTER.set(Some(0));
    assert!(!write(&mut table, REVOKE_MS));
    assert_eq!(recalls(&mut table, REVOKE_MS), []);
    assert!(table.has_leases(1));
    assert!(write(&mut table, REVOKE_MS));
}
