// SPDX-License-Identifier: GPL-2.0-only

//! The files that this node keeps for the cached opens of its guests.
//!
//! A guest opens a file without a round trip, and its deputy replays the open later. The file may
//! have been renamed or deleted by then, so the replay uses a *pin*: a reference to the path.
//!
//! A pin is *retired* together with the notice that ends its use, and released after a grace period:
//! once every [`JournalHolder`] with the pin's view has either received that notice or sent its
//! journal.
//!
//! Locks: the table is part of [`LeaseState`](super::LeaseState). `Pins::releasing` is taken outside
//! that lock and outside `Pins::holders`, which is a leaf.

mod holder;

pub(crate) use holder::{
    JournalHolder,
    PermitHandle, //
};

use super::{
    invalidate_all,
    invalidate_all_locked,
    locked,
    next_id,
    retire_pins_locked, //
};
use crate::{
    lease::{
        table::{
            FileKey,
            MapKey,
            OrderedMap, //
        },
        LeaseId, //
    },
    sys::{
        descriptors,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        machine,
        shrinker::{
            self,
            Reclaimable, //
        },
        vfs::VfsPath,
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        },
        workqueue::{
            self,
            BACKGROUND, //
        }, //
    }, //
};
use holder::HolderState;
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    static_lock_class,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Full,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
    task::Task,
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// There is one pin at most for this many bytes of the node's memory. A pin keeps about 1.5 KiB.
const MEMORY_PER_PIN: u64 = 256 << 10;
const PINS_PER_PAGE: usize = 3;

/// Milliseconds without a new or used pin after which all pins are retired.
const IDLE_MS: u64 = 300_000;

/// Milliseconds for which a full table refuses new pins before it is emptied.
const FULL_MS: u64 = 30_000;

/// Milliseconds between two checks while there are pins, and while some of them are retired.
const CHECK_MS: u32 = 1_000;
const RETIRED_CHECK_MS: u32 = 20;

/// Milliseconds for which an unmount waits for a silent guest.
const UNMOUNT_MS: u32 = 10_000;

/// Milliseconds for which a deletion or a lazy unmount waits for a silent guest.
const DELETE_MS: u32 = 1_000;

/// The key of the [`lease`] on all pins. No inode has this address.
pub(super) const ALL_PINS: FileKey = 1;

/// Increases after each notice that retires a pin.
static EPOCH: Atomic<u64> = Atomic::new(1);

/// Counts the advances of holders that a grace period has waited for.
static ADVANCES: Atomic<u64> = Atomic::new(0);

/// The number of pins, for the shrinker.
static COUNT: Atomic<usize> = Atomic::new(0);

/// The lease on the file, and the id of the pin.
type PinKey = (LeaseId, u64);

struct PinnedFile {
    path: VfsPath,
    /// The view under which the file has been opened. No other view may use the pin.
    view: u64,
    /// The epoch of the notice, once the pin is retired.
    retired_epoch: u64,
}

type PinTree = RBTree<PinKey, PinnedFile>;

/// The pins of this node.
#[derive(Default)]
pub(crate) struct PinTable {
    live: PinTree,
    retired: PinTree,
    /// The broken leases of each inode that may have retired pins.
    broken: RBTree<MapKey, ()>,
    used_ms: u64,
    emptied_ms: u64,
}

impl PinTable {
    /// Retires the pins under `lease`, or all pins. The notice must be in the log already.
    fn retire(&mut self, lease: Option<LeaseId>) {
        let mut epoch = None;
        while let Some(mut cursor) = self.live.cursor_lower_bound_mut(&(lease.unwrap_or(0), 0)) {
            let (key, file) = cursor.current_mut();
            if lease.is_some_and(|lease| lease != key.0) {
                break;
            }
            file.retired_epoch = *epoch.get_or_insert_with(next_epoch);
            self.retired.insert(cursor.remove_current().1);
        }
    }

    /// Retires all pins, and has a worker release them.
    pub(super) fn retire_all(&mut self) {
        self.retire(None);
        if let Some(pins) = PINS.as_ref().filter(|_| !self.retired.is_empty()) {
            workqueue::run_now_on(&BACKGROUND, pins.clone());
        }
    }

