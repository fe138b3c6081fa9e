// SPDX-License-Identifier: GPL-2.0-only

//! The files that this node keeps for the cached opens of its guests.
//!
//! A guest opens a file without a round trip, and its deputy replays the open later. The file may
//! have been renamed or deleted by then, so the replay uses a *pin*: a reference to the path.
//!
//! A pin is *retired* together with the notice that ends its use, and released after a grace period:
//! once every [`JournalHolder`] has either received that notice or sent its journal.
//!
//! Locks: the table is part of [`LeaseState`](super::LeaseState). `Pins::releasing` is taken outside
//! that lock and outside `Pins::holders`, which is a leaf.

use super::{
    invalidate_all,
    invalidate_all_locked,
    locked, //
};
use crate::{
    lease::LeaseId,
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
        task,
        vfs::VfsPath,
        wait::{
            sleep_ms,
            Deadline,
            Wait, //
        },
        workqueue::{
            self,
            BACKGROUND, //
        }, //
    }, //
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    sync::{
        aref::ARef,
        atomic::{
            Acquire,
            Atomic,
            Full,
            Relaxed,
            Release, //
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

/// Milliseconds for which the deletion of a file waits for a silent guest.
const DELETE_MS: u32 = 1_000;

/// The epoch of a holder whose guest has no journal.
const NO_EPOCH: u64 = u64::MAX;

/// Increases after each notice that retires a pin.
static EPOCH: Atomic<u64> = Atomic::new(1);

/// The epoch for which a deletion has last waited in vain. Until its end no other deletion waits.
static OVERDUE_EPOCH: Atomic<u64> = Atomic::new(0);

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
    /// No pin in `retired` has a lower epoch.
    oldest_retired: u64,
    used_ms: u64,
    emptied_ms: u64,
}

impl PinTable {
    /// Retires the pins under `lease`, or all pins. The notice must be in the log already.
    pub(super) fn retire(&mut self, lease: Option<LeaseId>) {
        let mut epoch = None;
        while let Some(mut cursor) = self.live.cursor_lower_bound_mut(&(lease.unwrap_or(0), 0)) {
            let (key, file) = cursor.current_mut();
            if lease.is_some_and(|lease| lease != key.0) {
                break;
            }
            file.retired_epoch = *epoch.get_or_insert_with(next_epoch);
            self.retired.insert(cursor.remove_current().1);
        }
        if let Some(pins) = PINS.as_ref().filter(|_| epoch.is_some()) {
            workqueue::run_now_on(&BACKGROUND, pins.clone());
            if let Some(lease) = lease {
                descriptors::unpin_on_return(lease);
            }
        }
    }

    /// Removes the pins that were retired up to `epoch`. The caller drops them without the lock.
    fn take_retired(&mut self, epoch: u64) -> PinTree {
        let mut released = PinTree::new();
        if epoch < self.oldest_retired {
            return released;
        }
        self.oldest_retired = epoch + 1;
        let mut next = self.retired.cursor_front_mut();
        while let Some(cursor) = next {
            next = if cursor.current().1.retired_epoch <= epoch {
                // After the last node the cursor moves back, to a pin that stays.
                let (rest, node) = cursor.remove_current();
                released.insert(node);
                COUNT.store(count() - 1, Relaxed);
                rest
            } else {
                cursor.move_next()
            };
        }
        released
    }
}

fn next_epoch() -> u64 {
    EPOCH.fetch_add(1, Full) + 1
}

struct HolderState {
    /// The guest has applied the notices up to this epoch, and its journal has only later opens.
    epoch: Atomic<u64>,
    deputy: ARef<Task>,
}

/// A deputy whose guest may keep a journal.
pub(crate) struct JournalHolder(Arc<HolderState>);

impl JournalHolder {
    /// Registers the current task.
    pub(crate) fn new() -> Result<Self> {
        let state = HolderState {
            epoch: Atomic::new(NO_EPOCH),
            deputy: task::current(),
        };
        let state = Arc::new(state, GFP_KERNEL)?;
        let pins = PINS.as_ref().ok_or(ENODEV)?;
        pins.holders.lock().push(state.clone(), GFP_KERNEL)?;
        Ok(Self(state))
    }

    /// Records that the guest may start a journal. Must precede the collection of its notices.
    pub(crate) fn begin(&self) {
        self.0.epoch.xchg(EPOCH.load(Acquire), Full);
    }

    /// Records that the journal has been replayed, and that the guest keeps none for now.
    pub(crate) fn end(&self) {
        self.0.epoch.store(NO_EPOCH, Release);
    }

    /// Returns whether a grace period waits for this guest, which must then be paused.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.epoch.load(Relaxed) < EPOCH.load(Relaxed)
    }
}

impl Drop for JournalHolder {
    fn drop(&mut self) {
        if let Some(pins) = PINS.as_ref() {
            pins.holders
                .lock()
                .retain(|other| !Arc::ptr_eq(other, &self.0));
        }
    }
}

#[pin_data]
struct Pins {
    #[pin]
    holders: Mutex<KVec<Arc<HolderState>>>,
    /// Held until the references of released pins have been dropped.
    #[pin]
    releasing: KillableMutex<()>,
    #[pin]
    work: DelayedWork<Self>,
}

static PINS: SetOnce<Arc<Pins>> = SetOnce::new();

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Pins { self.work }
}

