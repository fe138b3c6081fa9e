// SPDX-License-Identifier: GPL-2.0-only

//! Where processes should run.

use super::{
    admission,
    cost::{
        travel,
        Cost,
        Demand,
        NodeLoad,
        Scale,
        MAX_DELAY, //
    },
    decision::{
        Candidate,
        Decision,
        ProcessView,
        Why, //
    },
    in_flight::Promise,
    load::{
        metric::PROCESS,
        NodeMemory,
        Processors, //
    },
    programs::LIGHT_RATIO,
    rules::{
        JobKind,
        Running,
        Scope, //
    },
    top_n::Best,
    vector::{
        Fit,
        Platform,
        Standing,
        Status,
        Vector, //
    },
    view::Member,
    Balancer,
    PERIOD_MS, //
};
use crate::{
    backoff::Backoff,
    wire::id::NodeId, //
};
use core::{
    cmp::Reverse,
    ops::DerefMut, //
};

/// The least and the most milliseconds that a process stays where it is; in between, a quarter of its life. So the
/// moves of a process grow only with the logarithm of its age. Load reports need one period to include a process.
const SETTLED_MS: (u64, u64) = (PERIOD_MS, 30 * PERIOD_MS);

/// Milliseconds after which what is known of a node is too old to send a process there.
const FRESH_MS: u64 = 10_000;

/// Milliseconds for which a node that refused a process is left alone; from the fifth time in a row
/// on it is twice as long each time. The process is left alone for as long, and would ask the same
/// node for ever.
const SPARED_MS: Backoff = Backoff::new(2_000, 16_000);
const PATIENT: u8 = 4;

/// Milliseconds after which another refusal has nothing to do with the one before.
const AGAIN_MS: u64 = 10_000;

/// Hundredths of processes that another node may have more than it says; and more of them for each second since it
/// said so.
const DOUBT: u64 = 30;
const DOUBT_PER_SECOND: u64 = 10;

/// The delay that a program is charged for starting on a crowded home node. There it slows down
/// the deputies and the short programs that supply all other nodes with work. It is divided by the
/// processes on a CPU, so that it only decides between nodes with the same number.
const HOME_DELAY: u64 = MAX_DELAY;

/// How many nodes are looked at closely.
const SHORT: usize = 16;

/// The most processes that are sent away in one period for balance, even if all of them are small.
pub const MOVES: usize = 16;

impl Member {
    /// The node as a place to run: what it said, what it was sent since then, and some doubt.
    pub(super) fn place(&self, now_ms: u64, doubt: u64) -> NodeLoad {
        let promised = self.promised();
        let doubt = match doubt {
            0 => 0,
            doubt => doubt + DOUBT_PER_SECOND * self.age_ms(now_ms) / 1_000,
        };
        let running = self
            .exec_slots
            .correct(self.vector.running, self.vector.running_guests)
            .saturating_sub(self.yielding);
        let (all, processors) = (self.vector.processors, self.guest_processors());
        // The node's own processes fill the processors that guests cannot use first.
        let closed = u32::from(all.count() - processors.count()) * PROCESS;
        let own = self
            .vector
            .running
            .saturating_sub(self.vector.running_guests);
        let running = u64::from(running.saturating_sub(own.min(closed)))
            .saturating_add(promised.running.into())
            .saturating_add(doubt);
        NodeLoad {
            processors,
            running: u32::try_from(running).unwrap_or(u32::MAX),
            memory: self.without_promised(&self.vector.memory),
        }
    }

    fn guest_processors(&self) -> Processors {
        self.vector.quota.processors(self.vector.processors)
    }

    fn without_promised(&self, memory: &NodeMemory) -> NodeMemory {
        NodeMemory {
            free: memory.free.saturating_sub(self.promised().bytes),
            ..*memory
        }
    }

    /// Returns whether `test` holds for the memory of the node, and for the quota of its guests.
    pub(super) fn all_memory(&self, test: impl Fn(&NodeMemory) -> bool) -> bool {
        let Vector { memory, quota, .. } = &self.vector;
        quota.all_memory(memory, |it| test(&self.without_promised(it)))
    }

    /// Returns the bytes that guests can still get.
    pub(super) fn guest_memory(&self) -> u64 {
        let Vector { memory, quota, .. } = &self.vector;
        let free = memory.free.min(quota.memory.map_or(u64::MAX, |it| it.free));
        free.saturating_sub(self.promised().bytes)
    }

