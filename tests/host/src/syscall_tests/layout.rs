// SPDX-License-Identifier: GPL-2.0-only

//! Which changes of the address space a guest may make before its home node.

use crate::{
    syscall::{
        Args,
        layout::{MAX_COMMIT, is_plain_protection, page_len},
    },
    wire::journal::NewMapping,
};
use libc::{
    MAP_ANONYMOUS, MAP_DENYWRITE, MAP_FIXED, MAP_NORESERVE, MAP_PRIVATE, MAP_SHARED,
    MAP_SHARED_VALIDATE, MAP_STACK, PROT_EXEC, PROT_NONE, PROT_READ, PROT_WRITE,
};
use proptest::prelude::*;

const PAGE: u64 = 4096;
const LOWEST: u64 = 1 << 32;
const USER_END: u64 = (1 << 47) - PAGE;
const FILE_END: u64 = 1 << 40;

const ANONYMOUS: i32 = MAP_PRIVATE | MAP_ANONYMOUS;
const READ_WRITE: i32 = PROT_READ | PROT_WRITE;

fn args(len: u64, prot: i32, flags: i32) -> Args {
    [LOWEST, len, prot as u64, flags as u64, 3, 0]
}

fn is_local(args: Args) -> bool {
    NewMapping::from_args(&args).is_some()
}

#[test]
fn ranges_are_whole_pages_of_user_memory() {
    for (addr, len, rounded) in [
        (0, 1, Some(PAGE)),
        (PAGE, PAGE, Some(PAGE)),
        (PAGE, PAGE + 1, Some(2 * PAGE)),
        (USER_END - PAGE, PAGE, Some(PAGE)),
        (USER_END - PAGE, PAGE + 1, None),
        (PAGE, 0, None),
        (PAGE + 1, PAGE, None),
        (0, u64::MAX, None),
        (PAGE.wrapping_neg(), PAGE, None),
        (2 * PAGE, PAGE.wrapping_neg(), None),
    ] {
        assert_eq!(page_len(addr, len), rounded, "{addr:#x} {len:#x}");
    }
}

#[test]
fn a_protection_has_no_other_bits_than_read_and_write() {
    for bit in 0..64 {
        assert_eq!(is_plain_protection(PAGE, 1 << bit), bit < 2, "{bit}");
    }
}

#[test]
fn only_writable_memory_counts_as_committed() {
    for prot in [PROT_NONE, PROT_READ, PROT_WRITE, READ_WRITE] {
        for len in [MAX_COMMIT, MAX_COMMIT + 1, 1 << 36] {
            let expected = len == MAX_COMMIT || prot & PROT_WRITE == 0;
            assert_eq!(is_plain_protection(len, prot as u64), expected);
            assert_eq!(is_local(args(len, prot, ANONYMOUS)), expected);
            assert_eq!(is_local(args(len, prot, MAP_PRIVATE)), expected);
        }
    }
}

#[test]
fn each_type_of_mapping_has_its_protections() {
    let code = PROT_READ | PROT_EXEC;
    let types: [(i32, &[i32]); 6] = [
        (ANONYMOUS, &[PROT_NONE, PROT_READ, PROT_WRITE, READ_WRITE]),
        (
            MAP_PRIVATE,
            &[PROT_NONE, PROT_READ, PROT_WRITE, READ_WRITE, code],
        ),
        (MAP_SHARED, &[PROT_NONE, PROT_READ, code]),
        (MAP_SHARED | MAP_ANONYMOUS, &[]),
        (MAP_SHARED_VALIDATE, &[]),
        (MAP_ANONYMOUS, &[]),
    ];
    for (flags, allowed) in types {
        let local: Vec<i32> = (0..32)
            .filter(|prot| is_local(args(PAGE, *prot, flags)))
            .collect();
        assert_eq!(local, allowed, "{flags:#x}");
    }
}

#[test]
fn any_flag_that_home_could_refuse_is_forwarded() {
    let allowed = (ANONYMOUS | MAP_FIXED | MAP_DENYWRITE | MAP_NORESERVE | MAP_STACK) as u64;
    for bit in (0..64).map(|bit| 1 << bit) {
        let (mut flagged, mut protected) = (args(PAGE, 0, MAP_PRIVATE), args(PAGE, 0, ANONYMOUS));
        flagged[3] |= bit;
        assert_eq!(is_local(flagged), allowed & bit != 0, "{bit:#x}");
        protected[2] |= bit;
        assert_eq!(is_local(protected), bit < 4, "{bit:#x}");
    }
}

#[test]
fn offsets_are_whole_pages_that_every_file_system_can_map() {
    for (offset, expected) in [
        (PAGE, true),
        (FILE_END - PAGE, true),
        (1, false),
        (FILE_END, false),
        (PAGE.wrapping_neg(), false),
    ] {
        let mut args = args(PAGE, PROT_READ, MAP_PRIVATE);
        args[5] = offset;
        assert_eq!(is_local(args), expected, "{offset:#x}");
    }
}

#[test]
fn a_replay_is_fixed_at_an_address_that_every_node_has() {
    let mapping = NewMapping::from_args(&args(PAGE + 1, PROT_READ, MAP_PRIVATE)).unwrap();
    for (addr, is_placed) in [
        (LOWEST, true),
        (USER_END - 2 * PAGE, true),
        (0, false),
        (LOWEST - PAGE, false),
        (LOWEST + 1, false),
        (USER_END - PAGE, false),
        (PAGE.wrapping_neg(), false),
    ] {
        let mut expected = args(2 * PAGE, PROT_READ, MAP_PRIVATE | MAP_FIXED);
        expected[0] = addr;
        let replayed = NewMapping { addr, ..mapping }.replay_args();
        assert_eq!(replayed, is_placed.then_some(expected), "{addr:#x}");
    }
}

fn word() -> impl Strategy<Value = u64> {
    let edges = vec![0, PAGE, MAX_COMMIT, LOWEST, FILE_END, USER_END, 1 << 63];
    let steps = vec![0, 0, 0, 0, 1, PAGE, PAGE.wrapping_neg(), u64::MAX];
    (prop::sample::select(edges), prop::sample::select(steps))
        .prop_map(|(edge, step)| edge.wrapping_add(step))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20_000))]

    /// Home replays every mapping that a guest makes, and none that a guest would have forwarded.
    #[test]
    fn home_and_guest_agree(
        [addr, len, offset] in [word(), word(), word()],
        prot in 0..8_u32,
        flags in prop::sample::select(vec![0x1, 0x2, 0x12, 0x21, 0x22, 0x32, 0x122, 0x2_4022_u32]),
    ) {
        let sent = NewMapping { addr, len, prot, flags, fd: 3, offset, lease: 0 };
        let made = NewMapping::from_args(&[addr, len, prot.into(), flags.into(), 3, offset]);
        let end = made.and_then(|it| addr.checked_add(it.len));
        let is_valid = addr >= LOWEST && addr % PAGE == 0 && end.is_some_and(|end| end <= USER_END);
        prop_assert_eq!(sent.replay_args().is_some(), is_valid);
        prop_assert_eq!(made.and_then(|it| it.replay_args()).is_some(), is_valid);
    }
}
