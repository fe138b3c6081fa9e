// SPDX-License-Identifier: GPL-2.0-only

//! Reference counts for the handles that this node has at one server.
//!
//! A lease and all files opened under it share one handle, so those files need no open of their own
//! when the lease ends. Dropping a reference neither sleeps nor allocates: a worker sends the
//! releases, in batches.

use super::{
    cache::InodeCache,
    lanes::RequestId,
    session::FileServer, //
};
use crate::{
    error::Growing,
    lease::LeaseMode,
    limits::PEER_TIMEOUT_MS,
    link::{
        Deadline,
        Wait, //
    },
    omfs::dying::is_dying,
    retry,
    sys::{
        mfs::call::FileCall,
        monitor::Monitor,
        workqueue, //
    },
    wire::{
        codec::Field,
        file_ops::OpCode,
        files::{
            level,
            FileDescription,
            FileTimes,
            HandleRelease, //
        },
    },
};
use kernel::{
    impl_has_work, new_spinlock, new_work,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNodeReservation, //
    },
    sync::{
        Arc,
        SetOnce, //
    },
    workqueue::{
        Work,
        WorkItem, //
    },
};

/// The maximum number of releases in one request.
const BATCH: usize = 64;

/// How long `close()` and `umount` wait for their releases.
const RELEASE_MS: u32 = 3_000;

#[derive(Default)]
struct HandleEntry {
    generation: u32,
    readers: u32,
    writers: u32,
    /// The access that the handle has at the server.
    level: u32,
    /// The server has a lease on the handle.
    leased: bool,
    /// The inode that uses the lease.
    lessee: Option<Arc<InodeCache>>,
    /// Timestamps to return with the lease.
    times: Option<FileTimes>,
    /// The pages stay in the cache after the lease.
    watches: bool,
    /// Set while the entry is queued for release: the next entry, or zero.
    next_queued: Option<u64>,
}

impl HandleEntry {
    fn count(&mut self, write: bool) -> &mut u32 {
        if write {
            &mut self.writers
        } else {
            &mut self.readers
        }
    }

    fn needed_level(&self) -> u32 {
        match (self.readers, self.writers) {
            (0, 0) => level::NONE,
            (_, 0) => level::READ,
            _ => level::WRITE,
        }
    }

    fn to_release(&self, handle: u64) -> HandleRelease {
        HandleRelease {
            handle,
            keep: self.needed_level(),
            has_times: self.times.is_some().into(),
            watches: self.watches.into(),
            times: self.times.unwrap_or_default(),
        }
    }

    fn apply(&mut self, release: &HandleRelease) {
        (self.level, self.leased, self.times) = (self.level.min(release.keep), false, None);
    }
}

#[derive(Default)]
struct HandleTable {
    entries: RBTree<u64, HandleEntry>,
    first_queued: u64,
    /// Counts the releases that were queued, and those that are complete.
    queued: u64,
    completed: u64,
}

impl HandleTable {
    /// Takes the next release, and the generation of its handle, from the queue.
    fn dequeue(&mut self) -> Option<(HandleRelease, u32)> {
        let id = self.first_queued;
        let entry = self.entries.get_mut(&id)?;
        self.first_queued = entry.next_queued.take()?;
        let (release, generation) = (entry.to_release(id), entry.generation);
        entry.apply(&release);
        if release.keep == level::NONE {
            self.entries.remove(&id);
        }
        Some((release, generation))
    }
}

/// See the module documentation.
#[pin_data]
pub(super) struct RemoteHandles {
    releaser: SetOnce<Arc<Releaser>>,
    #[pin]
    table: Monitor<HandleTable>,
}

impl RemoteHandles {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            releaser: SetOnce::new(),
            table <- Monitor::new(new_spinlock!(HandleTable::default(), "RemoteHandles::table")),
        })
    }

    pub(super) fn start(&self, server: &'static FileServer) -> Result {
        let releaser = pin_init!(Releaser { server, work <- new_work!("Releaser::work") });
        self.releaser.populate(Arc::pin_init(releaser, GFP_KERNEL)?);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        let table = self.table.lock();
        table.entries.is_empty() && table.completed == table.queued
    }

    /// Returns the inode that uses the lease `id`.
    pub(super) fn lessee(&self, id: u64) -> Option<Arc<InodeCache>> {
        self.table.lock().entries.get(&id)?.lessee.clone()
    }

    /// Iterates over all inodes with a lease, without holding the lock.
    pub(super) fn lessees(&self) -> impl Iterator<Item = Arc<InodeCache>> + '_ {
        let mut next = 0;
        core::iter::from_fn(move || {
            let table = self.table.lock();
            let cursor = table.entries.cursor_lower_bound(&next)?;
            let (id, entry) = cursor.current();
            next = id + 1;
            Some(entry.lessee.clone())
        })
        .flatten()
    }

    /// Has the worker release the handle `id`, which is not yet queued.
    fn queue_release(&self, table: &mut HandleTable, id: u64) {
        if let (Some(entry), Some(releaser)) = (table.entries.get_mut(&id), self.releaser.as_ref())
        {
            entry.next_queued = Some(core::mem::replace(&mut table.first_queued, id));
            table.queued += 1;
            workqueue::run(releaser.clone());
        }
    }

    /// Returns how many releases have been queued so far.
    pub(super) fn queued(&self) -> u64 {
        self.table.lock().queued
    }

    /// Waits a limited time until the server has processed the releases queued so far.
    pub(super) fn wait_released(&self) {
        let queued = self.queued();
        let done = |table: &mut HandleTable| table.completed >= queued;
        if is_dying() {
            self.table.linger(done);
        } else {
            let _ = self
                .table
                .wait_until(Wait::Killable, Deadline::ms(RELEASE_MS), done);
        }
    }
}

