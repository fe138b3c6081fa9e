// SPDX-License-Identifier: GPL-2.0-only

//! The choice of the cipher for a connection.
//!
//! Each node measures both ciphers, and announces their costs in
//! [`Hello::costs`](super::hello::Hello::costs). Both sides derive the same choice from the
//! two hellos, which the handshake authenticates.

use super::Wire;

/// The unit of a cost, in nanoseconds.
const UNIT_NS: u64 = 250;

/// The cipher of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cipher {
    Aes128Gcm,
    ChaCha20Poly1305,
}

/// The time that a node needs to encrypt 16 KiB, in units of 250 ns, or 0 if it is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct CipherCosts {
    /// With AES-128-GCM.
    aes: u16,
    /// With ChaCha20-Poly1305.
    chacha: u16,
}

impl CipherCosts {
    /// Converts measurements.
    pub fn new(aes_ns: u64, chacha_ns: u64) -> Self {
        let cost = |ns: u64| u16::try_from(ns.div_ceil(UNIT_NS)).unwrap_or(u16::MAX);
        Self {
            aes: cost(aes_ns),
            chacha: cost(chacha_ns),
        }
    }

    /// Returns the cipher for two nodes. The slower node limits a stream, and ChaCha20 must save it
    /// a fifth of the time, so that noise in the measurement does not decide.
    pub fn choose(self, other: Self) -> Cipher {
        let is_known = [self, other].iter().all(|it| it.aes != 0 && it.chacha != 0);
        let aes = u32::from(self.aes.max(other.aes));
        let chacha = u32::from(self.chacha.max(other.chacha));
        if is_known && chacha * 5 <= aes * 4 {
            Cipher::ChaCha20Poly1305
        } else {
            Cipher::Aes128Gcm
        }
    }
}
