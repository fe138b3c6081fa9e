// SPDX-License-Identifier: GPL-2.0-only

//! The parts of variable length of an operation on files.

use crate::wire::{
    BULK, Flags, Malformed,
    files::{FileRequest, GROUPS, NAME, Operation, SLOTS},
};
use proptest::prelude::*;

fn operation(groups: u32, name: u16, name2: u16, rest: &[u8]) -> Operation<'_> {
    Operation {
        session: 1,
        flags: Flags::none(),
        slot: 0,
        room: 0,
        uid: 0,
        gid: 0,
        caps: 0,
        groups,
        name,
        name2,
        request: FileRequest::default(),
        rest,
    }
}

#[test]
fn parts_come_in_their_order() {
    let operation = operation(1, 2, 3, b"\x07\0\0\0a\0bc\0data");
    let parts = operation.parts().unwrap();
    assert_eq!(parts.groups.iter().collect::<Vec<_>>(), [Ok(7)]);
    assert_eq!(parts.name.unwrap().to_bytes(), b"a");
    assert_eq!(parts.name2.unwrap().to_bytes(), b"bc");
    assert_eq!(parts.data, b"data");
}

#[test]
fn what_is_not_there_is_none() {
    let operation = operation(0, 0, 0, b"");
    let parts = operation.parts().unwrap();
    assert_eq!(
        (parts.name, parts.name2, parts.data),
        (None, None, &b""[..])
    );
}

#[test]
fn names_end_once() {
    for (len, rest) in [
        (1, &b"a"[..]),
        (2, b"ab"),
        (3, b"a\0\0"),
        (3, b"\0a\0"),
        (3, b"a\0"),
    ] {
        assert_eq!(operation(0, len, 0, rest).parts(), Err(Malformed));
    }
}

#[test]
fn more_than_there_may_be_is_refused() {
    let bytes = vec![b'x'; 4 * (GROUPS + 1)];
    assert_eq!(
        operation(GROUPS as u32 + 1, 0, 0, &bytes).parts(),
        Err(Malformed)
    );
    let mut name = vec![b'x'; NAME];
    name.push(0);
    assert_eq!(
        operation(0, NAME as u16 + 1, 0, &name).parts(),
        Err(Malformed)
    );
    let greedy = Operation {
        room: BULK as u32 + 1,
        ..operation(0, 0, 0, b"")
    };
    assert_eq!(greedy.parts(), Err(Malformed));
}

#[test]
fn slots_are_bounded() {
    for slot in [SLOTS - 1, SLOTS] {
        let operation = Operation {
            slot: slot as u16,
            ..operation(0, 0, 0, b"")
        };
        assert_eq!(operation.parts().is_ok(), slot < SLOTS);
    }
}

proptest! {
    #[test]
    fn any_numbers_are_understood_or_refused(
        groups in 0..100_000_u32,
        name: u16,
        name2: u16,
        rest in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        if let Ok(parts) = operation(groups, name, name2, &rest).parts() {
            let used = 4 * groups as usize + usize::from(name) + usize::from(name2);
            prop_assert_eq!(parts.data.len() + used, rest.len());
        }
    }
}
