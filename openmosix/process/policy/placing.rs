// SPDX-License-Identifier: GPL-2.0-only

//! The balancer's view of a process, and the requests that follow from its decisions.
//!
//! All of this state is at home. The node of a guest reports what only it can see.

use super::{
    history::{
        History,
        MoveOutcome, //
    },
    rules::Rules,
    usage::{
        ThreadWidth,
        UsageWatch,
        MS, //
    },
};
use crate::{
    backoff::Backoff,
    balance::{
        admission::Offer,
        decision::{
            self,
            Decision,
            Why, //
        },
        delay::CallOverhead,
        gain::GainMeter,
        isa::IsaNeeds,
        load::process::{
            Decay,
            Rates, //
        },
        programs::ProgramHistory,
        rules::RulesView,
        usher::Push, //
    },
    cluster::{
        self,
        settings::{
            BalancePolicy,
            Settings, //
        },
    },
    process::{
        error::MigrationError,
        group::sharing::Companions,
        stay::Stay,
        Destination,
        Inner,
        MigrationRequest,
        Process, //
    },
    room,
    sys::{
        self,
        machine::now_ms,
        mm::AddressSpace,
        process_scan::Uses,
        trace, //
    },
    wire::id::NodeId, //
};
use kernel::sync::Arc;

/// Milliseconds for which the balancer leaves a process alone after a failed migration.
/// They double while the process itself causes the failures.
const BACKOFF_MS: Backoff = Backoff::new(2_000, 256_000);

/// Milliseconds after which a request of the balancer expires if it has not begun.
const EXPIRY_MS: u64 = 12_000;

/// Milliseconds for which an eviction by the guest's node is valid. The node repeats it.
const EVICTION_MS: u64 = 10_000;

/// The same for a lack of memory at home, which the process reports at each page fault.
const ESCAPE_MS: u64 = 2_000;

/// A migration that the balancer has requested.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedMove {
    /// The node on which the process ran.
    pub(crate) from: NodeId,
    /// The target.
    pub(crate) to: NodeId,
    /// The load that the target is told to expect.
    pub(crate) offer: Offer,
    /// The CPU time of the process at the decision, if its program starts on the target and has a
    /// slot there.
    pub(crate) exec_cpu_ns: Option<u64>,
    /// A user has asked for this decision.
    pub(crate) is_requested: bool,
}

impl PlannedMove {
    /// Returns the move of a running process.
    pub(crate) fn new(from: NodeId, to: NodeId, offer: Offer) -> Self {
        Self {
            from,
            to,
            offer,
            exec_cpu_ns: None,
            is_requested: false,
        }
    }
}

/// The end of a [`PlannedMove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveEnd {
    /// The process runs at the target.
    Moved,
    /// The migration failed because of the target.
    Refused,
    /// The migration failed because of the process.
    Withdrawn,
}

/// The result of a migration: the number of pages that were sent, or the error.
pub(in crate::process) type MigrationResult = Result<u64, MigrationError>;

/// The argument of [`report`].
pub(in crate::process) type Report = Option<(PlannedMove, MoveEnd)>;

/// Reports the end of a planned move to the balancer, if there was one. The caller holds no locks.
pub(in crate::process) fn report(report: Report) {
    let Some((planned, end)) = report else {
        return;
    };
    let (from, to, offer) = (planned.from, planned.to, planned.offer);
    // A process that has departed reports that itself.
    let exec_cpu_ns = planned.exec_cpu_ns.filter(|_| end == MoveEnd::Moved);
    let start_ns = exec_cpu_ns.and_then(|then| sys::task::process_cpu_ns().checked_sub(then));
    cluster::with(|balancer| match end {
        MoveEnd::Moved => {
            balancer.moved(from, to, &offer);
            if let Some(start_ns) = start_ns {
                balancer.start.add(start_ns / 1_000);
            }
        }
        MoveEnd::Refused => {
            balancer.refused(now_ms(), from, to, &offer);
            if planned.exec_cpu_ns.is_some() {
                balancer.return_slot(to);
            }
        }
        MoveEnd::Withdrawn => balancer.withdrawn(from, to, &offer),
    });
}