    /// Prepares for a change of `file` by the current call, which has just broken `lease`.
    ///
    /// The call releases the retired pins of the file when it returns, in case it has deleted it.
    pub(super) fn before_change(&mut self, file: FileKey, lease: Option<LeaseId>) {
        if let Some(lease) = lease {
            self.retire(Some(lease));
            if self.first_retired(lease).is_some() {
                // Without memory, the periodic worker releases the pins.
                let _ = OrderedMap::insert(&mut self.broken, (file, lease), ());
            }
        }
        let mut after = 0;
        while let Some((lease, ())) = self.broken.next_in(file, after) {
            after = lease;
            match self.first_retired(lease) {
                Some(_) => descriptors::unpin_on_return(lease),
                None => self.broken.remove(&(file, lease)).unwrap_or_default(),
            }
        }
    }

    /// Returns whether changes of `file` have to call [`Self::before_change`] without a lease.
    pub(super) fn watches(&self, file: FileKey) -> bool {
        self.broken.next_in(file, 0).is_some()
    }

    fn first_retired(&self, lease: LeaseId) -> Option<&PinnedFile> {
        let key = *self.retired.cursor_lower_bound(&(lease, 0))?.current().0;
        self.retired.get(&key).filter(|_| key.0 == lease)
    }

    /// Removes the retired pins under `lease`, or all, whose grace period is over. The caller drops
    /// them without the lock.
    fn take_retired(&mut self, lease: Option<LeaseId>, grace: &mut GracePeriod) -> PinTree {
        let mut released = PinTree::new();
        let mut from = (lease.unwrap_or(0), 0);
        while let Some(cursor) = self.retired.cursor_lower_bound_mut(&from) {
            let (key, file) = cursor.current();
            if lease.is_some_and(|lease| lease != key.0) {
                break;
            }
            from = key
                .1
                .checked_add(1)
                .map_or((key.0 + 1, 0), |id| (key.0, id));
            if grace.is_over_for(file) {
                released.insert(cursor.remove_current().1);
                COUNT.store(count() - 1, Relaxed);
            }
        }
        released
    }
}

/// A holder that has not seen all notices.
struct LaggingHolder {
    state: Arc<HolderState>,
    view: u64,
    epoch: u64,
    /// It may have a retired pin in its journal.
    is_awaited: bool,
}

/// The progress of all holders at one moment.
struct GracePeriod {
    epoch: u64,
    lagging: KVec<LaggingHolder>,
}

impl GracePeriod {
    fn is_over_for(&mut self, file: &PinnedFile) -> bool {
        let mut is_over = file.retired_epoch <= self.epoch;
        for holder in self.lagging.iter_mut() {
            if holder.view == file.view && holder.epoch < file.retired_epoch {
                (holder.is_awaited, is_over) = (true, false);
            }
        }
        is_over
    }

    fn awaited(&self) -> impl Iterator<Item = &HolderState> {
        let awaited = self.lagging.iter().filter(|holder| holder.is_awaited);
        awaited.map(|holder| &*holder.state)
    }
}

fn next_epoch() -> u64 {
    EPOCH.fetch_add(1, Full) + 1
}

#[pin_data]
struct Pins {
    #[pin]
    holders: Mutex<KVec<Arc<HolderState>>>,
    /// Held until the references of released pins have been dropped.
    #[pin]
    releasing: KillableMutex<()>,
    #[pin]
    advanced: WaitQueue,
    #[pin]
    work: DelayedWork<Self>,
}

static PINS: SetOnce<Arc<Pins>> = SetOnce::new();

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Pins { self.work }
}

impl Pins {
    fn grace_period(&self) -> Result<GracePeriod> {
        let mut grace = GracePeriod {
            epoch: EPOCH.fetch_add(0, Full),
            lagging: KVec::new(),
        };
        for state in self.holders.lock().iter() {
            let epoch = state.epoch.load(Acquire);
            if epoch < grace.epoch {
                let holder = LaggingHolder {
                    state: state.clone(),
                    view: state.view.load(Relaxed),
                    epoch,
                    is_awaited: false,
                };
                grace.lagging.push(holder, GFP_KERNEL)?;
            }
        }
        Ok(grace)
    }

