// SPDX-License-Identifier: GPL-2.0-only

//! The calls that any frozen process makes.

use crate::{queries::is_query, wire::checkpoint::RemoteCall};

const NOWAIT: u16 = 0o4000;

fn allows(nr: u32, given: &[u64], pointers: u64, buffer: &[u8]) -> bool {
    let args = core::array::from_fn(|at| given.get(at).copied().unwrap_or(0));
    is_query(&RemoteCall {
        nr,
        args,
        pointers,
        buffer,
    })
}

fn encode(operations: &[(u16, i16, u16)]) -> Vec<u8> {
    let fields = operations.iter().flat_map(|it| [it.0, it.1 as u16, it.2]);
    fields.flat_map(u16::to_le_bytes).collect()
}

#[test]
fn arguments_decide() {
    let cases: [(&str, u32, &[u64], &[u64]); 15] = [
        ("TIOCSWINSZ", 16, &[3, 0x5413], &[3, 0x5414]),
        ("F_DUPFD", 72, &[3, 1034], &[3, 0]),
        ("membarrier registration", 324, &[512], &[16]),
        ("shmctl IPC_RMID", 31, &[1, 2], &[1, 0]),
        ("msgctl IPC_SET", 71, &[1, 13], &[1, 1]),
        ("SETVAL", 66, &[1, 0, 12], &[1, 0, 16]),
        ("msgrcv", 70, &[1, 0, 0, 0, 0o44000], &[1, 0, 0, 0, 0o4000]),
        ("recvfrom", 45, &[3, 0, 0, 0x42], &[3, 0, 0, 0x40]),
        ("MSG_ERRQUEUE", 45, &[3, 0, 0, 0x42], &[3, 0, 0, 0x2042]),
        ("SO_ATTACH_FILTER", 54, &[3, 1, 42], &[3, 1, 26]),
        ("TCP_CONGESTION", 54, &[3, 1, 13], &[3, 6, 13]),
        ("SO_ERROR", 55, &[3, 1, 3], &[3, 1, 4]),
        (
            "SO_PEERPIDFD with high bits",
            55,
            &[3, 1, 17],
            &[3, 1, 1 << 32 | 77],
        ),
        ("SCTP_SOCKOPT_PEELOFF", 55, &[3, 6, 11], &[3, 132, 102]),
        ("PR_SET_DUMPABLE", 157, &[3], &[4]),
    ];
    for (name, nr, query, change) in cases {
        assert!(allows(nr, query, 0, &[]), "{name}");
        assert!(!allows(nr, change, 0, &[]), "{name}");
        assert!(!allows(nr, query, 0x3f, &[0; 8]), "{name} as an address");
    }
}

#[test]
fn semop_must_fail() {
    let check = |list: &[(u16, i16, u16)]| allows(65, &[1, 0, list.len() as u64], 2, &encode(list));
    let on_one = |changes: &[i16]| {
        check(
            &changes
                .iter()
                .map(|it| (2, *it, NOWAIT))
                .collect::<Vec<_>>(),
        )
    };
    assert!(on_one(&[-5, 0, 32767, -32767, -1]));
    assert!(on_one(&[0, 0, -1]));
    for changes in [&[][..], &[-1], &[-1, 0], &[-5, 0, 5], &[0, 1, -1]] {
        assert!(!on_one(changes), "{changes:?}");
    }
    assert!(!check(&[(0, 0, NOWAIT), (1, -1, NOWAIT)]));
    assert!(!check(&[(0, 0, NOWAIT), (0, -1, 0)]));
}

#[test]
fn semop_reads_only_what_was_checked() {
    let list = encode(&[(0, 0, NOWAIT), (0, -1, NOWAIT)]);
    assert!(allows(65, &[1, 0, 2], 2, &list));
    for (start, count, pointers) in [
        (0, 1, 2),
        (0, 3, 2),
        (6, 1, 2),
        (!0, 2, 2),
        (0, 2, 0),
        (0, 2, 66),
    ] {
        assert!(!allows(65, &[1, start, count], pointers, &list));
    }
}
