// SPDX-License-Identifier: GPL-2.0-only

//! This node's [`LeaseTable`]: its lock, its waiters, and the marks on leased inodes.
//!
//! oMFS grants blocking leases through [`locked`]. Deputies grant the
//! [non-blocking](crate::lease::nonblocking) ones, which pin nothing: evicting an inode breaks
//! its lease, so the inode cache bounds their number, and they never keep a mount busy. Deputies
//! also take the [`exclusive`] ones.

pub(crate) mod exclusive;
pub(crate) mod pins;
pub(crate) mod pipes;

use crate::{
    lease::{
        contention::RecentConflict,
        table::{
            LeaseTable,
            MapFamily,
            MapKey,
            OrderedMap, //
        },
        LeaseId, //
    },
    sys::{
        crypto,
        lazy_vec::LazyVec,
        machine::now_ms,
        names::node_version,
        vfs::{
            LeaseMarks,
            VfsInode, //
        },
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        },
    },
    wire::{
        call::MAX_NOTICES,
        Full, //
    }, //
};
use core::hash::Hash;
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    static_lock_class,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Full as Ordered,
            Relaxed,
            Release, //
        },
        Mutex,
        SetOnce, //
    },
};

const CONTENTION_ENTRIES: usize = 1024;

impl<V: Copy> OrderedMap<V> for RBTree<MapKey, V> {
    fn insert(&mut self, key: MapKey, value: V) -> Result<(), Full> {
        // Reclaim consults the table: it evicts inodes, and may write through a loop device.
        self.try_create_and_insert(key, value, GFP_ATOMIC | kernel::alloc::flags::__GFP_NOWARN)
            .map(drop)
            .map_err(|_| Full)
    }

    fn remove(&mut self, key: MapKey) -> Option<V> {
        RBTree::remove(self, &key)
    }

    fn get_mut(&mut self, key: MapKey) -> Option<&mut V> {
        RBTree::get_mut(self, &key)
    }

    fn lower_bound(&self, key: MapKey) -> Option<(MapKey, V)> {
        let cursor = self.cursor_lower_bound(&key)?;
        let (key, value) = cursor.current();
        Some((*key, *value))
    }
}

/// Stores the table in red-black trees.
#[derive(Default)]
pub(crate) struct KernelMaps;

impl MapFamily for KernelMaps {
    type Map<V: Copy + Eq + Hash> = RBTree<MapKey, V>;
}

/// The data behind the table's lock.
pub(crate) struct LeaseState {
    pub(crate) table: LeaseTable<KernelMaps>,
    /// The files for which blocking leases are not offered at present.
    pub(crate) backoffs: KVVec<RecentConflict>,
    pins: pins::PinTable,
    exclusive: exclusive::ExclusiveTable,
}

impl LeaseState {
    /// Ends all cached answers after a change that no lease covers. Such changes are rare.
    fn follow_node_version(&mut self) {
        let version = node_version();
        if NODE_VERSION.load(Relaxed) != version {
            invalidate_all_locked(self);
            NODE_VERSION.store(version, Release);
        }
    }

    /// Returns the marks that the table's entries for `inode` require.
    pub(crate) fn marks(&mut self, inode: &VfsInode) -> LeaseMarks {
        LeaseMarks {
            blocking: self.table.has_leases(inode.key())
                || self.exclusive.get(&inode.key()).is_some(),
            nonblocking: self.table.nonblocking.find(inode.key()).is_some()
                || self.pins.watches(inode.key()),
        }
    }
}

#[pin_data]
struct NodeLeases {
    #[pin]
    state: Mutex<LeaseState>,
    #[pin]
    changed: WaitQueue,
}

static LEASES: SetOnce<Pin<KBox<NodeLeases>>> = SetOnce::new();

/// Counts the changes that waiters are woken for.
static CHANGES: Atomic<u64> = Atomic::new(0);

static LAST_ID: Atomic<u64> = Atomic::new(0);

/// The number of the latest notice, and the node version that the log accounts for. Both are
/// written under the table's lock, in this order, and spare most replies that lock.
static LATEST_NOTICE: Atomic<u64> = Atomic::new(0);
static NODE_VERSION: Atomic<u32> = Atomic::new(0);

/// Creates the table.
pub(crate) fn start() -> Result {
    // A random origin keeps the identifiers and notices from before a reboot invalid.
    let origin = u64::from_le_bytes(crypto::random()) >> 2 | 1;
    LAST_ID.store(origin, Relaxed);
    LATEST_NOTICE.store(origin, Relaxed);
    let mut state = LeaseState {
        table: LeaseTable::default(),
        backoffs: KVVec::from_elem(RecentConflict::default(), CONTENTION_ENTRIES, GFP_KERNEL)?,
        pins: pins::PinTable::default(),
        exclusive: RBTree::new(),
    };
    state.table.nonblocking.start_at(origin);
    LEASES.populate(KBox::pin_init(
        pin_init!(NodeLeases {
            state <- new_mutex!(state, "NodeLeases::state"),
            changed <- WaitQueue::new(c"NodeLeases::changed", static_lock_class!()),
        }),
        GFP_KERNEL,
    )?);
    pipes::start()?;
    pins::start()
}

