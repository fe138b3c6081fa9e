// SPDX-License-Identifier: GPL-2.0-only

//! The simulated cluster, its steps, and the properties that the search checks.
//!
//! A file is one page. Each change sets a bit of its own and writeback replaces the whole page, so
//! a stale read or a lost update shows as a missing bit. Messages arrive in any order and after any
//! delay.

use super::{
    client::Client,
    server::{Job, Server},
};
use crate::lease::{
    LeaseId, LeaseMode, REVOKE_MS,
    cache::HeldLease,
    table::{HolderId, OVERDUE_MS},
};

pub(super) const CLIENTS: usize = 2;
pub(super) const FILES: usize = 2;
const TASKS: usize = 4;
const OPS_PER_TASK: usize = 4;

/// The node number of the server. Clients have the numbers below it.
pub(super) const SERVER: usize = CLIENTS;

/// The time that passes when every task waits.
const IDLE_MS: u64 = 2_000;

/// Waiting this long is a deadlock, even if revoking an overdue lease would resolve it.
const DEADLOCK_MS: u64 = OVERDUE_MS - IDLE_MS;

/// A set of changes.
pub(super) type Changes = u16;

/// The error names the violated property.
pub(super) type Verdict = Result<(), &'static str>;

pub(super) fn ensure(condition: bool, violation: &'static str) -> Verdict {
    condition.then_some(()).ok_or(violation)
}

pub(super) fn holder_id(node: usize, generation: u32) -> HolderId {
    if node == SERVER {
        0
    } else {
        u64::from(generation) << 8 | node as u64
    }
}

/// An operation of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    Read,
    Write,
    /// A write that bypasses the cache.
    DirectWrite,
    /// A store to a shared mapping, which requires a lease.
    Store,
    Fsync,
    Chmod,
    Stat,
    /// Obtains a lease on its file, then waits for write access to the other file.
    Rename,
}