/// See the module documentation.
#[derive(Default)]
pub(in crate::process) struct Placing {
    pub(in crate::process) rules: Rules,
    /// The process has not executed a program since its job was declared.
    pub(in crate::process) is_job_new: bool,
    pub(super) gain: GainMeter,
    /// The counts up to which calls have been priced, once the process has been measured on its node.
    pub(super) priced: Option<CallOverhead>,
    /// The process was called home after a loss, which its program's history lacks so far.
    pub(super) has_lost: bool,
    /// The process runs where a user has sent it.
    pub(in crate::process) ordered: bool,
    /// The time of the last migration.
    since_ms: Option<u64>,
    /// The reason and the time of the latest eviction by the node on which the process runs.
    pub(super) eviction: Option<(Why, u64)>,
    /// The bytes that the guest needs according to that eviction.
    evicted_bytes: u64,
    /// The attempt to leave a home node that is out of memory.
    pub(super) escape: Option<Push>,
    /// That attempt has failed, and the log says that the process keeps waiting.
    pub(super) awaits_room: bool,
    /// The balancer's move that is requested or in progress.
    pub(in crate::process) decision: Option<PlannedMove>,
    /// The process has exited, so no thread would carry out a request.
    pub(in crate::process) exited: bool,
    /// The number of failures in a row that the process has caused, and the end of the backoff.
    failures: u32,
    backoff_until_ms: u64,
    watch: Option<UsageWatch>,
    /// The node on which the program has a [slot](crate::balance::at_exec).
    pub(super) slot: Option<NodeId>,
    /// The program that the guest has just executed does not follow it, unless a user has placed it.
    pub(super) is_short: bool,
    /// The resident bytes and the runnable threads that the guest's node has reported.
    pub(super) resident: u64,
    running: u32,
    /// The bytes that the guest would bring to its next node.
    pub(super) needed: u64,
    /// These exceed the limit of its control group at home, which does not count them yet.
    pub(super) exceeds_group: bool,
    /// The resident bytes at the last sample.
    sampled_bytes: Option<u64>,
    history: History,
}

impl Placing {
    fn back_off(&mut self, doublings: u32) {
        self.backoff_until_ms = BACKOFF_MS.until(now_ms(), doublings);
    }

    /// Records that the process has to leave its node.
    pub(super) fn push(&mut self, why: Why, now_ms: u64) {
        self.eviction = Some((why, now_ms));
        if matches!(why, Why::Expel | Why::Oom) {
            // The obstacle may be gone by now, and the administrator or the process is waiting.
            self.backoff_until_ms = self.backoff_until_ms.min(BACKOFF_MS.until(now_ms, 0));
        }
    }

    /// Returns the reason for which the process has to leave its node, and the bytes that a guest
    /// needs on the next one.
    pub(super) fn demand(&self, is_away: bool, now_ms: u64) -> (Option<Why>, u64) {
        let valid_ms = if is_away { EVICTION_MS } else { ESCAPE_MS };
        let is_recent = |(_, at_ms): &(Why, u64)| now_ms.saturating_sub(*at_ms) < valid_ms;
        let pushed = self.eviction.filter(is_recent).map(|(why, _)| why);
        let needed = self.needed.max(pushed.map_or(0, |_| self.evicted_bytes));
        (pushed, if is_away { needed } else { 0 })
    }

