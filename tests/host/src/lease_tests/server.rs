// SPDX-License-Identifier: GPL-2.0-only

//! Calls `LeaseTable` and `ReplaySlot` as the server does. A step is one critical section.

use super::{
    map::Table,
    world::{
        Action, CLIENTS, Changes, FILES, GrantKind, Message, Op, Reply, Request, SERVER, Verdict,
        World, ensure, holder_id,
    },
};
use crate::{
    files::replay::{ReplaySlot, SlotVerdict},
    lease::{
        LeaseId, LeaseMode,
        table::{FileAccess, LeaseClaim},
    },
};
use std::mem::take;

pub(super) const SLOTS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    Start,
    Queued(LeaseId),
    Draining(LeaseId),
    /// The attributes have been read, and the lease awaits `confirm`.
    Unconfirmed(LeaseId, Changes),
    /// Admitted, or between `begin_use` and `end_use`.
    Running,
}

/// A request in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Job(Request, Phase);

enum Progress {
    Continue(Phase),
    Complete(Reply),
}

#[derive(Clone, Default, Hash)]
struct Session {
    generation: u32,
    slots: [ReplaySlot<Reply>; SLOTS],
    /// The sequence numbers that each slot has executed, as a bit set.
    executed: [u32; SLOTS],
}

#[derive(Clone, Default, Hash)]
pub(super) struct Server {
    pub(super) table: Table,
    pub(super) jobs: Vec<Job>,
    pub(super) pages: [Changes; FILES],
    attributes: [Changes; FILES],
    sessions: [Session; CLIENTS],
    last_lease: LeaseId,
}

impl Request {
    pub(super) fn needs_slot(&self) -> bool {
        !matches!(
            self.action,
            Action::Read | Action::Fill(_) | Action::Release(_)
        )
    }
}

impl Server {
    pub(super) fn open_session(&mut self, node: usize, generation: u32, now: u64) {
        self.sessions[node] = Session {
            generation,
            ..Session::default()
        };
        self.table
            .add_holder(holder_id(node, generation), now)
            .unwrap();
    }

    pub(super) fn has_session(&self, node: usize, generation: u32) -> bool {
        self.sessions[node].generation == generation
    }

    fn running(&self, file: usize) -> impl Iterator<Item = Action> + '_ {
        self.jobs
            .iter()
            .filter(move |Job(request, phase)| request.file == file && *phase == Phase::Running)
            .map(|job| job.0.action)
    }

    pub(super) fn is_writing(&self, file: usize) -> bool {
        self.running(file)
            .any(|action| matches!(action, Action::Write(_)))
    }

    fn grant(
        &mut self,
        Job(request, phase): Job,
        mode: LeaseMode,
        kind: GrantKind,
        now: u64,
    ) -> Progress {
        let Request {
            node,
            generation,
            file,
            ..
        } = request;
        let claim = |id| LeaseClaim {
            file: file as u64,
            holder: holder_id(node, generation),
            id,
            mode,
        };
        let is_drained = !self
            .running(file)
            .any(|action| matches!(action, Action::Write(_) | Action::Chmod { .. }));
        Progress::Continue(match phase {
            Phase::Start => {
                let id = self.last_lease + 1;
                let next = if kind == GrantKind::Required {
                    self.table.enqueue(claim(id)).unwrap();
                    Phase::Queued(id)
                } else if is_drained && self.table.offer(claim(id)) {
                    self.table.activate_tentatively(claim(id));
                    Phase::Unconfirmed(id, self.attributes[file])
                } else {
                    return Progress::Complete(Reply::Refused);
                };
                self.last_lease = id;
                next
            }
            Phase::Queued(id) if self.table.advance(claim(id), now) => Phase::Draining(id),
            Phase::Draining(id) if is_drained => {
                self.table.activate(claim(id), now);
                Phase::Unconfirmed(id, self.attributes[file])
            }
            Phase::Draining(id) => {
                self.table.requeue(claim(id));
                Phase::Queued(id)
            }
            Phase::Unconfirmed(id, attributes) => {
                let other = FileAccess {
                    file: ((file + 1) % FILES) as u64,
                    mode: LeaseMode::Write,
                    counted: false,
                    holder: claim(id).holder,
                    exempt: &[id],
                };
                if kind == GrantKind::Blocking && !self.table.admit(&other, now) {
                    return Progress::Continue(phase);
                }
                if self.table.confirm(claim(id), now) {
                    return Progress::Complete(Reply::Granted { id, attributes });
                }
                self.table.release(claim(id).holder, id);
                return Progress::Complete(Reply::Refused);
            }
            _ => phase,
        })
    }

    /// Begins an access. Returns `None` if it takes effect in this step.
    fn begin(&mut self, request: Request, now: u64) -> Option<Progress> {
        let holder = holder_id(request.node, request.generation);
        let mode = LeaseMode::new(!matches!(request.action, Action::Read | Action::Fill(_)));
        let counted = mode == LeaseMode::Write;
        let mut admit = |exempt| {
            self.table.admit(
                &FileAccess {
                    file: request.file as u64,
                    mode,
                    counted,
                    holder,
                    exempt: &[exempt],
                },
                now,
            )
        };
        let admitted = match request.action {
            Action::Read | Action::Write(_) => admit(0),
            Action::Chmod { exempt, .. } => admit(exempt),
            Action::Fill(id) | Action::Writeback(id, _) => {
                if !self.table.begin_use(holder, id, mode) {
                    return Some(Progress::Complete(Reply::Refused));
                }
                true
            }
            _ => return None,
        };
        if admitted {
            counted.then_some(Progress::Continue(Phase::Running))
        } else {
            Some(Progress::Continue(Phase::Start))
        }
    }
}