    /// Returns the processes that were sent to the node and that it has not told of yet.
    pub(super) fn promised(&self) -> Promise {
        self.promises.open(self.born_ms)
    }

    /// Remembers that a process was sent to this node.
    pub(super) fn promise(&mut self, now_ms: u64, running: u32, bytes: u64) {
        self.promises.add(self.born_ms, now_ms, running, bytes);
        self.sent = self.sent.saturating_add(1);
    }

    /// Whether its limits keep a process out, by what it said and was sent since then. It looks at them again itself.
    pub(super) fn keeps_out(&self, share: u32) -> bool {
        let Vector {
            processors,
            running,
            running_guests,
            guests,
            limits,
            ..
        } = self.vector;
        let promised = self.promised();
        let with = Running {
            local: running.saturating_sub(running_guests),
            guests: running_guests
                .saturating_add(promised.running)
                .saturating_add(share),
        };
        limits.keep_out(processors, guests.saturating_add(promised.guests), with)
    }

    /// It has refused a process, and is left alone.
    pub(super) fn spare(&mut self, now_ms: u64) {
        // Several that were sent at once are refused once.
        if now_ms >= self.spared_ms {
            let again = now_ms - self.spared_ms < AGAIN_MS;
            self.refusals = if again {
                self.refusals.saturating_add(1)
            } else {
                1
            };
        }
        self.spared_ms = SPARED_MS.until(now_ms, self.refusals.saturating_sub(PATIENT).into());
    }

    /// Whether processes may be sent there from such a node.
    pub(super) fn is_open(&self, now_ms: u64, from: Platform) -> bool {
        self.standing == Standing::Alive
            && from.fit(self.vector.platform) == Fit::Yes
            && self.missed == 0
            && self.age_ms(now_ms) <= FRESH_MS
            && now_ms >= self.spared_ms
            && admission::takes(self.vector.processors, self.sent)
            && !self.vector.status.has(Status::BLOCK)
            && !self.vector.status.has(Status::QUIET)
    }
}

/// How its owner keeps a process where it is, if so.
fn held(process: &ProcessView<'_>) -> Option<Why> {
    if process.rules.locked {
        Some(Why::Locked)
    } else if process.rules.ordered {
        Some(Why::Ordered)
    } else {
        None
    }
}

impl ProcessView<'_> {
    /// Returns whether the process has arrived on its node too recently to move again.
    pub(super) fn is_settling(&self) -> bool {
        self.settled_ms < (self.age_ms / 4).clamp(SETTLED_MS.0, SETTLED_MS.1)
    }
}

/// The occasion of a decision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// A process runs, and the decision is repeated in each period.
    Period,
    /// A program starts, and is placed only once.
    Start,
    /// A program starts that may only go to an idle processor, whose time costs nothing.
    StartOnIdle,
}

/// The knowledge with which all decisions of one period are made.
pub(super) struct Survey {
    /// How many nodes there are.
    nodes: usize,
    /// The nodes where one more process costs least.
    short: Best<Reverse<(Cost, u64)>, NodeId, SHORT>,
    occasion: Occasion,
}

impl Survey {
    /// Adapts the survey to another occasion.
    pub(super) fn on(self, occasion: Occasion) -> Self {
        Self { occasion, ..self }
    }

    /// Returns whether another node must be clearly better, so that a process does not move back
    /// and forth.
    fn has_margin(&self) -> bool {
        self.occasion == Occasion::Period
    }

    fn doubt(&self) -> u64 {
        if self.has_margin() {
            DOUBT
        } else {
            0
        }
    }

    fn is_better(&self, other: Cost, here: Cost) -> bool {
        other.and_an_eighth() < here || !self.has_margin() && other < here
    }
}

/// The cost of a process on a node to which it may go.
#[derive(Clone, Copy)]
struct Bid {
    node: NodeId,
    cost: Cost,
    /// The process would lose more than [`MAX_DELAY`] there.
    is_costly: bool,
    /// The time that the process would need there for its work, as a load.
    time: u64,
    /// The process would not have to share its processors there.
    is_idle: bool,
}

