// SPDX-License-Identifier: GPL-2.0-only

//! The progress of one guest, on which the grace periods of [pins](super) depend.

use super::{
    next_epoch,
    ADVANCES,
    EPOCH,
    PINS, //
};
use crate::sys::{
    task,
    wait::{
        Deadline,
        Wait, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        aref::ARef,
        atomic::{
            Acquire,
            Atomic,
            Full,
            Relaxed, //
        },
        Arc, //
    },
    task::Task, //
};

/// The epoch of a holder whose guest has no journal.
const NO_EPOCH: u64 = u64::MAX;

pub(super) struct HolderState {
    /// The guest has applied the notices up to this epoch, and its journal has only later opens.
    pub(super) epoch: Atomic<u64>,
    /// The view under which it may open files.
    pub(super) view: Atomic<u64>,
    /// A grace period waits until `epoch` has reached this.
    awaited: Atomic<u64>,
    /// A deletion has waited for the current epoch in vain. No other deletion waits for it.
    pub(super) is_overdue: Atomic<bool>,
    pub(super) deputy: ARef<Task>,
}

impl HolderState {
    /// Has the deputy pause its guest, unless that has reached `epoch`.
    pub(super) fn request(&self, epoch: u64) {
        let mut awaited = self.awaited.load(Relaxed);
        while let Err(other) = self.awaited.cmpxchg(awaited, awaited.max(epoch), Full) {
            awaited = other;
        }
        if self.epoch.load(Acquire) < epoch {
            self.deputy.wake_up();
        } else {
            ADVANCES.add(1, Relaxed);
        }
    }

    fn advance(&self, epoch: u64) {
        let previous = self.epoch.xchg(epoch, Full);
        if let Some(pins) = PINS
            .as_ref()
            .filter(|_| previous < self.awaited.load(Relaxed))
        {
            self.is_overdue.store(false, Relaxed);
            ADVANCES.add(1, Relaxed);
            pins.advanced.wake_all();
        }
    }
}

/// The means by which other tasks end the permit of a guest.
#[derive(Clone)]
pub(crate) struct PermitHandle(pub(super) Arc<HolderState>);

impl PermitHandle {
    /// Returns the guest's deputy.
    pub(crate) fn deputy(&self) -> &Task {
        &self.0.deputy
    }

    /// Returns whether the current task is that deputy.
    pub(crate) fn is_own(&self) -> bool {
        task::is_current(&self.0.deputy)
    }

    /// Returns whether the guest has a permit.
    pub(crate) fn is_running(&self) -> bool {
        self.0.epoch.load(Acquire) != NO_EPOCH
    }

    /// Has the deputy end the current permit, if there is one. Returns the epoch of the next one.
    pub(crate) fn recall(&self) -> u64 {
        let epoch = next_epoch();
        self.0.request(epoch);
        epoch
    }

    /// Like [`Self::recall`], and waits for that: at the latest, until the deputy has lost its guest.
    pub(crate) fn await_recall(&self) -> Result {
        let (pins, epoch) = (PINS.as_ref().ok_or(ENODEV)?, self.recall());
        let has_advanced = || self.0.epoch.load(Acquire) >= epoch;
        (pins.advanced).wait(Wait::Freezable, Deadline::NEVER, has_advanced)
    }
}

/// A deputy whose guest may get a permit.
pub(crate) struct JournalHolder(Arc<HolderState>);

impl JournalHolder {
    /// Registers the current task.
    pub(crate) fn new() -> Result<Self> {
        let state = HolderState {
            epoch: Atomic::new(NO_EPOCH),
            view: Atomic::new(0),
            awaited: Atomic::new(0),
            is_overdue: Atomic::new(false),
            deputy: task::current(),
        };
        let state = Arc::new(state, GFP_KERNEL)?;
        let pins = PINS.as_ref().ok_or(ENODEV)?;
        pins.holders.lock().push(state.clone(), GFP_KERNEL)?;
        Ok(Self(state))
    }

    /// Returns a handle for other tasks.
    pub(crate) fn handle(&self) -> PermitHandle {
        PermitHandle(self.0.clone())
    }

    /// Records that the guest may start a journal under `view`. Must precede the collection of its
    /// notices.
    pub(crate) fn begin(&self, view: u64) {
        self.0.view.store(view, Relaxed);
        self.0.advance(EPOCH.load(Acquire));
    }

    /// Records that the journal has been replayed, and that the guest keeps none for now.
    pub(crate) fn end(&self) {
        self.0.advance(NO_EPOCH);
    }

    /// Returns whether a grace period waits for this guest, which must then be paused.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.epoch.load(Relaxed) < self.0.awaited.load(Relaxed)
    }
}

impl Drop for JournalHolder {
    fn drop(&mut self) {
        self.end();
        if let Some(pins) = PINS.as_ref() {
            pins.holders
                .lock()
                .retain(|other| !Arc::ptr_eq(other, &self.0));
        }
    }
}
