// SPDX-License-Identifier: GPL-2.0-only

//! The locks that this node holds at one server, from which it restores them in a new session.
//!
//! A lock on one file often protects another. When a lock is lost, the files that the programs of
//! the same login session have open for writing therefore fail too. If the session of a soft mount
//! ends, all locks are lost, and that applies to all programs.
//!
//! A process that has the descriptor of a lock which a recovery has lost can change no file at all.

use super::{
    cache::InodeCache,
    handles::HandleRef,
    session::FileServer, //
};
use crate::{
    files::ranges::remainder,
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        mfs::{
            inode::MfsFile,
            task, //
        },
        monitor::Monitor, //
    },
    wire::{
        file_ops::{
            flag,
            F_UNLCK, //
        },
        files::{
            ObjectName,
            RangeLock, //
        },
    },
};
use kernel::{
    cred::Credential,
    new_mutex, new_spinlock,
    prelude::*,
    rbtree::RBTree,
    sync::{
        aref::ARef,
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SpinLock, //
    },
};

/// The number of login sessions whose lost locks are told apart.
const MAX_LOSERS: usize = 32;

/// Identifies a file at the server, through whichever of its mounts it was opened.
pub(super) type LockedFileId = (u32, [u64; 6]);

/// Identifies the locks of one owner on one file.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LockKey {
    pub(super) file: LockedFileId,
    pub(super) owner: u64,
    pub(super) is_flock: bool,
}

impl LockKey {
    pub(super) fn new(file: &MfsFile, owner: u64, flags: u32) -> Self {
        let [_, _, id @ ..] = file.inode().object();
        Self {
            file: (file.inode().device(), id),
            owner,
            is_flock: flags & flag::LOCK_FLOCK != 0,
        }
    }

    /// Returns the lowest key of the same file.
    pub(super) fn first(self) -> Self {
        Self {
            owner: 0,
            is_flock: false,
            ..self
        }
    }

    /// Returns the next higher key.
    pub(super) fn next(self) -> Self {
        Self {
            owner: self.owner + u64::from(self.is_flock),
            is_flock: !self.is_flock,
            ..self
        }
    }
}

/// The handle of one open file alone, which owns its locks at the server. Closing it releases them.
#[pin_data]
pub(super) struct LockFile {
    pub(super) cache: Arc<InodeCache>,
    pub(super) object: ObjectName,
    pub(super) cred: ARef<Credential>,
    pub(super) open_flags: u32,
    /// A key of the file.
    pub(super) key: LockKey,
    is_lost: Atomic<bool>,
    pub(super) is_closed: Atomic<bool>,
    #[pin]
    handle: SpinLock<HandleRef>,
}

impl LockFile {
    pub(super) fn new(file: &MfsFile, open_flags: u32, handle: HandleRef) -> Result<Arc<Self>> {
        let lock_file = pin_init!(Self {
            cache: file.inode().state().clone(),
            object: file.inode().object(),
            cred: file.cred().into(),
            open_flags,
            key: LockKey::new(file, 0, 0),
            is_lost: Atomic::new(false),
            is_closed: Atomic::new(false),
            handle <- new_spinlock!(handle, "LockFile::handle"),
        });
        Arc::pin_init(lock_file, GFP_KERNEL)
    }

    pub(super) fn handle(&self) -> HandleRef {
        self.handle.lock().clone()
    }

    /// Replaces a stale handle. Another task may have done that, and taken locks through its own.
    pub(super) fn renew(&self, new: HandleRef) {
        let mut handle = self.handle.lock();
        if handle.generation() < new.generation() {
            *handle = new;
        }
    }

    /// Returns whether a recovery has failed to restore a lock of the file.
    pub(super) fn is_refused(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    /// Returns whether locks that were taken through the file have been lost. Does not sleep.
    pub(super) fn is_lost(&self) -> bool {
        let generation = self.handle.lock().generation();
        self.is_refused() || generation <= self.cache.server.locks.lost_all.load(Relaxed)
    }
}

/// The locks of one [`LockKey`].
pub(super) struct HeldLock {
    pub(super) via: Arc<LockFile>,
    /// The flags and the login session of the latest request.
    pub(super) flags: u32,
    pub(super) session_id: u32,
    pub(super) ranges: KVec<RangeLock>,
    /// `ranges` lacks a lock, because memory was short.
    pub(super) is_incomplete: bool,
    /// The last session in which a recovery has restored or lost the locks.
    pub(super) settled_in: u32,
    /// The server may have granted the request of a killed task.
    pub(super) is_in_doubt: bool,
    /// The clock of the barriers when the first of the locks was requested.
    pub(super) since: u64,
    /// The number of lock requests so far, and how many of them are in flight.
    pub(super) started: u64,
    pub(super) requests: u32,
    /// The number of delayed unlocks so far, and how many of them have not taken effect.
    pub(super) delays: u64,
    pub(super) delayed: u32,
}

impl HeldLock {
    /// Returns whether the server neither has nor is about to grant a lock.
    pub(super) fn is_idle(&self) -> bool {
        self.ranges.is_empty() && self.requests == 0 && !self.is_in_doubt && !self.is_incomplete
    }

