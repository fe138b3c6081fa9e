// SPDX-License-Identifier: GPL-2.0-only

//! Calls `CacheState` and `Term` as the client does.

use super::{
    server::SLOTS,
    world::{
        Action, Changes, FILES, GrantKind, Message, Op, Reply, Request, Verdict, World, ensure,
        holder_id,
    },
};
use crate::lease::{
    LeaseId, LeaseMode, TERM_MS, Term,
    cache::{CacheState, HeldLease, HoldStage, ReplyVersion},
};
use std::mem::take;

/// The age at which a poll without recalls is answered.
const POLL_MS: u64 = TERM_MS * 2 / 5;

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Inode {
    pub(super) state: CacheState,
    pub(super) page: Option<Changes>,
    pub(super) dirty: Changes,
    pub(super) attributes: Changes,
    /// The page is being filled or written back.
    locked: bool,
}

impl Inode {
    fn observe(&mut self, generation: u32, attributes: Changes) -> ReplyVersion {
        // The number of changes orders replies as the server's ticket does, with fewer states.
        let version = (generation, attributes.count_ones().into());
        if self.state.observe(version) {
            self.attributes = attributes;
        }
        version
    }
}

#[derive(Clone, Copy, Hash)]
enum Caller {
    Task(usize),
    /// The worker that returns a lease.
    Worker,
    Killed,
}

/// The progress of the long poll, of which each client has one in flight.
#[derive(Clone, Copy, Hash)]
enum Poll {
    Sent {
        wait: bool,
    },
    Waiting {
        renewed: bool,
    },
    Answered {
        renewed: bool,
        recalls: [LeaseId; 3],
    },
}

#[derive(Clone, Hash)]
pub(super) struct Client {
    /// False for a client without programs, whose polls would only multiply the states.
    pub(super) is_mounted: bool,
    pub(super) term: Term,
    pub(super) inodes: [Inode; FILES],
    calls: [Option<(Request, Caller)>; SLOTS],
    sequences: [u64; SLOTS],
    poll: Poll,
    /// The session and the time in which the poll was sent.
    poll_sent: (u32, u64),
}

impl Request {
    /// For a change, returns whether it is made under a lease.
    fn change_under_lease(&self) -> Option<bool> {
        match self.action {
            Action::Writeback(..) => Some(true),
            Action::Write(_) | Action::Chmod { .. } => Some(false),
            _ => None,
        }
    }

    fn locks_page(&self) -> bool {
        matches!(self.action, Action::Fill(_) | Action::Writeback(..))
    }

    fn withdrawal(self) -> Self {
        Self {
            action: Action::Withdraw,
            ..self
        }
    }
}

impl Client {
    pub(super) fn new() -> Self {
        Self {
            is_mounted: false,
            term: Term::new(0),
            inodes: Default::default(),
            calls: [None; SLOTS],
            sequences: [0; SLOTS],
            poll: Poll::Sent { wait: false },
            poll_sent: (1, 0),
        }
    }

    pub(super) fn must_return(&self, file: usize) -> bool {
        self.inodes[file]
            .state
            .lease()
            .is_some_and(|(lease, stage)| {
                stage != HoldStage::Held || lease.generation != self.term.generation
            })
    }

    pub(super) fn is_at_rest(&self, now: u64) -> bool {
        self.calls.iter().all(Option::is_none)
            && !(0..FILES).any(|file| self.must_return(file))
            && (!self.is_mounted || self.term.is_running(now))
    }

    pub(super) fn callers(&self) -> impl Iterator<Item = usize> + '_ {
        self.calls.iter().filter_map(|call| match call {
            Some((_, Caller::Task(task))) => Some(*task),
            _ => None,
        })
    }

    pub(super) fn awaits(&self, request: Request) -> bool {
        match self.calls[request.slot] {
            Some((sent, Caller::Killed)) => request == sent.withdrawal(),
            Some((sent, _)) => request == sent,
            None => false,
        }
    }
}

impl World {
    pub(super) fn replace_session(&mut self, node: usize, lost: u32) {
        if self.clients[node].term.generation == lost {
            self.clients[node].term = Term::new(lost + 1);
            self.server.open_session(node, lost + 1, self.now);
        }
    }