    fn count_failure(&mut self) {
        self.back_off(self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns whether the balancer's request has waited for too long.
    pub(in crate::process) fn is_late(&self) -> bool {
        let since_ms = self
            .history
            .moving_since_ms()
            .filter(|_| self.decision.is_some());
        since_ms.is_some_and(|since_ms| now_ms().saturating_sub(since_ms) >= EXPIRY_MS)
    }

    /// Ends the balancer's move, whose request was late.
    pub(in crate::process) fn expire(&mut self) -> Report {
        self.history.end(MoveOutcome::Failed(MigrationError::Late));
        self.count_failure();
        Some((self.decision.take()?, MoveEnd::Withdrawn))
    }

    /// Records the end of a migration, after which the process runs on `node`. `request` and
    /// `decision` are given if the migration was made for them.
    pub(in crate::process) fn finish(
        &mut self,
        request: Option<MigrationRequest>,
        decision: Option<PlannedMove>,
        node: u16,
        outcome: MigrationResult,
    ) -> Report {
        let was_there = outcome == Err(MigrationError::AlreadyThere);
        if let Some(request) = request.filter(|it| it.to.number() == node) {
            // A process that has not moved keeps the reason that it had to stay.
            self.ordered = request.sticky || (was_there && self.ordered && !request.at_exec);
        }
        if decision.is_some() {
            self.history
                .end(outcome.map_or_else(MoveOutcome::Failed, |_| MoveOutcome::Moved));
        }
        let end = match outcome {
            Ok(pages) => {
                self.history.moved();
                self.gain.close(now_ms());
                self.priced = None;
                self.since_ms = Some(now_ms());
                (self.eviction, self.failures) = (None, 0);
                (self.resident, self.running) = (pages.saturating_mul(sys::mm::PAGE as u64), 1);
                (self.needed, self.sampled_bytes) = (self.resident, None);
                MoveEnd::Moved
            }
            Err(MigrationError::Stay(_)) => {
                self.count_failure();
                MoveEnd::Withdrawn
            }
            Err(_) => {
                self.back_off(0);
                MoveEnd::Refused
            }
        };
        let mut decision = decision?;
        if end == MoveEnd::Refused {
            // The slot follows the program, unless the program has freed it.
            let has_slot = self.slot == Some(decision.to);
            decision.exec_cpu_ns = decision.exec_cpu_ns.filter(|_| has_slot);
            if decision.exec_cpu_ns.is_some() {
                self.slot = Some(decision.from);
            }
        }
        Some((decision, end))
    }
}

/// A sample of a process, or the sum of a family's, on which the balancer decides.
pub(crate) struct Snapshot {
    pid: u32,
    /// The node on which the process runs, unless that is home.
    node: Option<NodeId>,
    age_ms: u64,
    settled_ms: u64,
    cpu_us: u64,
    expected_us: u64,
    has_history: bool,
    has_slot: bool,
    loses: bool,
    usage: Rates,
    resident: u64,
    /// Further bytes that a migration would carry, which the members of a family have in common.
    shared: u64,
    /// The process is too large for its control group at home.
    exceeds_group: bool,
    peak: u64,
    growth: u64,
    rules: Rules,
    needs: IsaNeeds,
    ordered: bool,
    /// The process has a stay reason, or is stopped.
    pub(crate) stays: bool,
    /// The process has privileges that ordinary users lack.
    pub(crate) privileged: bool,
    /// The process has a CPU affinity.
    pub(crate) bound: bool,
    /// The reason for which the guest's node evicts the process.
    pub(crate) pushed: Option<Why>,
    /// The process is migrating or backing off, and needs no decision.
    pub(crate) unavailable: bool,
    companions: Companions,
    is_loose_family: bool,
}

impl Snapshot {
    /// Returns whether the process runs away from home.
    pub(crate) fn is_away(&self) -> bool {
        self.node.is_some()
    }

    /// Returns whether the settings keep the balancer from choosing another node than home.
    pub(crate) fn is_excluded(&self, settings: &Settings) -> bool {
        settings.policy == BalancePolicy::Off || self.privileged && !settings.root
    }

    /// Returns whether the balancer leaves the process where it is, unless it cannot stay there.
    pub(crate) fn is_exempt(&self, settings: &Settings) -> bool {
        self.is_excluded(settings) || self.bound
    }

    /// Returns whether the job of the process has reserved a node.
    pub(crate) fn has_reserved(&self) -> bool {
        self.rules.reserved().is_some()
    }

    /// Finds the processes that must migrate with this one. That walks its mappings, so only
    /// processes that may migrate are worth it.
    pub(crate) fn find_companions(&mut self, process: &Process) {
        self.companions = process.companions();
        self.stays |= self.companions == Companions::Foreign;
        self.is_loose_family =
            self.has_family() && !self.is_away() && process.sharing.uses_only_small_objects();
    }

    /// Returns whether the process belongs to a family.
    pub(crate) fn has_family(&self) -> bool {
        matches!(self.companions, Companions::Family(_))
    }

    /// Returns whether both processes belong to one family.
    pub(crate) fn goes_with(&self, other: &Self) -> bool {
        self.companions == other.companions && self.has_family()
    }

    /// Takes into account how the program has behaved before.
    pub(crate) fn apply(&mut self, history: &ProgramHistory) {
        self.expected_us = history.remaining_us(self.cpu_us);
        self.has_history = history.covers(self.cpu_us);
        self.peak = if self.has_history { history.peak() } else { 0 };
        self.loses |= !self.is_away() && history.loses(now_ms(), self.cpu_us);
    }

    /// Adds another member of the family.
    pub(crate) fn add(&mut self, other: &Self) {
        self.usage = self.usage.with(other.usage);
        self.cpu_us = self.cpu_us.saturating_add(other.cpu_us);
        self.expected_us = self.expected_us.saturating_add(other.expected_us);
        self.loses |= other.loses;
        self.resident = self.resident.saturating_add(other.resident);
        self.shared = self.shared.max(other.shared);
        self.exceeds_group |= other.exceeds_group;
        self.growth = self.growth.saturating_add(other.growth);
        self.settled_ms = self.settled_ms.min(other.settled_ms);
        self.pushed = (other.pushed.filter(|why| *why == Why::Oom))
            .or(self.pushed)
            .or(other.pushed);
        self.needs.add(&other.needs);
        self.ordered |= other.ordered;
        self.stays |= other.stays;
        self.is_loose_family &= other.is_loose_family;
        self.privileged |= other.privileged;
        self.bound |= other.bound;
        self.unavailable |= other.unavailable;
    }

    /// Returns whether the process is runnable often enough to matter.
    pub(crate) fn is_busy(&self) -> bool {
        self.usage.share >= 10
    }

    /// Returns the input for the balancer of `home`.
    pub(crate) fn process(&self, home: NodeId) -> decision::ProcessView<'_> {
        let resident = self.resident.saturating_add(self.shared);
        decision::ProcessView {
            pid: self.pid,
            at: self.node.unwrap_or(home),
            age_ms: self.age_ms,
            settled_ms: self.settled_ms,
            cpu_us: self.cpu_us,
            expected_us: self.expected_us,
            has_history: self.has_history,
            has_slot: self.has_slot,
            loses: self.loses,
            usage: self.usage,
            resident,
            peak: self.peak,
            growth: self.growth,
            fits_home: !self.is_away() || !self.exceeds_group && room::fits_home(resident),
            rules: RulesView {
                is_loose_family: self.is_loose_family,
                ..self.rules.view(self.ordered, self.stays, self.needs)
            },
            pushed: self.pushed,
        }
    }
}

/// The content of `/proc/PID/why`.
pub(crate) struct Account {
    /// The node on which the process runs, unless that is home.
    pub(crate) node: Option<NodeId>,
    /// The time of the last migration.
    pub(crate) since_ms: Option<u64>,
    /// The balancer may not move the process.
    pub(crate) locked: bool,
    /// The process runs where a user has sent it.
    pub(crate) ordered: bool,
    /// The latest decisions.
    pub(crate) history: History,
}

impl Inner {
    /// Withdraws the balancer's request, unless its target has been contacted.
    pub(in crate::process) fn withdraw_decision(&mut self) -> Report {
        if self.requests.active.is_some() || !self.requests.is_replaceable() {
            return None;
        }
        let decision = self.placing.decision.take()?;
        self.requests.advance();
        self.placing
            .history
            .end(MoveOutcome::Failed(MigrationError::Withdrawn));
        Some((decision, MoveEnd::Withdrawn))
    }
}

impl Process {
    /// Returns the placement rules that the owner has set.
    pub(crate) fn rules(&self) -> Rules {
        self.inner.lock().placing.rules.clone()
    }