impl World {
    pub(super) fn run_local(
        &mut self,
        task: usize,
        op: Op,
        file: usize,
        change: Changes,
    ) -> Verdict {
        let action = match op {
            Op::Read | Op::Stat | Op::Fsync => Action::Read,
            Op::Write | Op::DirectWrite | Op::Store => Action::Write(change),
            Op::Chmod | Op::Rename => Action::Chmod { change, exempt: 0 },
        };
        self.tasks[task].waiting = true;
        self.serve(Job(
            Request {
                node: SERVER,
                generation: 0,
                slot: task,
                sequence: 0,
                file,
                action,
            },
            Phase::Start,
        ))
    }

    pub(super) fn receive_request(&mut self, request: Request) -> Verdict {
        let Request {
            node,
            generation,
            slot,
            sequence,
            ..
        } = request;
        if !self.server.has_session(node, generation) {
            self.reply(request, Reply::NoSession);
            return Ok(());
        }
        self.server
            .table
            .hear(holder_id(node, generation), self.now);
        if !request.needs_slot() {
            return self.serve(Job(request, Phase::Start));
        }
        let session = &mut self.server.sessions[node];
        match session.slots[slot].begin(sequence) {
            SlotVerdict::Execute => {
                ensure(
                    session.executed[slot] & 1 << sequence == 0,
                    "a request is executed twice",
                )?;
                session.executed[slot] |= 1 << sequence;
                self.serve(Job(request, Phase::Start))?;
            }
            SlotVerdict::Replay(&reply) => self.reply(request, reply),
            SlotVerdict::Busy => self.network.push(Message::Request(request)),
            SlotVerdict::Obsolete => {}
        }
        Ok(())
    }

    pub(super) fn serve(&mut self, job: Job) -> Verdict {
        let Job(request, phase) = job;
        self.history[request.file].needed_by |= 1 << request.node;
        let progress = match request.action {
            Action::Lease { mode, kind } => Some(self.server.grant(job, mode, kind, self.now)),
            _ if phase == Phase::Start => self.server.begin(request, self.now),
            _ => None,
        };
        let reply = match progress {
            Some(Progress::Continue(phase)) => {
                self.server.jobs.push(Job(request, phase));
                return Ok(());
            }
            Some(Progress::Complete(reply)) => reply,
            None => self.execute(request)?,
        };
        if request.node == SERVER {
            self.acknowledge(request);
        } else if request.needs_slot() {
            self.server.sessions[request.node].slots[request.slot].complete(reply);
        }
        self.reply(request, reply);
        Ok(())
    }

    fn execute(&mut self, request: Request) -> Result<Reply, &'static str> {
        let (file, holder) = (request.file, holder_id(request.node, request.generation));
        match request.action {
            Action::Read => self.check_read(file, self.server.pages[file])?,
            Action::Write(change) => {
                self.check_order(file, change)?;
                self.server.pages[file] |= change;
            }
            Action::Chmod { change, .. } => {
                self.server.attributes[file] |= change;
                return Ok(Reply::Attributes(self.server.attributes[file]));
            }
            Action::Fill(id) => {
                self.server.table.end_use(holder, id, self.now);
                return Ok(Reply::Page(self.server.pages[file]));
            }
            Action::Writeback(id, page) => {
                self.server.pages[file] = page;
                self.server.table.end_use(holder, id, self.now);
            }
            Action::Release(id) => self.server.table.release(holder, id),
            Action::Withdraw | Action::Lease { .. } => {}
        }
        Ok(Reply::Done)
    }

    /// Records that a program has seen its uncached change succeed.
    pub(super) fn acknowledge(&mut self, request: Request) {
        let history = &mut self.history[request.file];
        match request.action {
            Action::Write(change) => history.acknowledged |= change,
            Action::Chmod { change, .. } => history.acknowledged_attributes |= change,
            _ => {}
        }
    }

    fn reply(&mut self, request: Request, reply: Reply) {
        if request.node == SERVER {
            self.finish_op(request.slot);
        } else if self.clients[request.node].awaits(request) {
            self.network.push(Message::Reply(request, reply));
        }
    }

    pub(super) fn restart(&mut self) {
        self.server.table = Table::default();
        self.server.sessions = Default::default();
        for Job(request, _) in take(&mut self.server.jobs) {
            self.reply(request, Reply::NoSession);
        }
    }
}
