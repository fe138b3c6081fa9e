// SPDX-License-Identifier: GPL-2.0-only

//! This node's [`LeaseTable`]: its lock, its waiters, and the marks on leased inodes.

use crate::{
    lease::{
        contention::{
            Backoff,
            Contention, //
        },
        table::{
            FileAccess,
            HolderId,
            LeaseClaim,
            LeaseTable,
            MapFamily,
            MapKey,
            OrderedMap, //
        },
        LeaseId,
        LeaseMode, //
    },
    sys::{
        crypto,
        machine::now_ms,
        mfs::{
            task::Exemption,
            vfs::{
                self,
                VfsFile,
                VfsInode,
                VfsPath, //
            },
        },
        wait::{
            sleep_ms,
            Deadline,
            Wait,
            WaitQueue, //
        },
    },
    wire::Full, //
};
use core::hash::Hash;
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    static_lock_class,
    sync::{
        atomic::{
            Atomic,
            Full as Ordered,
            Relaxed, //
        },
        Mutex,
        SetOnce, //
    },
};

/// The interval at which a queued lease checks its timers.
const QUEUE_MS: u32 = 10;

/// How long a draining lease blocks new accesses before it is queued again, and how often.
const DRAIN_MS: u32 = 50;
const DRAIN_ATTEMPTS: u32 = 20;

/// How long pinned pages may delay a lease. Direct I/O unpins them soon; io_uring never does.
const PINNED_MS: u32 = 5_000;

const CONTENTION_ENTRIES: usize = 1024;