    /// Changes the rules under a spinlock. The caller drops the result of `change`.
    pub(crate) fn set_rules<R>(&self, change: impl FnOnce(&mut Rules) -> R) -> R {
        let mut inner = self.inner.lock();
        let result = change(&mut inner.placing.rules);
        let withdrawn = inner.withdraw_decision();
        drop(inner);
        report(withdrawn);
        result
    }

    /// Clears the usage statistics.
    pub(crate) fn clear_statistics(&self) {
        if let Some(watch) = &mut self.inner.lock().placing.watch {
            watch.statistics.clear();
        }
    }

    /// Places a child on the node of its parent, which is away.
    pub(crate) fn inherit_node(&self, parent: &Self) {
        let inherited = {
            let parent = parent.inner.lock();
            (parent.node, parent.placing.ordered, parent.placing.needed)
        };
        let inner = &mut *self.inner.lock();
        (inner.node, inner.placing.ordered, inner.placing.needed) = inherited;
    }

    /// Hands the process back to the balancer.
    pub(crate) fn release(&self) {
        let placing = &mut self.inner.lock().placing;
        (placing.ordered, placing.failures, placing.backoff_until_ms) = (false, 0, 0);
    }

    /// Records that the guest's node wants the process to leave, which needs so many bytes.
    pub(crate) fn evict(&self, why: Why, needed: u64) {
        let placing = &mut self.inner.lock().placing;
        placing.evicted_bytes = needed;
        placing.push(why, now_ms());
    }

