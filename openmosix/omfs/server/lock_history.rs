// SPDX-License-Identifier: GPL-2.0-only

//! Remembers when each file was last locked, also across an eviction or an unmount.
//!
//! The history is exact for the files that it contains. Once it is full, it admits only the files
//! that the server asks it to [`watch`], and knows nothing about the others.

use crate::sys::mfs::vfs::{
    self,
    VfsInode, //
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        atomic::{
            Atomic,
            Full,
            Relaxed, //
        },
        Mutex,
        MutexGuard,
        SetOnce, //
    },
};
use pin_init::pin_init_array_from_fn;

/// The unit of time in the history. Zero means never.
pub(super) type LockEpoch = u64;

pub(super) const BOOT_EPOCH: LockEpoch = 1;

/// The number of files up to which a lock adds its file, and up to which a watch does.
const MAX_LOCKED: usize = 100_000;
const MAX_WATCHED: usize = 1_000_000;

/// Every file lock on this node takes the mutex of one shard.
const SHARDS: usize = 64;

/// A lock, as far as the history tells locks apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LockUse {
    file: u64,
    device: u64,
    is_exclusive: bool,
}

/// The last epochs in which a file had any lock, and an exclusive one.
struct LastLocks {
    any: LockEpoch,
    exclusive: LockEpoch,
    /// The device of the last lock. The block-level clones of a file share its entry.
    device: u64,
    is_watched: bool,
}

/// The state of a file in the history before a lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Novelty {
    /// The file has already been locked in this epoch, on the same device.
    Repeated,
    First,
    /// Like `First`, for a file that a session had locked at its end.
    FirstOfWatched,
}

#[derive(Default)]
struct HistoryShard {
    files: RBTree<u64, LastLocks>,
    /// The last epoch in which a file was locked that had no room in `files`.
    missed: LockEpoch,
}

type HistoryShards = [Mutex<HistoryShard>; SHARDS];

static HISTORY: SetOnce<Pin<KBox<HistoryShards>>> = SetOnce::new();
static FILES: Atomic<usize> = Atomic::new(0);
static EPOCH: Atomic<LockEpoch> = Atomic::new(BOOT_EPOCH);

pub(super) fn start() -> Result {
    let shards = pin_init_array_from_fn(|_| new_mutex!(HistoryShard::default(), "HISTORY"));
    HISTORY.populate(KBox::pin_init(shards, GFP_KERNEL)?);
    Ok(())
}

fn shard_of(file: u64) -> Option<MutexGuard<'static, HistoryShard>> {
    Some(HISTORY.as_ref()?.get(file as usize % SHARDS)?.lock())
}

pub(super) fn epoch() -> LockEpoch {
    EPOCH.load(Relaxed)
}

/// Begins an epoch, and returns it.
pub(super) fn begin_epoch() -> LockEpoch {
    EPOCH.fetch_add(1, Full) + 1
}

/// Has the later locks of `inode` recorded even if the history is full.
pub(super) fn watch(inode: &VfsInode) {
    let file = vfs::history_key(inode);
    if let Some(mut shard) = shard_of(file) {
        if let Some(last) = shard.find_or_add(file, MAX_WATCHED) {
            last.is_watched = true;
        }
    }
}

impl HistoryShard {
    fn find_or_add(&mut self, file: u64, limit: usize) -> Option<&mut LastLocks> {
        if self.files.get(&file).is_none() && FILES.load(Relaxed) < limit {
            let last = LastLocks {
                any: self.missed,
                exclusive: self.missed,
                device: 0,
                is_watched: false,
            };
            let added = self.files.try_create_and_insert(file, last, GFP_KERNEL);
            FILES.add(usize::from(added.is_ok()), Relaxed);
        }
        self.files.get_mut(&file)
    }
}

impl LockUse {
    pub(super) fn new(inode: &VfsInode, is_exclusive: bool) -> Self {
        Self {
            file: vfs::history_key(inode),
            device: vfs::device_key(inode.superblock()),
            is_exclusive,
        }
    }

    /// Records that a client has restored the lock in `epoch`. The next lock is no repetition of it.
    pub(super) fn record_restored(self, epoch: LockEpoch) {
        Self { device: 0, ..self }.record_in(epoch);
    }

    /// Records that a program has taken the lock in `epoch`.
    pub(super) fn record_in(self, epoch: LockEpoch) -> Novelty {
        let Some(mut shard) = shard_of(self.file) else {
            return Novelty::First;
        };
        let Some(last) = shard.find_or_add(self.file, MAX_LOCKED) else {
            shard.missed = shard.missed.max(epoch);
            return Novelty::First;
        };
        let is_new = last.any < epoch || last.device != self.device;
        let novelty = match (is_new, last.is_watched) {
            (false, _) => Novelty::Repeated,
            (true, false) => Novelty::First,
            (true, true) => Novelty::FirstOfWatched,
        };
        last.any = last.any.max(epoch);
        last.device = self.device;
        if self.is_exclusive {
            last.exclusive = last.exclusive.max(epoch);
        }
        novelty
    }

    /// Fails with `ENOLCK` if the file has had a conflicting lock in epoch `since` or later, and with
    /// `EOVERFLOW` if that is unknown.
    pub(super) fn check_uncontested(self, since: LockEpoch) -> Result {
        let shard = shard_of(self.file).ok_or(ENOLCK)?;
        let (last, error) = match shard.files.get(&self.file) {
            Some(last) if self.is_exclusive => (last.any, ENOLCK),
            Some(last) => (last.exclusive, ENOLCK),
            None => (shard.missed, EOVERFLOW),
        };
        (last < since).then_some(()).ok_or(error)
    }
}
