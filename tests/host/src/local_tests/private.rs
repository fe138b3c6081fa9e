// SPDX-License-Identifier: GPL-2.0-only

//! Private files, and the three kinds of descriptors in one table.

use super::{cached::file, direct::FILE, flush, renew, ticket, view_of};
use crate::{
    local::{
        cached::DescriptorCall,
        private::TransferCounts,
        table::{DescriptorTable, HandedOver, LocalRoute, MAX_CHANGES, MAX_OF_KIND, ReleaseScope},
    },
    wire::{
        Flags, Malformed,
        journal::Deferred,
        private::{
            MAX_DEFERRED_BYTES, MAX_GROWTH, PrivateAccess, PrivateFile, WriteHeader, Writes,
        },
    },
};
use libc::{SYS_fsync, SYS_lseek, SYS_pwrite64, SYS_read, SYS_write, SYS_writev};

const FD: u32 = 3;

fn route(table: &mut DescriptorTable, nr: i64, fd: u32, len: u64) -> Option<LocalRoute> {
    table.dispatch(nr as u32, &[fd.into(), 1, len, 0, 0, 0], 0)
}

/// Returns the offset at which the table defers a `write()`, or a `pwrite64()` at `offset`.
fn write(table: &mut DescriptorTable, len: u64, offset: Option<u64>) -> Option<u64> {
    let nr = offset.map_or(SYS_write, |_| SYS_pwrite64);
    let args = [FD.into(), 1, len, offset.unwrap_or(0), 0, 0];
    let LocalRoute::Write(call) = table.dispatch(nr as u32, &args, 0)? else {
        panic!("a write has another route");
    };
    Some(table.add_write(&call)?.0.offset)
}

fn private(fd: u32, access: Flags<PrivateAccess>) -> Option<PrivateFile> {
    Some(PrivateFile {
        fd,
        access,
        lease: 7,
        size: 100,
        position: 40,
        written: [0; 2],
    })
}

fn listing(access: Flags<PrivateAccess>) -> HandedOver {
    HandedOver {
        private: [private(FD, access), None, None, None],
        ..HandedOver::default()
    }
}

fn table_with(access: impl Into<Flags<PrivateAccess>>) -> DescriptorTable {
    let mut table = DescriptorTable::default();
    renew(&mut table, view_of(1, 1), listing(access.into()));
    table
}

#[test]
fn writes_move_the_position_and_the_size() {
    let mut table = table_with(PrivateAccess::Write);
    assert_eq!(write(&mut table, 10, None), Some(40));
    assert_eq!(write(&mut table, 5, Some(200)), Some(200));
    assert_eq!(write(&mut table, 10, None), Some(50));
    assert_eq!(table.cached(FD, &view_of(1, 1)).unwrap().size, 205);
    let seek = Deferred::Seek {
        fd: FD,
        position: 60,
    };
    let counts = Deferred::Written {
        calls: 3,
        bytes: 25,
    };
    assert_eq!(flush(&mut table, ReleaseScope::Nothing), [seek, counts]);
}

#[test]
fn in_append_mode_even_a_write_with_an_offset_goes_to_the_end() {
    let mut table = table_with(PrivateAccess::Write | PrivateAccess::Append);
    assert_eq!(write(&mut table, 10, Some(0)), Some(100));
    assert_eq!(table.cached(FD, &view_of(1, 1)).unwrap().position, 40);
    assert_eq!(write(&mut table, 10, None), Some(110));
    assert_eq!(table.cached(FD, &view_of(1, 1)).unwrap().position, 120);
}

#[test]
fn other_writes_are_forwarded() {
    assert_eq!(write(&mut table_with(PrivateAccess::Read), 1, None), None);
    let mut table = table_with(PrivateAccess::Write);
    assert_eq!(route(&mut table, SYS_writev, FD, 1), None);
    assert_eq!(write(&mut table, 0, None), None);
    assert_eq!(write(&mut table, 1, Some(100 + MAX_GROWTH)), None);
    assert_eq!(write(&mut table, MAX_DEFERRED_BYTES as u64, None), None);
    assert_eq!(flush(&mut table, ReleaseScope::Nothing), []);
}

#[test]
fn the_budget_counts_each_page_that_may_need_a_block() {
    let mut table = table_with(PrivateAccess::Write);
    let scattered = (0..).take_while(|n| write(&mut table, 2, Some(n * 8_192 + 4_095)).is_some());
    assert_eq!(scattered.count(), MAX_DEFERRED_BYTES / 8_192);
    let mut table = table_with(PrivateAccess::Write);
    let in_sequence = (0..).take_while(|_| write(&mut table, 48, None).is_some());
    assert_eq!(
        in_sequence.count(),
        MAX_DEFERRED_BYTES / (48 + WriteHeader::LEN)
    );
}