impl Bid {
    /// Returns whether `process`, which uses `demand` of `place`, has something to gain from the
    /// move. Costs magnify small differences, such as the errors of measured speeds and loads.
    fn is_worthwhile(&self, process: &ProcessView<'_>, place: &NodeLoad, demand: &Demand) -> bool {
        // Loads change with each start, and the next program evens them out without any transfer.
        if process.has_slot && process.has_history && !self.is_idle {
            return false;
        }
        let own = place.processors.own(demand.share);
        // A process that seldom wants a processor does not wait much for one, whatever the load.
        let is_light = u64::from(demand.share) < u64::from(PROCESS) / LIGHT_RATIO;
        let is_alone = is_light || place.processors.found(place.running) <= own / 3;
        let time = u64::from(own).saturating_add(demand.delay);
        !is_alone || self.time < time - time / 4
    }
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Looks at all nodes.
    pub(super) fn survey(&mut self, now_ms: u64) -> Survey {
        let home = self.own.node;
        (self.view.slots_mut().iter_mut()).for_each(|it| it.update_yielding(home));
        let others = self.view.slots().iter();
        let nodes = 1 + others.filter(|slot| !slot.standing.is_down()).count();
        let scale = Scale::new(nodes, self.own.place().load(&Demand::PLAIN));
        let mut short = Best::new();
        for slot in self.view.slots() {
            if slot.is_open(now_ms, self.own.platform) {
                let cost = scale.cost(&slot.place(now_ms, DOUBT), &Demand::PLAIN);
                short.offer(Reverse((cost, self.random.next())), slot.vector.node);
            }
        }
        Survey {
            nodes,
            short,
            occasion: Occasion::Period,
        }
    }

