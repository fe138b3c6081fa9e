// SPDX-License-Identifier: GPL-2.0-only

//! Single properties of cached descriptors.

mod process;
mod random;

use super::{flush, renew, view_of};
use crate::{
    local::{
        cached::{CachedDescriptor, DescriptorCall, handed_over, may_hand_over},
        table::{DescriptorTable, HandedOver, MAX_OF_KIND, ReleaseScope},
    },
    names::cache::ThreadView,
    wire::{
        Flags,
        call::{Handover, HandoverFlag, STAT_LEN},
    },
};
use libc::{
    SYS_accept, SYS_accept4, SYS_access, SYS_brk, SYS_clock_getres, SYS_clock_gettime,
    SYS_clock_nanosleep, SYS_close, SYS_connect, SYS_epoll_pwait, SYS_epoll_pwait2, SYS_epoll_wait,
    SYS_faccessat, SYS_faccessat2, SYS_fadvise64, SYS_fcntl, SYS_fstat, SYS_futex, SYS_getcwd,
    SYS_getdents64, SYS_getegid, SYS_geteuid, SYS_getgid, SYS_getpid, SYS_getrandom, SYS_getrusage,
    SYS_gettid, SYS_gettimeofday, SYS_getuid, SYS_ioctl, SYS_lseek, SYS_lstat, SYS_madvise,
    SYS_mkdir, SYS_mkdirat, SYS_mmap, SYS_mprotect, SYS_mremap, SYS_munmap, SYS_nanosleep,
    SYS_newfstatat, SYS_open, SYS_openat, SYS_pause, SYS_poll, SYS_ppoll, SYS_pread64, SYS_preadv,
    SYS_preadv2, SYS_pselect6, SYS_pwrite64, SYS_pwritev, SYS_pwritev2, SYS_read, SYS_readlink,
    SYS_readlinkat, SYS_readv, SYS_recvfrom, SYS_recvmmsg, SYS_recvmsg, SYS_rename, SYS_renameat,
    SYS_renameat2, SYS_rmdir, SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigsuspend,
    SYS_rt_sigtimedwait, SYS_sched_getaffinity, SYS_select, SYS_semtimedop, SYS_sendto,
    SYS_set_robust_list, SYS_stat, SYS_statx, SYS_unlink, SYS_unlinkat, SYS_wait4, SYS_waitid,
    SYS_write, SYS_writev,
};

const PAGE: u64 = 4096;
const USER_END: u64 = (1 << 47) - PAGE;

/// Values at which arithmetic on sizes and positions could overflow.
const EXTREMES: [u64; 12] = [
    0,
    1,
    PAGE + 1,
    (64 << 10) + 1,
    i32::MAX as u64,
    (1 << 62) - 1,
    1 << 62,
    i64::MAX as u64,
    1 << 63,
    u64::MAX - PAGE,
    u64::MAX - 1,
    u64::MAX,
];

pub(super) fn file(size: u64, position: u64) -> Handover {
    let mut stat = [0; STAT_LEN];
    stat[std::mem::offset_of!(libc::stat, st_size)..][..8].copy_from_slice(&size.to_le_bytes());
    Handover {
        flags: Flags::none(),
        leases: [1; 2],
        file: 2,
        pin: 3,
        position,
        stat,
    }
}

/// Returns a table in which the descriptors `fds` of `file` are local.
fn table_of(
    fds: impl IntoIterator<Item = u32>,
    file: Handover,
    view: ThreadView,
) -> DescriptorTable {
    let mut table = DescriptorTable::default();
    for fd in fds {
        renew(
            &mut table,
            view,
            HandedOver {
                cached: Some((fd, file)),
                ..HandedOver::default()
            },
        );
    }
    table
}

/// The calls that affect only the descriptor in their first argument.
fn calls_on_one() -> Vec<i64> {
    [
        &[SYS_read, SYS_readv, SYS_preadv2, SYS_getdents64][..],
        &[SYS_write, SYS_writev, SYS_pwritev2],
        &[SYS_lseek, SYS_close, SYS_fcntl],
    ]
    .concat()
}

fn harmless_calls() -> Vec<i64> {
    [
        &[
            SYS_pread64,
            SYS_preadv,
            SYS_pwrite64,
            SYS_pwritev,
            SYS_fadvise64,
        ][..],
        &[
            SYS_open,
            SYS_openat,
            SYS_readlink,
            SYS_readlinkat,
            SYS_getcwd,
        ],
        &[SYS_access, SYS_faccessat, SYS_faccessat2],
        &[SYS_stat, SYS_fstat, SYS_lstat, SYS_newfstatat, SYS_statx],
        &[SYS_mmap, SYS_mprotect, SYS_munmap, SYS_brk, SYS_mremap],
    ]
    .concat()
}

