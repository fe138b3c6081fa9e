// SPDX-License-Identifier: GPL-2.0-only

//! New threads and children of a process that is away.

use super::{calls::nr, space::Space};
use crate::syscall::clone::CloneArgs;

const AT: u64 = 0x1000_0000;
/// Flags of `clone()`.
const VM: u64 = 0x100;
const FS: u64 = 0x200;
const VFORK: u64 = 0x4000;
const THREAD: u64 = 0x1_0f00;
const PLACES: u64 = 0x138_0000;
const PIDFD: u64 = 0x1000;
const PARENT_SETTID: u64 = 0x10_0000;
const NEWPID: u64 = 0x2000_0000;
const CLEAR_SIGHAND: u64 = 1 << 32;
const SIGCHLD: u64 = 17;

fn read(name: &str, args: [u64; 6], memory: &Space) -> Option<CloneArgs> {
    CloneArgs::read(nr(name) as u32, &args, memory)
}

fn clone(flags: u64) -> Option<CloneArgs> {
    read("clone", [flags, 1, 2, 3, 4, 5], &Space::default())
}

/// `struct clone_args` with these flags and signal, and a stack.
fn clone3(flags: u64, signal: u64, more: u64) -> Option<CloneArgs> {
    let words = [flags, 9, 3, 2, signal, 0x1000, 0x2000, 4, more, 0, 0];
    let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
    let memory = Space::default().map(AT, &bytes);
    read("clone3", [AT, bytes.len() as u64, 0, 0, 0, 0], &memory)
}

#[test]
fn each_half_gets_its_part() {
    let child = clone(SIGCHLD | FS | PLACES).unwrap();
    assert!(!child.is_thread() && !child.shares_memory());
    assert_eq!(child.at_home(), [SIGCHLD | FS, 0, 0, 0, 0, 0]);
    let asked = CloneArgs::asked(&child.at_home()).unwrap();
    assert_eq!(asked.child_at_home(), (FS, SIGCHLD as u32));
    assert_eq!(child.away(), [PLACES, 1, 2, 3, 4]);

    let thread = clone(THREAD | PLACES).unwrap();
    assert!(thread.is_thread());
    assert_eq!(thread.at_home()[0], THREAD);
    assert_eq!(thread.away(), [THREAD | PLACES, 1, 2, 3, 4]);
}

#[test]
fn all_ways_to_ask_say_the_same() {
    let none = Space::default();
    let fork = read("fork", [7; 6], &none);
    assert_eq!(fork, read("clone", [SIGCHLD, 0, 0, 0, 0, 9], &none));
    let vfork = read("vfork", [7; 6], &none);
    let borrows = [SIGCHLD | VM | VFORK, 0, 0, 0, 0, 9];
    assert_eq!(vfork, read("clone", borrows, &none));
    let spawn = clone3(VM | VFORK | CLEAR_SIGHAND, SIGCHLD, 0).unwrap();
    assert_eq!(spawn.away(), [VM | VFORK | CLEAR_SIGHAND, 0x3000, 2, 3, 4]);
    assert_eq!(spawn.child_at_home().1, SIGCHLD as u32);
}

#[test]
fn a_descriptor_is_made_at_home_and_told_here() {
    let child = clone(SIGCHLD | PIDFD).unwrap();
    assert_eq!(child.descriptor(), Some(2));
    assert!(
        CloneArgs::asked(&child.at_home())
            .unwrap()
            .wants_descriptor()
    );
    assert_eq!(child.away()[0], 0);
    assert_eq!(clone3(PIDFD, SIGCHLD, 0).unwrap().descriptor(), Some(9));
    assert_eq!(clone(SIGCHLD).unwrap().descriptor(), None);
    // The id would be written to the same place.
    assert_eq!(clone(SIGCHLD | PIDFD | PARENT_SETTID), None);
}

#[test]
fn what_a_guest_cannot_have_is_made_at_home() {
    // Another namespace; memory that both use while both go on; an id that the program chooses; no memory to read.
    assert_eq!(clone(SIGCHLD | NEWPID), None);
    assert_eq!(clone(SIGCHLD | VM), None);
    assert_eq!(clone3(0, SIGCHLD, 1), None);
    assert_eq!(
        read("clone3", [AT, 64, 0, 0, 0, 0], &Space::default()),
        None
    );
    // The signal has a field of its own there.
    assert_eq!(clone3(SIGCHLD, 0, 0), None);
    assert_eq!(clone3(0, 65, 0), None);
    assert_eq!(
        read("clone3", [AT, 1 << 40, 0, 0, 0, 0], &Space::default()),
        None
    );
}

#[test]
fn home_is_asked_for_nothing_else() {
    let asked = |flags| CloneArgs::asked(&[flags, 0, 0, 0, 0, 0]);
    for flags in [SIGCHLD, THREAD, VM | VFORK | CLEAR_SIGHAND | SIGCHLD] {
        assert_eq!(
            asked(flags).map(CloneArgs::at_home),
            Some([flags, 0, 0, 0, 0, 0])
        );
    }
    for flags in [
        SIGCHLD | VM,
        SIGCHLD | NEWPID,
        SIGCHLD | PLACES,
        THREAD | SIGCHLD,
        1 << 40,
    ] {
        assert_eq!(asked(flags), None, "{flags:x}");
    }
}
