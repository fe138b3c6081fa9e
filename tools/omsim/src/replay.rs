// SPDX-License-Identifier: GPL-2.0-only
//! Replays a [`Trace`] at native speed, with the costs of starts, calls and cold caches.
//!
//! [`process`] runs the processes, and [`policy`] drives the balancers as the kernel does.

mod policy;
mod process;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use pure::balance::programs::ProgramHistory;
use pure::balance::random::Random;
use pure::balance::view::Member;
use pure::balance::{Balancer, PERIOD_MS};
use serde::Serialize;

use crate::job::{SECOND, Time};
use crate::machine::Machine;
use crate::trace::Trace;
use process::Process;

/// Microseconds of gossip before the first job.
const WARM_UP: Time = 30 * SECOND;

/// Microseconds between two samples of a node's load.
const SAMPLE: Time = SECOND / 4;

/// The processors of a simulated node.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Hardware {
    /// Number of CPUs.
    pub cpus: u16,
    /// Speed of each, relative to the machine that has recorded the trace.
    pub speed: f64,
}

/// The cluster on which a trace is replayed.
#[derive(Clone, Debug, Serialize)]
pub struct ReplaySetup {
    /// The nodes.
    pub nodes: Vec<Hardware>,
    /// Number of nodes, from the first, that each run the batch.
    pub homes: usize,
    /// Jobs that each driver runs at a time, as with `make -j`.
    pub parallel: usize,
    /// Number of times that the batch contains the jobs of the trace.
    pub repeat: usize,
    /// Round-trip time between any two nodes, in microseconds.
    pub round_trip_us: u64,
    /// Bytes per second of each node's link.
    pub rate: u64,
    /// Seed of all random choices.
    pub seed: u64,
}

/// The simulated result of a replay.
#[derive(Clone, Debug, Serialize)]
pub struct ReplayReport {
    /// The cluster.
    pub setup: ReplaySetup,
    /// Seconds that the slowest batch takes.
    pub makespan: f64,
    /// The same without balancing.
    pub makespan_alone: f64,
    /// CPU seconds that each node has spent.
    pub busy: Vec<f64>,
    /// Programs that have started on another node.
    pub placed: u64,
    /// Migrations of running processes.
    pub moved: u64,
    /// Offers that a target has refused.
    pub refused: u64,
}

impl ReplayReport {
    /// Returns how many times faster the batches end than without balancing.
    pub fn speedup(&self) -> f64 {
        self.makespan_alone / self.makespan
    }
}

/// Replays `trace` with and without balancing. No program has a history, and all caches are cold.
pub fn replay(trace: &Trace, setup: &ReplaySetup) -> ReplayReport {
    let makespan_alone = Replay::new(trace, setup, false).run().makespan;
    ReplayReport { makespan_alone, ..Replay::new(trace, setup, true).run() }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The driver of a home node starts.
    Begin(usize),
    /// A process has had the CPU time that it asked for, unless the generation is outdated.
    Computed {
        node: usize,
        pid: usize,
        generation: u64,
    },
    /// A process has waited for the network.
    Wake(usize),
    Sample(usize),
    Tick(usize),
}

struct Node {
    machine: Machine,
    balancer: Balancer<Vec<Member>>,
    /// By program.
    histories: Vec<Option<ProgramHistory>>,
    /// The time until which the link is in use.
    link_busy: Time,
    /// The jobs that the driver has started, and those that have ended.
    started: usize,
    ended: usize,
    /// The driver is preparing a job.
    is_launching: bool,
    began: Time,
}

struct Replay<'a> {
    trace: &'a Trace,
    setup: &'a ReplaySetup,
    now: Time,
    queue: BinaryHeap<Reverse<(Time, Event)>>,
    nodes: Vec<Node>,
    is_balanced: bool,
    /// The processes that have not exited, by PID.
    processes: BTreeMap<usize, Process>,
    last_pid: usize,
    /// The reads and bytes that a node has cached, by node, home node and program.
    cached: BTreeMap<[usize; 3], (u64, u64)>,
    open_jobs: usize,
    report: ReplayReport,
}