/// Returns a new identifier for a lease, or for a holder, a handle or a reply. Fully ordered.
pub(crate) fn next_id() -> u64 {
    LAST_ID.fetch_add(1, Ordered) + 1
}

/// Makes all callers of [`wait_for`] check their conditions.
pub(crate) fn wake_waiters() {
    CHANGES.add(1, Relaxed);
    if let Some(leases) = LEASES.as_ref() {
        leases.changed.wake_all();
    }
}

/// Runs `work` under the table's lock, with the current time. `work` must not enter reclaim.
pub(crate) fn locked<R: Default>(work: impl FnOnce(&mut LeaseState, u64) -> R) -> R {
    let Some(leases) = LEASES.as_ref() else {
        return R::default();
    };
    let mut state = leases.state.lock();
    let result = work(&mut state, now_ms());
    let has_news = state.table.take_news();
    drop(state);
    if has_news {
        wake_waiters();
    }
    result
}

/// Waits up to `ms` until `done`, which runs under the table's lock.
pub(crate) fn wait_for(
    wait: Wait,
    ms: u32,
    mut done: impl FnMut(&mut LeaseState, u64) -> bool,
) -> bool {
    let mut deadline = None;
    loop {
        let seen = CHANGES.load(Relaxed);
        if locked(&mut done) {
            return true;
        }
        let deadline = *deadline.get_or_insert_with(|| Deadline::ms(ms));
        let sleep = |leases: &NodeLeases| {
            leases
                .changed
                .wait(wait, deadline, || CHANGES.load(Relaxed) != seen)
        };
        if deadline.is_over() || LEASES.as_ref().is_none_or(|leases| sleep(leases).is_err()) {
            return false;
        }
    }
}

/// Returns the non-blocking lease on `inode`, unless the inode may be changing.
pub(crate) fn grant_nonblocking(inode: &VfsInode) -> Option<LeaseId> {
    locked(|state, _| {
        if let Some(id) = state.table.nonblocking.find(inode.key()) {
            return Some(id);
        }
        let marks = state.marks(inode);
        inode.set_marks(LeaseMarks {
            nonblocking: true,
            ..marks
        });
        let id = next_id();
        let is_granted = !inode.has_writers()
            && inode.is_idle()
            && state.table.nonblocking.grant(inode.key(), id).is_ok();
        if !is_granted {
            inode.set_marks(marks);
        }
        is_granted.then_some(id)
    })
}

/// Returns whether `lease` is still the non-blocking lease on `inode`.
pub(crate) fn holds_nonblocking(inode: &VfsInode, lease: LeaseId) -> bool {
    locked(|state, _| state.table.nonblocking.find(inode.key()) == Some(lease))
}

/// Breaks the non-blocking lease on an inode that is about to be changed or evicted.
pub(crate) fn break_nonblocking(inode: &VfsInode) {
    locked(|state, _| {
        let lease = state.table.nonblocking.find(inode.key());
        if lease.is_some() {
            state.table.nonblocking.break_lease(inode.key());
            LATEST_NOTICE.store(state.table.nonblocking.latest(), Release);
        }
        state.pins.before_change(inode.key(), lease);
        // Fully ordered, so a change that finds no mark follows the notice.
        inode.set_marks(state.marks(inode));
    });
}

/// Makes all nodes discard the answers that they have cached for this node's processes.
pub(crate) fn invalidate_all() {
    locked(|state, _| invalidate_all_locked(state));
}

fn invalidate_all_locked(state: &mut LeaseState) {
    state.table.nonblocking.invalidate_all();
    LATEST_NOTICE.store(state.table.nonblocking.latest(), Release);
    state.pins.retire_all();
}

/// Ends the cached opens of all nodes, but no other answer.
fn retire_pins_locked(state: &mut LeaseState) {
    state.table.nonblocking.break_lease(pins::ALL_PINS);
    LATEST_NOTICE.store(state.table.nonblocking.latest(), Release);
    state.pins.retire_all();
}

/// Returns the number of non-blocking leases on files.
pub(crate) fn count_nonblocking() -> u64 {
    locked(|state, _| {
        let leases = &mut state.table.nonblocking;
        leases.count() - u64::from(leases.find(pins::ALL_PINS).is_some())
    })
}

/// Returns the number of the latest notice, and the encoded leases of the notices after `seen`.
/// Without these, the node that has asked must discard all its answers.
pub(crate) fn notices_after(seen: u64) -> (u64, Option<LazyVec<u8>>) {
    if NODE_VERSION.load(Acquire) == node_version() && LATEST_NOTICE.load(Acquire) == seen {
        return (seen, Some(LazyVec::default()));
    }
    let room = KVVec::with_capacity(MAX_NOTICES * size_of::<LeaseId>(), GFP_KERNEL).ok();
    locked(|state, _| {
        state.follow_node_version();
        let log = &state.table.nonblocking;
        let encoded = room.zip(log.notices_after(seen)).and_then(|(mut to, ids)| {
            let mut bytes = ids.flat_map(LeaseId::to_le_bytes);
            let pushed = bytes.try_for_each(|byte| to.push_within_capacity(byte));
            pushed.ok().map(|()| to.into())
        });
        (log.latest(), encoded)
    })
}
