// SPDX-License-Identifier: GPL-2.0-only

//! Flag sets, codes, options and padding.

use crate::wire::{
    Code, Flags, Malformed,
    call::CallFlag,
    codec::{Field, decode, put_zeros},
    prepare::Reason,
};

fn encoded<'a>(value: &impl Field<'a>) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.put(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_code_keeps_a_number_that_its_enum_rejects() {
    assert_eq!(decode::<Reason>(&[4, 0]), Ok(Reason::Memory));
    assert_eq!(decode::<Reason>(&[4, 1]), Err(Malformed));
    let unknown: Code<Reason> = decode(&[4, 1]).unwrap();
    assert_eq!((unknown.variant(), encoded(&unknown)), (None, vec![4, 1]));
}

#[test]
fn a_wide_code_is_not_truncated() {
    let code = Code::<Reason, u64>::from(Reason::Memory);
    assert_eq!(encoded(&code), 4_u64.to_le_bytes());
    assert_eq!(code, Reason::Memory);
    let unknown = Code::<Reason, u64>::from_number(1 << 16 | 4);
    assert_eq!(unknown.variant(), None);
    assert_ne!(unknown, Reason::Memory);
}

#[test]
fn an_option_has_a_count_of_zero_or_one() {
    for (value, bytes) in [(None, &[0, 0][..]), (Some(7_u8), &[1, 0, 7])] {
        assert_eq!(encoded(&value), bytes);
        assert_eq!(decode(bytes), Ok(value));
    }
    for bytes in [&[1, 0][..], &[2, 0, 7], &[2, 0, 7, 7], &[1, 1, 7]] {
        assert_eq!(decode::<Option<u8>>(bytes), Err(Malformed), "{bytes:?}");
    }
}

#[test]
fn padding_has_any_length() {
    for len in 0..200 {
        let mut bytes = Vec::new();
        put_zeros(&mut bytes, len).unwrap();
        assert_eq!(bytes, vec![0; len]);
    }
}

#[test]
fn flags_keep_unknown_bits() {
    let mut flags: Flags<CallFlag> = decode(&[1, 0, 0, 0x80]).unwrap();
    assert!(flags.contains(CallFlag::Carried) && !flags.contains(CallFlag::WantsView));
    assert!(flags.intersects(CallFlag::Carried | CallFlag::WantsView));
    assert!(!flags.are_known());
    flags.set(CallFlag::Carried, false);
    flags.set(CallFlag::HasSignals, true);
    assert_eq!(encoded(&flags), [4, 0, 0, 0x80]);
    let known = CallFlag::Carried.only_if(false) | CallFlag::WantsView.only_if(true);
    assert!(known.are_known() && known.bits() == 2);
}
