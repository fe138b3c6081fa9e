// SPDX-License-Identifier: GPL-2.0-only

//! Counts the watches of each file, so that a write to any other file skips the list of recorders.
//!
//! The files are spread over buckets by their inode numbers. A write reads the size of its bucket,
//! and takes the lock of that bucket only if it is not empty.

use crate::sys::recorder::InodeKey;
use kernel::{
    new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNodeReservation, //
    },
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SetOnce,
        SpinLock, //
    }, //
};

const BUCKETS: usize = 4096;

/// The number of watches of each watched file in a bucket.
type WatchCounts = SpinLock<RBTree<InodeKey, u32>>;

static COUNTS: SetOnce<KVec<Pin<KBox<WatchCounts>>>> = SetOnce::new();
/// The number of watches in each bucket.
static SIZES: [Atomic<u32>; BUCKETS] = [const { Atomic::new(0) }; BUCKETS];

/// Creates the empty buckets.
pub(super) fn start() -> Result {
    let mut all = KVec::with_capacity(BUCKETS, GFP_KERNEL)?;
    for _ in 0..BUCKETS {
        let counts = new_spinlock!(RBTree::new(), "recorder::index::COUNTS");
        all.push(KBox::pin_init(counts, GFP_KERNEL)?, GFP_KERNEL)?;
    }
    COUNTS.populate(all);
    Ok(())
}

fn size(key: InodeKey) -> &'static Atomic<u32> {
    &SIZES[key.number as usize % BUCKETS]
}

fn counts(key: InodeKey) -> Option<&'static WatchCounts> {
    Some(COUNTS.as_ref()?.get(key.number as usize % BUCKETS)?)
}

/// Counts a new watch. The first one of a file uses `node`.
pub(super) fn add(key: InodeKey, node: RBTreeNodeReservation<InodeKey, u32>) {
    let Some(mut counts) = counts(key).map(SpinLock::lock) else {
        return;
    };
    match counts.get_mut(&key) {
        Some(count) => *count += 1,
        None => drop(counts.insert(node.into_node(key, 1))),
    }
    size(key).fetch_add(1, Relaxed);
}

/// Reverts [`add`].
pub(super) fn remove(key: InodeKey) {
    let Some(mut counts) = counts(key).map(SpinLock::lock) else {
        return;
    };
    match counts.get_mut(&key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(&key)),
    }
    size(key).fetch_sub(1, Relaxed);
}

/// Returns whether any recorder watches a file.
pub(super) fn is_watched(key: InodeKey) -> bool {
    size(key).load(Relaxed) != 0 && counts(key).is_some_and(|it| it.lock().get(&key).is_some())
}