impl Pins {
    /// Returns the latest epoch whose grace period is over, for all deputies or only for `deputy`.
    /// Wakes those that hold up a later one.
    fn completed_epoch(&self, deputy: Option<&Task>) -> u64 {
        let now = EPOCH.fetch_add(0, Full);
        let holders = self.holders.lock();
        let is_asked =
            |it: &&Arc<HolderState>| deputy.is_none_or(|one| one.as_ptr() == it.deputy.as_ptr());
        holders
            .iter()
            .filter(is_asked)
            .fold(now, |completed, holder| {
                let epoch = holder.epoch.load(Acquire);
                if epoch < now {
                    holder.deputy.wake_up();
                }
                completed.min(epoch)
            })
    }

    /// Releases the pins whose grace period is over. Returns the epoch up to which that is so.
    ///
    /// Dropping a pin may block, for example on a frozen file system.
    fn release(&self, deadline: Deadline) -> Result<u64> {
        let _guard = self.releasing.enter(Wait::Killable, deadline)?;
        let epoch = self.completed_epoch(None);
        drop(locked(|state, _| state.pins.take_retired(epoch)));
        Ok(epoch)
    }

    /// Waits until the pins that were retired up to `epoch` have been released.
    fn await_release(&self, epoch: u64, deadline: Deadline) -> Result {
        while self.release(deadline)? < epoch {
            if deadline.is_over() {
                return Err(ETIMEDOUT);
            }
            sleep_ms(1)?;
        }
        Ok(())
    }
}

impl WorkItem for Pins {
    type Pointer = Arc<Self>;

    fn run(pins: Arc<Self>) {
        let is_retiring = locked(|state, now_ms| {
            // A pin would keep a file system alive after a lazy unmount.
            state.follow_node_version();
            if COUNT.load(Relaxed) > 0 && now_ms.saturating_sub(state.pins.used_ms) >= IDLE_MS {
                state.pins.used_ms = now_ms;
                invalidate_all_locked(state);
            }
            !state.pins.retired.is_empty()
        });
        if is_retiring {
            // A worker cannot be killed.
            let _ = pins.release(Deadline::NEVER);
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
        invalidate_all();
        Self::pages()
    }
}

/// Initializes this module.
pub(super) fn start() -> Result {
    let pins = pin_init!(Pins {
        holders <- new_mutex!(KVec::new(), "Pins::holders"),
        releasing <- new_killable_mutex!((), "Pins::releasing"),
        work <- new_delayed_work!("Pins::work"),
    });
    PINS.populate(Arc::pin_init(pins, GFP_KERNEL)?);
    shrinker::register::<Pins>()
}

/// Returns the number of pins.
pub(crate) fn count() -> usize {
    COUNT.load(Relaxed)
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
            invalidate_all_locked(state);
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

/// Releases the pins that keep `mount` busy. The files that guests really have open stay open.
pub(crate) fn release_mount(mount: &VfsPath) {
    let is_used = locked(|state, _| {
        let uses_mount = |pins: &PinTree| pins.values().any(|it| it.path.uses_mount(mount));
        let is_used = uses_mount(&state.pins.live) || uses_mount(&state.pins.retired);
        if is_used {
            invalidate_all_locked(state);
        }
        is_used
    });
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    // If the wait fails, the unmount reports the error.
    let _ = if is_used {
        pins.await_release(EPOCH.load(Acquire), Deadline::ms(UNMOUNT_MS))
    } else {
        // A worker may be dropping the last pins of the mount.
        pins.releasing
            .enter(Wait::Killable, Deadline::ms(DELETE_MS))
            .map(drop)
    };
}

/// Releases the pins under `lease`, which the current call has broken, if that call has deleted the
/// file. Its blocks are then free when the call returns, unless a guest has the file open.
pub(crate) fn release_deleted(lease: LeaseId) {
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    let epoch = locked(|state, _| {
        let cursor = state.pins.retired.cursor_lower_bound(&(lease, 0));
        match cursor
            .as_ref()
            .map(|it| it.current())
            .filter(|(key, _)| key.0 == lease)
        {
            Some((_, file)) => file.path.is_deleted().then_some(file.retired_epoch),
            // A worker may be dropping the pins.
            None => Some(0),
        }
    });
    let Some(epoch) = epoch.filter(|_| pins.completed_epoch(None) >= OVERDUE_EPOCH.load(Relaxed))
    else {
        return;
    };
    if pins.await_release(epoch, Deadline::ms(DELETE_MS)) == Err(ETIMEDOUT) {
        OVERDUE_EPOCH.store(epoch, Relaxed);
    }
}

/// Waits until the guest of `deputy`, if it has one, has returned its local descriptors.
pub(crate) fn await_descriptors(deputy: &Task) {
    let Some(pins) = PINS.as_ref() else {
        return;
    };
    let is_holder = |it: &Arc<HolderState>| it.deputy.as_ptr() == deputy.as_ptr();
    if !pins.holders.lock().iter().any(is_holder) {
        return;
    }
    // The guest learns of this with its next reply, if it is not paused before.
    invalidate_all();
    let epoch = next_epoch();
    // The wait ends at the latest when the deputy has lost its guest.
    while pins.completed_epoch(Some(deputy)) < epoch && sleep_ms(1).is_ok() {}
}
