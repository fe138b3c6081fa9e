// SPDX-License-Identifier: GPL-2.0-only

//! A map of the changes that the disk may still lack. Its entries expire.

use crate::sys::machine::now_ms;
use kernel::{
    prelude::*,
    rbtree::RBTree, //
};

/// An entry lasts at least this long. XFS and Btrfs write their journals every 30 seconds.
const PERIOD_MS: u64 = 40_000;

/// The entries of the current and the previous period.
pub(super) struct RecentMap<K, V> {
    trees: [RBTree<K, V>; 2],
    period: u64,
}

impl<K: Ord, V: Copy> RecentMap<K, V> {
    pub(super) fn new() -> Self {
        Self {
            trees: Default::default(),
            period: 0,
        }
    }

    fn trees(&mut self) -> &mut [RBTree<K, V>; 2] {
        let period = now_ms() / PERIOD_MS;
        for _ in 0..(period - core::mem::replace(&mut self.period, period)).min(2) {
            let [current, previous] = &mut self.trees;
            *previous = core::mem::take(current);
        }
        &mut self.trees
    }

    pub(super) fn get(&mut self, key: &K) -> Option<V> {
        self.trees().iter().find_map(|tree| tree.get(key).copied())
    }

    pub(super) fn insert(&mut self, key: K, value: V) -> Result {
        let [current, _] = self.trees();
        current
            .try_create_and_insert(key, value, GFP_KERNEL)
            .map(drop)
    }

    pub(super) fn remove(&mut self, key: &K) {
        for tree in self.trees() {
            tree.remove(key);
        }
    }
}
