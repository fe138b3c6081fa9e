// SPDX-License-Identifier: GPL-2.0-only

//! Calls that move data through open files, and those that wait until they can.

use super::*;
use crate::syscall::param::*;

/// One `struct epoll_event` is 12 bytes, packed.
const EVENTS: Param = put_when(
    times(2, Width::Int, 12),
    Back::Returned { unit: 12, plus: 0 },
);
/// The array of `struct pollfd`. Its results are written even when a signal ends the wait.
const POLLFDS: Param = update(times(1, Width::Uint, 8));
/// One of the sets of `select`. The call knows no more descriptors than the table of the process has: what is behind
/// them in a set may be anything, another set too.
const FDS: Param = Param::Buffer {
    dir: Direction::InOut,
    len: Length::Bits(0),
    back: Back::Bits(0),
};
const IOV_IN: Param = Param::Iov {
    dir: Direction::In,
    count: 2,
};
const IOV_OUT: Param = Param::Iov {
    dir: Direction::Out,
    count: 2,
};
/// A file offset, or the time left, which comes back also when the call fails.
const OFFSET: Param = update(size(8));
const TIMEOUT: Param = update(size(16));

pub(super) const CALLS: &[Entry] = &[
    home(0, "read", &[V, returned(long(2)), V])
        .transfers(READ)
        .replayed_for(Files),
    home(1, "write", &[V, get(long(2)), V])
        .transfers(WRITE)
        .replayed_for(Files),
    home(7, "poll", &[POLLFDS, V, V])
        .does(Poll)
        .sets(0, OutputFields::PollEvents),
    home(17, "pread64", &[V, returned(long(2)), V, V])
        .transfers(READ.at(Offset))
        .replayed_for(Files),
    home(18, "pwrite64", &[V, get(long(2)), V, V])
        .transfers(WRITE.at(Offset))
        .replayed_for(Files),
    home(19, "readv", &[V, IOV_OUT, V]).transfers(READ.vector()),
    home(20, "writev", &[V, IOV_IN, V]).transfers(WRITE.vector()),
    home(23, "select", &[V, FDS, FDS, FDS, TIMEOUT]).times_out(4, Timeval),
    home(40, "sendfile", &[V, V, OFFSET, V])
        .does(Splice {
            to: 0,
            count: 3,
            flags: None,
        })
        .blocks_on(&[0, 1])
        .accesses(&[0, 1]),
    home(78, "getdents", &[V, returned(uint(2)), V]),
    home(217, "getdents64", &[V, returned(uint(2)), V]).does(List),
    // Asynchronous I/O keeps its pages: a stay reason while it lasts.
    bare(206, "io_setup", HOME_FIRST),
    bare(207, "io_destroy", HOME_FIRST),
    bare(208, "io_getevents", HOME_FIRST),
    bare(209, "io_submit", HOME_FIRST),
    bare(210, "io_cancel", HOME_FIRST),
    bare(333, "io_pgetevents", HOME_FIRST),
    home(213, "epoll_create", &[]),
    opaque(214, "epoll_ctl_old"),
    opaque(215, "epoll_wait_old"),
    home(232, "epoll_wait", &[V, EVENTS, V, V])
        .times_out(3, Milliseconds)
        .blocks_on(&[0]),
    home(233, "epoll_ctl", &[V, V, V, get(size(12))]),
    home(
        270,
        "pselect6",
        &[V, FDS, FDS, FDS, TIMEOUT, Param::MaskPair],
    )
    .times_out(4, Timespec),
    home(271, "ppoll", &[POLLFDS, V, TIMEOUT, get(long(4)), V])
        .times_out(2, Timespec)
        .sets(0, OutputFields::PollEvents),
    home(275, "splice", &[V, OFFSET, V, OFFSET, V, V])
        .does(Splice {
            to: 2,
            count: 4,
            flags: Some(5),
        })
        .blocks_on(&[0, 2])
        .accesses(&[0, 2]),
    home(276, "tee", &[]).blocks_on(&[0, 1]),
    // The pipe keeps the pages themselves.
    bare(278, "vmsplice", HOME_FIRST).blocks_on(&[0]),
    home(281, "epoll_pwait", &[V, EVENTS, V, V, get(long(5)), V])
        .times_out(3, Milliseconds)
        .blocks_on(&[0]),
    home(291, "epoll_create1", &[]),
    home(295, "preadv", &[V, IOV_OUT, V, V, V]).transfers(READ.vector().at(Offset)),
    home(296, "pwritev", &[V, IOV_IN, V, V, V]).transfers(WRITE.vector().at(Offset)),
    home(326, "copy_file_range", &[V, OFFSET, V, OFFSET, V, V]).accesses(&[0, 2]),
    home(327, "preadv2", &[V, IOV_OUT, V, V, V, V]).transfers(READ.vector().at(Either)),
    home(328, "pwritev2", &[V, IOV_IN, V, V, V, V]).transfers(WRITE.vector().at(Either)),
    // The rings are memory shared with the kernel.
    bare(425, "io_uring_setup", HOME_FIRST),
    bare(426, "io_uring_enter", HOME_FIRST),
    bare(427, "io_uring_register", HOME_FIRST),
    home(
        441,
        "epoll_pwait2",
        &[V, EVENTS, V, get(size(16)), get(long(5)), V],
    )
    .times_out(3, Timespec)
    .blocks_on(&[0]),
];
