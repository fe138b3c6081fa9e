// SPDX-License-Identifier: GPL-2.0-only

//! Keys, proofs and random numbers.
//!
//! C headers: [`include/crypto/sha2.h`](srctree/include/crypto/sha2.h),
//! [`include/crypto/curve25519.h`](srctree/include/crypto/curve25519.h)

use crate::names::KeyedHash;
use kernel::{
    bindings,
    ffi::c_void,
    prelude::*, //
};

safe_calls! {
    /// Returns the nanoseconds that a cipher needs for a full TLS record, or 0.
    time_cipher = openmosix_time_cipher(chacha: bool) -> u64;
}

/// Bytes of a key, and of a proof.
pub(crate) const SIZE: usize = 32;

/// A secret. It is wiped when dropped, and nothing prints it.
pub(crate) struct Secret([u8; SIZE]);

impl Secret {
    /// Takes over these bytes; the caller's copy is wiped.
    pub(crate) fn take(bytes: &mut [u8; SIZE]) -> Self {
        let secret = Self(*bytes);
        wipe(bytes);
        secret
    }

    /// The HMAC-SHA256 of `data` with this key.
    pub(crate) fn hmac(&self, data: &[u8]) -> [u8; SIZE] {
        let mut proof = [0; SIZE];
        // SAFETY: All pointers are valid for their lengths, and `proof` has the size of a SHA-256.
        unsafe {
            bindings::hmac_sha256_usingrawkey(
                self.0.as_ptr(),
                SIZE,
                data.as_ptr(),
                data.len(),
                proof.as_mut_ptr(),
            )
        };
        proof
    }

    /// A secret that follows from this one and `data`.
    pub(crate) fn derive(&self, data: &[u8]) -> Self {
        Self::take(&mut self.hmac(data))
    }

    /// Its bytes, for C.
    pub(super) fn as_ptr(&self) -> *const u8 {
        self.0.as_ptr()
    }

    /// Whether both are the same key.
    pub(crate) fn same(&self, other: &Secret) -> bool {
        same(&self.0, &other.0)
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        wipe(&mut self.0);
    }
}

/// One side of an exchange of keys by X25519, which is used for one connection.
pub(crate) struct KeyExchange {
    secret: Secret,
    public: [u8; SIZE],
}

impl KeyExchange {
    /// Makes a pair of keys.
    pub(crate) fn new() -> Result<Self> {
        let secret = Secret::take(&mut random());
        let mut public = [0; SIZE];
        // SAFETY: Both have the size of a key.
        let is_made =
            unsafe { bindings::curve25519_generate_public(public.as_mut_ptr(), secret.as_ptr()) };
        is_made.then_some(Self { secret, public }).ok_or(EAGAIN)
    }

    /// Returns the key to tell the other side.
    pub(crate) fn public(&self) -> [u8; SIZE] {
        self.public
    }

    /// Returns the secret that only the two sides know.
    ///
    /// # Errors
    ///
    /// `EPROTO`: with this key of the other side everybody would know it.
    pub(crate) fn agree(&self, theirs: &[u8; SIZE]) -> Result<Secret> {
        let mut agreed = [0; SIZE];
        // SAFETY: All have the size of a key.
        let is_secret = unsafe {
            bindings::curve25519(agreed.as_mut_ptr(), self.secret.as_ptr(), theirs.as_ptr())
        };
        let agreed = Secret::take(&mut agreed);
        is_secret.then_some(agreed).ok_or(EPROTO)
    }
}

/// Compares in a time that does not depend on the content.
pub(crate) fn same(a: &[u8; SIZE], b: &[u8; SIZE]) -> bool {
    // SAFETY: Both are valid for `SIZE` bytes.
    unsafe {
        bindings::crypto_memneq(
            a.as_ptr().cast::<c_void>(),
            b.as_ptr().cast::<c_void>(),
            SIZE,
        ) == 0
    }
}

/// Overwrites secret bytes.
pub(crate) fn wipe(bytes: &mut [u8]) {
    // SAFETY: `bytes` is valid for its length.
    unsafe { bindings::memzero_explicit(bytes.as_mut_ptr().cast::<c_void>(), bytes.len()) };
}

/// Fresh random bytes.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    // SAFETY: `bytes` is valid for its length.
    unsafe { bindings::get_random_bytes(bytes.as_mut_ptr().cast::<c_void>(), N) };
    bytes
}

/// Returns a hash function with a random key.
pub(crate) fn keyed_hash() -> KeyedHash {
    KeyedHash(u64::from_ne_bytes(random()), u64::from_ne_bytes(random()))
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kernel::macros::kunit_tests(openmosix_crypto)]
mod tests {
    use super::*;

    /// The second test case of RFC 4231. A key that is filled up with zeros is the same key.
    const KEY: [u8; SIZE] = *b"Jefe\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    const DATA: &[u8] = b"what do ya want for nothing?";
    const PROOF: [u8; SIZE] = [
        0x5b, 0xdc, 0xc1, 0x46, 0xbf, 0x60, 0x75, 0x4e, 0x6a, 0x04, 0x24, 0x26, 0x08, 0x95, 0x75,
        0xc7, 0x5a, 0x00, 0x3f, 0x08, 0x9d, 0x27, 0x39, 0x83, 0x9d, 0xec, 0x58, 0xb9, 0x64, 0xec,
        0x38, 0x43,
    ];

    #[test]
    fn proofs_are_hmac_sha256() {
        let mut bytes = KEY;
        let key = Secret::take(&mut bytes);
        assert_eq!(bytes, [0; SIZE]);
        assert!(same(&key.hmac(DATA), &PROOF));
        assert!(!same(&key.hmac(b"something else"), &PROOF));
        assert!(key.same(&Secret::take(&mut { KEY })));
        assert!(!key.same(&Secret::take(&mut { PROOF })));
    }

    #[test]
    fn both_sides_agree() -> Result {
        let (here, there) = (KeyExchange::new()?, KeyExchange::new()?);
        assert!(here.public() != there.public());
        let agreed = here.agree(&there.public())?;
        assert!(agreed.same(&there.agree(&here.public())?));
        assert!(here.agree(&[0; SIZE]).is_err());
        Ok(())
    }

    #[test]
    fn every_bit_counts_in_a_comparison() {
        for byte in 0..SIZE {
            for bit in 0..8 {
                let mut other = PROOF;
                if let Some(byte) = other.get_mut(byte) {
                    *byte ^= 1 << bit;
                }
                assert!(!same(&PROOF, &other));
            }
        }
    }

    #[test]
    fn randomness_differs() {
        assert!(random::<16>() != random::<16>());
    }
}
