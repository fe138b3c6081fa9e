// SPDX-License-Identifier: GPL-2.0-only

//! The home node's record of the [cached descriptors of threads](crate::local::threads).
//!
//! Locks: `ThreadHolds::state` nests outside `LocalPermit::share`.

use super::{
    HomeSide,
    LocalPermit, //
};
use crate::{
    grants::pins::PermitHandle,
    local::{
        reach::CallReach,
        threads::{
            DescriptorSet,
            RunningCalls, //
        },
    },
    wire::{
        call::HandoverFlag,
        Flags, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::Mutex, //
};

/// The handovers that a thread goes without after another one has taken its descriptors.
const SKIPPED_HANDOVERS: u8 = 16;

/// The descriptors that one thread may have.
struct ThreadHold {
    permit: PermitHandle,
    held: DescriptorSet,
    /// Those of which it may have the position.
    positions: DescriptorSet,
    /// Its next reply takes all of them back.
    is_lost: bool,
}

#[derive(Default)]
struct HoldState {
    holds: KVec<ThreadHold>,
    running: RunningCalls,
}

impl HoldState {
    fn own(&self) -> Option<usize> {
        self.holds.iter().position(|it| it.permit.is_own())
    }
}

/// The state that the deputies of a process share.
#[pin_data]
pub(in crate::deputy) struct ThreadHolds {
    #[pin]
    state: Mutex<HoldState>,
}

impl ThreadHolds {
    pub(in crate::deputy) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            state <- new_mutex!(HoldState::default(), "ThreadHolds::state"),
        })
    }

    /// Takes the descriptors of `reach` from all threads. Returns one that must be paused for that.
    fn take(&self, reach: CallReach) -> Option<PermitHandle> {
        let mut state = self.state.lock();
        for hold in state.holds.iter_mut().filter(|it| it.held.meets(reach)) {
            if hold.permit.is_own() {
                hold.held.remove(reach);
                hold.positions.remove(reach);
                continue;
            }
            hold.is_lost = true;
            if hold.permit.is_running() {
                return Some(hold.permit.clone());
            }
        }
        None
    }
}

/// The part of one deputy in [`ThreadHolds`].
#[derive(Clone, Copy, Default)]
pub(super) struct HoldShare {
    has_hold: bool,
    /// The reach of the current call, if that is counted.
    running: Option<CallReach>,
    skipped: u8,
}

impl LocalPermit {
    /// Waits until no thread has a descriptor of `reach`, and keeps it so until [`Self::end_exclusion`].
    /// Only a fatal signal makes this fail.
    #[inline(never)]
    pub(super) fn exclude_threads(&self, home: &HomeSide<'_>, reach: CallReach) -> Result {
        let is_shared = || home.process.threads().count() > 1 || self.share.lock().has_hold;
        if reach == CallReach::Nothing || self.is_vfork_child || !is_shared() {
            return Ok(());
        }
        home.holds.state.lock().running.begin(reach);
        self.share.lock().running = Some(reach);
        while let Some(permit) = home.holds.take(reach) {
            permit.await_recall()?;
        }
        Ok(())
    }

    /// Records that the current call no longer affects any descriptor.
    pub(super) fn end_exclusion(&self, holds: &ThreadHolds) {
        let running = self.share.lock().running.take();
        if let Some(reach) = running {
            holds.state.lock().running.end(reach);
        }
    }

    /// Returns whether the guest has to forget its descriptors, and then forgets them here too. Its
    /// permit, if it gets one, must have begun.
    pub(super) fn take_loss(&self, holds: &ThreadHolds, is_final: bool) -> bool {
        if !self.share.lock().has_hold {
            return false;
        }
        let mut state = holds.state.lock();
        let at = state
            .own()
            .filter(|at| is_final || state.holds[*at].is_lost);
        let lost = at.and_then(|at| state.holds.remove(at).ok());
        drop(state);
        if lost.is_some() {
            let mut share = self.share.lock();
            (share.has_hold, share.skipped) = (false, SKIPPED_HANDOVERS);
        }
        lost.is_some()
    }

    /// Records that the guest gets `fd` under `permit`. Returns the flags for that handover.
    pub(super) fn hold(
        &self,
        holds: &ThreadHolds,
        fd: u32,
        permit: &PermitHandle,
    ) -> Option<Flags<HandoverFlag>> {
        let mut share = self.share.lock();
        let is_skipped = share.skipped > 0;
        share.skipped -= u8::from(is_skipped);
        drop(share);
        let mut state = holds.state.lock();
        if is_skipped || state.running.may_affect(fd) {
            return None;
        }
        let has_position = |it: &ThreadHold| {
            it.positions.meets(CallReach::One(fd)) && (!it.is_lost || it.permit.is_running())
        };
        let is_taken = (state.holds.iter()).any(|it| !it.permit.is_own() && has_position(it));
        if state.own().is_none() {
            let hold = ThreadHold {
                permit: permit.clone(),
                held: DescriptorSet::default(),
                positions: DescriptorSet::default(),
                is_lost: false,
            };
            state.holds.push(hold, GFP_KERNEL).ok()?;
            self.share.lock().has_hold = true;
        }
        let hold = state.holds.iter_mut().find(|it| it.permit.is_own())?;
        (hold.held.insert(fd) && (is_taken || hold.positions.insert(fd)))
            .then(|| HandoverFlag::NoPosition.only_if(is_taken) | HandoverFlag::Threaded)
    }
}
