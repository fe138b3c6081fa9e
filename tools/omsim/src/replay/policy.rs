// SPDX-License-Identifier: GPL-2.0-only
//! Drives the balancers of a replay, as `openmosix/placement/` does in the kernel.

use pure::balance::Balancer;
use pure::balance::admission::Offer;
use pure::balance::decision::{Candidate, Decision, ProcessView, Why};
use pure::balance::load::metric::{PROCESS, STANDARD_SPEED};
use pure::balance::load::process::Rates;
use pure::balance::load::{NodeMemory, Processors};
use pure::balance::local_node::{LocalNode, Sample};
use pure::balance::programs::{IoCounts, ProgramHistory, ProgramRun};
use pure::balance::rules::RulesView;
use pure::balance::view::{Member, Path};
use pure::wire::gossip::{Gossip, GossipFlag};
use pure::wire::{Flags, Message};

use super::process::{Move, Process, START};
use super::{Replay, ReplaySetup};
use crate::network::Payload;
use crate::world::{REST, id, index};

/// Memory is never short in a replay.
const MEMORY: NodeMemory = NodeMemory { free: 1 << 40, total: 1 << 40, pressure: 0 };

/// The offer that stands for a guest which the balancer has not sent.
const UNPLANNED: Offer = Offer { believed: 0, share: PROCESS, resident: 0, ordered: true };

/// Returns the balancer of a node that knows the addresses of all others.
pub(super) fn balancer(setup: &ReplaySetup, node: usize, seed: u64) -> Balancer<Vec<Member>> {
    let own = |node: usize| {
        let hardware = setup.nodes[node];
        let speed = (hardware.speed * f64::from(STANDARD_SPEED)) as u32;
        let address = (node as u128 + 1).to_be_bytes();
        LocalNode::new(id(node), address, 1, Processors::new(hardware.cpus, speed))
    };
    let mut balancer = Balancer::new(own(node), seed, vec![Member::EMPTY; setup.nodes.len()]);
    for other in 0..setup.nodes.len() {
        balancer.introduce(0, own(other).vector());
        balancer.measured(id(other), Path { round_trip_us: setup.round_trip_us, rate: setup.rate });
    }
    balancer
}

