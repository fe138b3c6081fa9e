// SPDX-License-Identifier: GPL-2.0-only

//! The calls that any frozen process makes for a tool, whatever its own seccomp filters allow.
//!
//! A *query* creates nothing, consumes nothing, and changes neither the layout nor the signal
//! state, of which a guest has a copy. The only changes are those to [`SAVE_OPTIONS`].
//!
//! This allow-list is a security boundary, so it names each call. Its constants are those of the
//! x86-64 ABI.

use crate::{
    syscall::nr,
    wire::checkpoint::RemoteCall, //
};

const IOCTL: u32 = nr!(ioctl);
const SHMCTL: u32 = nr!(shmctl);
const GETITIMER: u32 = nr!(getitimer);
const RECVFROM: u32 = nr!(recvfrom);
const GETSOCKNAME: u32 = nr!(getsockname);
const GETPEERNAME: u32 = nr!(getpeername);
const SETSOCKOPT: u32 = nr!(setsockopt);
const GETSOCKOPT: u32 = nr!(getsockopt);
const SEMOP: u32 = nr!(semop);
const SEMCTL: u32 = nr!(semctl);
const MSGRCV: u32 = nr!(msgrcv);
const MSGCTL: u32 = nr!(msgctl);
const FCNTL: u32 = nr!(fcntl);
const GETPRIORITY: u32 = nr!(getpriority);
const SCHED_GETSCHEDULER: u32 = nr!(sched_getscheduler);
const PRCTL: u32 = nr!(prctl);
const SCHED_GETAFFINITY: u32 = nr!(sched_getaffinity);
const TIMER_GETTIME: u32 = nr!(timer_gettime);
const CLOCK_GETTIME: u32 = nr!(clock_gettime);
const IOPRIO_GET: u32 = nr!(ioprio_get);
const KCMP: u32 = nr!(kcmp);
const MEMBARRIER: u32 = nr!(membarrier);

const F_GET_SEALS: u32 = 1034;
const MEMBARRIER_CMD_GET_REGISTRATIONS: u32 = 1 << 9;

const IPC_STAT: u32 = 2;
const IPC_INFO: u32 = 3;
const IPC_NOWAIT: u32 = 0o4000;
const MSG_COPY: u32 = 0o40000;
const MSG_STAT_ANY: u32 = 13;
const SHM_STAT_ANY: u32 = 15;

const MSG_PEEK: u32 = 0x02;
const MSG_DONTWAIT: u32 = 0x40;
const SOL_IP: u32 = 0;
const SOL_SOCKET: u32 = 1;
const SOL_TCP: u32 = 6;
const SOL_UDP: u32 = 17;
const SOL_IPV6: u32 = 41;
const SO_ERROR: u32 = 4;
const SO_PEERPIDFD: u32 = 77;
const TCP_SAVED_SYN: u32 = 28;
const TCP_ZEROCOPY_RECEIVE: u32 = 35;

const TERMINAL_REQUESTS: &[u32] = &[
    0x5413,      // TIOCGWINSZ
    0x8004_5438, // TIOCGPKT
    0x802c_542a, // TCGETS2
];

const PRCTL_OPTIONS: &[u32] = &[
    3,  // PR_GET_DUMPABLE
    27, // PR_GET_SECUREBITS
    37, // PR_GET_CHILD_SUBREAPER
    66, // PR_GET_MDWE
];

const SEMCTL_COMMANDS: &[u32] = &[
    2,  // IPC_STAT
    3,  // IPC_INFO
    11, // GETPID
    12, // GETVAL
    13, // GETALL
    14, // GETNCNT
    15, // GETZCNT
    20, // SEM_STAT_ANY
];

/// The socket options that a save sets to read a queue, or to release a port.
const SAVE_OPTIONS: &[u32] = &[
    8,  // SO_RCVBUF
    13, // SO_LINGER
    18, // SO_RCVLOWAT
    42, // SO_PEEK_OFF
    72, // SO_BUF_LOCK
];

/// The size of a `struct sembuf`.
const OPERATION: usize = 6;

/// Returns whether `call` is a query.
pub fn is_query(call: &RemoteCall<'_>) -> bool {
    let is = |at, allowed: &[u32]| int(call, at).is_some_and(|it| allowed.contains(&it));
    match call.nr {
        CLOCK_GETTIME | GETITIMER | GETPEERNAME | GETPRIORITY | GETSOCKNAME | IOPRIO_GET | KCMP
        | SCHED_GETAFFINITY | SCHED_GETSCHEDULER | TIMER_GETTIME => true,
        FCNTL => is(1, &[F_GET_SEALS]),
        GETSOCKOPT => int(call, 1).zip(int(call, 2)).is_some_and(is_only_read),
        IOCTL => is(1, TERMINAL_REQUESTS),
        MEMBARRIER => is(0, &[MEMBARRIER_CMD_GET_REGISTRATIONS]),
        MSGCTL => is(1, &[IPC_STAT, IPC_INFO, MSG_STAT_ANY]),
        MSGRCV => is(4, &[MSG_COPY | IPC_NOWAIT]),
        PRCTL => is(0, PRCTL_OPTIONS),
        RECVFROM => is(3, &[MSG_PEEK | MSG_DONTWAIT]),
        SEMCTL => is(2, SEMCTL_COMMANDS),
        SEMOP => operations(call).is_some_and(must_fail),
        SETSOCKOPT => is(1, &[SOL_SOCKET]) && is(2, SAVE_OPTIONS),
        SHMCTL => is(1, &[IPC_STAT, IPC_INFO, SHM_STAT_ANY]),
        _ => false,
    }
}

/// Returns an `int` argument as the call will see it, unless it becomes an address.
fn int(call: &RemoteCall<'_>, at: usize) -> Option<u32> {
    (call.pointers >> at & 1 == 0).then_some(*call.args.get(at)? as u32)
}

/// Returns whether `getsockopt()` has no side effect for this level and option.
fn is_only_read(option: (u32, u32)) -> bool {
    match option {
        (SOL_SOCKET, SO_ERROR | SO_PEERPIDFD) => false,
        (SOL_TCP, TCP_SAVED_SYN | TCP_ZEROCOPY_RECEIVE) => false,
        (level, _) => [SOL_IP, SOL_SOCKET, SOL_TCP, SOL_UDP, SOL_IPV6].contains(&level),
    }
}

/// Returns the operations of `semop()`, if the call will read them unchanged from its buffer.
fn operations<'a>(call: &RemoteCall<'a>) -> Option<&'a [u8]> {
    let start = (call.pointers == 1 << 1).then_some(call.args[1] as usize)?;
    let size = int(call, 2)? as usize * OPERATION;
    call.buffer.get(start..)?.get(..size)
}

/// Returns whether a list of operations fails at once, and thus as a whole: it requires that its
/// one semaphore is 0, and then lowers it.
fn must_fail(operations: &[u8]) -> bool {
    let field = |at: usize| {
        let read = move |it: &[u8]| Some(i16::from_le_bytes(*it.get(at..)?.first_chunk()?));
        operations.chunks_exact(OPERATION).filter_map(read)
    };
    let (mut indices, changes, mut flags) = (field(0), field(2).map(i64::from), field(4));
    let first = indices.next();
    indices.all(|it| Some(it) == first)
        && flags.all(|it| it as u32 & IPC_NOWAIT != 0)
        && changes.skip_while(|it| *it != 0).sum::<i64>() < 0
}