/// A counted reference to a handle, for reading or for writing.
pub(crate) struct HandleRef {
    server: &'static FileServer,
    id: u64,
    generation: u32,
    write: bool,
}

impl HandleRef {
    /// Takes ownership of the handle in a reply, if there is one.
    pub(super) fn register(
        server: &'static FileServer,
        generation: u32,
        file: &FileDescription,
        write: bool,
    ) -> Option<Self> {
        let id = Some(file.handle).filter(|id| *id != 0)?;
        let mut entry = HandleEntry {
            generation,
            leased: file.lease != 0,
            ..HandleEntry::default()
        };
        *entry.count(write) = 1;
        entry.level = entry.needed_level();
        let node = retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || {
            RBTreeNodeReservation::new(GFP_KERNEL)
        });
        let mut table = server.handles.table.lock();
        if let (Ok(node), None) = (node, table.entries.get(&id)) {
            table.entries.insert(node.into_node(id, entry));
            return Some(Self {
                server,
                id,
                generation,
                write,
            });
        }
        drop(table);
        // Nothing else would ever release the handle.
        server.end_session(generation, "cannot record a handle");
        None
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn generation(&self) -> u32 {
        self.generation
    }

    pub(super) fn mode(&self) -> LeaseMode {
        LeaseMode::new(self.write)
    }

    /// Returns whether the handle's session has ended.
    pub(super) fn is_stale(&self) -> bool {
        self.generation != self.server.term().generation
    }

    fn with_entry<R: Default>(&self, work: impl FnOnce(&mut HandleEntry) -> R) -> R {
        self.server
            .handles
            .table
            .lock()
            .entries
            .get_mut(&self.id)
            .map(work)
            .unwrap_or_default()
    }

    /// Returns another reference, with at most the access of this one.
    pub(super) fn share(&self, write: bool) -> Self {
        let write = write && self.write;
        self.with_entry(|entry| *entry.count(write) += 1);
        Self { write, ..*self }
    }

    /// Directs the recalls of the handle's lease to `cache`.
    pub(super) fn begin_lease(&self, cache: &Arc<InodeCache>) {
        self.with_entry(|entry| entry.lessee = Some(cache.clone()));
    }

    /// Marks the lease as unused. It is released when a reference is dropped.
    pub(super) fn end_lease(&self, times: Option<FileTimes>) {
        self.with_entry(|entry| (entry.lessee, entry.times) = (None, times));
    }

    /// Releases a lost lease at the server, although its inode still has data to write back.
    pub(super) fn release_lease(&self) {
        let handles = &self.server.handles;
        let table = &mut *handles.table.lock();
        let entry = table.entries.get(&self.id);
        if entry.is_some_and(|it| it.leased && it.next_queued.is_none()) {
            handles.queue_release(table, self.id);
        }
    }

    /// Has the server watch the file for writes once the lease has ended.
    pub(super) fn request_watch(&self) {
        self.with_entry(|entry| entry.watches = true);
    }

    /// Returns the release that dropping this reference would send, to go with another request.
    pub(super) fn to_release(&self) -> HandleRelease {
        self.with_entry(|entry| {
            *entry.count(self.write) -= 1;
            let release = entry.to_release(self.id);
            *entry.count(self.write) += 1;
            release
        })
    }

    /// Drops the reference after the server has processed the result of [`Self::to_release`].
    pub(super) fn confirm(self, release: &HandleRelease) {
        self.with_entry(|entry| entry.apply(release));
    }
}

impl Clone for HandleRef {
    fn clone(&self) -> Self {
        self.share(self.write)
    }
}

impl Drop for HandleRef {
    fn drop(&mut self) {
        let handles = &self.server.handles;
        let table = &mut *handles.table.lock();
        let Some(entry) = table.entries.get_mut(&self.id) else {
            return;
        };
        *entry.count(self.write) -= 1;
        let needed = entry.needed_level();
        if entry.next_queued.is_some() {
            table.queued += 1;
        } else if needed < entry.level || (entry.leased && entry.lessee.is_none()) {
            handles.queue_release(table, self.id);
        } else if needed == level::NONE {
            table.entries.remove(&self.id);
        }
    }
}

/// Sends the queued releases.
#[pin_data]
struct Releaser {
    server: &'static FileServer,
    #[pin]
    work: Work<Releaser>,
}

impl_has_work! {
    impl HasWork<Self> for Releaser { self.work }
}

impl Releaser {
    /// Returns true when the queue is empty.
    fn send_batch(&self) -> Result<bool> {
        let (server, table) = (self.server, &self.server.handles.table);
        let mut data = KVVec::with_capacity(BATCH * size_of::<HandleRelease>(), GFP_KERNEL)?;
        let mut emptied_at = None;
        for _ in 0..BATCH {
            let mut locked = table.lock();
            let Some((release, generation)) = locked.dequeue() else {
                emptied_at = Some(locked.queued);
                break;
            };
            drop(locked);
            if generation == server.term().generation {
                release.put(&mut Growing(&mut data))?;
            }
        }
        if !data.is_empty() {
            let mut call = FileCall::new(OpCode::Release, 0);
            call.set_data(&data);
            // This fails only if the session has ended, and with it all handles.
            let _ = server.transmit(&mut call, &mut RequestId::unordered(server));
        }
        Ok(emptied_at
            .inspect(|queued| table.update(|table| table.completed = *queued))
            .is_some())
    }
}

impl WorkItem for Releaser {
    type Pointer = Arc<Releaser>;

    fn run(this: Arc<Releaser>) {
        while retry::on_enomem(Deadline::NEVER, || this.send_batch()) == Ok(false) {}
    }
}
