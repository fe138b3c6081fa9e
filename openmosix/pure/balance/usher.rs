// SPDX-License-Identifier: GPL-2.0-only

//! Moving processes away because they cannot stay: memory runs out, or a limit is exceeded.
//!
//! *Memory ushering* (Barak, Braverman, "Memory ushering in a scalable computing cluster", Microprocessors and
//! Microsystems 22, 1998) overrides balance: when free memory falls below the reserve, or will within seconds, the
//! smallest process whose memory is enough goes to where there is room. A node can usher only its own processes;
//! guests it asks their homes to take away. If the node is starved all the same, the largest guests
//! leave even against a lock, because the OOM killer would choose them.

use core::{
    cmp::Reverse,
    ops::DerefMut, //
};

use super::{
    choice::Survey,
    decision::{
        Candidate,
        Decision,
        ProcessView,
        Why, //
    },
    rules::Scope,
    vector::Status,
    view::Member,
    Balancer, //
};

/// The most processes that are pushed in one period, because memory runs out.
const PUSHED: usize = 4;

/// The most of them for which a place is sought. For some there is none, and others must not wait for that.
const SOUGHT: usize = 32;

/// Milliseconds for which home's answer that a process stays is valid. Home repeats it each period.
const REFUSAL_MS: u64 = 3_000;

/// Milliseconds after which a push has failed: if home refuses it, if it is for [`Why::Oom`], and
/// otherwise. The first allows for outdated load reports.
const REFUSED_PUSH_MS: u64 = 5_000;
const OOM_PUSH_MS: u64 = 30_000;
const PUSH_MS: u64 = 12_000;

/// The demand that a process leave its node.
#[derive(Clone, Copy, Debug)]
pub struct Push {
    /// The reason.
    pub why: Why,
    since_ms: u64,
    refused_ms: Option<u64>,
}

impl Push {
    /// Begins a push.
    pub const fn new(why: Why, now_ms: u64) -> Self {
        Self {
            why,
            since_ms: now_ms,
            refused_ms: None,
        }
    }

    /// Records that the home node has decided to leave the process where it is.
    pub fn refuse(&mut self, now_ms: u64) {
        self.refused_ms = Some(now_ms);
    }

    /// Returns whether that is the current decision.
    pub fn is_refused(&self, now_ms: u64) -> bool {
        self.refused_ms
            .is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < REFUSAL_MS)
    }

    /// Returns whether the node should no longer wait for the process to leave.
    pub fn has_failed(&self, now_ms: u64) -> bool {
        let limit_ms = match self.why {
            _ if self.is_refused(now_ms) => REFUSED_PUSH_MS,
            Why::Oom => OOM_PUSH_MS,
            _ => PUSH_MS,
        };
        now_ms.saturating_sub(self.since_ms) >= limit_ms
    }
}

/// A guest of this node.
#[derive(Clone, Copy, Debug)]
pub struct GuestLoad {
    /// The pid, or another number by which the caller knows it.
    #[allow(
        dead_code,
        reason = "simulators need it; the kernel goes by the order of its list"
    )]
    pub pid: u32,
    /// Milliseconds since it came.
    pub settled_ms: u64,
    /// Bytes of memory that it uses.
    pub resident: u64,
    /// Why its home has to take it away, if so.
    pub pushed: Option<Why>,
    /// Its home was told so long ago: it is kept here, by its owner or for want of another place.
    pub kept: bool,
    /// It is about to allocate more memory than is left, which `resident` includes.
    pub outgrows: bool,
}

impl GuestLoad {
    /// It goes on being pushed, for that reason; whether it will be gone soon.
    fn goes(&self, why: Why) -> bool {
        self.pushed == Some(why) && !self.kept
    }

    /// Returns whether it stays although the node has demanded its departure with all force.
    pub fn is_stuck(&self) -> bool {
        self.kept && matches!(self.pushed, Some(Why::Oom | Why::Expel))
    }

    fn push_for_oom(&mut self) {
        self.kept &= self.pushed.replace(Why::Oom) == Some(Why::Oom);
    }
}