    /// Decides for processes whose home is this node, and says how many shall move.
    ///
    /// The caller moves those whose decision names a node, with an [offer](Self::offer) to it, and tells by
    /// [`Self::moved`] or [`Self::refused`] how it went. Each move counts at once for those that are decided later.
    pub fn choose(&mut self, now_ms: u64, candidates: &mut [Candidate<'_>]) -> usize {
        let here = candidates.iter().map(|candidate| &candidate.process);
        let here = here.filter(|process| process.at == self.own.node);
        let wanted = here.fold(0_u32, |sum, it| sum.saturating_add(it.usage.share / 10));
        self.own.know(wanted);
        let survey = self.survey(now_ms);
        for candidate in candidates.iter_mut() {
            let process = &mut candidate.process;
            if let Some(place) = self.place_of(now_ms, process.at) {
                process.usage.share = place.share_of(&process.usage);
            }
            candidate.sent = false;
            candidate.decision = self.decide(now_ms, &survey, &candidate.process);
            if candidate.decision.why != Why::Balance {
                self.send(now_ms, candidate);
            }
        }
        self.usher(now_ms, &survey, candidates);

        // The one that gains most goes first; what it changes is seen by the next one. No more go than the link
        // carries in a period.
        let mut travelling_us = 0;
        for _ in 0..MOVES {
            if travelling_us >= PERIOD_MS * 1_000 {
                break;
            }
            let first = candidates
                .iter_mut()
                .filter(|candidate| candidate.is_waiting())
                .max_by_key(|candidate| candidate.decision.gain());
            let Some(first) = first else {
                break;
            };
            first.decision = self.decide(now_ms, &survey, &first.process);
            if first.decision.why == Why::Nowhere {
                // There was a node for it, which takes no more in this period.
                first.decision.why = Why::Later;
            }
            self.send(now_ms, first);
            if let Some(to) = first.decision.to {
                travelling_us = self
                    .travelling_us(&first.process, to)
                    .saturating_add(travelling_us);
            }
        }
        for candidate in candidates.iter_mut().filter(|it| it.is_waiting()) {
            candidate.decision.to = None;
            candidate.decision.why = Why::Later;
        }
        candidates.iter().filter(|candidate| candidate.sent).count()
    }

    /// Counts a process where it goes, if it goes and it is its turn.
    pub(super) fn send(&mut self, now_ms: u64, candidate: &mut Candidate<'_>) {
        let Some(to) = candidate.decision.to else {
            return;
        };
        if candidate.decision.why != Why::Oom && !self.has_turn(now_ms, &candidate.process, to) {
            (candidate.decision.to, candidate.decision.why) = (None, Why::Later);
            return;
        }
        self.commit(now_ms, &candidate.process, to);
        candidate.sent = true;
    }

    /// Decides for one process alone, as `migrate PID balance` asks.
    pub fn choose_one(&mut self, now_ms: u64, process: &ProcessView<'_>) -> Decision {
        let survey = self.survey(now_ms);
        let decision = self.decide(now_ms, &survey, process);
        if let Some(to) = decision.to {
            self.commit(now_ms, process, to);
        }
        decision
    }

    /// Decides to call a losing process home, if it may return. The caller then moves it, as after
    /// [`Self::choose`].
    pub fn choose_return(&mut self, now_ms: u64, process: &ProcessView<'_>) -> Option<Decision> {
        let survey = self.survey(now_ms);
        let decision = self.decide(now_ms, &survey, process);
        let to = decision.to.filter(|_| decision.why == Why::Loss)?;
        self.commit(now_ms, process, to);
        Some(decision)
    }

    /// Returns the decision for a process that does not depend on costs, if there is one.
    fn without_cost(&self, now_ms: u64, process: &ProcessView<'_>) -> Option<Decision> {
        let away = process.at != self.own.node;
        if away && self.own.bring && (process.fits_home || process.pushed.is_none()) {
            return Some(self.return_home(process, Why::Bring));
        }
        // A stopped process does not hear that the node where it is wants it to leave.
        let expelled = process.rules.stays
            && self
                .view
                .get(process.at)
                .is_some_and(|slot| slot.vector.status.has(Status::EXPEL));
        let urgent = process.pushed.or(expelled.then_some(Why::Expel));
        if process.rules.stays && !(away && urgent.is_some()) {
            return Some(Decision::stay(Why::Cannot));
        }
        let may_stay = !matches!(urgent, Some(Why::Expel | Why::Oom));
        if let Some(decision) = self.follow_job(now_ms, process).filter(|_| may_stay) {
            return Some(decision);
        }
        let kept = match urgent {
            None if away && self.is_losing(process) => self.forbidden(process),
            None => self.forbidden(process).or(self.unripe(process)),
            // At home the OOM killer is a risk that the process has without openMosix, too.
            Some(Why::Oom) if !away => self.forbidden(process).filter(|it| *it != Why::Ordered),
            Some(Why::Expel | Why::Oom) => None,
            Some(_) => held(process),
        };
        if let Some(why) = kept {
            return Some(Decision::stay(why));
        }
        match urgent? {
            // If it got a stay reason where it is, home takes it back all the same.
            why if process.rules.stays => Some(self.return_home(process, why)),
            Why::Oom => Some(self.escape(now_ms, process, Why::Oom)),
            _ => None,
        }
    }

    /// Returns whether a process belongs at home after a loss. Next to its data, a process may gain
    /// although its deputy is busy.
    fn is_losing(&self, process: &ProcessView<'_>) -> bool {
        process.loses
            && process.rules.kind != JobKind::Cpu
            && self.saves(process, process.at) <= MAX_DELAY
    }

    /// Returns the best decision for one process.
    pub(super) fn decide(
        &mut self,
        now_ms: u64,
        survey: &Survey,
        process: &ProcessView<'_>,
    ) -> Decision {
        if let Some(decision) = self.without_cost(now_ms, process) {
            return decision;
        }
        let away = process.at != self.own.node;
        let urgent = process.pushed;
        let mut there = self.here(now_ms, process);
        if let Some((place, demand)) = there.as_mut().filter(|_| !survey.has_margin()) {
            let sharers = (place.processors.each(place.running) / PROCESS).max(1);
            demand.delay = demand.delay.saturating_add(HOME_DELAY / u64::from(sharers));
        }
        let load = match &there {
            Some((place, demand)) => place.load(demand),
            None => self.own.place().load(&Demand::PLAIN),
        };
        let scale = Scale::new(survey.nodes, load);
        let here = there.map(|(place, demand)| scale.cost(&place, &demand));
        let has_data = |node: &NodeId| self.saves(process, *node) > MAX_DELAY;
        let data_node = process.usage.data_node.filter(has_data);
        if urgent.is_none() && self.is_losing(process) {
            let to = self
                .bid_home(scale, process)
                .filter(|_| away)
                .map(|bid| bid.node);
            return Decision {
                to,
                ..Decision::stay(Why::Loss)
            };
        }
        let best = self.best_other(now_ms, survey, scale, process);
        let is_worthwhile = best
            .zip(there)
            .is_some_and(|(best, (place, demand))| best.is_worthwhile(process, &place, &demand));
        let mut decision = Decision {
            to: None,
            why: Why::Best,
            here,
            best: best.as_ref().map(|bid| (bid.node, bid.cost)),
        };
        match (urgent, best, here) {
            (Some(why), Some(best), _) => {
                decision.to = Some(best.node);
                decision.why = why;
            }
            (Some(Why::Expel), None, _) if !process.fits_home => {
                return self.escape(now_ms, process, Why::Expel);
            }
            (Some(why), None, _) if away && process.fits_home => {
                decision.to = Some(self.own.node);
                decision.why = why;
            }
            (None, _, None) => decision.why = Why::Unknown,
            (_, None, _) => decision.why = Why::Nowhere,
            (None, Some(best), Some(here)) if best.is_costly && best.cost < here => {
                decision.why = Why::Costly;
            }
            (None, Some(best), Some(here))
                if is_worthwhile && survey.is_better(best.cost, here) =>
            {
                decision.to = Some(best.node);
                decision.why = if decision.to == data_node {
                    Why::Data
                } else {
                    Why::Balance
                };
            }
            (None, Some(best), Some(here)) if best.cost < here => decision.why = Why::Little,
            _ => (),
        }
        decision
    }

    /// Returns by whose will a process does not move by itself.
    pub(super) fn forbidden(&self, process: &ProcessView<'_>) -> Option<Why> {
        let own = self.own.status;
        let at_home = process.at == self.own.node;
        let there = self
            .view
            .get(process.at)
            .map_or(own, |slot| slot.vector.status);
        let stay = at_home && own.has(Status::LSTAY) || there.has(Status::STAY);
        held(process).or(stay.then_some(Why::Stay))
    }

    /// Why it is too early to move a process for balance.
    fn unripe(&self, process: &ProcessView<'_>) -> Option<Why> {
        if process.cpu_us < self.start.worth_us() {
            Some(Why::Young)
        } else if process.is_settling() {
            Some(Why::Settling)
        } else if process.rules.is_loose_family {
            Some(Why::Sharing)
        } else {
            None
        }
    }

    /// Returns the load of a node, unless its last report is too old.
    fn place_of(&self, now_ms: u64, node: NodeId) -> Option<NodeLoad> {
        if node == self.own.node {
            return Some(self.own.place());
        }
        let slot = self.view.get(node)?;
        (slot.age_ms(now_ms) <= FRESH_MS).then(|| slot.place(now_ms, 0))
    }

    /// Returns the share by which a process is priced on `processors`, and the share that it uses.
    ///
    /// A guest gets only as many processors as it knows of. If it wants more, it runs as if it had
    /// to share all of them with more threads.
    fn share_on(&self, process: &ProcessView<'_>, processors: Processors) -> (u32, u32) {
        let (share, count) = (process.usage.share / 10, u32::from(processors.count()));
        let width = process.rules.cpus.max(self.own.processors.count().into());
        if width >= count || share <= width * PROCESS {
            return (share, share);
        }
        (share.saturating_mul(count) / width, width * PROCESS)
    }

    /// Returns whether the rules and the instruction set of a process allow another node.
    pub(super) fn may_go(&self, process: &ProcessView<'_>, slot: &Member) -> bool {
        let (node, rules) = (slot.vector.node, &process.rules);
        let (home, target) = (&self.own.platform.isa, &slot.vector.platform.isa);
        rules.mask.is_none_or(|mask| mask.allows(node))
            && rules.needs.allows(home, node.get(), target)
    }

    /// Where a process runs, and what it uses and loses there; if that is known.
    fn here(&self, now_ms: u64, process: &ProcessView<'_>) -> Option<(NodeLoad, Demand)> {
        let mut place = self.place_of(now_ms, process.at)?;
        let talking = self.talks(process, process.at);
        let (share, used) = self.share_on(process, place.processors);
        let demand = Demand {
            share,
            resident: process.resident,
            delay: talking.saturating_add(self.fetches(process, process.at)),
        };
        // It is part of what was measured there.
        place.running = place.running.saturating_sub(used);
        place.memory.free = place
            .memory
            .free
            .saturating_add(demand.resident)
            .min(place.memory.total);
        Some((place, demand))
    }

    /// The best node of all but the one where a process runs; of several that are nearly as good any one, so that not
    /// all nodes choose the same.
    fn best_other(
        &mut self,
        now_ms: u64,
        survey: &Survey,
        scale: Scale,
        process: &ProcessView<'_>,
    ) -> Option<Bid> {
        let mut bids = Best::<Reverse<(bool, Cost)>, Bid, SHORT>::new();
        let mut take = |bid: Option<Bid>| {
            if let Some(bid) = bid {
                bids.offer(Reverse((bid.is_costly, bid.cost)), bid);
            }
            bid.is_some()
        };
        if process.at != self.own.node {
            take(self.bid_home(scale, process));
        }
        if process.rules.kind != JobKind::Io {
            let short = survey.short.iter().filter_map(|node| self.view.get(node));
            let mut found = false;
            for slot in short {
                found |= take(self.bid(now_ms, survey, scale, process, slot));
            }
            let data = process.usage.data_node.filter(|node| {
                process.usage.data_bytes > 0 && survey.short.iter().all(|other| other != *node)
            });
            let data = data.and_then(|node| self.view.get(node));
            if let Some(slot) = data.filter(|slot| slot.is_open(now_ms, self.own.platform)) {
                take(self.bid(now_ms, survey, scale, process, slot));
            }
            // Those that it may go to, or that have room for it, need not be the best ones for others.
            if !found {
                for slot in self.view.slots() {
                    if slot.is_open(now_ms, self.own.platform) {
                        take(self.bid(now_ms, survey, scale, process, slot));
                    }
                }
            }
        }
        let least = bids.iter().next()?;
        let good =
            |bid: &Bid| bid.is_costly == least.is_costly && bid.cost <= least.cost.and_an_eighth();
        self.random.pick(bids.iter().filter(good))
    }

    /// Returns the cost of a process on another node, if it may go there.
    fn bid(
        &self,
        now_ms: u64,
        survey: &Survey,
        scale: Scale,
        process: &ProcessView<'_>,
        slot: &Member,
    ) -> Option<Bid> {
        let node = slot.vector.node;
        let place = slot.place(now_ms, survey.doubt());
        let (share, used) = self.share_on(process, place.processors);
        let full = !admission::takes(slot.vector.processors, slot.sent) || slot.keeps_out(used);
        let fits = slot.all_memory(|it| it.has_room(process.resident.max(process.peak)));
        if node == process.at || !self.may_go(process, slot) || full || !fits {
            return None;
        }
        let is_idle = slot.place(now_ms, 0).has_idle(used);
        let needs_idle = survey.occasion == Occasion::StartOnIdle;
        if needs_idle && !is_idle {
            return None;
        }
        let travelling = travel(self.travelling_us(process, node), process.expected_us);
        let talking = self.talks(process, node);
        let delay = travelling.saturating_add(talking);
        let at_stake = if needs_idle && process.expected_us < self.start.worth_us() {
            self.start.burden(&process.usage, process.expected_us)
        } else if process.has_history {
            delay
        } else {
            // A guess from the age is only the median, and the long runs repay the moves of many others.
            talking.saturating_add(travelling / 4)
        };
        let demand = Demand {
            share,
            resident: process.resident,
            delay: delay.saturating_add(self.fetches(process, node)),
        };
        Some(Bid {
            node,
            cost: scale.cost(&place, &demand),
            time: u64::from(place.load(&demand)).saturating_add(demand.delay),
            is_idle,
            is_costly: at_stake.saturating_sub(self.saves(process, node)) > MAX_DELAY
                && process.pushed.is_none(),
        })
    }

    /// Returns the cost at home of a process that is away.
    fn bid_home(&self, scale: Scale, process: &ProcessView<'_>) -> Option<Bid> {
        let mut place = self.own.place();
        let share = process.usage.share / 10;
        let expected = self.own.expected();
        let with = Running {
            local: expected.local.saturating_add(share),
            ..expected
        };
        let limits = self.own.limits;
        let full = limits.exceeded(self.own.processors, with, Scope::Local);
        if full || !process.fits_home || !place.memory.has_room(process.resident) {
            return None;
        }
        place.running = place.running.saturating_add(DOUBT as u32);
        let demand = Demand {
            share,
            resident: process.resident,
            delay: travel(
                self.travelling_us(process, self.own.node),
                process.expected_us,
            )
            .saturating_add(self.fetches(process, self.own.node)),
        };
        let cost = scale.cost(&place, &demand);
        Some(Bid {
            node: self.own.node,
            cost,
            is_costly: false,
            // Home needs no margin, because a process is safer there.
            time: 0,
            is_idle: self.own.place().has_idle(share),
        })
    }
}