/// The calls that only wait for descriptors, or use none of a file.
fn unrelated_calls() -> Vec<i64> {
    [
        &[
            SYS_poll,
            SYS_ppoll,
            SYS_select,
            SYS_pselect6,
            SYS_epoll_wait,
            SYS_epoll_pwait,
            SYS_epoll_pwait2,
        ][..],
        &[
            SYS_pause,
            SYS_nanosleep,
            SYS_clock_nanosleep,
            SYS_futex,
            SYS_semtimedop,
            SYS_wait4,
            SYS_waitid,
        ],
        &[
            SYS_rt_sigaction,
            SYS_rt_sigprocmask,
            SYS_rt_sigtimedwait,
            SYS_rt_sigsuspend,
        ],
        &[
            SYS_connect,
            SYS_accept,
            SYS_accept4,
            SYS_sendto,
            SYS_recvfrom,
            SYS_recvmsg,
            SYS_recvmmsg,
        ],
        &[
            SYS_mkdir,
            SYS_mkdirat,
            SYS_rmdir,
            SYS_unlink,
            SYS_unlinkat,
            SYS_rename,
            SYS_renameat,
            SYS_renameat2,
        ],
        &[
            SYS_getpid,
            SYS_gettid,
            SYS_getuid,
            SYS_getgid,
            SYS_geteuid,
            SYS_getegid,
            SYS_sched_getaffinity,
        ],
        &[
            SYS_gettimeofday,
            SYS_clock_gettime,
            SYS_clock_getres,
            SYS_getrusage,
            SYS_getrandom,
        ],
        &[SYS_madvise, SYS_set_robust_list],
    ]
    .concat()
}

#[test]
fn a_descriptor_outlives_only_calls_that_cannot_share_move_or_close_it() {
    let on_one = calls_on_one();
    let harmless = [harmless_calls(), unrelated_calls()].concat();
    let view = view_of(1, 2);
    for nr in 0..1024 {
        let mut table = table_of([3, 4], file(0, 0), view);
        // The kernel ignores the upper half of a descriptor.
        flush(
            &mut table,
            ReleaseScope::Before(nr as u32, &[1 << 32 | 3, 0, 0, 0, 0, 0]),
        );
        let is_harmless = harmless.contains(&nr);
        assert_eq!(
            [3, 4].map(|fd| table.cached(fd, &view).is_some()),
            [is_harmless, is_harmless || on_one.contains(&nr)],
            "{nr}"
        );
    }
}

#[test]
fn a_descriptor_outlives_a_change_of_directory_but_not_of_view() {
    let mut table = table_of([3], file(0, 0), view_of(1, 2));
    assert!(table.cached(3, &view_of(1, 5)).is_some());
    assert!(table.cached(3, &view_of(5, 2)).is_none());
}

#[test]
fn only_successful_opens_and_reads_hand_a_descriptor_over() {
    let args = [7, 0, 0, 0, 0, 0];
    for nr in 0..1024 {
        let expected = if [SYS_open, SYS_openat].contains(&nr) {
            Some(5)
        } else {
            [SYS_read, SYS_pread64, SYS_getdents64, SYS_fstat]
                .contains(&nr)
                .then_some(7)
        };
        assert_eq!(handed_over(nr as u32, &args, 5), expected, "{nr}");
        assert_eq!(may_hand_over(nr as u32), expected.is_some(), "{nr}");
        assert_eq!(handed_over(nr as u32, &args, -1), None, "{nr}");
    }
}

#[test]
fn arguments_that_the_kernel_may_refuse_are_forwarded() {
    let empty_path = libc::AT_EMPTY_PATH as u64;
    for (nr, [a, b, c], is_local) in [
        (SYS_read, [USER_END - 8, 8, 0], true),
        (SYS_read, [USER_END - 8, 9, 0], false),
        (SYS_read, [u64::MAX, 1, 0], false),
        (SYS_read, [PAGE, 1 << 31, 0], false),
        (SYS_read, [PAGE, u64::MAX, 0], false),
        (SYS_pread64, [PAGE, 8, 1 << 40], true),
        (SYS_pread64, [PAGE, 8, i64::MAX as u64], false),
        (SYS_pread64, [PAGE, 8, u64::MAX], false),
        (SYS_getdents64, [PAGE, 32 << 10, 0], true),
        (SYS_getdents64, [PAGE, 1 << 30, 0], false),
        (SYS_newfstatat, [PAGE, PAGE, empty_path], true),
        (SYS_newfstatat, [2 * PAGE, PAGE, empty_path], false),
        (SYS_newfstatat, [PAGE, PAGE, 0], false),
        (SYS_newfstatat, [PAGE, PAGE, empty_path | 1], false),
        (SYS_ioctl, [libc::TCGETS, PAGE, 0], true),
        (SYS_ioctl, [libc::TCGETS2, PAGE, 0], true),
        (SYS_ioctl, [libc::FIONREAD, PAGE, 0], false),
    ] {
        let call = DescriptorCall::parse(nr as u32, &[3, a, b, c, 0, 0], |path| path == PAGE);
        assert_eq!(call.is_some(), is_local, "{nr} {a:#x} {b:#x} {c:#x}");
    }
}