impl<'a> Replay<'a> {
    fn new(trace: &'a Trace, setup: &'a ReplaySetup, is_balanced: bool) -> Self {
        let mut random = Random::new(setup.seed);
        let mut queue = BinaryHeap::new();
        let mut nodes = vec![];
        for (node, hardware) in setup.nodes.iter().enumerate() {
            let mut phase = |period: Time| random.below(period as usize) as Time;
            let began = WARM_UP + phase(SECOND);
            queue.push(Reverse((phase(SAMPLE), Event::Sample(node))));
            queue.extend(is_balanced.then_some(Reverse((phase(SECOND), Event::Tick(node)))));
            queue.extend((node < setup.homes).then_some(Reverse((began, Event::Begin(node)))));
            nodes.push(Node {
                machine: Machine::new(0, hardware.cpus, hardware.speed),
                balancer: policy::balancer(setup, node, random.next()),
                histories: vec![None; trace.programs.len()],
                link_busy: 0,
                started: 0,
                ended: 0,
                is_launching: false,
                began,
            });
        }
        Self {
            trace,
            setup,
            now: 0,
            queue,
            is_balanced,
            processes: BTreeMap::new(),
            last_pid: 0,
            cached: BTreeMap::new(),
            open_jobs: setup.homes.min(nodes.len()) * setup.repeat * trace.jobs().len(),
            report: ReplayReport {
                setup: setup.clone(),
                makespan: 0.0,
                makespan_alone: 0.0,
                busy: vec![0.0; nodes.len()],
                placed: 0,
                moved: 0,
                refused: 0,
            },
            nodes,
        }
    }

    fn run(mut self) -> ReplayReport {
        while self.open_jobs > 0
            && let Some(Reverse((time, event))) = self.queue.pop()
        {
            self.now = time;
            match event {
                Event::Begin(home) => self.start_job(home),
                Event::Computed { node, pid, generation } => {
                    if self.nodes[node].machine.generation == generation {
                        self.nodes[node].machine.remove(time, pid);
                        self.schedule(node);
                        self.advance(pid);
                    }
                }
                Event::Wake(pid) => self.advance(pid),
                Event::Sample(node) => {
                    self.sample(node);
                    self.after(SAMPLE, Event::Sample(node));
                }
                Event::Tick(node) => {
                    self.tick(node);
                    self.after(PERIOD_MS * 1_000, Event::Tick(node));
                }
            }
        }
        self.report
    }

    fn after(&mut self, delay: Time, event: Event) {
        self.queue.push(Reverse((self.now + delay, event)));
    }

    fn now_ms(&self) -> u64 {
        self.now / 1_000
    }

    /// Queues the next end of a computation on `node`, whose processes have changed.
    fn schedule(&mut self, node: usize) {
        let machine = &self.nodes[node].machine;
        if let Some((time, pid)) = machine.next_end() {
            let event = Event::Computed { node, pid, generation: machine.generation };
            self.after(time.saturating_sub(self.now), event);
        }
    }

    /// Lets the driver of `home` start its next job, if it may. It starts one job after the other.
    fn start_job(&mut self, home: usize) {
        let (jobs, node) = (self.trace.jobs(), &mut self.nodes[home]);
        let has_room = node.started - node.ended < self.setup.parallel.max(1);
        if has_room && !node.is_launching && node.started < self.setup.repeat * jobs.len() {
            let record = jobs[node.started % jobs.len()];
            node.started += 1;
            node.is_launching = true;
            self.fork(record, home, None);
        }
    }

    fn end_job(&mut self, home: usize) {
        let seconds = (self.now - self.nodes[home].began) as f64 / SECOND as f64;
        self.report.makespan = self.report.makespan.max(seconds);
        self.open_jobs -= 1;
        self.nodes[home].ended += 1;
        self.start_job(home);
    }
}