impl Replay<'_> {
    /// Returns the runnable processes on a node, without deputies.
    fn runnable(&self, node: usize) -> impl Iterator<Item = &Process> {
        self.nodes[node].machine.jobs().map(|pid| &self.processes[&pid]).filter(|it| !it.is_serving)
    }

    fn history(&self, process: &Process) -> Option<ProgramHistory> {
        self.nodes[process.home].histories[self.trace.records[process.record].program]
    }

    /// Returns what the runnable process of the same program with the most CPU time has done.
    fn history_so_far(&self, process: &Process) -> Option<ProgramHistory> {
        let program = |process: &Process| self.trace.records[process.record].program;
        let local = self.runnable(process.home).filter(|it| !it.is_away());
        let twin = local.filter(|it| program(it) == program(process)).max_by_key(|it| it.cpu_us)?;
        let record = &self.trace.records[twin.record];
        let part = |total: u64| (total as f64 * twin.done_us as f64 / record.cpu_us as f64) as u64;
        let io = IoCounts {
            calls: record.io.calls.map(part),
            bytes: record.io.bytes.map(part),
            ..record.io
        };
        Some(ProgramHistory::so_far(&ProgramRun { cpu_us: twin.cpu_us, io, ..<_>::default() }))
    }

    pub(super) fn sample(&mut self, node: usize) {
        let guests = self.runnable(node).filter(|it| it.is_away()).count() as u32;
        let local = self.runnable(node).count() as u32 - guests;
        let present = self.processes.values().filter(|it| it.is_away() && it.at == node).count();
        let sample = Sample { local, guests, present: present as u16, memory: MEMORY };
        let now_ms = self.now_ms();
        self.nodes[node].balancer.own.sample(now_ms, &sample);
    }

    pub(super) fn tick(&mut self, node: usize) {
        let away = self.processes.values().filter(|it| it.home == node && it.is_away());
        let (hosts, now_ms): (Vec<_>, _) = (away.map(|it| id(it.at)).collect(), self.now_ms());
        let asked = self.nodes[node].balancer.tick(now_ms, &hosts, &mut |_| ());
        for other in asked.into_iter().flatten().map(index) {
            if self.gossip(node, other, GossipFlag::Ask.into()) {
                self.gossip(other, node, Flags::none());
            }
        }
        self.scan(node);
    }

    /// Delivers a message at once, and returns whether the receiver answers.
    fn gossip(&mut self, from: usize, to: usize, flags: Flags<GossipFlag>) -> bool {
        let (mut payload, now_ms) = (Payload::default(), self.now_ms());
        self.nodes[from].balancer.write(now_ms, flags, &mut payload).is_ok()
            && Gossip::decode(&payload.0).is_ok_and(|message| {
                self.nodes[to].balancer.hear(now_ms, id(from), &message, &mut |_| ()) == Ok(true)
            })
    }

    fn view(&self, pid: usize) -> ProcessView<'static> {
        let process = &self.processes[&pid];
        let record = &self.trace.records[process.record];
        let history = self.history(process).unwrap_or_default();
        let (cpu_us, age_ms) = (process.cpu_us, (self.now - process.born) / 1_000);
        let (calls, bytes, us) = if process.is_away() {
            (process.calls, process.bytes, process.cpu_us)
        } else {
            (record.io.forwarded_calls(), record.io.bytes.iter().sum(), record.cpu_us)
        };
        let rate = |count: u64| count * 1_000_000 / us.max(1);
        ProcessView {
            pid: pid as u32,
            at: id(process.at),
            age_ms,
            settled_ms: process.moved.map_or(age_ms, |since| (self.now - since) / 1_000),
            cpu_us,
            expected_us: history.remaining_us(cpu_us),
            has_history: history.covers(cpu_us),
            has_slot: process.slot.is_some(),
            loses: process.gain.loses(self.now_ms())
                || !process.is_away() && history.loses(self.now_ms(), cpu_us),
            usage: Rates { share: 1_000, calls: rate(calls), bytes: rate(bytes), ..<_>::default() },
            resident: self.resident(process),
            peak: history.peak(),
            growth: 0,
            fits_home: true,
            rules: RulesView::default(),
            pushed: None,
        }
    }

    /// Decides for the running processes of `home`.
    fn scan(&mut self, home: usize) {
        let own = self.processes.iter().filter(|(_, it)| it.home == home && it.moving.is_none());
        let own = own.filter(|(_, it)| it.refused.is_none_or(|since| self.now >= since + REST));
        let mut candidates = vec![];
        for pid in own.map(|(pid, _)| *pid).collect::<Vec<_>>() {
            let process = &self.processes[&pid];
            let is_waiting = process.is_waiting();
            if is_waiting || process.slot.is_some_and(|node| node != process.at) {
                self.free_slot(pid);
            }
            candidates.extend((!is_waiting).then(|| Candidate::new(self.view(pid))));
        }
        let now_ms = self.now_ms();
        self.nodes[home].balancer.choose(now_ms, &mut candidates);
        for Candidate { process, decision, .. } in candidates {
            self.order(home, &process, &decision);
        }
    }

    fn order(&mut self, home: usize, view: &ProcessView<'_>, decision: &Decision) {
        let Some(to) = decision.to else { return };
        let (now_ms, node) = (self.now_ms(), &mut self.nodes[home]);
        let process = self.processes.get_mut(&(view.pid as usize)).expect("it was just seen");
        let offer = Some(node.balancer.offer(now_ms, view, to));
        process.moving = Some(Move { to: index(to), offer });
        if decision.why == Why::Loss {
            let history = &mut node.histories[self.trace.records[process.record].program];
            history.get_or_insert_default().lose(now_ms, node.balancer.start);
        }
        self.report.moved += 1;
    }

    /// Measures what a guest gains, as its deputy does, and calls it home if it loses.
    pub(super) fn measure(&mut self, pid: usize) {
        let process = &self.processes[&pid];
        let (home, totals, now_ms) = (process.home, process.totals(), self.now_ms());
        let undo_us = self.nodes[home].balancer.undo_us(id(process.at), self.resident(process));
        if self.process(pid).gain.measure(totals, undo_us, false) {
            let view = self.view(pid);
            if let Some(decision) = self.nodes[home].balancer.choose_return(now_ms, &view) {
                self.order(home, &view, &decision);
            }
        }
    }

    /// Places a process that has executed its program.
    pub(super) fn exec(&mut self, pid: usize) {
        let process = &self.processes[&pid];
        let (home, at, now_ms) = (process.home, process.at, self.now_ms());
        let start = self.nodes[home].balancer.start;
        let history = self.history(process).or_else(|| self.history_so_far(process));
        let history = history.filter(|it| self.is_balanced && it.is_placeable(start));
        if process.moving.is_some() {
            return;
        }
        if at != home {
            // A guest executes a program at home, and the program may follow it.
            self.nodes[at].balancer.guest_left(PROCESS);
            self.process(pid).at = home;
            let history = history.filter(|it| it.is_long(start));
            self.process(pid).moving = history.map(|_| Move { to: at, offer: None });
        } else if let Some(history) = history {
            let view = self.view(pid).starting(&history, now_ms);
            let runnable = self.runnable(home).count() as u32 + 1;
            let (decision, offer) =
                self.nodes[home].balancer.choose_at_exec(now_ms, &view, runnable);
            let process = self.process(pid);
            process.slot = Some(decision.to.map_or(home, index));
            process.moving = decision.to.map(|to| Move { to: index(to), offer });
            self.report.placed += u64::from(decision.to.is_some());
        }
    }

    /// Asks the target of a migration, and returns whether the process leaves.
    pub(super) fn depart(&mut self, pid: usize) -> bool {
        let (now, now_ms) = (self.now, self.now_ms());
        let &mut Process { home, at, moving: Some(Move { to, offer }), .. } = self.process(pid)
        else {
            return false;
        };
        if to != home && self.nodes[to].balancer.accept(&offer.unwrap_or(UNPLANNED)).is_err() {
            if let Some(offer) = offer {
                self.nodes[home].balancer.refused(now_ms, id(at), id(to), &offer);
            }
            self.report.refused += 1;
            let process = self.process(pid);
            (process.moving, process.refused) = (None, Some(now));
            if process.slot == Some(to) {
                process.slot = Some(home);
                self.nodes[home].balancer.return_slot(id(to));
            }
            return false;
        }
        if let Some(offer) = offer {
            self.nodes[home].balancer.moved(id(at), id(to), &offer);
        }
        if at != home {
            self.nodes[at].balancer.guest_left(PROCESS);
        }
        if to != home {
            self.nodes[to].balancer.arrived(&offer.unwrap_or(UNPLANNED));
        }
        self.process(pid).at = to;
        true
    }

    pub(super) fn land(&mut self, pid: usize) {
        let now = self.now;
        let process = self.process(pid);
        (process.moving, process.moved) = (None, Some(now));
        process.gain.close(now / 1_000);
        if process.slot == Some(process.at) && process.is_away() {
            let home = process.home;
            let home_us = START.home_us as f64 / self.setup.nodes[home].speed;
            self.nodes[home].balancer.start.add(home_us as u64);
        }
    }

    pub(super) fn guest_born(&mut self, node: usize) {
        self.nodes[node].balancer.born(&UNPLANNED);
    }

    fn free_slot(&mut self, pid: usize) {
        let process = self.process(pid);
        let home = process.home;
        if let Some(node) = process.slot.take() {
            self.nodes[home].balancer.free_slot(id(node));
        }
    }

    /// Adds a process that exits to the history of its program.
    pub(super) fn exit(&mut self, pid: usize) {
        self.free_slot(pid);
        let process = &self.processes[&pid];
        let (home, at, now_ms) = (process.home, process.at, self.now_ms());
        let record = &self.trace.records[process.record];
        let start = self.nodes[home].balancer.start;
        let run = ProgramRun {
            cpu_us: process.cpu_us,
            age_us: self.now - process.born,
            // No replayed process sleeps, except for its children.
            queued_us: None,
            away: process.is_away().then(|| process.totals()),
            is_alone: self.history(process).is_some_and(|it| it.is_long(start))
                && self.runnable(home).count() < self.setup.nodes[home].cpus.into(),
            peak: record.memory,
            has_children: !record.children.is_empty(),
            io: record.io,
        };
        self.nodes[home].histories[record.program].get_or_insert_default().add(now_ms, &run, start);
        if at != home {
            self.nodes[at].balancer.guest_left(PROCESS);
        }
    }
}
