// SPDX-License-Identifier: GPL-2.0-only

//! The file server: executes the operations of other nodes on the files of this one.
//!
//! Each lane has its own thread, so an operation that waits for a lease or a lock delays no other.
//! The lanes of a client share one [`FileSession`].

mod commits;
mod confine;
mod described;
mod entries;
pub(super) mod execute;
mod failed_disks;
mod files;
mod fresh;
mod handles;
mod handover;
pub(super) mod holders;
pub(super) mod leases;
mod lock_history;
mod locks;
mod missing_disks;
mod objects;
pub(super) mod orphans;
mod outage;
mod recent;
pub(super) mod reclaim;
pub(super) mod restart;
pub(super) mod session;
pub(super) mod shares;
pub(super) mod shutdown;
mod survivors;
pub(super) mod unlogged;

use super::export::{
    ServedRights,
    NOBODY, //
};
use crate::{
    error::Growing,
    fault_inject::{
        self,
        Point, //
    },
    limits::PEER_TIMEOUT_MS,
    link::{
        Connection,
        Deadline,
        Kind,
        Wait, //
    },
    sys::{
        self,
        mfs::task::{
            self,
            FileUser, //
        },
        workqueue, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            FileReply,
            Operation,
            OperationFlag,
            OperationParts,
            Outcome,
            ANSWER, //
        },
        id::NodeId,
        Message, //
    }, //
};
use execute::{
    Caller,
    Response, //
};
use kernel::{
    cred::Credential,
    prelude::*,
    sync::{
        aref::ARef,
        Arc, //
    },
};
use session::FileSession;

/// How long an unused lane stays open.
const IDLE_MS: u32 = 60_000;

/// After this pause a lane frees a receive buffer that is larger than [`KEPT_BYTES`].
const REST_MS: u32 = 100;
const KEPT_BYTES: usize = 64 << 10;

pub(super) fn start() -> Result {
    failed_disks::start()?;
    fresh::start()?;
    handover::start()?;
    holders::start()?;
    lock_history::start()?;
    missing_disks::start()?;
    survivors::start()?;
    unlogged::start()?;
    orphans::start()?;
    reclaim::start()?;
    session::start()
}

/// Starts to serve a new lane.
pub(super) fn incoming(connection: Arc<Connection>, from: NodeId) {
    let served = workqueue::spawn_lane(move || {
        let mut lane = ServedLane {
            connection,
            last_user: None,
        };
        if let Err(error) = lane.run() {
            pr_debug!("file connection from node {from} ended: {error:?}\n");
        }
        lane.connection.shutdown();
    });
    if served.is_err() {
        pr_warn!("no memory to serve files to node {from}\n");
    }
}

/// Returns whether `root_squash` would change the caller's credentials.
fn is_privileged(operation: &Operation<'_>, parts: &OperationParts<'_>) -> bool {
    let mut groups = parts.groups.iter().flatten();
    operation.uid == 0 || operation.gid == 0 || operation.caps != 0 || groups.any(|id| id == 0)
}

struct CachedUser {
    ids: (u32, u32, u64),
    groups: KVVec<u32>,
    cred: ARef<Credential>,
}

struct ServedLane {
    connection: Arc<Connection>,
    last_user: Option<CachedUser>,
}

impl ServedLane {
    fn run(&mut self) -> Result {
        let mut payload = KVVec::new();
        let mut head = KVVec::with_capacity(ANSWER, GFP_KERNEL)?;
        loop {
            if payload.capacity() > KEPT_BYTES
                && self
                    .connection
                    .wait(Wait::Killable, Deadline::ms(REST_MS), || false)
                    .is_err()
            {
                payload = KVVec::new();
            }
            let header =
                self.connection
                    .recv(Wait::Interruptible, Deadline::ms(IDLE_MS), &mut payload)?;
            match header.kind {
                Kind::Operation => {}
                // The operation had completed before the cancellation arrived.
                Kind::Cancel => continue,
                _ => return Err(EPROTO),
            }
            let operation = Operation::decode(&payload)?;
            let mut response = Response::new(
                operation.room as usize,
                operation.flags.contains(OperationFlag::Pages),
            );
            self.serve(header.seq, &operation, &mut response)?;
            if operation.request.modifies() {
                fault_inject::hit(Point::FileReply)?;
            }
            head.clear();
            Outcome {
                reply: response.reply,
                data: &[],
            }
            .encode(&mut Growing(&mut head))?;
            let parts: [&[u8]; 2] = [&head, &response.data];
            let deadline = Deadline::ms(PEER_TIMEOUT_MS);
            self.connection.send_with(
                deadline,
                Kind::Outcome,
                0,
                header.seq,
                &parts,
                response.pages,
            )?;
        }
    }

