// SPDX-License-Identifier: GPL-2.0-only

//! Does a process use the memory that it shares with others?
//!
//! Such memory is kept at home when the process leaves, and the process comes home when it touches some. So it leaves only
//! when it has let that alone for a while: a worker of a pool between two tasks, not one of a database server. If only a few
//! processes can get at what it uses, they may move together: a [family].

use super::{
    family,
    stay::Stay,
    Process, //
};
use crate::sys::{
    machine::now_ms,
    mm::{
        AddressSpace,
        SharedUse, //
    },
    task::{
        is_current,
        kick_later,
        Jiffy, //
    },
    wait::sleep_ms, //
};
use core::sync::atomic::{
    AtomicBool,
    AtomicU32,
    AtomicU64,
    AtomicUsize,
    Ordering, //
};
use kernel::{
    sync::Arc,
    time::msecs_to_jiffies, //
};

/// Milliseconds for which it has to let it alone.
const QUIET_MS: u64 = 2_000;

/// A process that uses it whenever somebody looks is looked at less often: the time doubles so many times.
const DOUBLED: u32 = 3;

/// Milliseconds for which a process computes at least when it has come home by itself, or with its family.
const LEAST_REST_MS: u64 = 100;

/// Milliseconds between looks of somebody who waits for the second one.
const LOOK_MS: u32 = 100;

/// See [`Process::kin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kin {
    /// It goes alone.
    Nobody,
    /// The family with that number, which is the same for all its members.
    Family(usize),
    /// It stays.
    Strangers,
}

/// The latest finding.
pub(super) struct Sharing {
    /// Until when it counts as using it.
    until_ms: AtomicU64,
    /// How often in a row it did; 0 after the first look, which tells nothing of the time before.
    often: AtomicU32,
    /// It uses nothing that strangers could get at.
    familys: AtomicBool,
    /// The same for the accesses before the first sampling period.
    familys_at_first: AtomicBool,
    /// The number of its family, as far as it was found since then; or 0.
    kin: AtomicUsize,
    /// Until when it is left to compute at home.
    rests_until_ms: AtomicU64,
    /// The time at which a thread looks at its orders again, in jiffies.
    kicked_at: AtomicUsize,
}

impl Sharing {
    pub(super) const fn new() -> Self {
        Self {
            until_ms: AtomicU64::new(0),
            often: AtomicU32::new(0),
            familys: AtomicBool::new(false),
            familys_at_first: AtomicBool::new(false),
            kin: AtomicUsize::new(0),
            rests_until_ms: AtomicU64::new(0),
            kicked_at: AtomicUsize::new(0),
        }
    }

    fn uses(&self, use_of: SharedUse, now_ms: u64) {
        let times = self.often.fetch_add(1, Ordering::Relaxed).min(DOUBLED);
        self.familys
            .store(use_of == SharedUse::Familys, Ordering::Relaxed);
        self.kin.store(0, Ordering::Relaxed);
        self.until_ms
            .store(now_ms + (QUIET_MS << times), Ordering::Relaxed);
    }
}

impl Process {
    /// Why the process cannot move now, with its memory as it is at home.
    pub(crate) fn stay(&self, mm: &AddressSpace) -> Stay {
        if self.vfork.is_child() {
            return Stay::CLONE_VM;
        }
        let stay = Stay::of(&self.task(), Some(mm));
        if !stay.shares() {
            return stay;
        }
        match self.shared_use(mm) {
            SharedUse::Nothing => stay.without_sharing(),
            SharedUse::Familys if family::relatives(mm).is_ok() => stay.without_sharing(),
            _ => stay,
        }
    }

    /// Those who go with the process, as far as that depends on memory that it shares.
    pub(super) fn kin(&self) -> Kin {
        if let Some(family) = self.family() {
            return Kin::Family(Arc::as_ptr(&family) as usize);
        }
        let mm = (self.node() == 0).then(|| AddressSpace::of(&self.task()));
        let Some(mm) = mm.flatten() else {
            return Kin::Nobody;
        };
        match self.shared_use(&mm) {
            SharedUse::Nothing => Kin::Nobody,
            SharedUse::Strangers => Kin::Strangers,
            SharedUse::Familys => {
                let known = self.sharing.kin.load(Ordering::Relaxed);
                if known != 0 {
                    return Kin::Family(known);
                }
                let relatives = family::relatives(&mm).unwrap_or_default();
                let Some(first) = relatives.iter().map(|(_, mm)| mm.id()).min() else {
                    return Kin::Strangers;
                };
                self.sharing.kin.store(first, Ordering::Relaxed);
                Kin::Family(first)
            }
        }
    }

    /// Does it use memory, as far as was seen last, with which only its family can go along?
    pub(crate) fn uses_familys(&self) -> bool {
        let Sharing {
            until_ms, familys, ..
        } = &self.sharing;
        now_ms() < until_ms.load(Ordering::Relaxed) && familys.load(Ordering::Relaxed)
    }

