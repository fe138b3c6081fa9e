// SPDX-License-Identifier: GPL-2.0-only

//! Sampling of a process's accesses to the memory that it shares.
//!
//! Memory that the process does not use stays at home, and a later access migrates the process
//! back. A process therefore departs alone only after a period without accesses, which a database
//! server's worker never has. Rare accesses to [small objects](super::small_objects), such as the
//! semaphores of a pool, do not count. If only a few processes can reach the memory in use, they may
//! depart together as a [family].
//!
//! Locks: `Sharing::state` is a mutex, under which `mmap_lock` is taken.

use super::{
    family,
    small_objects::SmallObjects, //
};
use crate::{
    backoff::Backoff,
    process::stay::Stay,
    sys::{
        machine::now_ms,
        mm::{
            AddressSpace,
            SharedSize,
            SharedUse, //
        },
        wait::{
            poll_until,
            Deadline, //
        },
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::Mutex,
    task::Task, //
};

/// Milliseconds of a sampling period.
const PERIOD_MS: u64 = 2_000;

/// The period doubles while every sample finds accesses.
const BUSY_PERIOD_MS: Backoff = Backoff::new(PERIOD_MS, 8 * PERIOD_MS);

/// Milliseconds between checks for the end of the first period.
const POLL_MS: u32 = 100;

/// The processes that must migrate with a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Companions {
    /// The process can migrate alone.
    None,
    /// The process needs its family. The id is the same for all members.
    Family(usize),
    /// The process uses memory that non-members can reach, and cannot migrate.
    Foreign,
}

/// The result of the latest sample.
#[derive(Clone, Copy)]
enum ShareSample {
    /// No sample has been taken.
    Never,
    /// The first sample covers an unknown period, so the process counts as using foreign memory.
    First(SharedUse),
    /// The process has not accessed shared memory in the last period.
    Unused,
    Used {
        by: SharedUse,
        /// The number of earlier samples in a row that found accesses.
        streak: u32,
        family_id: Option<usize>,
    },
}

struct SharingState {
    sample: ShareSample,
    /// The end of the period, in milliseconds since boot.
    until_ms: u64,
    small: SmallObjects,
    /// The sample is due to small objects alone, so a verdict on these ends its period.
    is_small_only: bool,
}

impl SharingState {
    fn is_current(&self) -> bool {
        now_ms() < self.until_ms
    }

    fn record_use(&mut self, by: SharedUse) {
        let streak = match self.sample {
            ShareSample::Used { streak, .. } => streak.saturating_add(1),
            _ => 0,
        };
        self.sample = ShareSample::Used {
            by,
            streak,
            family_id: None,
        };
        self.until_ms = BUSY_PERIOD_MS.until(now_ms(), streak);
    }

    /// Returns the accesses that count since the previous call, or `None` if none could.
    fn take_sample(&mut self, task: &Task, mm: &AddressSpace) -> Option<SharedUse> {
        let small = self.small.take_sample(mm);
        let large = mm.uses_shared(SharedSize::Large);
        let is_small_only = small > Some(SharedUse::Nothing) && large <= Some(SharedUse::Nothing);
        if is_small_only {
            // Without memory for a watch, these accesses count like any other.
            let _ = self.small.watch(task);
        }
        let is_rare = self.small.are_rarely_used();
        self.is_small_only = is_small_only && !is_rare;
        large.max(small.filter(|_| !is_rare))
    }

    /// Returns which memory the process uses. Takes a new sample if the period has ended.
    fn usage(&mut self, task: &Task, mm: &AddressSpace) -> SharedUse {
        if self.is_small_only && self.small.are_rarely_used() {
            (self.sample, self.until_ms) = (ShareSample::Unused, 0);
        }
        if !self.is_current() {
            match (self.take_sample(task, mm), self.sample) {
                (None, _) => return SharedUse::Nothing,
                (Some(by), ShareSample::Never) => {
                    self.sample = ShareSample::First(by);
                    self.until_ms = now_ms() + PERIOD_MS;
                }
                (Some(SharedUse::Nothing), _) => self.sample = ShareSample::Unused,
                (Some(by), _) => self.record_use(by),
            }
        }
        match self.sample {
            ShareSample::Never | ShareSample::Unused => SharedUse::Nothing,
            ShareSample::First(_) => SharedUse::NonFamily,
            ShareSample::Used { by, .. } => by,
        }
    }
}