    /// Sends a request, unless it has to wait for the page, a slot or an abandoned change.
    fn call(&mut self, node: usize, file: usize, action: Action, caller: Caller) {
        let client = &mut self.clients[node];
        let inode = &mut client.inodes[file];
        let Some(slot) = client.calls.iter().position(Option::is_none) else {
            return;
        };
        let mut request = Request {
            node,
            generation: client.term.generation,
            slot,
            sequence: client.sequences[slot] + 1,
            file,
            action,
        };
        if request
            .change_under_lease()
            .is_some_and(|under_lease| !inode.state.may_change(under_lease))
        {
            return;
        }
        if request.locks_page() {
            if inode.locked {
                return;
            }
            inode.locked = true;
            request.generation = inode.state.lease().unwrap().0.generation;
        }
        client.sequences[slot] = request.sequence;
        client.calls[slot] = Some((request, caller));
        if let Caller::Task(task) = caller {
            self.tasks[task].waiting = true;
        }
        self.network.push(Message::Request(request));
    }

    fn release(&mut self, node: usize, file: usize, lease: HeldLease) {
        self.network.push(Message::Request(Request {
            node,
            generation: lease.generation,
            slot: 0,
            sequence: 0,
            file,
            action: Action::Release(lease.id),
        }));
    }

    pub(super) fn run_remote(
        &mut self,
        task: usize,
        node: usize,
        op: Op,
        file: usize,
        change: Changes,
    ) -> Verdict {
        if self.tasks[task].pinned {
            return self.write_cached(task, node, file, change);
        }
        let term = self.clients[node].term;
        let inode = &mut self.clients[node].inodes[file];
        let is_write = matches!(op, Op::Write | Op::Store);
        if is_write && inode.state.pin(term, self.now).is_some() {
            self.tasks[task].pinned = true;
            return Ok(());
        }
        let mode = LeaseMode::new(is_write);
        let may_ask = inode.state.lease().is_none() && !self.tasks[task].asked;
        let action = match (op, inode.state.usable(mode, term, self.now)) {
            (Op::Read, Some(id)) if inode.page.is_none() => Action::Fill(id),
            (Op::Fsync, _) if inode.dirty != 0 => {
                Action::Writeback(inode.state.write_lease().unwrap(), inode.page.unwrap())
            }
            // `check` verifies every usable cache in every state.
            (Op::Read | Op::Stat | Op::Rename, Some(_)) | (Op::Fsync, _) => {
                self.finish_op(task);
                return Ok(());
            }
            (Op::Read | Op::Stat | Op::Write, _) if may_ask => Action::Lease {
                mode,
                kind: GrantKind::Optional,
            },
            (Op::Rename, _) if may_ask => Action::Lease {
                mode,
                kind: GrantKind::Blocking,
            },
            (Op::Read | Op::Stat | Op::Rename, _) => Action::Read,
            (Op::Write | Op::DirectWrite, _) => Action::Write(change),
            (Op::Chmod, usable) => Action::Chmod {
                change,
                exempt: usable.unwrap_or(0),
            },
            (Op::Store, _) => {
                if inode.state.write_lease().is_some()
                    || !inode.state.may_change(false)
                    || !term.is_running(self.now)
                {
                    return Ok(());
                }
                Action::Lease {
                    mode,
                    kind: GrantKind::Required,
                }
            }
        };
        self.call(node, file, action, Caller::Task(task));
        Ok(())
    }

    fn write_cached(&mut self, task: usize, node: usize, file: usize, change: Changes) -> Verdict {
        let inode = &mut self.clients[node].inodes[file];
        let id = inode
            .state
            .write_lease()
            .ok_or("cached write without a write lease")?;
        match &mut inode.page {
            None => self.call(node, file, Action::Fill(id), Caller::Task(task)),
            Some(page) => {
                *page |= change;
                inode.dirty |= change;
                self.history[file].acknowledged |= change;
                self.leave(task, node, file);
            }
        }
        Ok(())
    }

    /// Ends the current operation of `task`, whatever its result.
    fn leave(&mut self, task: usize, node: usize, file: usize) {
        if self.tasks[task].pinned {
            self.clients[node].inodes[file].state.unpin();
        }
        self.finish_op(task);
    }

    pub(super) fn return_lease(&mut self, node: usize, file: usize) {
        let inode = &mut self.clients[node].inodes[file];
        let (lease, stage) = inode.state.lease().unwrap();
        if stage != HoldStage::Returning {
            inode.state.stop(lease.id);
            inode.state.begin_return();
        } else if inode.dirty != 0 {
            let action = Action::Writeback(lease.id, inode.page.unwrap());
            self.call(node, file, action, Caller::Worker);
        } else if !inode.locked {
            inode.page = None;
            inode.state.end_return();
            self.release(node, file, lease);
        }
    }