#[test]
fn a_directory_is_neither_read_nor_positioned_locally() {
    let directory = Handover {
        flags: HandoverFlag::Directory.into(),
        ..file(PAGE, 0)
    };
    let descriptor = CachedDescriptor::new(directory, view_of(1, 2), 0);
    assert_eq!(descriptor.read_range(1, None), None);
    assert_eq!(descriptor.seek_target(0, 0), None);
}

#[test]
fn readahead_grows_only_in_sequence() {
    let view = view_of(1, 2);
    let mut table = table_of([3], file(1 << 30, 0), view);
    let mut fetched_kib = |start: u64, len: u64| {
        let read = start..start + len;
        let pages = table.cached(3, &view).unwrap().fetch_range(&read);
        table.count_read(3, &read, None);
        (pages.end - pages.start) >> 10
    };
    let sequence = [
        (0, 4),
        (4, 16),
        (20, 40),
        (60, 100),
        (160, 4),
        (900, 4),
        (904, 4),
    ];
    assert_eq!(
        sequence.map(|(start, len)| fetched_kib(start << 10, len << 10)),
        [16, 16, 40, 120, 256, 4, 16]
    );
    let small = CachedDescriptor::new(file(60_000, 0), view, 0);
    assert_eq!(small.fetch_range(&(5..6)), 0..15 * PAGE);
}

#[test]
fn the_changes_of_a_full_table_fit_in_a_journal() {
    let mut table = table_of(0..100, file(PAGE, 0), view_of(1, 2));
    let local: Vec<u32> = (0..100).filter(|fd| table.set_position(*fd, 1)).collect();
    assert!(local.into_iter().eq(92..100));
    table.count_read(99, &(0..1), None);
    assert_eq!(
        flush(&mut table, ReleaseScope::Nothing).len(),
        MAX_OF_KIND + 1
    );
    assert_eq!(flush(&mut table, ReleaseScope::Nothing).len(), 0);
}

/// The kernel is built with overflow checks, like this test.
#[test]
fn no_size_or_position_from_home_causes_an_overflow() {
    let view = view_of(1, 2);
    let pairs = || EXTREMES.iter().flat_map(|a| EXTREMES.map(|b| (*a, b)));
    for (size, position) in pairs() {
        let mut table = table_of([3], file(size, position), view);
        for (count, offset) in pairs() {
            for offset in [None, Some(offset)] {
                let descriptor = table.cached(3, &view).unwrap();
                let Some(read) = descriptor.read_range(count, offset) else {
                    continue;
                };
                assert!(read.is_empty() || read.end <= size);
                let pages = descriptor.fetch_range(&read);
                assert!(pages.start <= read.start && read.end <= pages.end);
                assert!(pages.start.is_multiple_of(PAGE) && pages.end - pages.start <= 1 << 20);
                table.count_read(3, &read, Some(count));
                table.set_position(3, offset.map_or(read.end, |_| descriptor.position));
            }
        }
        let descriptor = CachedDescriptor::new(file(size, position), view, 0);
        for (offset, whence) in EXTREMES
            .iter()
            .flat_map(|it| (0..6).map(|whence| (*it, whence)))
        {
            let target = descriptor.seek_target(offset as i64, whence);
            assert!(target.is_none_or(|target| target as i64 >= 0 && whence < 3));
        }
        assert!(flush(&mut table, ReleaseScope::Nothing).len() <= 2);
    }
}

#[test]
fn no_mask_from_home_yields_a_descriptor_twice() {
    let view = view_of(1, 2);
    for free in EXTREMES.into_iter().chain([3, 3 << 62]) {
        for closed in [0, 62, 63, 64, u32::MAX] {
            let mut table = table_of([closed], file(0, 0), view);
            renew(
                &mut table,
                view,
                HandedOver {
                    free,
                    ..HandedOver::default()
                },
            );
            table.close(closed);
            let opened: Vec<u32> = (0..100)
                .map_while(|_| table.open(file(0, 0), view, 0))
                .collect();
            assert!(opened.is_sorted_by(|a, b| a < b) && opened.len() <= 8);
            for fd in opened {
                assert!(fd < free.ilog2() && (fd == closed || free >> fd & 1 != 0));
            }
        }
    }
}
