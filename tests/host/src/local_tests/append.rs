// SPDX-License-Identifier: GPL-2.0-only

//! Descriptors for deferred appends, and the three kinds in one table.

use super::{cached::file, direct::FILE, flush, renew, ticket, view_of};
use crate::{
    local::table::{
        DescriptorTable, HandedOver, LocalRoute, MAX_CHANGES, MAX_OF_KIND, ReleaseScope,
    },
    wire::journal::MAX_DEFERRED_BYTES,
};
use libc::{SYS_brk, SYS_lseek, SYS_pwrite64, SYS_read, SYS_write, SYS_writev};

const FD: u32 = 1;

fn route(table: &mut DescriptorTable, nr: i64, fd: u32, len: usize) -> Option<LocalRoute> {
    table.dispatch(nr as u32, &[fd.into(), 1, len as u64, 0, 0, 0], 0)
}

fn appending() -> HandedOver {
    HandedOver {
        append: Some(FD),
        ..HandedOver::default()
    }
}

#[test]
fn only_plain_writes_that_fit_are_deferred() {
    let mut table = DescriptorTable::default();
    table.renew(&ticket(0), None, &appending());
    table.add_append(FD, MAX_DEFERRED_BYTES - 10);
    assert_eq!(
        route(&mut table, SYS_write, FD, 10),
        Some(LocalRoute::Append)
    );
    for (nr, fd, len) in [
        (SYS_write, FD, 11),
        (SYS_write, FD, 0),
        (SYS_write, FD + 1, 1),
        (SYS_writev, FD, 1),
        (SYS_pwrite64, FD, 1),
        (SYS_lseek, FD, 1),
    ] {
        assert_eq!(route(&mut table, nr, fd, len), None, "{nr} {fd} {len}");
    }
}

#[test]
fn any_forwarded_call_ends_the_appends() {
    let mut table = DescriptorTable::default();
    renew(&mut table, view_of(1, 1), appending());
    flush(&mut table, ReleaseScope::Nothing);
    assert!(route(&mut table, SYS_write, FD, 1).is_some());
    flush(&mut table, ReleaseScope::Before(SYS_brk as u32, &[0; 6]));
    assert_eq!(route(&mut table, SYS_write, FD, 1), None);
}

#[test]
fn a_direct_write_does_not_overtake_an_append() {
    let mut table = DescriptorTable::default();
    let direct = Some((5, FILE));
    renew(
        &mut table,
        view_of(1, 1),
        HandedOver {
            direct,
            ..appending()
        },
    );
    assert!(route(&mut table, SYS_write, 5, 1).is_some());
    table.add_append(FD, 1);
    assert_eq!(route(&mut table, SYS_write, 5, 1), None);
    assert!(route(&mut table, SYS_read, 5, 1).is_some());
}

#[test]
fn each_kind_has_its_own_room_and_all_changes_fit_in_a_journal() {
    let (mut table, view) = (DescriptorTable::default(), view_of(1, 1));
    for fd in 10..30 {
        let (cached, direct) = (Some((fd, file(9, 0))), Some((100 + fd, FILE)));
        renew(
            &mut table,
            view,
            HandedOver {
                cached,
                direct,
                ..appending()
            },
        );
    }
    assert!(route(&mut table, SYS_write, FD, 1).is_some());
    let cached = (10..30).filter(|fd| table.set_position(*fd, 1)).count();
    let direct = (110..130).filter_map(|fd| route(&mut table, SYS_lseek, fd, 0));
    assert_eq!((cached, direct.count()), (MAX_OF_KIND, MAX_OF_KIND));
    table.count_read(29, &(0..1), None);
    assert_eq!(
        flush(&mut table, ReleaseScope::Everything).len(),
        MAX_CHANGES
    );
    assert_eq!(route(&mut table, SYS_read, 29, 1), None);
}
