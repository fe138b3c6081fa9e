// SPDX-License-Identifier: GPL-2.0-only

//! A `vfork()` child that was created away from home, and its waiting parent.
//!
//! The child shares its parent's memory, so the two can only return home together:
//!
//! ```text
//! child (guest)            parent (guest)             home
//!   parks        ────▶       Quiesced, memory  ────▶    parent waits for the child here
//!                ◀────       exits
//!   Quiesced, registers only ──────────────────────▶    child runs here
//! ```
//!
//! Both nodes keep this state for their side of the child.
//!
//! Locks: `Vfork::phase` and `ThreadState::vfork_child` are leaf spinlocks.

use super::{
    thread::ThreadState,
    Process, //
};
use crate::sys::{
    monitor::Monitor,
    task,
    wait::{
        Deadline,
        Wait, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::Arc, //
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum VforkPhase {
    /// The process has its own memory, or has exited.
    Independent,
    /// The parent waits for the child.
    Running,
    /// The child waits while its parent returns home.
    Parked,
    /// The parent's task on this node has exited.
    Orphaned,
}

/// The relation of a process to its `vfork()` parent.
#[pin_data]
pub(crate) struct Vfork {
    #[pin]
    phase: Monitor<VforkPhase>,
}

impl Vfork {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            phase <- Monitor::new(new_spinlock!(VforkPhase::Independent, "Vfork::phase")),
        })
    }

    /// Enters phase `to` if the current phase is one of `from`.
    fn change(&self, from: &[VforkPhase], to: VforkPhase) {
        self.phase.update(|phase| {
            if from.contains(phase) {
                *phase = to;
            }
        });
    }

    /// Waits until the phase is no longer `phase`, and returns the new one.
    fn wait_while(&self, phase: VforkPhase) -> Result<VforkPhase> {
        let changed = |now: &mut VforkPhase| (*now != phase).then_some(*now);
        self.phase
            .wait_for(Wait::Freezable, Deadline::NEVER, changed)
    }

    /// Returns whether the process still uses its parent's memory.
    pub(crate) fn is_child(&self) -> bool {
        *self.phase.lock() != VforkPhase::Independent
    }

    /// Releases the parent: the child has executed a program, or exits.
    pub(crate) fn complete(&self) {
        use VforkPhase::*;
        self.change(&[Running, Parked, Orphaned], Independent);
    }

    /// Blocks the child, the current task, until its parent has returned home or has failed to.
    pub(crate) fn park(&self) -> Result {
        self.change(&[VforkPhase::Running], VforkPhase::Parked);
        task::wake_vfork_parent();
        self.wait_while(VforkPhase::Parked).map(drop)
    }

    /// Lets a parked child continue: its parent could not return home.
    pub(crate) fn unpark(&self) {
        self.change(&[VforkPhase::Parked], VforkPhase::Running);
    }

    /// Records that the parent's task exits.
    pub(crate) fn orphan(&self) {
        use VforkPhase::*;
        self.change(&[Running, Parked], Orphaned);
    }

    /// Blocks the parent while the child runs. Returns whether the child is parked.
    pub(crate) fn await_child(&self) -> Result<bool> {
        Ok(self.wait_while(VforkPhase::Running)? == VforkPhase::Parked)
    }
}

impl ThreadState {
    /// Records that this thread has created `child`, which does not run yet, with `vfork()`.
    pub(crate) fn vforked(&self, child: Arc<Process>) {
        child
            .vfork
            .change(&[VforkPhase::Independent], VforkPhase::Running);
        let before = self.vfork_child.lock().replace(child);
        drop(before);
    }

    /// Returns the child for which this thread still has to wait.
    pub(crate) fn vfork_child(&self) -> Option<Arc<Process>> {
        let child = self.vfork_child.lock().clone();
        child.filter(|child| child.vfork.is_child())
    }
}
