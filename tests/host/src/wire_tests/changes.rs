// SPDX-License-Identifier: GPL-2.0-only

//! Bytes of memory that a system call has changed go back, and nothing else.

use super::{
    every::{Grow, decode},
    samples::payload,
};
use crate::wire::{
    Kind, Malformed, PAGE,
    changes::{Changes, MOST, compare, put},
};
use proptest::prelude::*;

const AT: u64 = 0x7000;

/// The changes, encoded.
fn changes(old: &[u8; PAGE], new: &[u8; PAGE]) -> Vec<u8> {
    let mut bytes = Grow(Vec::new());
    compare(AT, old, new, &mut bytes).unwrap();
    bytes.0
}

fn apply(bytes: &[u8], page: &mut [u8; PAGE]) {
    for (addr, data) in Changes::new(bytes).unwrap().iter() {
        let from = usize::try_from(addr - AT).unwrap();
        page[from..from + data.len()].copy_from_slice(data);
    }
}

#[test]
fn what_is_the_same_says_nothing() {
    assert!(changes(&[7; PAGE], &[7; PAGE]).is_empty());
    assert_eq!(Changes::new(&[]).unwrap().iter().count(), 0);
}

#[test]
fn every_other_byte_is_the_most() {
    let mut new = [1; PAGE];
    for byte in new.iter_mut().step_by(2) {
        *byte = 2;
    }
    assert_eq!(changes(&[1; PAGE], &new).len(), MOST);
}

#[test]
fn a_change_has_bytes_and_lies_in_one_page() {
    let bytes = |addr: u64, data: &[u8]| {
        let mut bytes = Grow(Vec::new());
        put(addr, data, &mut bytes).unwrap();
        bytes.0
    };
    for (addr, len) in [(0, PAGE), (1, PAGE - 1), (u64::MAX, 1)] {
        assert!(Changes::new(&bytes(addr, &vec![0; len])).is_ok());
    }
    for (addr, len) in [(0, 0), (0, PAGE + 1), (1, PAGE), (u64::MAX, 2)] {
        assert_eq!(Changes::new(&bytes(addr, &vec![0; len])), Err(Malformed));
    }
}

#[test]
fn a_message_ends_with_a_whole_change() {
    let whole = payload(Kind::Poke);
    let understood: Vec<usize> = (0..=whole.len())
        .filter(|len| decode(Kind::Poke, &whole[..*len]).is_ok())
        .collect();
    assert_eq!(understood, [4, 20, whole.len()]);
}

/// A page of few values: many bytes happen to be the same.
fn page() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(0..3_u8, PAGE)
}

proptest! {
    /// Other bytes of the page that somebody writes meanwhile stay.
    #[test]
    fn only_what_changed_is_written(old in page(), new in page(), others in page()) {
        let old: [u8; PAGE] = old.try_into().unwrap();
        let new: [u8; PAGE] = new.try_into().unwrap();
        let mut seen: [u8; PAGE] = others.clone().try_into().unwrap();
        apply(&changes(&old, &new), &mut seen);
        for at in 0..PAGE {
            let wanted = if old[at] == new[at] { others[at] } else { new[at] };
            prop_assert_eq!(seen[at], wanted, "byte {}", at);
        }
    }
}