    /// Like [`Self::uses_familys`], but samples `mm` again if the latest finding has expired.
    pub(crate) fn still_uses_familys(&self, mm: &AddressSpace) -> bool {
        self.sharing.familys.load(Ordering::Relaxed) && self.shared_use(mm) == SharedUse::Familys
    }

    /// It has just come home with its family, whose memory it has used there; they stood still for so long.
    pub(crate) fn has_used_familys(&self, stood_ms: u64) {
        let now_ms = now_ms();
        self.sharing.uses(SharedUse::Familys, now_ms);
        self.rests_at_home(stood_ms);
    }

    /// It has come home for something that it has only there, which took so long: it is left to compute for as long, however
    /// often it is told to go.
    pub(super) fn rests_at_home(&self, took_ms: u64) {
        let rest_ms = took_ms.clamp(LEAST_REST_MS, QUIET_MS);
        self.sharing
            .rests_until_ms
            .fetch_max(now_ms() + rest_ms, Ordering::Relaxed);
    }

    /// The process need not be left at home any longer.
    pub(crate) fn rests_no_more(&self) {
        self.sharing.rests_until_ms.store(0, Ordering::Relaxed);
    }

    /// Lets [`Self::kick_after`] schedule a new kick, because the last one was for another thread.
    pub(super) fn forget_scheduled_kick(&self) {
        self.sharing
            .kicked_at
            .store(Jiffy::now().0, Ordering::Relaxed);
    }

    /// Milliseconds for which it is yet to be left at home.
    pub(crate) fn rest_ms(&self) -> u32 {
        let until_ms = self.sharing.rests_until_ms.load(Ordering::Relaxed);
        u32::try_from(until_ms.saturating_sub(now_ms())).unwrap_or(0)
    }

    /// Schedules a kick of the current deputy for the end of its family's rest, if that defers an
    /// order. A deputy that blocks in a call would otherwise never see the order.
    pub(crate) fn kick_after_family_rest(&self) {
        let rest_ms = self.family_rest_ms();
        if rest_ms > 0 && self.has_order() && is_current(&self.task()) {
            self.kick_after(rest_ms);
        }
    }

    /// Schedules a kick of the current thread in `ms` milliseconds, unless one is scheduled.
    pub(crate) fn kick_after(&self, ms: u32) {
        let kicked_at = &self.sharing.kicked_at;
        if !Jiffy(kicked_at.load(Ordering::Relaxed)).is_ahead() {
            let at = kick_later(msecs_to_jiffies(ms));
            kicked_at.store(at.0, Ordering::Relaxed);
        }
    }

    /// Waits until it is known whether it uses memory that it shares, and until it has got on at home. May sleep for some
    /// seconds.
    pub(crate) fn await_shared_use(&self) {
        let _ = sleep_ms(self.rest_ms());
        while self.is_sampling() && sleep_ms(LOOK_MS).is_ok() {}
    }

    /// Prepares for a request of the current process to leave home, which is carried out before
    /// the process returns to user mode. May sleep for the rest of the first sampling period.
    pub(crate) fn prepare_own_request(&self) {
        if self.is_sampling() {
            // The requester touches nothing while it waits, so its earlier accesses decide.
            let has_family = self.sharing.familys_at_first.load(Ordering::Relaxed)
                && AddressSpace::current().is_ok_and(|mm| family::relatives(&mm).is_ok());
            if has_family {
                self.sharing.uses(SharedUse::Familys, now_ms());
            } else {
                self.await_shared_use();
            }
        }
        // The process gathers its family itself.
        self.awaits_others.store(true, Ordering::Relaxed);
    }

    /// Whether the process has shared memory whose first sampling period is still running.
    pub(super) fn is_sampling(&self) -> bool {
        let mm = AddressSpace::of(&self.task());
        mm.filter(|mm| Stay::of(&self.task(), Some(mm)).shares())
            .is_some_and(|mm| {
                self.shared_use(&mm);
                self.sharing.often.load(Ordering::Relaxed) == 0
                    && now_ms() < self.sharing.until_ms.load(Ordering::Relaxed)
            })
    }

    fn shared_use(&self, mm: &AddressSpace) -> SharedUse {
        let now_ms = now_ms();
        let Sharing {
            until_ms,
            often,
            familys,
            ..
        } = &self.sharing;
        let until = until_ms.load(Ordering::Relaxed);
        if now_ms < until {
            return match familys.load(Ordering::Relaxed) {
                true => SharedUse::Familys,
                false => SharedUse::Strangers,
            };
        }
        let Some(used) = mm.uses_shared() else {
            return SharedUse::Nothing;
        };
        if until == 0 {
            self.sharing
                .familys_at_first
                .store(used == SharedUse::Familys, Ordering::Relaxed);
            // Of the time before the first look nothing is known.
            until_ms.store(now_ms + QUIET_MS, Ordering::Relaxed);
            return SharedUse::Strangers;
        }
        if used == SharedUse::Nothing {
            often.store(0, Ordering::Relaxed);
            return SharedUse::Nothing;
        }
        self.sharing.uses(used, now_ms);
        used
    }
}