#[test]
fn a_private_file_lasts_as_long_as_replies_list_it() {
    let mut table = table_with(PrivateAccess::Write);
    flush(&mut table, ReleaseScope::Before(SYS_fsync as u32, &[0; 6]));
    renew(&mut table, view_of(1, 1), HandedOver::default());
    assert_eq!(write(&mut table, 1, None), None);
    table.renew(&ticket(0), None, &listing(PrivateAccess::Write.into()));
    assert_eq!(write(&mut table, 1, None), None);
    let mut table = table_with(PrivateAccess::Write);
    flush(&mut table, ReleaseScope::Everything);
    assert_eq!(write(&mut table, 1, None), None);
}

#[test]
fn only_reads_and_seeks_of_a_private_file_are_answered() {
    let read = DescriptorCall::Read {
        buffer: 0,
        count: 1,
        offset: None,
    };
    let seek = DescriptorCall::Seek {
        offset: 0,
        whence: 0,
    };
    let calls = [
        read,
        seek,
        DescriptorCall::Stat { buffer: 0 },
        DescriptorCall::Close,
    ];
    let served = |access: PrivateAccess| {
        let descriptor = table_with(access).cached(FD, &view_of(1, 1)).unwrap();
        calls.map(|call| descriptor.serves(call))
    };
    assert_eq!(served(PrivateAccess::Read), [true, true, false, false]);
    assert_eq!(served(PrivateAccess::Write), [false, true, false, false]);
}

#[test]
fn neither_a_direct_write_nor_a_local_pipe_overtakes_a_deferred_write() {
    let mut table = DescriptorTable::default();
    let new = HandedOver {
        direct: Some((5, FILE)),
        ..listing(PrivateAccess::Write.into())
    };
    renew(&mut table, view_of(1, 1), new);
    assert!(route(&mut table, SYS_write, 5, 1).is_some() && table.is_settled());
    write(&mut table, 1, None).unwrap();
    // Without a reply, the writes may not have arrived.
    flush(&mut table, ReleaseScope::Nothing);
    assert!(route(&mut table, SYS_write, 5, 1).is_none() && !table.is_settled());
    assert!(route(&mut table, SYS_read, 5, 1).is_some());
    flush(&mut table, ReleaseScope::Before(SYS_fsync as u32, &[0; 6]));
    assert!(table.is_settled());
}

#[test]
fn each_kind_has_its_own_room_and_all_changes_fit_in_a_journal() {
    let (mut table, view) = (DescriptorTable::default(), view_of(1, 1));
    for fd in 10..30 {
        let new = HandedOver {
            cached: Some((fd, file(9, 0))),
            direct: Some((100 + fd, FILE)),
            private: [0, 1, 2, FD]
                .map(|fd| private(fd, PrivateAccess::Read | PrivateAccess::Write)),
            ..HandedOver::default()
        };
        renew(&mut table, view, new);
    }
    write(&mut table, 1, None).unwrap();
    (0..=FD).for_each(|fd| table.count_read(fd, &(0..1), None));
    let cached = (0..30).filter(|fd| table.set_position(*fd, 1)).count();
    let direct = (110..130).filter_map(|fd| route(&mut table, SYS_lseek, fd, 0));
    assert_eq!((cached, direct.count()), (MAX_OF_KIND + 4, MAX_OF_KIND));
    assert_eq!(
        flush(&mut table, ReleaseScope::Everything).len(),
        MAX_CHANGES
    );
    assert_eq!(route(&mut table, SYS_read, 29, 1), None);
}

#[test]
fn a_record_must_have_all_its_data() {
    let records = [&[3, 0, 0, 0, 2, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0][..], b"ab"].concat();
    let header = WriteHeader {
        fd: 3,
        len: 2,
        offset: 9,
    };
    assert_eq!(
        Writes { records: &records }.record(0),
        Ok((header, &b"ab"[..]))
    );
    for len in 0..records.len() {
        assert_eq!(
            Writes {
                records: &records[..len]
            }
            .record(0),
            Err(Malformed)
        );
    }
}

#[test]
fn a_file_that_is_closed_after_a_few_transfers_gets_no_lease() {
    let mut counts = TransferCounts::default();
    for _ in 0..2 {
        assert_eq!([(); 3].map(|()| counts.add(FD)), [false; 3]);
        counts.reset(FD);
    }
    assert_eq!(
        [(); 4].map(|()| counts.add(FD)),
        [false, false, false, true]
    );
}
