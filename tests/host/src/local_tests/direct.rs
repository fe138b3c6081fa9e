// SPDX-License-Identifier: GPL-2.0-only

//! Direct descriptors, and the hints for them.

use super::{flush, ticket, view_of};
use crate::{
    local::{
        Permit,
        direct::{DataCall, DirectHints},
        table::{DescriptorTable, HandedOver, LocalRoute, MAX_OF_KIND, ReleaseScope},
    },
    names::cache::ThreadView,
    wire::{
        Flags,
        direct::{DirectAccess, DirectFile, Transferred},
        journal::Deferred,
    },
};
use libc::{
    SYS_close, SYS_dup, SYS_dup2, SYS_fcntl, SYS_fork, SYS_fsync, SYS_lseek, SYS_mmap, SYS_openat,
    SYS_pread64, SYS_preadv2, SYS_pwritev, SYS_read, SYS_sendfile, SYS_write, SYS_writev,
};

const FD: u32 = 3;
pub(super) const FILE: DirectFile = DirectFile {
    server: 2,
    access: Flags::from_bits(DirectAccess::Read as u16 | DirectAccess::Write as u16),
    write_flags: 0,
    handle: 7,
    share: 8,
    position: 100,
};

fn args(offset: u64) -> [u64; 6] {
    [FD.into(), 0x1000, 10, offset, 0, 0]
}

fn renew(table: &mut DescriptorTable, view: ThreadView, sent_ms: u64, fd: Option<u32>) {
    let new = HandedOver {
        direct: fd.map(|fd| (fd, FILE)),
        ..HandedOver::default()
    };
    table.renew(&ticket(sent_ms), Some(view), &new);
}

fn table() -> DescriptorTable {
    let mut table = DescriptorTable::default();
    renew(&mut table, view_of(1, 1), 0, Some(FD));
    table
}

fn begin(table: &mut DescriptorTable, nr: i64, offset: u64) -> Option<(DataCall, DirectFile)> {
    match table.dispatch(nr as u32, &args(offset), 0)? {
        LocalRoute::Direct(call, file) => Some((call, file)),
        other => panic!("{other:?}"),
    }
}

fn is_usable(table: &mut DescriptorTable, nr: i64) -> bool {
    begin(table, nr, 0).is_some()
}

fn seek(table: &mut DescriptorTable, offset: i64, whence: u64) -> Option<LocalRoute> {
    table.dispatch(
        SYS_lseek as u32,
        &[FD.into(), offset as u64, whence, 0, 0, 0],
        0,
    )
}

#[test]
fn calls_with_flags_or_negative_offsets_are_left_to_home() {
    let parse = |nr: i64, offset: i64, flags| {
        DataCall::parse(nr as u32, &[3, 0, 1, offset as u64, 0, flags])
    };
    assert_eq!(parse(SYS_pread64, -1, 0), None);
    assert_eq!(parse(SYS_preadv2, -2, 0), None);
    assert_eq!(parse(SYS_preadv2, 0, libc::RWF_NOWAIT as u64), None);
    assert_eq!(parse(SYS_preadv2, -1, 0).unwrap().offset, None);
    let write = parse(SYS_pwritev, 5, 9).unwrap();
    assert_eq!(
        (write.is_write, write.is_vector, write.offset),
        (true, true, Some(5))
    );
}

#[test]
fn home_learns_the_position_and_the_counts_once() {
    let mut table = table();
    for (nr, start, result) in [
        (SYS_read, 100, 10),
        (SYS_pread64, 5, 10),
        (SYS_write, 110, -28),
        (SYS_writev, 110, 4),
    ] {
        let (call, file) = begin(&mut table, nr, 5).unwrap();
        assert_eq!(file.position, start);
        let position = start.wrapping_add_signed(result);
        table.add_transfer(&call, &Transferred { result, position });
    }
    let [Deferred::Direct(progress)] = flush(&mut table, ReleaseScope::Nothing)[..] else {
        panic!("not one entry");
    };
    assert_eq!(
        (progress.position, progress.calls, progress.bytes),
        (114, [2, 2], [20, 4])
    );
    assert_eq!(progress.end, 114);
    assert_eq!(flush(&mut table, ReleaseScope::Nothing).len(), 0);
}

