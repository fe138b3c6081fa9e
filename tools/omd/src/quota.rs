// SPDX-License-Identifier: GPL-2.0-only
//! A limit on concurrent uses per client, so that one client cannot exhaust a resource.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};

use crate::state::lock;

type Counts<K> = Arc<Mutex<HashMap<K, usize>>>;

pub struct Quota<K> {
    per_key: usize,
    total: usize,
    counts: Counts<K>,
}

/// One use, which ends on drop.
pub struct Permit<K: Eq + Hash> {
    key: K,
    counts: Counts<K>,
}

impl<K: Copy + Eq + Hash> Quota<K> {
    pub fn new(per_key: usize, total: usize) -> Self {
        Self { per_key, total, counts: Counts::default() }
    }

    /// Returns `None` if `key`, or all keys together, are at the limit.
    pub fn acquire(&self, key: K) -> Option<Permit<K>> {
        let mut counts = lock(&self.counts);
        let own = counts.get(&key).copied().unwrap_or(0);
        if own >= self.per_key || counts.values().sum::<usize>() >= self.total {
            return None;
        }
        counts.insert(key, own + 1);
        Some(Permit { key, counts: Arc::clone(&self.counts) })
    }
}

impl<K: Eq + Hash> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        match counts.get_mut(&self.key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(counts.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_limits_hold_until_a_permit_is_dropped() {
        let quota = Quota::new(2, 3);
        let (first, _second) = (quota.acquire('a').unwrap(), quota.acquire('a').unwrap());
        assert!(quota.acquire('a').is_none());
        let _third = quota.acquire('b').unwrap();
        assert!(quota.acquire('c').is_none());
        drop(first);
        assert!(quota.acquire('a').is_some());
    }
}
