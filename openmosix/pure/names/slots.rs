// SPDX-License-Identifier: GPL-2.0-only

//! A hash table of fixed size that forgets its oldest entries.

use core::ops::DerefMut;

/// The number of entries among which a key may be found.
const WAYS: usize = 4;

/// Allocates the memory of tables.
pub trait SlotStorage {
    /// An owned slice.
    type Slice<T>: DerefMut<Target = [T]>;

    /// Returns `len` copies of `value`, or `None` if memory is short.
    fn filled<T: Clone>(value: T, len: usize) -> Option<Self::Slice<T>>;
}

/// A set-associative table. Keys must be evenly distributed; zero marks a free slot.
pub struct Slots<S: SlotStorage, V>(S::Slice<(u64, V)>);

impl<S: SlotStorage, V: Copy> Slots<S, V> {
    /// The bytes that an entry takes.
    pub const ENTRY_SIZE: usize = size_of::<(u64, V)>();

    /// Creates a table with room for about `len` entries. Free slots hold `unused`.
    pub fn new(len: usize, unused: V) -> Option<Self> {
        S::filled((0, unused), (len / WAYS).max(1) * WAYS).map(Self)
    }

    /// Returns the size of the table in bytes.
    pub fn bytes(&self) -> usize {
        self.0.len() * Self::ENTRY_SIZE
    }

    /// Returns the slots in which `key` may be, the newest first.
    fn set(&mut self, key: u64) -> &mut [(u64, V)] {
        let sets = (self.0.len() / WAYS) as u64;
        let first = key.checked_rem(sets).unwrap_or(0) as usize * WAYS;
        self.0.get_mut(first..first + WAYS).unwrap_or_default()
    }

    /// Finds an entry.
    pub fn get(&mut self, key: u64) -> Option<&mut V> {
        let slot = self.set(key).iter_mut().find(|slot| slot.0 == key)?;
        Some(&mut slot.1)
    }

    /// Adds or replaces an entry. If its set is full, the oldest entry there is dropped.
    pub fn insert(&mut self, key: u64, value: V) {
        let set = self.set(key);
        let position = |wanted| set.iter().position(|slot| slot.0 == wanted);
        let replaced = position(key).or_else(|| position(0)).unwrap_or(WAYS - 1);
        set.copy_within(..replaced, 1);
        if let Some(first) = set.first_mut() {
            *first = (key, value);
        }
    }

    /// Removes an entry, if it exists.
    pub fn remove(&mut self, key: u64) {
        if let Some(slot) = self.set(key).iter_mut().find(|slot| slot.0 == key) {
            slot.0 = 0;
        }
    }
}