/// Returns how well a process is suited to go when `shortage` bytes are missing: the smallest of those that are enough,
/// or else the largest of all. Greater is better.
fn fitness(resident: u64, shortage: u64) -> (bool, Reverse<u64>, u64) {
    let enough = resident >= shortage;
    let above = if enough { resident } else { 0 };
    (enough, Reverse(above), resident)
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Says which guests have to leave; none if the administrator has said that processes stay here, but for all if
    /// guests are expelled. The caller asks their homes to take them away, and keeps what is said here until the next
    /// time. A home that cannot or may not do so is not waited for: others have to go then.
    ///
    /// To be called in each period before [`Self::choose`]: guests go before this node's own processes.
    pub fn evict(&mut self, guests: &mut [GuestLoad]) {
        self.own.evicted = 0;
        if self.own.expel {
            for guest in guests {
                guest.pushed = Some(Why::Expel);
            }
            return;
        }
        let stay = self.own.status.has(Status::STAY);
        let is_low = self.own.guest_shortage() > 0;
        let short = !stay && is_low;
        let limits = self.own.limits;
        let much = limits.exceeded(self.own.processors, self.own.running(), Scope::Guests);
        let many = self.own.present() > limits.most_guests(self.own.processors);
        let full = !stay && (much || many);
        for guest in guests.iter_mut() {
            guest.pushed = guest.pushed.filter(|why| match why {
                Why::Memory => short,
                Why::Oom => is_low || self.own.is_starved || guest.outgrows,
                Why::Limit => full,
                _ => false,
            });
            if guest.outgrows {
                guest.push_for_oom();
            }
        }
        if self.own.is_starved {
            self.evict_for_oom(guests);
        }
        for guest in guests.iter() {
            if guest.goes(Why::Memory) || guest.goes(Why::Oom) {
                self.own.evicted = self.own.evicted.saturating_add(guest.resident);
            }
        }
        if short {
            self.evict_largest(guests);
        }
        // One at a time: what it changes has to be seen first.
        if full && !guests.iter().any(|guest| guest.goes(Why::Limit)) {
            let last = guests
                .iter_mut()
                .filter(|guest| guest.pushed.is_none())
                .min_by_key(|guest| guest.settled_ms);
            if let Some(last) = last {
                last.pushed = Some(Why::Limit);
            }
        }
    }

    /// Pushes the largest guests, until those that are leaving would restore the reserve.
    fn evict_for_oom(&self, guests: &mut [GuestLoad]) {
        let tightest = self
            .own
            .quota
            .memory
            .filter(|_| self.own.quota.shortage() > 0);
        let reserve = tightest.unwrap_or(self.own.memory()).reserve();
        for _ in 0..SOUGHT {
            let leaving = guests.iter().filter(|it| it.goes(Why::Oom));
            if leaving.fold(0_u64, |sum, it| sum.saturating_add(it.resident)) >= reserve {
                return;
            }
            let others = guests.iter_mut().filter(|it| it.pushed != Some(Why::Oom));
            match others.max_by_key(|it| it.resident) {
                Some(largest) => largest.push_for_oom(),
                None => return,
            }
        }
    }

    fn evict_largest(&mut self, guests: &mut [GuestLoad]) {
        for _ in 0..PUSHED {
            let shortage = self.own.guest_shortage();
            if shortage == 0 {
                break;
            }
            let fittest = guests
                .iter_mut()
                .filter(|guest| guest.pushed.is_none() && guest.resident > 0)
                .max_by_key(|guest| fitness(guest.resident, shortage));
            let Some(fittest) = fittest else {
                break;
            };
            fittest.pushed = Some(Why::Memory);
            self.own.evicted = self.own.evicted.saturating_add(fittest.resident);
        }
    }

    /// Sends away own processes that cannot stay here.
    pub(super) fn usher(&mut self, now_ms: u64, survey: &Survey, candidates: &mut [Candidate<'_>]) {
        let mut pushed = 0;
        for _ in 0..SOUGHT {
            let shortage = self.own.shortage();
            if shortage == 0 || pushed == PUSHED {
                break;
            }
            let fittest = candidates
                .iter_mut()
                .filter(|candidate| candidate.process.resident > 0 && self.may_be_pushed(candidate))
                .max_by_key(|Candidate { process, .. }| {
                    // The departure of any other process than the growing one only gains time.
                    (process.growth >> 20, fitness(process.resident, shortage))
                });
            let Some(fittest) = fittest else {
                break;
            };
            pushed += usize::from(self.push(now_ms, survey, fittest, Why::Memory));
        }
        let limits = self.own.limits;
        if limits.exceeded(self.own.processors, self.own.running(), Scope::Local) {
            for _ in 0..SOUGHT {
                let first = candidates
                    .iter_mut()
                    .filter(|candidate| self.may_be_pushed(candidate))
                    .max_by_key(|candidate| candidate.process.cpu_us);
                if first.is_none_or(|first| self.push(now_ms, survey, first, Why::Limit)) {
                    break;
                }
            }
        }
    }

    /// Whether a process is here, and neither its owner nor the administrator keeps it here.
    fn may_be_pushed(&self, candidate: &Candidate<'_>) -> bool {
        let process = &candidate.process;
        process.at == self.own.node
            && !candidate.sent
            && candidate.decision.why != Why::Nowhere
            && !process.rules.stays
            && process.rules.reserved != Some(process.at)
            && self.forbidden(process).is_none()
    }

    /// Has a process leave, if there is a place for it; otherwise it is not tried again in this period.
    /// Returns whether it leaves, now or when it is its turn.
    fn push(
        &mut self,
        now_ms: u64,
        survey: &Survey,
        candidate: &mut Candidate<'_>,
        why: Why,
    ) -> bool {
        let process = ProcessView {
            pushed: Some(why),
            ..candidate.process
        };
        candidate.decision = self.decide(now_ms, survey, &process);
        if candidate.decision.to.is_none() {
            candidate.decision = Decision {
                why: Why::Nowhere,
                ..candidate.decision
            };
        }
        self.send(now_ms, candidate);
        candidate.sent || candidate.decision.why == Why::Later
    }
}
