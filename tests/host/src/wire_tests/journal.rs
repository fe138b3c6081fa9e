// SPDX-License-Identifier: GPL-2.0-only

//! Journal entries, and the messages that carry them.

use super::{every::Grow, hex};
use crate::wire::{
    Full, Kind, Malformed, Message, Put,
    call::Call,
    codec::{Field, decode},
    image::ActionRecord,
    journal::{Deferred, DirectProgress, Journal, MAX_ENTRIES, NewMapping},
};
use proptest::prelude::*;

const ENTRY_LEN: usize = 48;

/// The size of the fields before the journal.
const CALL_FIXED: usize = 134;

/// Returns one change of each kind, in the order of their numbers, with the given field values.
fn changes(number: u32, [a, b, c, d, e]: [u64; 5]) -> [Deferred; 16] {
    let fd = number;
    let progress = DirectProgress {
        fd,
        position: a,
        calls: [b as u32, (b >> 32) as u32],
        bytes: [c, d],
        end: e,
    };
    [
        Deferred::Grown { start: a },
        Deferred::Mask { blocked: a },
        Deferred::Action {
            signal: number,
            action: ActionRecord {
                handler: a,
                flags: b,
                restorer: c,
                mask: d,
            },
        },
        Deferred::RobustList { head: a, len: b },
        Deferred::Map(NewMapping {
            addr: a,
            len: b,
            prot: c as u32,
            flags: (c >> 32) as u32,
            fd,
            offset: d,
            lease: e,
        }),
        Deferred::Unmap { addr: a, len: b },
        Deferred::Protect {
            addr: a,
            len: b,
            prot: c,
        },
        Deferred::Brk { end: a },
        Deferred::Open {
            fd,
            flags: a as u32,
            lease: b,
            pin: c,
        },
        Deferred::Seek { fd, position: a },
        Deferred::Close { fd },
        Deferred::Reads { calls: a, bytes: b },
        Deferred::Direct(progress),
        Deferred::DirectInDoubt(progress),
        Deferred::Written { calls: a, bytes: b },
        Deferred::Accessed { fd: number },
    ]
}

fn encode(changes: &[Deferred]) -> Vec<u8> {
    let mut bytes = Grow(vec![]);
    for change in changes {
        change.put(&mut bytes).unwrap();
    }
    bytes.0
}

/// Returns the encoded entries of one change of each kind, in which no two fields are the same.
pub(super) fn samples() -> Vec<u8> {
    encode(&changes(1, [2, 3, 4 | 5 << 32, 6, 7]))
}

fn counted(entries: &[u8]) -> Vec<u8> {
    let count = u16::try_from(entries.len() / ENTRY_LEN).unwrap();
    [&count.to_le_bytes(), entries].concat()
}

#[test]
fn golden_entry() {
    let golden = hex(
        "05000000 01000000 0200000000000000 0300000000000000 04000000 05000000
         0600000000000000 0700000000000000",
    );
    assert_eq!(samples()[4 * ENTRY_LEN..][..ENTRY_LEN], golden);
}

#[test]
fn only_known_kinds_are_accepted() {
    let known = changes(0, [0; 5]);
    for kind in (0..300).chain([1 << 16 | 1, u32::MAX]) {
        let mut entry = [0; ENTRY_LEN];
        entry[..4].copy_from_slice(&kind.to_le_bytes());
        let expected = known.get((kind as usize).wrapping_sub(1)).copied();
        assert_eq!(decode(&entry).ok(), expected, "{kind}");
    }
}

#[test]
fn every_unused_bit_must_be_zero() {
    for change in changes(u32::MAX, [u64::MAX; 5]) {
        let full = encode(&[change]);
        assert_eq!(decode(&full), Ok(change));
        // The first four bytes are the kind.
        for bit in 32..8 * ENTRY_LEN {
            let mut entry = full.clone();
            entry[bit / 8] |= 1 << (bit % 8);
            if entry != full {
                assert_eq!(decode::<Deferred>(&entry), Err(Malformed), "{entry:x?}");
            }
        }
    }
}

#[test]
fn journals_are_bounded() {
    for (count, fits) in [(0, true), (MAX_ENTRIES, true), (MAX_ENTRIES + 1, false)] {
        let journal = counted(&encode(&vec![Deferred::Close { fd: 3 }; count]));
        assert!(journal.len() <= Kind::Journal.max_len());
        assert_eq!(Journal::decode(&journal).is_ok(), fits, "{count}");
        let call = [&[0; CALL_FIXED][..], &journal].concat();
        assert_eq!(Call::decode(&call).is_ok(), fits, "{count}");
    }
}

#[test]
fn the_journal_of_a_call_ends_before_its_data() {
    let bytes = [&[0; CALL_FIXED][..], &counted(&samples()), b"data"].concat();
    let call = Call::decode(&bytes).unwrap();
    assert_eq!(call.journal.try_iter().count(), 16);
    assert_eq!(call.data, b"data");
    for len in 0..bytes.len() - call.data.len() {
        assert_eq!(Call::decode(&bytes[..len]), Err(Malformed), "{len}");
    }
}

#[test]
fn a_slice_takes_exactly_its_length() {
    let change = Deferred::Brk { end: 1 };
    let mut bytes = [0xff; ENTRY_LEN];
    assert_eq!(change.put(&mut &mut bytes[1..]), Err(Full));
    let mut rest = &mut bytes[..];
    assert_eq!(change.put(&mut rest), Ok(()));
    assert_eq!(Put::put(&mut rest, &[0]), Err(Full));
    assert_eq!(bytes[..], encode(&[change]));
}

proptest! {
    #[test]
    fn changes_arrive_unchanged_and_in_order(number in any::<u32>(), args in any::<[u64; 5]>()) {
        let sent = changes(number, args);
        let bytes = counted(&encode(&sent));
        let entries = Journal::decode(&bytes).unwrap().entries;
        prop_assert!(entries.try_iter().eq(sent.map(Ok)));
    }
}
