// SPDX-License-Identifier: GPL-2.0-only

//! The lease of one inode: runs [`CacheState`] against the page cache.
//!
//! Returning a lease takes no inode lock and waits only for I/O under that lease, which the server
//! never delays for another lease. Nodes that recall each other's leases therefore cannot deadlock.

mod appends;
mod calls;
mod late;
mod retained;
pub(super) mod space;

pub(super) use calls::AbandonedChange;

use super::{
    handles::HandleRef,
    session::FileServer, //
};
use crate::{
    lease::{
        cache::{
            CacheState,
            HeldLease,
            HoldStage, //
        },
        version::OwnVersion,
        LeaseId,
        LeaseMode, //
    },
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        lockdep::{
            new_lockdep_map,
            LockdepMap, //
        },
        mfs::{
            call::FileCall,
            inode::{
                InodeRef,
                MfsInode,
                WeakInode, //
            },
            task::lease_clock, //
        },
        monitor::Monitor,
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::FileAttributes,
        id::NodeId, //
    },
};
use appends::AppendHistory;
use kernel::{
    bindings::{
        STATX_ATTR_APPEND,
        S_IFDIR,
        S_IFMT,
        S_IFREG, //
    },
    impl_has_work, new_spinlock, new_work,
    prelude::*,
    sync::Arc,
    workqueue::{
        Work,
        WorkItem, //
    },
};
use late::LateWriteback;
use retained::RetainedPages;
use space::SpaceWait;

/// A lease for a mapping resists recall until the fault has completed, for at most `FAULT_MS`, and
/// then for `QUANTUM_MS`. Otherwise competing nodes might never execute the faulting instruction.
const FAULT_MS: u64 = 500;
const QUANTUM_MS: u64 = 8;

#[derive(Default)]
struct CachedFile {
    cache: CacheState,
    /// The handle of the lease.
    handle: Option<HandleRef>,
    late: LateWriteback,
    space: SpaceWait,
    retained: RetainedPages,
    /// The cache may differ from the file, so no page may outlast the lease.
    is_spoiled: bool,
    appends: AppendHistory,
    /// The clock of the log after the last writeback.
    written_back_at: u64,
    /// The attributes with the highest version.
    attr: FileAttributes,
    requesting: bool,
    refused_until: u64,
    hold_until: u64,
    /// Operations in flight, and the time of their last progress.
    calls: u32,
    progress_at: u64,
    /// Counts changes of the content.
    writes: u64,
    /// Migrated processes that may be writing at the server.
    direct_writers: u32,
    /// The session in which the server has acknowledged data that is not on its disk yet.
    unsynced: Option<u32>,
    /// Counts the occasions on which acknowledged data may have been lost.
    losses: u32,
    /// The size before a session with unsynced data ended, until it has been compared.
    expected_size: Option<u64>,
    /// The file is shorter than before that session ended.
    damaged: bool,
}

impl CachedFile {
    /// Unsynced data is in doubt when its session has ended: the server may have crashed.
    fn check_unsynced(&mut self, generation: u32) {
        if self
            .unsynced
            .take_if(|written| *written < generation)
            .is_some()
        {
            self.losses += 1;
            self.expected_size = (!self.is_directory()).then_some(self.attr.size);
        }
    }

    fn is_directory(&self) -> bool {
        self.attr.mode & S_IFMT == S_IFDIR
    }

    /// Returns the handle through which dirty data is written back.
    fn writeback_handle(&self) -> Option<&HandleRef> {
        self.late.handle.as_ref().or(self.handle.as_ref())
    }

    fn is_writeback_handle(&self, id: u64) -> bool {
        self.writeback_handle().is_some_and(|it| it.id() == id)
    }
}

/// See the module documentation.
#[pin_data]
pub(crate) struct InodeCache {
    pub(crate) server: &'static FileServer,
    inode: WeakInode,
    #[pin]
    state: Monitor<CachedFile>,
    /// The two flags in `state` that exclude other tasks: `requesting` and `late.is_resuming`. They
    /// are not mutexes, because their waiters also watch the lease.
    #[pin]
    requesting: LockdepMap,
    #[pin]
    resuming: LockdepMap,
    /// Returns the lease.
    #[pin]
    work: Work<InodeCache>,
}