/// See the module documentation.
#[pin_data]
pub(crate) struct Sharing {
    #[pin]
    state: Mutex<SharingState>,
}

impl Sharing {
    /// Creates the state of a process that has not been sampled.
    pub(crate) fn new() -> impl PinInit<Self> {
        let state = SharingState {
            sample: ShareSample::Never,
            until_ms: 0,
            small: SmallObjects::default(),
            is_small_only: false,
        };
        pin_init!(Self { state <- new_mutex!(state, "Sharing::state") })
    }

    /// Returns the stay reasons of a process at home, and whether it needs its family to depart.
    pub(crate) fn assess(&self, task: &Task, mm: &AddressSpace) -> (Stay, bool) {
        let stay = Stay::of(task, Some(mm));
        if !stay.shares() {
            return (stay, false);
        }
        let usage = self.state.lock().usage(task, mm);
        match usage {
            SharedUse::Nothing => (stay.without_sharing(), false),
            SharedUse::FamilyOnly if family::relatives(mm).is_ok() => {
                (stay.without_sharing(), true)
            }
            _ => (stay, false),
        }
    }

    /// Returns the processes that would have to depart with `task`, the user of `mm`.
    pub(crate) fn companions(&self, task: &Task, mm: &AddressSpace) -> Companions {
        let mut state = self.state.lock();
        match (state.usage(task, mm), &mut state.sample) {
            (SharedUse::Nothing, _) => Companions::None,
            (SharedUse::FamilyOnly, ShareSample::Used { family_id, .. }) => {
                *family_id = family_id.or_else(|| {
                    let relatives = family::relatives(mm).ok()?;
                    relatives.iter().map(|(_, mm)| mm.id()).min()
                });
                family_id.map_or(Companions::Foreign, Companions::Family)
            }
            _ => Companions::Foreign,
        }
    }

    /// Returns whether the latest sample has found accesses to small objects alone.
    pub(crate) fn uses_only_small_objects(&self) -> bool {
        self.state.lock().is_small_only
    }

    /// Records that the process has used its family's memory on another node.
    pub(crate) fn record_family_use(&self) {
        let mut state = self.state.lock();
        state.is_small_only = false;
        state.record_use(SharedUse::FamilyOnly);
    }

    /// Records that an access to shared memory has forced the process home.
    pub(crate) fn record_return(&self) {
        self.state.lock().small.record_return();
    }

    /// Returns the first sample while its period is running, and takes it if there is none yet.
    fn first_sample(&self, task: &Task) -> Option<SharedUse> {
        let mm = AddressSpace::of(task).filter(|mm| Stay::of(task, Some(mm)).shares())?;
        let mut state = self.state.lock();
        state.usage(task, &mm);
        match state.sample {
            ShareSample::First(by) if state.is_current() => Some(by),
            _ => None,
        }
    }

    /// Returns whether a departure must wait for the first period, or for a family.
    pub(crate) fn delays_departure(&self, task: &Task) -> bool {
        if self.first_sample(task).is_some() {
            return true;
        }
        let state = self.state.lock();
        state.is_current()
            && matches!(
                state.sample,
                ShareSample::Used {
                    by: SharedUse::FamilyOnly,
                    ..
                }
            )
    }

    /// Waits for the end of the first period.
    pub(crate) fn await_first_period(&self, task: &Task) {
        let _ = poll_until(Deadline::NEVER, POLL_MS, || {
            self.first_sample(task).is_none()
        });
    }

    /// Like [`Self::await_first_period`], for the current process. It accesses nothing while it
    /// waits, so its earlier accesses decide whether its family departs with it.
    pub(crate) fn conclude_first_period(&self, task: &Task) {
        let has_family = self.first_sample(task) == Some(SharedUse::FamilyOnly)
            && AddressSpace::current().is_ok_and(|mm| family::relatives(&mm).is_ok());
        if has_family {
            self.record_family_use();
        } else {
            self.await_first_period(task);
        }
    }
}