    /// Releases the retired pins under `lease`, or all, whose grace period is over.
    ///
    /// Dropping a pin may block, for example on a frozen file system.
    fn release(
        &self,
        lease: Option<LeaseId>,
        wait: Wait,
        deadline: Deadline,
    ) -> Result<GracePeriod> {
        let _guard = self.releasing.enter(wait, deadline)?;
        let mut grace = self.grace_period()?;
        drop(locked(|state, _| {
            state.pins.take_retired(lease, &mut grace)
        }));
        Ok(grace)
    }

    /// Waits until the pins under `lease`, or all, that are retired now have been released.
    fn await_release(&self, lease: Option<LeaseId>, deadline: Deadline) -> Result {
        let epoch = EPOCH.load(Acquire);
        loop {
            let seen = ADVANCES.load(Relaxed);
            let grace = self.release(lease, Wait::Killable, deadline)?;
            let awaited = || {
                grace.lagging.iter().filter(|holder| {
                    let is_skipped = lease.is_some() && holder.state.is_overdue.load(Relaxed);
                    holder.is_awaited && holder.epoch < epoch && !is_skipped
                })
            };
            if awaited().next().is_none() {
                return Ok(());
            }
            awaited().for_each(|holder| holder.state.request(grace.epoch));
            let has_advanced = || ADVANCES.load(Relaxed) != seen;
            self.advanced
                .wait(Wait::Killable, deadline, has_advanced)
                .inspect_err(|_| {
                    awaited().for_each(|holder| holder.state.is_overdue.store(true, Relaxed));
                })?;
        }
    }
}

impl WorkItem for Pins {
    type Pointer = Arc<Self>;

    fn run(pins: Arc<Self>) {
        let is_retiring = locked(|state, now_ms| {
            state.follow_node_version();
            if COUNT.load(Relaxed) > 0 && now_ms.saturating_sub(state.pins.used_ms) >= IDLE_MS {
                state.pins.used_ms = now_ms;
                retire_pins_locked(state);
            }
            !state.pins.retired.is_empty()
        });
        if is_retiring {
            if let Ok(grace) = pins.release(None, Wait::Killable, Deadline::NEVER) {
                grace
                    .awaited()
                    .for_each(|holder| holder.request(grace.epoch));
            }
        }
        if COUNT.load(Relaxed) > 0 {
            let delay_ms = if is_retiring {
                RETIRED_CHECK_MS
            } else {
                CHECK_MS
            };
            workqueue::run_after_on(&BACKGROUND, pins, delay_ms);
        }
    }
}

impl Reclaimable for Pins {
    const NAME: &'static CStr = c"openmosix-pins";

    fn pages() -> usize {
        count() / PINS_PER_PAGE
    }

    fn reclaim() -> usize {
        locked(|state, _| retire_pins_locked(state));
        Self::pages()
    }
}

/// Initializes this module.
pub(super) fn start() -> Result {
    let pins = pin_init!(Pins {
        holders <- new_mutex!(KVec::new(), "Pins::holders"),
        releasing <- new_killable_mutex!((), "Pins::releasing"),
        advanced <- WaitQueue::new(c"Pins::advanced", static_lock_class!()),
        work <- new_delayed_work!("Pins::work"),
    });
    PINS.populate(Arc::pin_init(pins, GFP_KERNEL)?);
    shrinker::register::<Pins>()
}

/// Returns the number of pins.
pub(crate) fn count() -> usize {
    COUNT.load(Relaxed)
}

/// Returns the lease on which each cached open depends. It ends when all pins are retired.
pub(crate) fn lease() -> Option<LeaseId> {
    locked(|state, _| {
        let leases = &mut state.table.nonblocking;
        leases.find(ALL_PINS).or_else(|| {
            let id = next_id();
            leases.grant(ALL_PINS, id).ok().map(|()| id)
        })
    })
}

