// SPDX-License-Identifier: GPL-2.0-only

//! A Bloom filter of the names in a directory.
//!
//! A compiler looks for each header in several directories that do not have it. With the filter of
//! such a directory, a node answers all those lookups but the first two. A false positive costs
//! one round trip, so the hash needs no secret key.

use super::KeyedHash;
use crate::wire::call::FILTER_LEN;

/// The most names in a filter. One in seven other names then passes it.
pub const MAX_NAMES: usize = 512;

/// The length of the longest name that a filter excludes. A file system may reject a longer one.
const MAX_NAME_LEN: usize = 255;

/// The number of bits for each name.
const PROBES: u32 = 3;

/// See the module documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameFilter(pub [u8; FILTER_LEN]);

impl NameFilter {
    /// Creates the filter of a directory that has these `names`.
    pub fn of<'a>(names: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut filter = Self([0; FILTER_LEN]);
        for (at, bit) in names.flat_map(probes) {
            if let Some(byte) = filter.0.get_mut(at) {
                *byte |= bit;
            }
        }
        filter
    }

    /// Returns whether a lookup of `name` in the directory is certain to find nothing.
    pub fn excludes(&self, name: &[u8]) -> bool {
        let is_entry = !matches!(name, b"" | b"." | b"..") && name.len() <= MAX_NAME_LEN;
        is_entry && probes(name).any(|(at, bit)| self.0.get(at).is_some_and(|it| it & bit == 0))
    }
}

/// Returns the bytes and the bits that stand for `name`.
fn probes(name: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let hash = KeyedHash(0, 0).of(&[], name);
    (0..PROBES).map(move |probe| {
        let number = usize::from((hash >> (16 * probe)) as u16);
        (number / 8 % FILTER_LEN, 1 << (number % 8))
    })
}
