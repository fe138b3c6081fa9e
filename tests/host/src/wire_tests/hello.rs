// SPDX-License-Identifier: GPL-2.0-only

//! The hello, and what is signed.

use super::hex;
use crate::wire::{
    Flags, Purpose, VERSION,
    cipher::CipherCosts,
    hello::{Hello, Unfit, Use, transcript},
};
use proptest::prelude::*;

fn hello() -> Hello {
    Hello {
        node: 0x0203,
        purpose: Purpose::Process,
        features: Flags::from_bits(0x0506_0708),
        costs: CipherCosts::new(0x0304 * 250, 0x0102 * 250),
        life: 0x0a0b_0c0d,
        public: [0xee; 32],
    }
}

#[test]
fn golden_hello() {
    let golden = hex(&format!(
        "6f70656e4d6f7369 {:04x} 0302 02000000 0807060504030201
         eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee 0d0c0b0a 00000000",
        VERSION.swap_bytes()
    ));
    assert_eq!(hello().encode().to_vec(), golden);
}

#[test]
fn hellos_come_back() {
    for purpose in [
        Purpose::Control,
        Purpose::Process,
        Purpose::Pages,
        Purpose::Files,
        Purpose::Resume,
    ] {
        let hello = Hello { purpose, ..hello() };
        assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
    }
}

#[test]
fn another_version_is_told_apart_from_noise() {
    let mut bytes = hello().encode();
    bytes[8..10].copy_from_slice(&(VERSION + 1).to_le_bytes());
    // What follows the version is that version's own business.
    bytes[10..].fill(0xff);
    assert_eq!(Hello::decode(&bytes), Err(Unfit::Version(VERSION + 1)));
}

#[test]
fn node_zero_and_unknown_purposes_are_refused() {
    let nobody = Hello { node: 0, ..hello() };
    assert_eq!(Hello::decode(&nobody.encode()), Err(Unfit::Malformed));
    for purpose in (0..=0x2_0000_u32).filter(|purpose| !matches!(purpose, 1..=4 | 6)) {
        let mut bytes = hello().encode();
        bytes[12..16].copy_from_slice(&purpose.to_le_bytes());
        assert_eq!(
            Hello::decode(&bytes),
            Err(Unfit::Malformed),
            "purpose {purpose}"
        );
    }
}

#[test]
fn uses_of_a_secret_and_hellos_make_a_difference() {
    let a = hello().encode();
    let b = Hello {
        public: [0xdd; 32],
        ..hello()
    }
    .encode();
    let client = transcript(Use::Client, &a, &b);
    assert_eq!(&client[..16], b"openMosix client");
    assert_eq!(client[16..80], a);
    assert_eq!(client[80..], b);
    let uses = [
        Use::Client,
        Use::Server,
        Use::Taken,
        Use::Closed,
        Use::Shared,
        Use::ToServer,
        Use::ToClient,
    ];
    for (n, one) in uses.into_iter().enumerate() {
        for other in uses.into_iter().skip(n + 1) {
            assert_ne!(transcript(one, &a, &b), transcript(other, &a, &b));
        }
    }
    assert_ne!(client, transcript(Use::Client, &b, &a));
}

proptest! {
    /// Whatever is accepted is said in the only way there is.
    #[test]
    fn accepted_hellos_are_canonical(
        noise in prop::collection::vec(any::<u8>(), 64),
        keep in 0_usize..=64,
    ) {
        let mut bytes = hello().encode();
        bytes[keep..].copy_from_slice(&noise[keep..]);
        if let Ok(hello) = Hello::decode(&bytes) {
            prop_assert_eq!(hello.encode(), bytes);
        }
    }
}
