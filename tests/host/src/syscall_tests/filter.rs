// SPDX-License-Identifier: GPL-2.0-only

//! The calls that a guest may forward for a program with seccomp filters.

use crate::{
    syscall::{
        Args, COUNT,
        clone::CloneArgs,
        filter::{CallSet, implements, is_auxiliary, undo_of},
    },
    wire::seccomp::{CALL_WORDS, FilterAction},
};

const MMAP: u32 = 9;
const MREMAP: u32 = 25;
const MSYNC: u32 = 26;
const CLONE: u32 = 56;
const FORK: u32 = 57;
const VFORK: u32 = 58;
const CLOCK_GETTIME: u32 = 228;
const CLONE3: u32 = 435;

const NO_ARGS: Args = [0; 6];

fn all_but(nr: u32) -> CallSet {
    let mut words = [u64::MAX; CALL_WORDS];
    words[nr as usize / 64] &= !(1 << (nr % 64));
    CallSet(words)
}

#[test]
fn numbers_beyond_the_bitmap_need_a_query() {
    let set = all_but(64);
    assert!(set.contains(63) && !set.contains(64) && set.contains(65));
    assert!(!set.contains(512) && !set.contains(0x4000_0001) && !set.contains(u32::MAX));
}

#[test]
fn calls_that_become_clone_need_a_query_if_clone_does() {
    let set = all_but(CLONE).without_query();
    let queried: Vec<u32> = (0..512).filter(|nr| !set.contains(*nr)).collect();
    assert_eq!(queried, [CLONE, FORK, VFORK, CLONE3]);
    assert_eq!(all_but(CLONE3).without_query(), all_but(CLONE3));
}

#[test]
fn a_journal_needs_every_call_that_it_replays() {
    let needed = |covers: fn(&CallSet) -> bool| -> Vec<u32> {
        (0..512).filter(|nr| !covers(&all_but(*nr))).collect()
    };
    assert_eq!(needed(CallSet::covers_files), [0, 1, 3, 8, 17, 18, 257]);
    assert_eq!(needed(CallSet::covers_layout), [9, 10, 11, 12]);
}

#[test]
fn few_calls_bypass_the_filters() {
    let exempt: Vec<u32> = (0..COUNT as u32)
        .filter(|nr| is_auxiliary(*nr, &NO_ARGS))
        .collect();
    assert_eq!(exempt, [11, 12, 96, 186, 228, 229]);
    assert!(is_auxiliary(MSYNC, &[0, 0, 1, 0, 0, 0]));
    assert!(!is_auxiliary(MSYNC, &[0, 0, 4, 0, 0, 0]));
    // The CPU clock of a process, and that of another.
    assert!(!is_auxiliary(CLOCK_GETTIME, &[2, 0, 0, 0, 0, 0]));
    assert!(!is_auxiliary(
        CLOCK_GETTIME,
        &[-14i64 as u64, 0, 0, 0, 0, 0]
    ));
}

#[test]
fn an_allowed_call_admits_only_its_own_implementation() {
    let map = [0, 4096, 3, 0x8022, 0, 0];
    assert!(implements((MMAP, &map), (MMAP, &[0, 4096, 3, 0x22, 0, 0])));
    assert!(!implements((MMAP, &map), (MMAP, &[0, 4096, 7, 0x22, 0, 0])));
    assert!(!implements((MMAP, &map), (MREMAP, &map)));

    let mut fork = CloneArgs::from_registers(FORK, &NO_ARGS).unwrap().at_home();
    assert!(implements((FORK, &NO_ARGS), (CLONE, &fork)));
    assert!(!implements((VFORK, &NO_ARGS), (CLONE, &fork)));
    fork[0] |= 0x1000_0000; // CLONE_NEWUSER
    assert!(!implements((FORK, &NO_ARGS), (CLONE, &fork)));
}

#[test]
fn only_the_result_of_an_mremap_determines_its_undo() {
    let grow = [0x1000, 1, 2, 1, 0, 0];
    let back = [0x9000, 2, 1, 3, 0x1000, 0];
    assert_eq!(undo_of(MREMAP, &grow, 0x9000), Some(back));
    assert_eq!(
        undo_of(MREMAP, &grow, 0x1000),
        Some([0x1000, 2, 1, 0, 0, 0])
    );
    assert!(!implements((MREMAP, &grow), (MREMAP, &back)));

    // A failure, another call, `MREMAP_DONTUNMAP`, and a copy of a shared mapping.
    assert_eq!(undo_of(MREMAP, &grow, -12), None);
    assert_eq!(undo_of(MMAP, &grow, 0x9000), None);
    assert_eq!(undo_of(MREMAP, &[0x1000, 1, 1, 5, 0, 0], 0x9000), None);
    assert_eq!(undo_of(MREMAP, &[0x1000, 0, 1, 1, 0, 0], 0x9000), None);
}

#[test]
fn actions_survive_the_wire() {
    use FilterAction::{Allow, Fail, ReturnHome};

    for action in [Allow, ReturnHome, Fail(0), Fail(4095)] {
        assert_eq!(u32::from(action).try_into(), Ok(action));
    }
    assert_eq!(u32::from(Fail(4096)).try_into(), Ok(Fail(4095)));
    assert!(FilterAction::try_from(4098).is_err());
}
