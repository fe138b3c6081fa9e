// SPDX-License-Identifier: GPL-2.0-only

//! Arguments and environments of programs, forwarded.

use super::{
    calls::nr,
    forward::{Native, request, same},
    space::Space,
};
use crate::syscall::{BadAddress, UserMemory, marshal::Fallback, segments::MAX_SEGMENTS};

const PATH: u64 = 0x1000_0000;
const TEXT: u64 = 0x2000_0000;
const ARGUMENTS: u64 = 0x3000_0008;
const ENVIRONMENT: u64 = 0x4000_0000;
/// The longest argument that the kernel takes, its NUL included.
const LONGEST: usize = 32 * 4096;

/// An array of pointers to these strings, which lie one after the other.
fn strings(memory: Space, at: u64, text: u64, strings: &[&[u8]]) -> Space {
    let (mut pointers, mut bytes) = (vec![], vec![]);
    for string in strings {
        pointers.extend((text + bytes.len() as u64).to_le_bytes());
        bytes.extend_from_slice(string);
        bytes.push(0);
    }
    pointers.extend([0; 8]);
    memory.map(at, &pointers).map(text, &bytes)
}

/// A sum of all strings, their number and their order.
fn sum(memory: &Space, array: u64) -> Result<i64, BadAddress> {
    let mut sum = 1;
    for at in (array..).step_by(8) {
        let text = memory.long(at)?;
        if text == 0 {
            break;
        }
        let len = memory.string_len(text, LONGEST)?;
        let bytes = memory.bytes(text, len);
        sum = bytes.iter().fold(sum * 3 + 1, |sum: i64, byte| {
            (sum * 31 + i64::from(*byte)) % 1_000_003
        });
    }
    Ok(sum)
}

const BEGINS: Native = |args, memory| {
    let sums = [args[1], args[2]].map(|array| {
        if array == 0 {
            Ok(0)
        } else {
            sum(memory, array)
        }
    });
    let [Ok(arguments), Ok(environment)] = sums else {
        return -14;
    };
    arguments * 1_000_003 + environment
};

#[test]
fn a_program_gets_its_arguments_and_its_environment() {
    let memory = Space::default().map(PATH, b"/bin/true\0");
    let memory = strings(
        memory,
        ARGUMENTS,
        TEXT,
        &[b"true", b"", b"with blanks \xff"],
    );
    let memory = strings(memory, ENVIRONMENT, TEXT + 0x1000, &[b"A=1", b"B=2"]);
    let call = nr("execve");
    let begun = same(
        call,
        &[PATH, ARGUMENTS, ENVIRONMENT, 0, 0, 0],
        &memory,
        BEGINS,
    );
    assert!(begun > 1_000_003);
    // No array at all, and an empty one.
    same(call, &[PATH, 0, ENVIRONMENT, 0, 0, 0], &memory, BEGINS);
    let empty = Space::default().map(PATH, b"x\0").map(ARGUMENTS, &[0; 8]);
    same(call, &[PATH, ARGUMENTS, 0, 0, 0, 0], &empty, BEGINS);
}

#[test]
fn the_limits_of_the_kernel_are_kept() {
    const LONG: Native = |args, memory| match memory.long(args[1]) {
        // It looks no further, and refuses what has no end by then.
        Ok(text) => memory
            .string_len(text, LONGEST)
            .map_or(-14, |len| len as i64),
        Err(_) => -14,
    };
    for len in [LONGEST - 1, LONGEST, LONGEST + 1] {
        let text = vec![b'x'; len];
        let memory = strings(
            Space::default().map(PATH, b"x\0"),
            ARGUMENTS,
            TEXT,
            &[&text],
        );
        let found = same(nr("execve"), &[PATH, ARGUMENTS, 0, 0, 0, 0], &memory, LONG);
        assert_eq!(found, len.min(LONGEST) as i64);
    }
}

#[test]
fn what_is_more_than_a_request_takes_is_left_to_home() {
    let many = vec![&b"x"[..]; MAX_SEGMENTS];
    let memory = strings(Space::default().map(PATH, b"x\0"), ARGUMENTS, TEXT, &many);
    let asked = request(nr("execve"), &[PATH, ARGUMENTS, 0, 0, 0, 0], &memory);
    assert_eq!(asked, Err(Fallback::TooLarge));
    // An array that nothing ends.
    let memory = Space::default().map(PATH, b"x\0").map(ARGUMENTS, &[1; 80]);
    let asked = request(nr("execve"), &[PATH, ARGUMENTS, 0, 0, 0, 0], &memory);
    assert_eq!(asked, Err(Fallback::Fault));
}
