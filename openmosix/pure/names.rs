// SPDX-License-Identifier: GPL-2.0-only

//! The name cache, from which a guest's node answers path lookups without a round trip.
//!
//! ```text
//!  guest's node                            home node
//!  lookup  recognises the call
//!  cache   has no valid answer ── Call ──▶ walk   leases each directory of the path
//!                                                 the deputy makes the native call
//!  cache   applies the notices, ◀─ Reply ── result, steps of the walk, notices
//!          stores the answer
//! ```
//!
//! Every cached answer is the result of a native call. The walk only finds out what that result
//! depends on. This module uses `core` only; callers provide the locks, the storage and the time.
//!
//! See Documentation/openmosix/internals/names.rst.

pub mod cache;
pub mod filter;
pub mod lookup;
pub mod slots;
pub mod walk;

use core::hash::Hasher;

/// A hash function whose collisions cannot be found without its key.
#[derive(Clone, Copy)]
pub struct KeyedHash(pub u64, pub u64);

impl KeyedHash {
    /// Hashes `words` and `bytes`. The result is never zero.
    #[allow(deprecated, reason = "`core` has no other keyed hash function")]
    pub fn of(self, words: &[u64], bytes: &[u8]) -> u64 {
        let mut hasher = core::hash::SipHasher::new_with_keys(self.0, self.1);
        hasher.write_usize(words.len());
        words.iter().for_each(|word| hasher.write_u64(*word));
        hasher.write(bytes);
        hasher.finish().max(1)
    }
}
