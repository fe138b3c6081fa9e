// SPDX-License-Identifier: GPL-2.0-only

//! The size of a process, as it decides whether the process can return home, or stay there.

use crate::{
    balance::{
        decision::Why,
        usher::Push, //
    },
    cluster::{
        self,
        settings::BalancePolicy, //
    },
    process::{
        log,
        Process, //
    },
    room,
    sys::{
        machine::{
            self,
            now_ms, //
        },
        mm::AddressSpace, //
    },
    wire::id::NodeId, //
};

/// Milliseconds without a lack of memory after which the next one is a new shortage.
const SHORTAGE_GAP_MS: u64 = 30_000;

impl Process {
    /// Records the bytes that the guest would bring to its next node.
    pub(crate) fn set_needed(&self, bytes: u64) {
        self.inner.lock().placing.needed = bytes;
    }

    /// Records whether those bytes exceed the limit of the process's control group at home.
    pub(crate) fn set_exceeds_group(&self, exceeds: bool) {
        self.inner.lock().placing.exceeds_group = exceeds;
    }

    /// Returns the size of a process that is away, if its home node has no room for it now.
    pub(crate) fn too_large_for_home(&self) -> Option<u64> {
        let inner = self.inner.lock();
        let needed = (inner.node != 0).then_some(inner.placing.needed);
        let exceeds_group = inner.placing.exceeds_group;
        drop(inner);
        needed.filter(|bytes| exceeds_group || !room::fits_home(*bytes))
    }

    /// Returns whether the process is away, and exceeds the limit of its control group at home.
    pub(crate) fn exceeds_group(&self) -> bool {
        let inner = self.inner.lock();
        inner.node != 0 && inner.placing.exceeds_group
    }

    /// Returns whether the process is at home, or could return there now.
    pub(crate) fn fits_home(&self) -> bool {
        self.too_large_for_home().is_none()
    }

    /// Returns whether the process relies on the memory of the cluster: it has been on another
    /// node, or has declared its needs. Any other process meets the OOM killer as on stock Linux.
    pub(crate) fn may_outgrow_home(&self) -> bool {
        let inner = self.inner.lock();
        let rules = &inner.placing.rules;
        (inner.migrations > 0 || rules.job.is_some()) && !rules.locked
    }

    /// Returns the bytes that the job of the process has reserved, if the process is not on that
    /// node. Up to this size, it waits for memory wherever it has been sent.
    pub(crate) fn reserved_elsewhere(&self) -> u64 {
        let home = cluster::id_self();
        let inner = self.inner.lock();
        let (rules, here) = (&inner.placing.rules, NodeId::new(inner.node).or(home));
        let is_elsewhere = rules.reserved().is_some_and(|node| Some(node) != here);
        if is_elsewhere {
            rules.resources().bytes
        } else {
            0
        }
    }

    /// Returns the bytes that the job has declared, if the process is paused until a node has room.
    pub(crate) fn awaited_memory(&self) -> Option<u64> {
        let is_displaced = self.reserved_elsewhere() > 0;
        let inner = self.inner.lock();
        let (placing, is_away) = (&inner.placing, inner.node != 0);
        let is_starved = placing.demand(is_away, now_ms()).0 == Some(Why::Oom);
        let waits = is_starved && (is_displaced || (placing.awaits_room && !is_away));
        waits.then(|| placing.rules.resources().bytes)
    }

    /// Asks the balancer to move the current process, which lacks memory at home. Returns whether
    /// the process should wait for that. A job that has reserved its memory on another node, or has
    /// declared more than this node has, waits until a node has room.
    pub(crate) fn request_escape(&self) -> bool {
        let size = AddressSpace::current().map_or(0, |mm| mm.resident());
        let is_balanced =
            cluster::id_self().is_some() && cluster::settings().policy != BalancePolicy::Off;
        if !is_balanced || size < cluster::memory().reserve() {
            return false;
        }
        let (now_ms, declared) = (now_ms(), self.resources().bytes);
        let belongs_elsewhere = declared > machine::memory() || size < self.reserved_elsewhere();
        let mut inner = self.inner.lock();
        let placing = &mut inner.placing;
        let is_recent = |(_, at_ms): &(Why, u64)| now_ms.saturating_sub(*at_ms) < SHORTAGE_GAP_MS;
        if placing.eviction.filter(is_recent).is_none() {
            (placing.escape, placing.awaits_room) = (None, false);
        }
        placing.push(Why::Oom, now_ms);
        let escape = placing.escape.get_or_insert(Push::new(Why::Oom, now_ms));
        let has_failed = escape.has_failed(now_ms);
        let awaits_room = has_failed && belongs_elsewhere;
        let is_news = awaits_room && !core::mem::replace(&mut placing.awaits_room, true);
        drop(inner);
        if is_news {
            log::awaits_room(&self.leader(), declared);
        }
        !has_failed || awaits_room
    }
}