    /// Records the usage that the guest's node has reported.
    pub(crate) fn set_guest_usage(&self, resident: u64, running: u32) {
        let placing = &mut self.inner.lock().placing;
        (placing.resident, placing.running) = (resident, running);
    }

    fn companions(&self) -> Companions {
        if let Some(family) = self.family() {
            return Companions::Family(Arc::as_ptr(&family) as usize);
        }
        let mm = (self.node() == 0)
            .then(|| AddressSpace::of(&self.leader()))
            .flatten();
        mm.map_or(Companions::None, |mm| {
            self.sharing.companions(&self.leader(), &mm)
        })
    }

    /// Samples the process for the balancer.
    pub(crate) fn sample(&self, uses: &Uses, slow: Decay, fast: Decay) -> Snapshot {
        self.expire_decision();
        // Job control may have stopped the process since a recall was requested.
        self.promote_recall();
        self.wake_stopped_for_recall();
        self.measure_gain(uses);
        let leader = self.leader();
        // A stopped process can only return home.
        let stays = Stay::of(&leader, None).is_any() || sys::task::is_stopped(&leader);
        let traffic = self.calls.read();
        let (now_ms, age_ms) = (now_ms(), uses.age_ns / MS);
        let threads = self.threads.count();
        let mut inner = self.inner.lock();
        let next = inner.requests.next();
        let is_migrating = next.is_some_and(|it| !it.at_exec) || inner.requests.active.is_some();
        let (node, needs) = (NodeId::new(inner.node), inner.needs);
        let placing = &mut inner.placing;
        let (resident, running) = match node {
            None => (uses.resident, uses.running),
            Some(_) => (placing.resident, placing.running),
        };
        let (pushed, needed) = placing.demand(node.is_some(), now_ms);
        let growth = resident.saturating_sub(placing.sampled_bytes.unwrap_or(resident));
        placing.sampled_bytes = Some(resident);
        let watch = match placing.watch {
            None => UsageWatch::begin(now_ms, age_ms, uses, traffic, node.is_some()),
            Some(watch) => {
                let width = ThreadWidth { threads, running };
                watch.update(now_ms, uses, traffic, node.is_some(), width)
            }
        };
        let watch = placing.watch.insert(watch);
        watch
            .statistics
            .set_decay(placing.rules.character.pace.decay(slow, fast));
        Snapshot {
            pid: u32::try_from(leader.tgid()).unwrap_or(0),
            node,
            age_ms,
            settled_ms: placing
                .since_ms
                .map_or(age_ms, |since| now_ms.saturating_sub(since)),
            cpu_us: uses.cpu_ns / 1_000,
            expected_us: uses.cpu_ns / 1_000,
            has_history: false,
            has_slot: placing.slot.is_some(),
            loses: placing.gain.loses(now_ms),
            usage: Rates {
                threads,
                data_node: u16::try_from(uses.data_node).ok().and_then(NodeId::new),
                ..watch.statistics.usage()
            },
            resident,
            shared: needed.saturating_sub(resident),
            exceeds_group: placing.exceeds_group,
            peak: 0,
            growth,
            rules: placing.rules.clone(),
            needs,
            ordered: placing.ordered,
            stays,
            privileged: uses.privileged,
            bound: uses.bound,
            pushed,
            unavailable: is_migrating || now_ms < placing.backoff_until_ms,
            companions: Companions::None,
            is_loose_family: false,
        }
    }

