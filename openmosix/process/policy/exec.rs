// SPDX-License-Identifier: GPL-2.0-only

//! The placement of a process that has executed a new program.

use super::placing::Snapshot;
use crate::{
    balance::isa::IsaNeeds,
    cluster,
    process::{
        log,
        Destination,
        MigrationRequest,
        Process, //
    },
    sys,
    wire::id::NodeId, //
};

impl Process {
    /// Records a successful `execve()`. If the process has gained privileges, the users who made
    /// requests may no longer control it.
    pub(crate) fn exec(&self, gains_privileges: bool) {
        let mut inner = self.inner.lock();
        inner.placing.rules.character.exec();
        inner.commit_limit = 0;
        drop(inner);
        self.set_needs(IsaNeeds::default());
        self.free_slot();
        if gains_privileges {
            self.set_job(None);
            self.revoke_requests();
        }
    }

    /// Records that `execve()` has ended the guest. If the new program `may_leave` and there is no
    /// other request, it migrates to the node of the old one.
    pub(crate) fn exec_at_home(&self, may_leave: bool) {
        let leader = self.leader();
        let exec_id = sys::task::exec_id(&leader);
        let mut inner = self.inner.lock();
        let before = NodeId::new(core::mem::take(&mut inner.node));
        if let Some(node) = before {
            log::exec(&leader, node);
        }
        // The balancer could not move a locked program later.
        let is_placed = inner.placing.ordered || inner.placing.rules.locked;
        let follows = !core::mem::take(&mut inner.placing.is_short) || is_placed;
        if let Some(before) =
            before.filter(|_| may_leave && follows && inner.requests.latest().is_none())
        {
            let (to, sticky) = (Destination::Node(before), inner.placing.ordered);
            inner.enqueue(
                MigrationRequest {
                    to,
                    at_exec: false,
                    sticky,
                },
                exec_id,
            );
        }
    }

    /// Keeps the program that a guest has just executed at home, unless a user has placed the guest.
    pub(crate) fn set_short(&self) {
        self.inner.lock().placing.is_short = true;
    }

    /// Records that the program has taken a slot on `node`.
    pub(crate) fn take_slot(&self, node: NodeId) {
        self.inner.lock().placing.slot = Some(node);
    }

    /// Frees the slot if the program no longer computes on its node.
    pub(crate) fn check_slot(&self, snapshot: &Snapshot, home: NodeId) {
        let process = snapshot.process(home);
        let is_used = |node| node == process.at && process.usage.share >= 500;
        let slot = self.inner.lock().placing.slot;
        if !snapshot.unavailable && slot.is_some_and(|node| !is_used(node)) {
            self.free_slot();
        }
    }

    /// Frees the slot, if the program has one. The caller holds no locks.
    pub(super) fn free_slot(&self) {
        let slot = self.inner.lock().placing.slot.take();
        if let Some(node) = slot {
            cluster::with(|balancer| balancer.free_slot(node));
        }
    }
}