/// A node, and the operations of one of its tasks with their files.
pub(super) type Program = (usize, &'static [(Op, usize)]);

/// The faults that may still occur, each at any point.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Faults {
    /// Periods in which no message arrives and no task runs.
    pub(super) outages: &'static [u64],
    /// Client 0 is unreachable until the programs of the other nodes have finished.
    pub(super) partitions: u8,
    pub(super) duplicates: u8,
    pub(super) kills: u8,
    /// The server loses all sessions, and is down until their terms have ended.
    pub(super) restarts: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum GrantKind {
    Required,
    Optional,
    /// Optional, and the request accesses the other file before it replies.
    Blocking,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Action {
    Lease { mode: LeaseMode, kind: GrantKind },
    Fill(LeaseId),
    Writeback(LeaseId, Changes),
    Read,
    Write(Changes),
    Chmod { change: Changes, exempt: LeaseId },
    Release(LeaseId),
    Withdraw,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Request {
    pub(super) node: usize,
    pub(super) generation: u32,
    /// The task, if the request is local to the server.
    pub(super) slot: usize,
    pub(super) sequence: u64,
    pub(super) file: usize,
    pub(super) action: Action,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Reply {
    #[default]
    Done,
    Granted {
        id: LeaseId,
        attributes: Changes,
    },
    Page(Changes),
    Attributes(Changes),
    Refused,
    NoSession,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Message {
    Request(Request),
    Reply(Request, Reply),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Task(usize),
    Deliver(Message),
    Serve(Job),
    Poll {
        node: usize,
    },
    Return {
        node: usize,
        file: usize,
    },
    /// Delivers a request and leaves a copy in the network.
    Duplicate(Request),
    Kill(usize),
    Outage(u64),
    Partition,
    Restart,
    Idle,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Task {
    next: usize,
    pub(super) waiting: bool,
    pub(super) pinned: bool,
    /// The current operation has asked for a lease.
    pub(super) asked: bool,
}

/// What happened to a file. Only the checks read this.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct History {
    pub(super) acknowledged: Changes,
    pub(super) acknowledged_attributes: Changes,
    pub(super) reported_lost: Changes,
    /// The nodes whose accesses have reached the server.
    pub(super) needed_by: u8,
}

#[derive(Clone, Hash)]
pub(super) struct World {
    pub(super) now: u64,
    pub(super) server: Server,
    pub(super) clients: [Client; CLIENTS],
    pub(super) tasks: [Task; TASKS],
    pub(super) network: Vec<Message>,
    pub(super) history: [History; FILES],
    faults: Faults,
    partitioned: bool,
    idle_ms: u64,
}

impl World {
    pub(super) fn new(programs: &[Program], faults: Faults) -> Self {
        assert!(
            programs.len() <= TASKS && programs.iter().all(|(_, ops)| ops.len() <= OPS_PER_TASK)
        );
        let mut world = Self {
            now: 0,
            server: Server::default(),
            clients: [Client::new(), Client::new()],
            tasks: Default::default(),
            network: Vec::new(),
            history: Default::default(),
            faults,
            partitioned: false,
            idle_ms: 0,
        };
        (0..CLIENTS).for_each(|node| world.replace_session(node, 0));
        world
    }

    /// Returns the steps that involve no fault. One that has to wait leaves the state unchanged.
    pub(super) fn steps(&self, programs: &[Program]) -> Vec<Step> {
        let is_reachable = |node| node != 0 || !self.partitioned;
        let mut steps = Vec::with_capacity(16);
        for (node, client) in self.clients.iter().enumerate() {
            if is_reachable(node) && client.is_mounted {
                steps.push(Step::Poll { node });
            }
            let returning = (0..FILES).filter(|&file| client.must_return(file));
            steps.extend(returning.map(|file| Step::Return { node, file }));
        }
        for &message in &self.network {
            let (Message::Request(request) | Message::Reply(request, _)) = message;
            if is_reachable(request.node) {
                steps.push(Step::Deliver(message));
            }
        }
        steps.extend(self.server.jobs.iter().copied().map(Step::Serve));
        steps.extend(
            self.unfinished(programs)
                .filter(|&task| !self.tasks[task].waiting)
                .map(Step::Task),
        );
        steps
    }

    pub(super) fn fault_steps(&self) -> Vec<Step> {
        let mut steps = Vec::from_iter(self.faults.outages.first().copied().map(Step::Outage));
        steps.extend((self.faults.partitions > 0).then_some(Step::Partition));
        steps.extend((self.faults.restarts > 0).then_some(Step::Restart));
        if self.faults.duplicates > 0 {
            steps.extend(self.network.iter().filter_map(|message| match message {
                Message::Request(request) => Some(Step::Duplicate(*request)),
                Message::Reply(..) => None,
            }));
        }
        if self.faults.kills > 0 {
            steps.extend(
                self.clients
                    .iter()
                    .flat_map(Client::callers)
                    .map(Step::Kill),
            );
        }
        steps
    }

    pub(super) fn apply(&mut self, step: Step, programs: &[Program]) -> Verdict {
        match step {
            Step::Task(task) => {
                let (node, ops) = programs[task];
                let next = self.tasks[task].next;
                let (op, file) = ops[next];
                let change = 1 << (task * OPS_PER_TASK + next);
                if node == SERVER {
                    self.run_local(task, op, file, change)?;
                } else {
                    self.run_remote(task, node, op, file, change)?;
                }
            }
            Step::Deliver(message) => {
                self.network
                    .remove(self.network.binary_search(&message).unwrap());
                match message {
                    Message::Request(request) => self.receive_request(request)?,
                    Message::Reply(request, reply) => self.receive_reply(request, reply)?,
                }
            }
            Step::Serve(job) => {
                self.server
                    .jobs
                    .remove(self.server.jobs.binary_search(&job).unwrap());
                self.serve(job)?;
            }
            Step::Poll { node } => self.poll(node),
            Step::Return { node, file } => self.return_lease(node, file),
            Step::Duplicate(request) => {
                self.faults.duplicates -= 1;
                self.receive_request(request)?;
            }
            Step::Kill(task) => {
                self.faults.kills -= 1;
                self.kill(programs[task].0, task);
            }
            Step::Outage(duration) => {
                self.faults.outages = &self.faults.outages[1..];
                self.now += duration;
            }
            Step::Partition => {
                self.faults.partitions -= 1;
                self.partitioned = true;
            }
            Step::Restart => {
                self.faults.restarts -= 1;
                self.now += REVOKE_MS;
                self.restart();
            }
            Step::Idle => {
                let others_run = self.unfinished(programs).any(|task| programs[task].0 != 0);
                self.partitioned &= others_run;
                self.now += IDLE_MS;
                self.idle_ms += IDLE_MS;
                ensure(self.idle_ms < DEADLOCK_MS, "deadlock")?;
            }
        }
        // Remove differences between equivalent states. Waiters here need no wakeup.
        self.server.table.take_news();
        self.server.jobs.sort_unstable();
        self.network.sort_unstable();
        Ok(())
    }

    pub(super) fn finish_op(&mut self, task: usize) {
        self.tasks[task] = Task {
            next: self.tasks[task].next + 1,
            ..Task::default()
        };
    }

    fn unfinished<'a>(&'a self, programs: &'a [Program]) -> impl Iterator<Item = usize> + 'a {
        (0..programs.len()).filter(|&task| self.tasks[task].next < programs[task].1.len())
    }

    /// Returns whether all work is done and every client can use its cache again.
    pub(super) fn is_finished(&self, programs: &[Program]) -> bool {
        self.unfinished(programs).next().is_none()
            && self.network.is_empty()
            && self.server.jobs.is_empty()
            && self
                .clients
                .iter()
                .all(|client| client.is_at_rest(self.now))
    }

    /// Returns whether the server would accept writeback under `lease`.
    fn is_honored(&self, node: usize, lease: HeldLease) -> bool {
        self.server
            .table
            .clone()
            .begin_use(holder_id(node, lease.generation), lease.id, lease.mode)
    }

    /// Checks a page that a program reads. It may lack only writes whose writeback fails.
    pub(super) fn check_read(&self, file: usize, page: Changes) -> Verdict {
        let history = self.history[file];
        let mut missing = history.acknowledged & !history.reported_lost & !page;
        for (node, client) in self.clients.iter().enumerate() {
            let inode = &client.inodes[file];
            if missing != 0
                && inode
                    .state
                    .lease()
                    .is_some_and(|(lease, _)| !self.is_honored(node, lease))
            {
                missing &= !inode.dirty;
            }
        }
        ensure(missing == 0, "stale read")
    }

    /// Checks that no later write of the same program has been acknowledged before `change`.
    pub(super) fn check_order(&self, file: usize, change: Changes) -> Verdict {
        let bit = change.trailing_zeros() as usize;
        let mut later = bit + 1..(bit + 1).next_multiple_of(OPS_PER_TASK);
        ensure(
            later.all(|bit| self.history[file].acknowledged >> bit & 1 == 0),
            "an abandoned write overwrites a later one",
        )
    }

    /// Checks the properties that hold in every state.
    pub(super) fn check(&self) -> Verdict {
        for (file, history) in self.history.iter().enumerate() {
            let mut kept = self.server.pages[file] | history.reported_lost;
            let (mut users, mut writers) = (0, 0);
            for client in &self.clients {
                let inode = &client.inodes[file];
                let is_usable = |mode| inode.state.usable(mode, client.term, self.now).is_some();
                ensure(
                    inode.dirty == 0 || inode.state.write_lease().is_some(),
                    "dirty data without a write lease",
                )?;
                kept |= inode.dirty;
                if !is_usable(LeaseMode::Read) {
                    continue;
                }
                users += 1;
                writers += u32::from(is_usable(LeaseMode::Write));
                ensure(
                    !self.server.is_writing(file),
                    "uncached write to a cached file",
                )?;
                // A program could read the cache now.
                if let Some(page) = inode.page {
                    self.check_read(file, page)?;
                }
                ensure(
                    !inode.state.has_current_attributes()
                        || history.acknowledged_attributes & !inode.attributes == 0,
                    "stale attributes",
                )?;
            }
            ensure(writers == 0 || users == 1, "a write lease is not exclusive")?;
            ensure(
                history.acknowledged & !kept == 0,
                "an acknowledged write is lost silently",
            )?;
        }
        Ok(())
    }
}
