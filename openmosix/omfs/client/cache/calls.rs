// SPDX-License-Identifier: GPL-2.0-only

//! The operations on one inode that are in flight, or that a killed task has left.

use super::InodeCache;
use crate::{
    lease::LeaseMode,
    sys::{
        lockdep::LockdepGuard,
        mfs::{
            call::FileCall,
            inode::InodeRef,
            task::lease_clock, //
        },
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            FileOption,
            FileRequest, //
        }, //
    }, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// How long no optional lease is requested after a refusal.
const REFUSED_MS: u64 = 250;

/// Operations on an inode count as stalled after this time without a reply.
const STALLED_MS: u64 = 20;

impl InodeCache {
    /// Waits until `request` may be sent. A change fails if earlier data waits for space.
    pub(crate) fn prepare(self: &Arc<Self>, request: &FileRequest) -> Result {
        if request.is(OpCode::Lock) {
            return Ok(());
        }
        let under_lease = request.wants(FileOption::UnderLease);
        let (is_lease, is_sync) = (request.is(OpCode::Lease), request.is(OpCode::Fsync));
        let is_ordered = request.modifies() || is_lease || is_sync;
        let is_share = request.is(OpCode::Share);
        let needs_data = request.touches_content() || is_lease || is_sync || is_share;
        // A reader or a mapping could not expect the error of a full disk.
        let may_fail = request.modifies()
            || is_sync
            || is_share
            || is_lease && request.flags == flag::LEASE_WRITE;
        let (mut seen, mut refusal) = (None, None);
        self.state.wait(|state| {
            // Neither node has the right size until an unusable write lease has been returned.
            let unusable = state
                .cache
                .write_lease()
                .filter(|_| !under_lease && self.usable_in(state, LeaseMode::Write).is_none());
            if unusable.is_some_and(|lease| state.cache.stop(lease)) {
                workqueue::run(self.clone());
            }
            let seen = *seen.get_or_insert(state.space.refusals);
            let is_held_up = unusable.is_some() && (needs_data || state.space.refusal.is_none());
            refusal = (state.space.refusal_since(seen)).filter(|_| is_held_up && may_fail);
            refusal.is_some() || !is_held_up && (!is_ordered || state.cache.may_change(under_lease))
        })?;
        refusal.map_or(Ok(()), Err)
    }

    /// Records an operation in flight.
    pub(crate) fn begin_call(&self, request: &FileRequest) -> PendingCall<'_> {
        let mut state = self.state.lock();
        if state.calls == 0 {
            state.progress_at = lease_clock();
        }
        let is_writeback = request.is(OpCode::Write) && request.wants(FileOption::UnderLease);
        if is_writeback {
            state.late.version.send(&request.times);
        }
        let weight = (!request.waits()).into();
        state.calls += weight;
        PendingCall {
            cache: self,
            weight,
            is_writeback,
            writes: state.writes,
        }
    }

    /// Waits while operations on the inode are stalled.
    ///
    /// Their tasks hold VFS locks, for which the caller could not wait killably.
    pub(crate) fn wait_responsive(&self) -> Result {
        let mut first = None;
        self.state.wait(|state| {
            state.calls == 0
                || *first.get_or_insert(state.progress_at) != state.progress_at
                || lease_clock() < state.progress_at + STALLED_MS
        })
    }

    /// Serialises lease requests. Returns `None` if another task has obtained the lease.
    pub(crate) fn begin_request(
        &self,
        mode: LeaseMode,
        required: bool,
    ) -> Result<Option<LeaseRequest<'_>>> {
        let lockdep = self.requesting.acquire(!required);
        let mut outcome = Ok(false);
        self.state.wait(|state| {
            let now = lease_clock();
            if self.usable_in(state, mode).is_some() {
                return true;
            }
            if !required
                && (state.requesting
                    || state.direct_writers > 0
                    || now < state.refused_until
                    || !self.server.term().is_running(now))
            {
                outcome = Err(EAGAIN);
            } else if !core::mem::replace(&mut state.requesting, true) {
                outcome = Ok(true);
            }
            outcome != Ok(false)
        })?;
        Ok(outcome?.then(|| LeaseRequest {
            cache: self,
            _lockdep: lockdep,
        }))
    }
}

/// See [`InodeCache::begin_call`].
pub(crate) struct PendingCall<'a> {
    cache: &'a InodeCache,
    weight: u32,
    is_writeback: bool,
    writes: u64,
}

impl PendingCall<'_> {
    /// Records the effects of the operation, if it was `answered`.
    pub(crate) fn finish(self, answered: Option<&FileCall<'_>>, is_target: bool) {
        let is_logged = self.cache.server.is_logging();
        let clock = self.cache.server.log.clock();
        self.cache.state.update(|state| {
            state.calls -= self.weight;
            state.progress_at = lease_clock();
            if let Some((request, reply)) = answered.map(|call| (call.request(), call.reply())) {
                let is_own = request.wants(FileOption::UnderLease)
                    && state.is_writeback_handle(request.handle);
                // No log has the part that a refused writeback has written.
                let is_refused = self.is_writeback && reply.result < 0;
                if is_own && !is_refused && reply.target.attr.mode != 0 {
                    state.late.version.hear(reply.ticket, &reply.target.attr);
                }
            }
            let Some(call) = answered.filter(|call| call.reply().result >= 0) else {
                return;
            };
            let request = call.request();
            if self.is_writeback {
                state.space.refusal = None;
                state.written_back_at = state.written_back_at.max(clock);
            }
            state.check_unsynced(call.generation());
            if request.modifies() {
                state
                    .cache
                    .note_change((call.generation(), call.reply().ticket));
            }
            if is_target && request.modifies() && request.touches_content() && !request.appends() {
                state.appends = Default::default();
            }
            if request.is(OpCode::Truncate) {
                (state.expected_size, state.damaged) = (None, false);
            }
            if request.modifies()
                && (state.is_directory() || (is_target && request.touches_content()))
            {
                state.writes += 1;
                state.unsynced = (!is_logged).then_some(call.generation()).or(state.unsynced);
            }
            let is_whole = request.pos == 0 && request.len.saturating_add(1) >= state.attr.size;
            let is_quiet = state.writes == self.writes && state.direct_writers == 0;
            if (request.is(OpCode::Fsync) && is_whole || request.is(OpCode::Commit)) && is_quiet {
                state.unsynced = None;
            }
        });
    }
}

/// The right to request a lease on one inode.
pub(crate) struct LeaseRequest<'a> {
    cache: &'a InodeCache,
    _lockdep: LockdepGuard<'a>,
}

impl Drop for LeaseRequest<'_> {
    fn drop(&mut self) {
        self.cache.state.update(|state| {
            state.requesting = false;
            if state.cache.lease().is_none() {
                state.refused_until = lease_clock() + REFUSED_MS;
            }
        });
    }
}

/// A change by a killed task. Later changes to the inode wait until this is dropped.
pub(crate) struct AbandonedChange {
    inode: InodeRef,
    under_lease: bool,
}

impl AbandonedChange {
    pub(crate) fn new(inode: InodeRef, under_lease: bool) -> Self {
        let cache = inode.state();
        cache.state.lock().is_spoiled = true;
        if cache.state.update(|state| state.cache.abandon(under_lease)) {
            workqueue::run(cache.clone());
        }
        Self { inode, under_lease }
    }
}

impl Drop for AbandonedChange {
    fn drop(&mut self) {
        self.inode
            .state()
            .state
            .update(|state| state.cache.settle(self.under_lease));
    }
}