#[test]
fn home_learns_of_a_write_in_doubt_before_the_next_access() {
    let mut table = table();
    let (call, _) = begin(&mut table, SYS_write, 0).unwrap();
    table.add_transfer(&call, &Transferred::failed(Transferred::IN_DOUBT));
    assert!(!is_usable(&mut table, SYS_write) && !is_usable(&mut table, SYS_read));
    let sent = flush(&mut table, ReleaseScope::Nothing)[0];
    assert!(matches!(sent, Deferred::DirectInDoubt(_)));
    assert!(!Permit::default().allows(&sent));
}

#[test]
fn only_seeks_that_cannot_fail_are_local() {
    let mut table = table();
    assert_eq!(seek(&mut table, -100, 1), Some(LocalRoute::Moved(0)));
    for (offset, whence) in [(-1, 0), (-1, 1), (1 << 31, 0), (0, 2), (0, 3)] {
        assert_eq!(seek(&mut table, offset, whence), None);
    }
    assert_eq!(flush(&mut table, ReleaseScope::Nothing).len(), 1);
}

#[test]
fn calls_that_could_use_the_file_end_the_descriptor() {
    let survives = |nr: i64, fd: u32, flags: i32| {
        let mut table = table();
        flush(
            &mut table,
            ReleaseScope::Before(nr as u32, &[fd.into(), 0, 0, flags as u64, 0, 0]),
        );
        is_usable(&mut table, SYS_read)
    };
    for nr in [
        SYS_read,
        SYS_pread64,
        SYS_write,
        SYS_lseek,
        SYS_close,
        SYS_fcntl,
    ] {
        assert!(!survives(nr, FD, 0) && survives(nr, FD + 1, 0), "{nr}");
    }
    for nr in [SYS_dup, SYS_fork, SYS_fsync, SYS_sendfile, SYS_mmap] {
        assert!(!survives(nr, FD + 1, 0), "{nr}");
    }
    assert!(survives(SYS_mmap, 0, libc::MAP_ANONYMOUS) && survives(SYS_openat, FD, 0));
}

#[test]
fn a_descriptor_ends_with_its_term_and_its_view() {
    assert_eq!(table().dispatch(SYS_read as u32, &args(0), 1_000), None);
    for (view, is_kept) in [(view_of(1, 2), true), (view_of(2, 1), false)] {
        let mut table = table();
        renew(&mut table, view, 0, None);
        assert_eq!(is_usable(&mut table, SYS_read), is_kept);
    }
}

#[test]
fn a_write_does_not_overtake_the_journal() {
    let mut table = table();
    table.note(&Deferred::Close { fd: 4 });
    assert!(is_usable(&mut table, SYS_read) && !is_usable(&mut table, SYS_write));
    flush(&mut table, ReleaseScope::Before(SYS_openat as u32, &[0; 6]));
    assert!(is_usable(&mut table, SYS_write));
}

#[test]
fn a_full_table_drops_the_oldest_descriptor() {
    let mut table = table();
    for more in 1..=MAX_OF_KIND as u32 {
        assert!(is_usable(&mut table, SYS_read));
        renew(&mut table, view_of(1, 1), more.into(), Some(FD + more));
    }
    assert!(!is_usable(&mut table, SYS_read));
}

#[test]
fn hints_follow_the_replies() {
    let mut hints = DirectHints::default();
    assert_eq!(hints.get(FD), None);
    hints.learn(SYS_openat as u32, &[0; 6], FD.into(), true);
    assert_eq!(hints.get(FD), Some(true));
    hints.learn(SYS_write as u32, &[FD.into(), 0, 0, 0, 0, 0], 1, false);
    assert_eq!(hints.get(FD), Some(false));
    hints.learn(
        SYS_dup2 as u32,
        &[9, FD.into(), 0, 0, 0, 0],
        FD.into(),
        false,
    );
    assert_eq!(hints.get(FD), None);
}

#[test]
fn home_refuses_impossible_results() {
    let check = |result, position, start| Transferred { result, position }.check(10, start).is_ok();
    let is_valid = |result, position| check(result, position, Some(5));
    assert!(is_valid(10, 15) && is_valid(-5, 0) && is_valid(Transferred::UNAVAILABLE, 0));
    assert!(!is_valid(11, 16) && !is_valid(10, 14) && !is_valid(-512, 0) && !is_valid(i64::MIN, 0));
    // An append ends wherever the file does.
    assert!(check(10, 99, None) && !check(10, 9, None) && !check(1, u64::MAX, None));
}
