// SPDX-License-Identifier: GPL-2.0-only

//! Journal entries, and the messages that carry them.

use super::{every::Grow, hex};
use crate::wire::{
    call::Call,
    codec::Field,
    image::ActionRecord,
    journal::{Deferred, DirectProgress, Journal, JournalEntry, NewMapping, MAX_ENTRIES},
    Full, Kind, Malformed, Message, Put,
};
use proptest::prelude::*;

const ENTRY_LEN: usize = 48;

/// The size of the fields before the journal.
const CALL_FIXED: usize = 128;

/// Returns one change of each kind, in the order of their numbers, with the given field values.
fn changes(number: u32, [a, b, c, d, e]: [u64; 5]) -> [Deferred; 14] {
    let fd = number;
    let direct = |is_in_doubt| {
        Deferred::Direct(DirectProgress {
            fd,
            position: a,
            calls: [b as u32, (b >> 32) as u32],
            bytes: [c, d],
            end: e,
            is_in_doubt,
        })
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
        direct(false),
        direct(true),
    ]
}

fn encode(changes: &[Deferred]) -> Vec<u8> {
    let mut bytes = Grow(vec![]);
    for change in changes {
        JournalEntry::from(*change).put(&mut bytes).unwrap();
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
        let entry = JournalEntry {
            kind,
            number: 0,
            args: [0; 5],
        };
        let expected = known.get((kind as usize).wrapping_sub(1)).copied();
        assert_eq!(Deferred::try_from(entry).ok(), expected, "{kind}");
    }
}

#[test]
fn every_unused_bit_must_be_zero() {
    for change in changes(u32::MAX, [u64::MAX; 5]) {
        let full = JournalEntry::from(change);
        let numbers = (0..32).map(|bit| JournalEntry {
            number: full.number | 1 << bit,
            ..full
        });
        let args = (0..5 * 64).map(|bit| {
            let mut entry = full;
            entry.args[bit / 64] |= 1 << (bit % 64);
            entry
        });
        for entry in numbers.chain(args).filter(|entry| *entry != full) {
            assert_eq!(Deferred::try_from(entry), Err(Malformed), "{entry:x?}");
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
    assert_eq!(call.journal.iter().count(), 14);
    assert_eq!(call.data, b"data");
    for len in 0..bytes.len() - call.data.len() {
        assert_eq!(Call::decode(&bytes[..len]), Err(Malformed), "{len}");
    }
}

#[test]
fn a_slice_takes_exactly_its_length() {
    let change = Deferred::Brk { end: 1 };
    let (entry, mut bytes) = (JournalEntry::from(change), [0xff; ENTRY_LEN]);
    assert_eq!(entry.put(&mut &mut bytes[1..]), Err(Full));
    let mut rest = &mut bytes[..];
    assert_eq!(entry.put(&mut rest), Ok(()));
    assert_eq!(Put::put(&mut rest, &[0]), Err(Full));
    assert_eq!(bytes[..], encode(&[change]));
}

proptest! {
    #[test]
    fn changes_arrive_unchanged_and_in_order(number in any::<u32>(), args in any::<[u64; 5]>()) {
        let sent = changes(number, args);
        let bytes = counted(&encode(&sent));
        let entries = Journal::decode(&bytes).unwrap().entries;
        prop_assert!(entries.iter().map(Deferred::try_from).eq(sent.map(Ok)));
    }
}
