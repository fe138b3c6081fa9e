// SPDX-License-Identifier: GPL-2.0-only

//! The choice of the cipher.

use crate::wire::cipher::{Cipher, CipherCosts};

fn chosen(one: (u64, u64), other: (u64, u64)) -> Cipher {
    let [one, other] = [one, other].map(|(aes_ns, chacha_ns)| CipherCosts::new(aes_ns, chacha_ns));
    assert_eq!(one.choose(other), other.choose(one));
    one.choose(other)
}

#[test]
fn the_slower_node_decides() {
    let (with_aes_ni, without) = ((2_000, 6_000), (150_000, 20_000));
    assert_eq!(chosen(with_aes_ni, with_aes_ni), Cipher::Aes128Gcm);
    assert_eq!(chosen(with_aes_ni, without), Cipher::ChaCha20Poly1305);
    assert_eq!(chosen((9_000, 90_000), (50_000, 1_000)), Cipher::Aes128Gcm);
}

#[test]
fn a_small_difference_or_a_missing_measurement_keeps_aes() {
    let slow = (u64::MAX, 20_000);
    assert_eq!(chosen((100_000, 90_000), (1, 1)), Cipher::Aes128Gcm);
    assert_eq!(chosen(slow, slow), Cipher::ChaCha20Poly1305);
    assert_eq!(chosen(slow, (0, 0)), Cipher::Aes128Gcm);
    assert_eq!(chosen(slow, (1_000, 0)), Cipher::Aes128Gcm);
}