    /// Kills a task that waits for a reply. Its successor runs the rest of the program.
    pub(super) fn kill(&mut self, node: usize, task: usize) {
        let client = &mut self.clients[node];
        let call = client
            .calls
            .iter_mut()
            .find(|call| matches!(call, Some((_, Caller::Task(own))) if *own == task))
            .unwrap();
        let (request, _) = call.take().unwrap();
        let inode = &mut client.inodes[request.file];
        inode.locked &= !request.locks_page();
        if let Some(under_lease) = request.change_under_lease() {
            inode.state.abandon(under_lease);
        }
        if request.needs_slot() {
            *call = Some((request, Caller::Killed));
            self.network.push(Message::Request(request.withdrawal()));
        }
        self.close_lanes(request);
        self.leave(task, node, request.file);
    }

    /// Discards the replies to a request that the client has finished with.
    fn close_lanes(&mut self, request: Request) {
        self.network
            .retain(|message| !matches!(message, Message::Reply(to, _) if *to == request));
    }

    pub(super) fn receive_reply(&mut self, request: Request, reply: Reply) -> Verdict {
        let Request {
            node,
            generation,
            slot,
            file,
            ..
        } = request;
        self.close_lanes(request);
        if reply == Reply::NoSession {
            self.replace_session(node, generation);
        }
        let client = &mut self.clients[node];
        let (request, caller) = client.calls[slot].take().unwrap();
        let inode = &mut client.inodes[file];
        if let Action::Lease { mode, kind } = request.action {
            let mut accepted = false;
            if let Reply::Granted { id, attributes } = reply {
                let lease = HeldLease {
                    id,
                    mode,
                    generation,
                };
                accepted = matches!(caller, Caller::Task(_)) && inode.state.accept(lease);
                if accepted {
                    inode.observe(generation, attributes);
                } else {
                    self.release(node, file, lease);
                }
            }
            if let Caller::Task(task) = caller {
                let (task, client) = (&mut self.tasks[task], &mut self.clients[node]);
                (task.waiting, task.asked) = (false, true);
                // The delay between recall and stop lets a fault use the lease that it waited for.
                task.pinned = accepted
                    && kind == GrantKind::Required
                    && client.inodes[file]
                        .state
                        .pin(client.term, self.now)
                        .is_some();
            }
            return Ok(());
        }
        if matches!(caller, Caller::Killed) {
            inode.state.settle(request.change_under_lease().unwrap());
            return Ok(());
        }
        inode.locked &= !request.locks_page();
        match (request.action, reply) {
            (Action::Fill(_), Reply::Page(page)) => inode.page = Some(page),
            (Action::Writeback(_, page), Reply::Done) => inode.dirty &= !page,
            (Action::Fill(id) | Action::Writeback(id, _), _) => {
                let history = &mut self.history[file];
                ensure(
                    inode.dirty == 0 || reply == Reply::NoSession || history.needed_by != 1 << node,
                    "a write is lost although no other node needed the file",
                )?;
                history.reported_lost |= take(&mut inode.dirty);
                inode.state.stop(id);
            }
            (_, Reply::Attributes(attributes)) => {
                let version = inode.observe(generation, attributes);
                inode.state.note_change(version);
                self.acknowledge(request);
            }
            (_, Reply::Done) => self.acknowledge(request),
            _ => {}
        }
        match (caller, reply) {
            (Caller::Task(task), Reply::Page(_)) => self.tasks[task].waiting = false,
            (Caller::Task(task), _) => self.leave(task, node, file),
            _ => {}
        }
        Ok(())
    }

    /// Moves the poll of `node` one step along its round trip.
    pub(super) fn poll(&mut self, node: usize) {
        let (generation, sent) = self.clients[node].poll_sent;
        let holder = holder_id(node, generation);
        let (renewed, wait) = match self.clients[node].poll {
            Poll::Answered { renewed, recalls } => {
                let client = &mut self.clients[node];
                for inode in &mut client.inodes {
                    for id in recalls {
                        inode.state.recall(id);
                    }
                }
                if renewed {
                    client.term.renew(generation, sent);
                }
                return self.send_poll(node);
            }
            _ if !self.server.has_session(node, generation) => {
                self.replace_session(node, generation);
                return self.send_poll(node);
            }
            Poll::Sent { wait } => {
                self.server.table.hear(holder, self.now);
                let renewed = self.server.table.renew(holder, self.now);
                (renewed, wait || !renewed)
            }
            Poll::Waiting { renewed } => (renewed, true),
        };
        let mut recalls = [0; 3];
        let (count, _) = self
            .server
            .table
            .due_recalls(holder, self.now, &mut recalls);
        self.clients[node].poll = if wait && count == 0 && self.now < sent + POLL_MS {
            Poll::Waiting { renewed }
        } else {
            Poll::Answered { renewed, recalls }
        };
    }

    fn send_poll(&mut self, node: usize) {
        let client = &mut self.clients[node];
        client.poll = Poll::Sent {
            wait: client.term.is_running(self.now),
        };
        client.poll_sent = (client.term.generation, self.now);
    }
}