    /// Executes an operation or replays its reply. An error ends the lane, and the client retries.
    fn serve(
        &mut self,
        sequence: u64,
        operation: &Operation<'_>,
        response: &mut Response,
    ) -> Result {
        let (peer, request) = (self.connection.peer(), &operation.request);
        let parts = operation.parts()?;
        request.release.check()?;
        let Some(session) = FileSession::find(peer, operation.session, request.is(OpCode::Hello))?
        else {
            response.reply.result = FileReply::NO_SESSION;
            return Ok(());
        };
        outage::hear(&session);
        leases::hear(session.holder, request.is(OpCode::Hello));
        // The first request of a hard mount must not wait for a poll. A late one must not undo it.
        let is_hard = operation.flags.contains(OperationFlag::Hard);
        if is_hard && !session.is_hard() || request.is(OpCode::Hello) || request.is(OpCode::Poll) {
            session.set_hard(is_hard);
        }
        if restart::may_delay() {
            // Other programs may be waiting for this lease. Its second release has no effect.
            if request.release.handle != 0 {
                session.release(&request.release);
            }
            restart::await_grace(request, &parts, || session.is_closed());
        }
        let rights = session.rights();
        let rights = rights.as_ref();
        let cred = self.credential(operation, &parts, rights)?;
        let caller = Caller {
            rights,
            is_privileged: is_privileged(operation, &parts),
        };
        if request.needs_slot()
            && !session.begin(
                operation.slot,
                sequence,
                &self.connection,
                &mut response.reply,
            )?
        {
            return Ok(());
        }
        if request.waits() {
            // A `Cancel` message or the end of the lane interrupts the wait.
            self.connection.notify(Some(sys::task::current().into()));
            if self.connection.is_readable() {
                sys::task::kick(current!());
            }
        }
        let mut run = || {
            task::serve_as(&cred, || {
                execute::run(&session, caller, request, &parts, response)
            });
            if request.needs_slot() {
                session.complete(operation.slot, &response.reply);
            }
        };
        if request.is(OpCode::Poll) {
            run();
        } else {
            session.while_running(run);
        }
        if request.waits() {
            self.connection.notify(None);
            task::clear_kick();
        }
        Ok(())
    }

    /// Returns the caller's credentials after applying the export policy.
    fn credential(
        &mut self,
        operation: &Operation<'_>,
        parts: &OperationParts<'_>,
        rights: Option<&ServedRights>,
    ) -> Result<ARef<Credential>> {
        let squash = rights.is_none_or(|rights| rights.squash);
        let is_allowed = |id: &u32| *id != u32::MAX && !(squash && *id == 0);
        let mut groups = KVVec::new();
        for group in parts.groups.iter().flatten().filter(is_allowed) {
            groups.push(group, GFP_KERNEL)?;
        }
        let [uid, gid] =
            [operation.uid, operation.gid].map(|id| if is_allowed(&id) { id } else { NOBODY });
        let caps = if squash { 0 } else { operation.caps };
        let ids = (uid, gid, caps);
        match &self.last_user {
            Some(last) if last.ids == ids && last.groups == groups => Ok(last.cred.clone()),
            _ => {
                let cred = FileUser {
                    uid,
                    gid,
                    caps,
                    groups: &groups,
                }
                .credential()?;
                Ok(self
                    .last_user
                    .insert(CachedUser { ids, groups, cred })
                    .cred
                    .clone())
            }
        }
    }
}