    /// Records a lock or an unlock that the server has executed.
    pub(super) fn apply(&mut self, lock: &RangeLock) {
        let kept = self.ranges.iter().flat_map(|held| remainder(*held, lock));
        let mut ranges = KVec::new();
        for range in Iterator::chain(kept, (lock.kind != F_UNLCK).then_some(*lock)) {
            self.is_incomplete |= ranges.push(range, GFP_KERNEL).is_err();
        }
        self.ranges = ranges;
    }
}

pub(super) type LockTable = RBTree<LockKey, HeldLock>;

/// A login session, and the last session with the server in which it has lost a lock.
#[derive(Clone, Copy, Default)]
struct LostLock {
    session_id: u32,
    generation: u32,
}

/// See the module documentation.
#[pin_data]
pub(super) struct HeldLocks {
    has_entries: Atomic<bool>,
    /// The last session in which all locks were lost, and the last in which any were.
    lost_all: Atomic<u32>,
    lost_some: Atomic<u32>,
    #[pin]
    losers: SpinLock<[LostLock; MAX_LOSERS]>,
    #[pin]
    table: Mutex<LockTable>,
    /// Counts the delayed unlocks that have taken effect.
    #[pin]
    unlocked: Monitor<u64>,
}

impl HeldLocks {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            has_entries: Atomic::new(false),
            lost_all: Atomic::new(0),
            lost_some: Atomic::new(0),
            losers <- new_spinlock!([LostLock::default(); MAX_LOSERS], "HeldLocks::losers"),
            table <- new_mutex!(LockTable::new(), "HeldLocks::table"),
            unlocked <- Monitor::new(new_spinlock!(0, "HeldLocks::unlocked")),
        })
    }

    /// Runs `work` under the table's lock.
    pub(super) fn with_table<R>(&self, work: impl FnOnce(&mut LockTable) -> R) -> R {
        let mut table = self.table.lock();
        let result = work(&mut table);
        self.has_entries.store(!table.is_empty(), Relaxed);
        result
    }

    /// Runs `work` on the entry for `key`, if there is one.
    pub(super) fn with_entry<R>(
        &self,
        key: &LockKey,
        work: impl FnOnce(&mut HeldLock) -> R,
    ) -> Option<R> {
        self.table.lock().get_mut(key).map(work)
    }

    /// Iterates over the keys from `key` on, without holding the lock.
    pub(super) fn keys_from(&self, mut key: LockKey) -> impl Iterator<Item = LockKey> + '_ {
        core::iter::from_fn(move || {
            let found = *self.table.lock().cursor_lower_bound(&key)?.current().0;
            key = found.next();
            Some(found)
        })
    }

    /// Iterates over the open files that have locks.
    pub(super) fn objects(&self) -> impl Iterator<Item = ObjectName> + '_ {
        let object = |held: &mut HeldLock| {
            let is_used = !held.via.is_lost() && !held.via.is_closed.load(Relaxed);
            (is_used && !held.ranges.is_empty()).then_some(held.via.object)
        };
        self.keys_from(LockKey::default())
            .filter_map(move |key| self.with_entry(&key, object)?)
    }

    /// Iterates over the keys of the file of `key`.
    pub(super) fn keys_of_file(&self, key: LockKey) -> impl Iterator<Item = LockKey> + '_ {
        self.keys_from(key.first())
            .take_while(move |it| it.file == key.file)
    }

    /// Wakes the callers of [`Self::wait_for_unlocks`].
    pub(super) fn note_unlock(&self) {
        self.unlocked.update(|count| *count += 1);
    }

    /// Waits until the unlocks of the file of `key` that have returned have taken effect.
    pub(super) fn wait_for_unlocks(&self, key: LockKey, wait: Wait) -> Result {
        loop {
            let seen = *self.unlocked.lock();
            let is_delayed = |key| self.with_entry(&key, |held| held.delayed > 0) == Some(true);
            if !self.keys_of_file(key).any(is_delayed) {
                return Ok(());
            }
            self.unlocked
                .wait_until(wait, Deadline::NEVER, |count| *count != seen)?;
        }
    }

    /// Records that session `generation` has ended with all its locks. Does not sleep.
    pub(super) fn lose_all(&self, generation: u32) {
        if self.has_entries.load(Relaxed) {
            self.lost_all.store(generation, Relaxed);
        }
    }

    /// Records that a lock of `session_id` could not be restored in session `generation`.
    pub(super) fn lose(&self, via: &LockFile, session_id: u32, generation: u32) {
        via.is_lost.store(true, Relaxed);
        let mut losers = self.losers.lock();
        // Its own record, or else the oldest one, which then applies to all programs.
        let rank = |it: &&mut LostLock| (it.session_id != session_id, it.generation);
        if let Some(place) = losers.iter_mut().min_by_key(rank) {
            if place.session_id != session_id {
                self.lost_all
                    .store(self.lost_all.load(Relaxed).max(place.generation), Relaxed);
            }
            *place = LostLock {
                session_id,
                generation: generation - 1,
            };
        }
        self.lost_some.store(generation - 1, Relaxed);
    }
}

impl FileServer {
    /// Returns whether the current task must not write to a file that was opened in `generation`.
    pub(super) fn fences(&self, generation: u32) -> bool {
        let locks = &self.locks;
        let is_loser = || {
            let (session_id, losers) = (task::session_id(), locks.losers.lock());
            losers
                .iter()
                .any(|it| it.session_id == session_id && generation <= it.generation)
        };
        generation <= locks.lost_all.load(Relaxed)
            || generation <= locks.lost_some.load(Relaxed)
                && (is_loser() || self.check_lock_holder().is_err())
    }

    /// Fails if the current process may still rely on a lock that a recovery has lost.
    pub(super) fn check_lock_holder(&self) -> Result {
        let has_lost = self.locks.lost_some.load(Relaxed) != 0;
        match has_lost && task::holds_lost_lock(self.node.get()) {
            true => Err(EIO),
            false => Ok(()),
        }
    }

    /// Returns whether a barrier protects the locks of `held`.
    pub(super) fn guards(&self, held: &HeldLock) -> bool {
        !held.is_idle() && self.unlocks.guards(held.since)
    }
}