/// Pins a file that a deputy with `view` has opened under `lease`. Returns the id of the pin.
pub(crate) fn pin(path: &VfsPath, lease: LeaseId, view: u64) -> Option<u64> {
    let id = (path.id() ^ view).max(1);
    let file = PinnedFile {
        path: path.clone(),
        view,
        retired_epoch: 0,
    };
    // An unused node is dropped without the lock.
    let mut node = Some(RBTreeNode::new((lease, id), file, GFP_KERNEL).ok()?);
    let limit = (machine::memory() / MEMORY_PER_PIN) as usize;
    let is_pinned = locked(|state, now_ms| {
        if state.table.nonblocking.find(path.inode().key()) != Some(lease) {
            return false;
        }
        state.pins.used_ms = now_ms;
        if let Some(retired) = state.pins.retired.remove_node(&(lease, id)) {
            state.pins.live.insert(retired);
        }
        if state.pins.live.get(&(lease, id)).is_some() {
            return true;
        }
        if let Some(node) = node.take_if(|_| count() < limit) {
            state.pins.live.insert(node);
            COUNT.store(count() + 1, Relaxed);
            return true;
        }
        if now_ms.saturating_sub(state.pins.emptied_ms) >= FULL_MS {
            state.pins.emptied_ms = now_ms;
            retire_pins_locked(state);
        }
        false
    });
    workqueue::run_after_on(&BACKGROUND, PINS.as_ref()?.clone(), CHECK_MS);
    is_pinned.then_some(id)
}

/// Returns the path of a pin, which may be retired, for a deputy with `view`.
pub(crate) fn find(lease: LeaseId, id: u64, view: u64) -> Option<VfsPath> {
    locked(|state, now_ms| {
        state.pins.used_ms = now_ms;
        let PinTable { live, retired, .. } = &state.pins;
        let file = live
            .get(&(lease, id))
            .or_else(|| retired.get(&(lease, id)))?;
        (file.view == view).then(|| file.path.clone())
    })
}

/// Releases the pins that would keep `mount` busy, or its file system alive. If the unmount
/// `is_lazy`, that includes the mounts below. The files that guests really have open stay open.
pub(crate) fn release_mount(mount: &VfsPath, is_lazy: bool) {
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    let is_used = locked(|state, _| {
        // Pins are many, and their mounts few.
        let (mut unused, mut next) = ([0; 16], 0);
        let is_used =
            Iterator::chain(state.pins.live.values(), state.pins.retired.values()).any(|file| {
                let key = file.path.mount_key();
                if unused.contains(&key) {
                    return false;
                }
                unused[next % unused.len()] = key;
                next += 1;
                file.path.uses_mount(mount, is_lazy)
            });
        if is_used {
            invalidate_all_locked(state);
        }
        is_used
    });
    // If the wait fails, the mount is busy.
    let _ = if is_used {
        let ms = if is_lazy { DELETE_MS } else { UNMOUNT_MS };
        pins.await_release(None, Deadline::ms(ms))
    } else {
        // A worker may be dropping the last pins of the mount.
        pins.releasing
            .enter(Wait::Killable, Deadline::ms(DELETE_MS))
            .map(drop)
    };
}

/// Releases the retired pins under `lease`, whose file the current call has changed.
///
/// The call waits for guests only if it has deleted the file, and if its space matters. The blocks
/// are then free when the call returns, unless a guest has the file open.
pub(crate) fn release_deleted(lease: LeaseId) {
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    let path = locked(|state, _| Some(state.pins.first_retired(lease)?.path.clone()));
    // Without a pin, a worker may be dropping the last one.
    let must_wait = path.is_none_or(|path| path.is_deleted() && path.space_matters());
    let _ = if must_wait {
        pins.await_release(Some(lease), Deadline::ms(DELETE_MS))
    } else {
        pins.release(Some(lease), Wait::Poll, Deadline::NEVER)
            .map(drop)
    };
    if locked(|state, _| state.pins.first_retired(lease).is_some()) {
        workqueue::run_now_on(&BACKGROUND, pins.clone());
    }
}

/// Waits until the guest of `deputy`, if it has one, has returned its local descriptors.
pub(crate) fn await_descriptors(deputy: &Task) {
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    let is_thread = |it: &&Arc<HolderState>| it.deputy.tgid() == deputy.tgid();
    if !pins.holders.lock().iter().any(|it| is_thread(&it)) {
        return;
    }
    // A guest learns of this with its next reply, if it is not paused before.
    invalidate_all();
    let epoch = next_epoch();
    let next = || {
        let holders = pins.holders.lock();
        let mut threads = holders.iter().filter(is_thread);
        threads.find(|it| it.epoch.load(Acquire) < epoch).cloned()
    };
    while next().is_some_and(|holder| PermitHandle(holder).await_recall().is_ok()) {}
}