impl InodeCache {
    pub(crate) fn new(server: &'static FileServer, inode: WeakInode) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                server,
                inode,
                state <- Monitor::new(new_spinlock!(CachedFile::default(), "InodeCache::state")),
                requesting <- new_lockdep_map!("InodeCache::requesting"),
                resuming <- new_lockdep_map!("InodeCache::resuming"),
                work <- new_work!("InodeCache::work"),
            }),
            GFP_KERNEL,
        )
    }

    fn usable_in(&self, state: &CachedFile, mode: LeaseMode) -> Option<LeaseId> {
        state.cache.usable(mode, self.server.term(), lease_clock())
    }

    /// Returns the lease if it permits using the cache for `mode`.
    pub(crate) fn usable(&self, mode: LeaseMode) -> Option<LeaseId> {
        self.usable_in(&self.state.lock(), mode)
    }

    pub(super) fn has_lease(&self) -> bool {
        self.state.lock().cache.lease().is_some()
    }

    pub(crate) fn writeback_lease(&self) -> Option<LeaseId> {
        self.state.lock().cache.write_lease()
    }

    pub(super) fn is_directory(&self) -> bool {
        self.state.lock().is_directory()
    }

    pub(super) fn is_regular(&self) -> bool {
        self.state.lock().attr.mode & S_IFMT == S_IFREG
    }

    pub(super) fn is_append_only(&self) -> bool {
        self.state.lock().attr.attributes & STATX_ATTR_APPEND != 0
    }

    /// Returns whether the writes of a guest on `node` must pass this node, which logs them. A guest
    /// on the server itself does not outlive a crash.
    pub(crate) fn needs_log(&self, node: NodeId) -> bool {
        node != self.server.node && self.server.is_logging()
    }

    pub(crate) fn has_attributes(&self) -> bool {
        let state = self.state.lock();
        self.usable_in(&state, LeaseMode::Read).is_some() && state.cache.has_current_attributes()
    }

    /// Shares the handle of `lease` with a file that is opened for `mode`.
    pub(super) fn share_handle(&self, lease: LeaseId, mode: LeaseMode) -> Option<HandleRef> {
        let state = self.state.lock();
        state
            .handle
            .as_ref()
            .filter(|_| self.usable_in(&state, mode) == Some(lease))
            .cloned()
    }

    pub(crate) fn pin(&self) -> Option<LeaseId> {
        self.state
            .lock()
            .cache
            .pin(self.server.term(), lease_clock())
    }

    pub(crate) fn unpin(&self) {
        self.state.update(|state| state.cache.unpin());
    }

    pub(crate) fn fault_done(&self) {
        let mut state = self.state.lock();
        state.hold_until = state.hold_until.min(lease_clock() + QUANTUM_MS);
    }

    pub(crate) fn note_loss(&self) {
        self.state.lock().losses += 1;
    }

    /// Takes a reference to the inode, unless it is being evicted.
    pub(super) fn grab(&self) -> Option<InodeRef> {
        self.inode.grab()
    }

    /// Records that a migrated process begins or ceases to write directly in session `generation`.
    pub(super) fn count_direct_writer(&self, begins: bool, generation: u32) {
        let mut state = self.state.lock();
        state.writes += 1;
        if begins {
            state.check_unsynced(generation);
            state.unsynced = Some(generation);
            state.direct_writers += 1;
        } else {
            state.direct_writers -= 1;
        }
    }

    /// Records that a direct write has reached `end`. Some calls read the size without a refresh.
    pub(crate) fn note_direct_write(&self, inode: &MfsInode, end: u64) {
        let mut state = self.state.lock();
        // A lease is newer than the write, and has the right size.
        if state.cache.lease().is_none() && end > state.attr.size && i64::try_from(end).is_ok() {
            state.attr.size = end;
            inode.set_attributes(&state.attr, false);
        }
    }

    /// Returns whether no change of a killed task is in doubt.
    pub(super) fn is_settled(&self) -> bool {
        self.state.lock().cache.may_change(false)
    }

    /// Returns once whether a crash of the server has truncated the file.
    pub(super) fn take_damage(&self) -> bool {
        core::mem::take(&mut self.state.lock().damaged)
    }

    /// Returns a number that changes whenever acknowledged data may have been lost.
    pub(super) fn losses(&self) -> u32 {
        let mut state = self.state.lock();
        state.check_unsynced(self.server.term().generation);
        state.losses
    }

    /// Applies attributes from the reply to `call`, and takes the lease on `granted`.
    pub(super) fn learn(
        self: &Arc<Self>,
        inode: &MfsInode,
        call: &FileCall<'_>,
        attr: &FileAttributes,
        granted: Option<&HandleRef>,
    ) {
        if granted.is_some() {
            self.drop_outdated(inode, call);
        }
        let mut state = self.state.lock();
        if attr.mode == 0 {
            return;
        }
        if state
            .cache
            .observe((call.generation(), call.reply().ticket))
        {
            state.check_unsynced(call.generation());
            state.damaged |= state
                .expected_size
                .take()
                .is_some_and(|size| attr.size < size);
            state.attr = *attr;
        }
        inode.set_attributes(&state.attr, state.cache.write_lease().is_some());
        let Some(handle) = granted.filter(|it| !it.is_stale() && state.retained.are_current(call))
        else {
            return;
        };
        if state.cache.accept(HeldLease {
            id: handle.id(),
            mode: handle.mode(),
            generation: handle.generation(),
        }) {
            handle.begin_lease(self);
            (state.retained, state.is_spoiled) = (RetainedPages::None, false);
            state.handle = Some(handle.clone());
            state.late.version = OwnVersion::new(call.reply().ticket, attr);
            let for_fault = call.request().is(OpCode::Lease)
                && call.request().flags & flag::LEASE_REQUIRED != 0;
            state.hold_until = if for_fault {
                lease_clock() + FAULT_MS
            } else {
                0
            };
        }
    }

    /// Handles a recall by the server.
    pub(super) fn recall(self: &Arc<Self>, lease: LeaseId) {
        if self.state.lock().cache.recall(lease) {
            workqueue::run(self.clone());
        }
    }

    /// Stops using `lease`, and has a worker return it and empty the cache.
    pub(crate) fn return_soon(self: &Arc<Self>, lease: LeaseId) {
        let stop = |state: &mut CachedFile| {
            state.is_spoiled = true;
            state.cache.stop(lease)
        };
        if self.state.update(stop) {
            workqueue::run(self.clone());
        }
    }

    /// Removes the mappings of a lease that is out of term. Returns one whose session has ended.
    pub(super) fn enforce_term(self: &Arc<Self>) {
        let lease = self.state.lock().cache.lease();
        let (Some((lease, _)), None) = (lease, self.usable(LeaseMode::Read)) else {
            return;
        };
        if let Some(inode) = self.inode.grab() {
            inode.break_user_leases(false);
            inode.unmap();
        }
        if lease.generation != self.server.term().generation {
            self.return_soon(lease.id);
        }
    }

    /// Writes dirty data back, and empties the cache unless it `may_retain` the pages. Returns
    /// whether it has retained them.
    fn clean(&self, inode: &MfsInode, may_retain: bool) -> Result<bool> {
        // The writeback may spoil the cache.
        if may_retain && inode.retain_pages()? && !self.state.lock().is_spoiled {
            return Ok(true);
        }
        inode.invalidate()?;
        // Once the next user has written, a recovery can repeat neither these stores nor the changes
        // of other files that they refer to.
        if self.writeback_lease().is_some() && inode.has_unsynced_stores() {
            self.server.commit_now();
        }
        Ok(false)
    }

    /// Stops `lease` and [cleans](Self::clean) the cache.
    ///
    /// Returns the lease's handle, or `None` if another task has returned the lease. Fails if dirty
    /// data waits for [`space`].
    fn return_now(
        self: &Arc<Self>,
        inode: &MfsInode,
        lease: LeaseId,
        may_retain: bool,
    ) -> Result<Option<HandleRef>> {
        let (mut claimed, mut seen, mut refusal) = (false, None, None);
        let result = self.state.wait(|state| {
            state.cache.stop(lease);
            state.cache.lease().is_none_or(|(held, _)| held.id != lease) || {
                refusal = (state.space).refusal_since(*seen.get_or_insert(state.space.refusals));
                claimed = refusal.is_none() && state.cache.begin_return().is_some();
                claimed || refusal.is_some()
            }
        });
        let result = refusal.map_or(result, Err);
        let result = result.and_then(|()| Ok(claimed && self.clean(inode, may_retain)?));
        let is_retained = result.inspect_err(|_| {
            if claimed {
                self.state.update(|state| state.cache.abort_return());
            }
            workqueue::run(self.clone());
        })?;
        if claimed {
            self.commit_cached_appends(inode);
        }
        Ok(claimed
            .then(|| self.end_return(inode, is_retained))
            .flatten())
    }

    /// Forgets the lease of a cache that is empty or `is_retained`. Dropping the result releases it.
    pub(crate) fn end_return(&self, inode: &MfsInode, is_retained: bool) -> Option<HandleRef> {
        self.state.update(|state| {
            state.cache.end_return();
            state.space = SpaceWait::default();
            let late = core::mem::take(&mut state.late);
            let handle = state.handle.take()?;
            if is_retained {
                state.retained = RetainedPages::Kept(handle.id(), handle.generation());
                handle.request_watch();
            }
            handle.end_lease(None);
            let times = inode.take_times();
            late.handle.as_ref().unwrap_or(&handle).end_lease(times);
            Some(handle)
        })
    }

    /// Returns the current lease in the calling task, whose next request carries the release.
    pub(super) fn surrender(
        self: &Arc<Self>,
        inode: &MfsInode,
        may_retain: bool,
    ) -> Result<Option<HandleRef>> {
        let lease = self.state.lock().cache.lease();
        lease.map_or(Ok(None), |(lease, _)| {
            self.return_now(inode, lease.id, may_retain)
        })
    }
}

impl_has_work! {
    impl HasWork<Self> for InodeCache { self.work }
}

impl WorkItem for InodeCache {
    type Pointer = Arc<InodeCache>;

    fn run(this: Arc<InodeCache>) {
        let held = this
            .state
            .lock()
            .cache
            .lease()
            .filter(|(_, stage)| *stage != HoldStage::Held);
        // An inode that cannot be grabbed is about to be evicted, which returns the lease.
        let (Some((lease, stage)), Some(inode)) = (held, this.inode.grab()) else {
            return;
        };
        if stage == HoldStage::Recalled {
            let is_due = |state: &mut CachedFile| {
                state.cache.lease() != held || lease_clock() >= state.hold_until
            };
            while this
                .state
                .wait_until(Wait::Killable, Deadline::ms(1), is_due)
                .is_err()
            {}
            inode.break_user_leases(true);
        }
        // A worker is never killed. After a refusal, the work is queued again.
        let _ = this.return_now(&inode, lease.id, true);
    }
}