impl<V: Copy> OrderedMap<V> for RBTree<MapKey, V> {
    fn insert(&mut self, key: MapKey, value: V) -> Result<(), Full> {
        // Reclaim may write through a loop device, whose writes consult the table.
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

#[derive(Default)]
struct KernelMaps;

impl MapFamily for KernelMaps {
    type Map<V: Copy + Eq + Hash> = RBTree<MapKey, V>;
}

struct LeaseState {
    table: LeaseTable<KernelMaps>,
    backoffs: KVVec<Backoff>,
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

pub(super) fn start() -> Result {
    // A random origin keeps identifiers from before a reboot invalid.
    LAST_ID.store(u64::from_le_bytes(crypto::random()) >> 2, Relaxed);
    let state = LeaseState {
        table: LeaseTable::default(),
        backoffs: KVVec::from_elem(Backoff::default(), CONTENTION_ENTRIES, GFP_KERNEL)?,
    };
    LEASES.populate(KBox::pin_init(
        pin_init!(NodeLeases {
            state <- new_mutex!(state, "NodeLeases::state"),
            changed <- WaitQueue::new(c"NodeLeases::changed", static_lock_class!()),
        }),
        GFP_KERNEL,
    )?);
    Ok(())
}

/// Returns a new identifier for a holder, a handle or a reply. Fully ordered.
pub(super) fn next_id() -> u64 {
    LAST_ID.fetch_add(1, Ordered) + 1
}

pub(super) fn wake_waiters() {
    CHANGES.add(1, Relaxed);
    if let Some(leases) = LEASES.as_ref() {
        leases.changed.wake_all();
    }
}

/// Runs `work` under the table's lock, with the current time.
fn locked<R: Default>(work: impl FnOnce(&mut LeaseState, u64) -> R) -> R {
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
fn wait_for(wait: Wait, ms: u32, mut done: impl FnMut(&mut LeaseState, u64) -> bool) -> bool {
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

pub(super) fn add_holder(holder: HolderId) -> Result {
    locked(|state, now| state.table.add_holder(holder, now).ok()).ok_or(ENOMEM)
}

pub(super) fn remove_holder(holder: HolderId) {
    locked(|state, _| state.table.remove_holder(holder));
}

/// Records a request of `holder`. Returns whether its term was renewed, if `renew` asks for that.
pub(super) fn hear(holder: HolderId, renew: bool) -> bool {
    locked(|state, now| {
        state.table.hear(holder, now);
        renew && state.table.renew(holder, now)
    })
}

pub(super) fn heard_at(holder: HolderId) -> u64 {
    locked(|state, _| state.table.heard_at(holder)).unwrap_or(0)
}

/// Waits up to `ms` for recalls to send to `holder`, and returns their number.
pub(super) fn wait_for_recalls(
    holder: HolderId,
    ms: u32,
    due: &mut [LeaseId],
    cancelled: impl Fn() -> bool,
) -> usize {
    let end = now_ms() + u64::from(ms);
    let (mut count, mut next) = (0, end);
    loop {
        let until = next.min(end);
        wait_for(
            Wait::Interruptible,
            until.saturating_sub(now_ms()) as u32,
            |state, now| {
                (count, next) = state.table.due_recalls(holder, now, due);
                count > 0 || next < until || cancelled()
            },
        );
        if count > 0 || cancelled() || now_ms() >= end {
            return count;
        }
    }
}

/// Recalls the leases that conflict with an access by the current task, and waits up to `ms`.
pub(crate) fn admit(inode: &VfsInode, mode: LeaseMode, counted: bool, ms: u32) -> bool {
    let Exemption {
        all,
        holder,
        leases,
    } = Exemption::current();
    let access = FileAccess {
        file: inode.key(),
        mode,
        counted,
        holder,
        exempt: &leases,
    };
    all || wait_for(Wait::Killable, ms, |state, now| {
        let admitted = state.table.admit(&access, now);
        if !admitted {
            Contention(&mut state.backoffs).note(
                inode.fingerprint(),
                vfs::is_directory(inode),
                now,
            );
        }
        admitted
    })
}

/// Runs I/O under a lease. Fails with `ENOLINK` if the lease has ended.
pub(super) fn under_lease(
    holder: HolderId,
    id: LeaseId,
    mode: LeaseMode,
    io: impl FnOnce() -> Result<i64>,
) -> Result<i64> {
    if !locked(|state, _| state.table.begin_use(holder, id, mode)) {
        return Err(ENOLINK);
    }
    let result = io();
    locked(|state, now| state.table.end_use(holder, id, now));
    result
}

/// Returns whether an optional lease on `path` is worth trying.
pub(super) fn may_offer(path: &VfsPath, mode: LeaseMode) -> bool {
    !locked(|state, now| Contention(&mut state.backoffs).is_paused(path.inode().fingerprint(), now))
        && vfs::is_leasable(path, mode == LeaseMode::Write, false)
}

/// An entry of the table. Dropping it releases the lease.
pub(super) struct LeaseGuard {
    claim: LeaseClaim,
    /// Keeps the inode, and with it the table's key, alive.
    path: VfsPath,
}

impl LeaseGuard {
    /// The mode of the lease is that of the open file.
    fn new(holder: HolderId, id: LeaseId, file: &VfsFile) -> Self {
        let mode = LeaseMode::new(vfs::permits(file, true));
        let claim = LeaseClaim {
            file: file.path().inode().key(),
            holder,
            id,
            mode,
        };
        Self {
            claim,
            path: file.path().clone(),
        }
    }

    /// Grants a tentative lease if `file` and `via` are the only conflicting opens.
    pub(super) fn offer(
        holder: HolderId,
        id: LeaseId,
        file: &VfsFile,
        via: Option<&VfsFile>,
    ) -> Option<Self> {
        let (guard, inode) = (Self::new(holder, id, file), file.path().inode());
        let own = || [Some(file), via].into_iter().flatten();
        let writers = own().filter(|file| vfs::permits(file, true)).count() as u32;
        let readers = own().count() as u32 - writers;
        let granted = locked(|state, _| {
            vfs::mark_leased(inode, true);
            let granted = !vfs::has_other_opens(inode, guard.is_write(), readers, writers)
                && vfs::is_idle(inode)
                && state.table.offer(guard.claim);
            state.table.activate_tentatively(guard.claim);
            granted
        });
        granted.then_some(guard)
    }

    /// Grants a lease for a mapping, whatever other opens the file has.
    ///
    /// Fails with `EAGAIN` if the client should ask again, and with `EBUSY` if pinned pages prevent
    /// coherence.
    pub(super) fn require(
        holder: HolderId,
        id: LeaseId,
        file: &VfsFile,
        cancelled: impl Fn() -> bool,
    ) -> Result<Self> {
        let (guard, inode) = (Self::new(holder, id, file), file.path().inode());
        let claim = guard.claim;
        locked(|state, _| {
            vfs::mark_leased(inode, true);
            state.table.enqueue(claim).ok()
        })
        .ok_or(EAGAIN)?;
        for _ in 0..DRAIN_ATTEMPTS {
            while !wait_for(Wait::Killable, QUEUE_MS, |state, now| {
                state.table.advance(claim, now)
            }) {
                if cancelled() {
                    return Err(EAGAIN);
                }
            }
            let activate = |state: &mut LeaseState, now| {
                vfs::is_idle(inode).then(|| state.table.activate(claim, now))
            };
            if poll(DRAIN_MS, || locked(activate).is_some()) {
                wake_waiters();
                let unmapped = poll(PINNED_MS, || vfs::unmap(file, guard.is_write()));
                return unmapped.then_some(guard).ok_or(EBUSY);
            }
            locked(|state, _| state.table.requeue(claim));
        }
        Err(EAGAIN)
    }

    pub(super) fn is_write(&self) -> bool {
        self.claim.mode == LeaseMode::Write
    }

    /// Makes the lease final. Returns false if a conflicting access has cancelled it.
    pub(super) fn confirm(&self) -> bool {
        locked(|state, now| state.table.confirm(self.claim, now))
    }

    pub(super) fn recall(&self) {
        locked(|state, now| state.table.recall(self.claim.holder, self.claim.id, now));
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        locked(|state, _| {
            state.table.release(self.claim.holder, self.claim.id);
            vfs::mark_leased(self.path.inode(), state.table.has_leases(self.claim.file));
        });
    }
}

/// Checks `done` at every tick for up to `ms`, for conditions that have no wake-up.
fn poll(ms: u32, mut done: impl FnMut() -> bool) -> bool {
    let deadline = Deadline::ms(ms);
    while !done() {
        if deadline.is_over() || sleep_ms(1).is_err() {
            return false;
        }
    }
    true
}