    /// Records a decision, and makes the request for `planned`. Returns the target that the caller
    /// must contact, as after [`Process::request_with_reservation`].
    pub(crate) fn decided(
        &self,
        from: NodeId,
        decision: &Decision,
        planned: Option<PlannedMove>,
    ) -> Option<NodeId> {
        let exec_id = sys::task::exec_id(&self.leader());
        let target = decision.to.filter(|to| cluster::id_self() != Some(*to));
        // At `execve()` the process contacts the target itself, and starts there.
        let reserves = target.filter(|_| !self.is_leader());
        let mut inner = self.inner.lock();
        // A request for the next program yields only if the process cannot stay where it is.
        let yields = |request: MigrationRequest| request.at_exec && decision.why.is_push();
        let requests = &inner.requests;
        let is_idle = requests.active.is_none() && !requests.is_reserving();
        let is_free = is_idle && !inner.placing.exited && requests.next().is_none_or(yields);
        // The process may have been locked at home since its sample.
        let is_held = inner.placing.rules.locked && inner.node == 0 && !decision.why.is_push();
        let is_free = is_free && !(is_held && planned.is_some());
        if let Some(escape) = inner.placing.escape.as_mut().filter(|_| planned.is_none()) {
            escape.refuse(now_ms());
        }
        let is_new = is_free && inner.placing.history.note(now_ms(), from, decision);
        if is_free && planned.is_some() {
            let to = target.map_or(Destination::Home, Destination::Node);
            inner.enqueue(
                MigrationRequest {
                    to,
                    at_exec: false,
                    sticky: false,
                },
                exec_id,
            );
            if reserves.is_some() {
                inner.requests.reserve();
            }
            inner.placing.decision = planned;
            if decision.why == Why::Loss {
                inner.placing.gain.undo(now_ms());
                inner.placing.has_lost = true;
            }
        }
        drop(inner);
        if is_new {
            let to = decision.to.map(NodeId::get);
            trace::decide(self.leader().tgid(), from.get(), to, decision.why.name());
        }
        let planned = planned?;
        if !is_free {
            report(Some((planned, MoveEnd::Withdrawn)));
            return None;
        }
        if reserves.is_none() {
            self.kick();
        }
        reserves
    }

    /// Returns the offer for the target, if the balancer has requested the migration.
    pub(crate) fn offer(&self) -> Option<Offer> {
        self.inner
            .lock()
            .placing
            .decision
            .map(|decision| decision.offer)
    }

    /// Returns whether the tasks at home are boosted for the current migration.
    ///
    /// Only the balancer's own decisions qualify. A program can cause any other migration at will,
    /// and a loop of them would take more than its share of the home node.
    pub(crate) fn is_migration_boosted(&self) -> bool {
        let is_chosen = |process: &Self| {
            let decision = process.inner.lock().placing.decision;
            decision.is_some_and(|it| !it.is_requested)
        };
        is_chosen(self) || (self.family()).is_some_and(|it| it.members().any(|it| is_chosen(&it)))
    }

    /// Returns the percentage of time for which the process is runnable, if it has been sampled.
    pub(crate) fn share(&self) -> Option<u32> {
        let inner = self.inner.lock();
        Some(inner.placing.watch.as_ref()?.statistics.usage().share / 10)
    }

    /// Returns the content of `/proc/PID/why`.
    pub(crate) fn account(&self) -> Account {
        let inner = self.inner.lock();
        Account {
            node: NodeId::new(inner.node),
            since_ms: inner.placing.since_ms,
            locked: inner.placing.rules.locked,
            ordered: inner.placing.ordered,
            history: inner.placing.history,
        }
    }

    /// Records that the last thread exits.
    pub(in crate::process) fn exited(&self) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        if !core::mem::replace(&mut inner.placing.exited, true) {
            inner.conclude_if_exited(&leader);
        }
        let (decision, job) = (
            inner.placing.decision.take(),
            inner.placing.rules.job.take(),
        );
        drop(inner);
        drop(job);
        self.free_slot();
        report(decision.map(|decision| (decision, MoveEnd::Withdrawn)));
    }
}
