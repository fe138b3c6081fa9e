// SPDX-License-Identifier: GPL-2.0-only
//! A limit on concurrent uses per user, so that one user cannot exhaust a resource.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use crate::state::lock;

/// The number of uses by user id.
type Counts = Arc<Mutex<HashMap<u32, usize>>>;

pub struct Quota {
    per_user: usize,
    total: usize,
    counts: Counts,
}

/// One use, which ends on drop.
pub struct Permit {
    uid: u32,
    counts: Counts,
}

impl Quota {
    pub fn new(per_user: usize, total: usize) -> Self {
        Self { per_user, total, counts: Counts::default() }
    }

    /// Returns `None` if the user, or all users together, are at the limit.
    pub fn acquire(&self, uid: u32) -> Option<Permit> {
        let mut counts = lock(&self.counts);
        let own = counts.get(&uid).copied().unwrap_or(0);
        if own >= self.per_user || counts.values().sum::<usize>() >= self.total {
            return None;
        }
        counts.insert(uid, own + 1);
        Some(Permit { uid, counts: Arc::clone(&self.counts) })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        match counts.get_mut(&self.uid) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(counts.remove(&self.uid)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_limits_hold_until_a_permit_is_dropped() {
        let quota = Quota::new(2, 3);
        let (first, _second) = (quota.acquire(1).unwrap(), quota.acquire(1).unwrap());
        assert!(quota.acquire(1).is_none());
        let _third = quota.acquire(2).unwrap();
        assert!(quota.acquire(3).is_none());
        drop(first);
        assert!(quota.acquire(1).is_some());
    }
}
