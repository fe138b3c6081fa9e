// SPDX-License-Identifier: GPL-2.0-only

//! Storage for a lease table on the host.

use crate::{
    lease::table::{LeaseTable, MapFamily, MapKey, OrderedMap},
    wire::Full,
};
use std::{cell::Cell, collections::BTreeMap, hash::Hash};

thread_local! {
    /// Makes one insertion fail after this many have succeeded.
    pub(crate) static FAIL_AFTER: Cell<Option<u32>> = const { Cell::new(None) };
}

pub(super) type Table = LeaseTable<BTrees>;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct BTrees;

impl MapFamily for BTrees {
    type Map<V: Copy + Eq + Hash> = BTree<V>;
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct BTree<V>(BTreeMap<MapKey, V>);

impl<V> Default for BTree<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V: Copy> OrderedMap<V> for BTree<V> {
    fn insert(&mut self, key: MapKey, value: V) -> Result<(), Full> {
        if FAIL_AFTER.replace(FAIL_AFTER.get().and_then(|left| left.checked_sub(1))) == Some(0) {
            return Err(Full);
        }
        self.0.insert(key, value);
        Ok(())
    }

    fn remove(&mut self, key: MapKey) -> Option<V> {
        self.0.remove(&key)
    }

    fn get_mut(&mut self, key: MapKey) -> Option<&mut V> {
        self.0.get_mut(&key)
    }

    fn lower_bound(&self, key: MapKey) -> Option<(MapKey, V)> {
        self.0
            .range(key..)
            .next()
            .map(|(key, value)| (*key, *value))
    }
}
