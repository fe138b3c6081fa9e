// SPDX-License-Identifier: GPL-2.0-only

//! The files that one client has open.
//!
//! A handle is an open file, with at most one lease that has the handle's number. Its access only
//! ever decreases, so releases may be repeated and may arrive in any order.

use super::{
    leases::{
        self,
        LeaseGuard, //
    },
    shares::ServedShare, //
};
use crate::{
    lease::{
        table::{
            FileKey,
            HolderId, //
        },
        LeaseId,
        LeaseMode, //
    },
    sys::{
        mfs::{
            task::Exemption,
            vfs::{
                self,
                VfsFile,
                VfsInode,
                VfsPath,
                VfsSuper, //
            },
        },
        wait::Deadline, //
    },
    wire::files::{
        level,
        HandleRelease, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode,
        RBTreeNodeReservation, //
    },
    sync::{
        Arc,
        Mutex, //
    },
};

const MAX_HANDLES: u32 = 1 << 20;

/// How long, and how many, files are kept for a client that has repeated a lookup after `ESTALE`.
const RETAIN_MS: u32 = 5_000;
const MAX_RETAINED: usize = 256;

/// Runs `work`, which opens or closes files. IMA reads the attributes of a file that is closed,
/// and would wait for the lease that ends afterwards.
pub(super) fn without_recalls<T>(work: impl FnOnce() -> T) -> T {
    let exemption = Exemption {
        all: true,
        ..Exemption::default()
    };
    exemption.scope(work)
}

/// Opens `path` without a permission check and without recalling leases.
pub(super) fn reopen(path: &VfsPath, write: bool, wait: bool) -> Result<Arc<VfsFile>> {
    let (file, _) = without_recalls(|| vfs::reopen(path, write, wait))?;
    Ok(Arc::new(file, GFP_KERNEL)?)
}

/// The file is closed before the lease ends: a waiting `execve()` would fail with `ETXTBSY`.
pub(super) struct ServedHandle {
    pub(super) file: Arc<VfsFile>,
    pub(super) lease: Option<LeaseGuard>,
    pub(super) checks: HandleChecks,
    /// The server has withdrawn the handle, and keeps only the record of its revoked lease.
    is_withdrawn: bool,
}

impl ServedHandle {
    pub(super) fn new(file: Arc<VfsFile>, lease: Option<LeaseGuard>, checks: HandleChecks) -> Self {
        Self {
            file,
            lease,
            checks,
            is_withdrawn: false,
        }
    }
}

/// The permission checks that the open of a handle has not settled.
#[derive(Clone, Copy, Default)]
pub(crate) struct HandleChecks {
    /// Read permission has not been checked, so each read has to check it.
    pub(super) unchecked: bool,
    /// The open has used privileges. Once the policy withdraws them, each access is checked.
    pub(super) is_privileged: bool,
}

#[derive(Default)]
struct HandleSet {
    open: RBTree<u64, ServedHandle>,
    /// By the numbers of the handle and of the share.
    shares: RBTree<(u64, u64), Arc<ServedShare>>,
    /// The number of handles and shares.
    count: u32,
    /// Releases that are still closing their file.
    releasing: u32,
    retained: KVec<(VfsPath, Deadline)>,
    /// The returned leases whose pages the client keeps. Each pins its file, so it ends when any
    /// handle of that file is closed.
    watches: RBTree<FileKey, LeaseGuard>,
}

/// See the module documentation. Files are closed outside the lock.
#[pin_data(PinnedDrop)]
pub(crate) struct ServedHandles {
    holder: HolderId,
    #[pin]
    set: Mutex<HandleSet>,
}

impl ServedHandles {
    pub(super) fn new(holder: HolderId) -> impl PinInit<Self> {
        pin_init!(Self { holder, set <- new_mutex!(HandleSet::default(), "ServedHandles::set") })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.set.lock().count == 0
    }

    /// Adds a handle. Its lease is dropped unless `may_keep` agrees, which runs under the lock that
    /// all recalls take. Returns whether the handle has a lease.
    pub(super) fn insert(
        &self,
        id: u64,
        mut handle: ServedHandle,
        may_keep: impl FnOnce() -> bool,
    ) -> Result<bool> {
        let node = RBTreeNodeReservation::new(GFP_KERNEL)?;
        let mut set = self.set.lock();
        if set.count >= MAX_HANDLES {
            return Err(ENFILE);
        }
        let refused = handle.lease.take_if(|_| !may_keep());
        let has_lease = handle.lease.is_some();
        set.count += 1;
        set.open.insert(node.into_node(id, handle));
        drop(set);
        drop(refused);
        Ok(has_lease)
    }

    /// Returns the file of a handle.
    pub(crate) fn get(&self, id: u64) -> Result<(Arc<VfsFile>, HandleChecks)> {
        let set = self.set.lock();
        let handle = set.open.get(&id).filter(|it| !it.is_withdrawn);
        handle.map(|it| (it.file.clone(), it.checks)).ok_or(EBADF)
    }

    /// Returns whether the file of any handle satisfies `test`.
    pub(super) fn any(&self, test: impl Fn(&VfsFile) -> bool) -> bool {
        self.set.lock().open.values().any(|it| test(&it.file))
    }

    /// Returns whether any handle has a write lease, which may have been revoked.
    pub(super) fn has_write_lease(&self) -> bool {
        let is_write = |it: &ServedHandle| it.lease.as_ref().is_some_and(LeaseGuard::is_write);
        self.set.lock().open.values().any(is_write)
    }

    pub(super) fn for_each_inode(&self, work: impl Fn(&VfsInode)) {
        for handle in self.set.lock().open.values() {
            work(handle.file.path().inode());
        }
    }

    /// Keeps accesses from revoking the write leases of the files that satisfy `test` before `until`.
    pub(super) fn keep_write_leases(&self, until: u64, test: impl Fn(&VfsInode) -> bool) {
        for handle in self.set.lock().open.values() {
            let is_kept = |it: &&LeaseGuard| it.is_write() && test(handle.file.path().inode());
            if let Some(lease) = handle.lease.as_ref().filter(is_kept) {
                lease.keep(until);
            }
        }
    }

    /// Returns the files whose inodes satisfy `test`.
    pub(super) fn select(&self, test: impl Fn(&VfsInode) -> bool) -> Result<KVVec<VfsPath>> {
        let mut paths = KVVec::new();
        let set = self.set.lock();
        for path in set.open.values().map(|it| it.file.path()) {
            if test(path.inode()) {
                paths.push(path.clone(), GFP_KERNEL)?;
            }
        }
        Ok(paths)
    }

    /// Returns whether a file has not been written since the return of `lease`, and ends its watch.
    pub(super) fn end_watch(&self, inode: &VfsInode, lease: LeaseId) -> bool {
        let watch = self.set.lock().watches.remove(&inode.key());
        watch.is_some_and(|watch| watch.is_unwritten_since(lease))
    }

    /// Keeps a returned lease on `path` as a watch, if the client has that path open.
    fn begin_watch(&self, lease: LeaseGuard, path: &VfsPath) -> Result {
        let node = RBTreeNodeReservation::new(GFP_KERNEL)?;
        let mut set = self.set.lock();
        let is_open = set.open.values().any(|it| it.file.path().id() == path.id());
        is_open.then_some(()).ok_or(EBADF)?;
        lease.watch();
        let older = set
            .watches
            .insert(node.into_node(path.inode().key(), lease));
        drop(set);
        drop(older);
        Ok(())
    }

    /// Returns how many handles of `inode` are read-only, and how many are writable.
    pub(super) fn count_opens(&self, inode: &VfsInode) -> (u32, u32) {
        let set = self.set.lock();
        let files = set.open.values().map(|handle| &handle.file);
        files
            .filter(|file| file.path().inode().key() == inode.key())
            .fold((0, 0), |(readers, writers), file| {
                let write = vfs::permits(file, true);
                (readers + u32::from(!write), writers + u32::from(write))
            })
    }

    /// Withdraws the handles that cause `ETXTBSY` or keep a file system writable, if the client can
    /// open their files again. It does so when it gets `EBADF`.
    pub(super) fn withdraw(&self, sb: Option<&VfsSuper>) {
        let is_obstacle = |file: &VfsFile| {
            (vfs::permits(file, true) || vfs::is_executed(file))
                && !file.path().is_deleted()
                && sb.is_none_or(|sb| vfs::pins_mount(file.path(), sb, None))
        };
        let mut next = 0;
        let next_file = || {
            let set = self.set.lock();
            let cursor = set.open.cursor_lower_bound(&next)?;
            let (id, handle) = cursor.current();
            next = id + 1;
            Some((*id, handle.file.clone()))
        };
        for (id, file) in core::iter::from_fn(next_file).filter(|(_, file)| is_obstacle(file)) {
            let Ok(mut other) = reopen(file.path(), false, false) else {
                continue;
            };
            if let Some(handle) = self.set.lock().open.get_mut(&id) {
                if handle.lease.as_ref().is_none_or(LeaseGuard::revoke) {
                    core::mem::swap(&mut handle.file, &mut other);
                    handle.is_withdrawn = true;
                }
            }
            without_recalls(|| drop((file, other)));
        }
    }

    /// Closes all files, and with them their leases and locks.
    pub(super) fn close_all(&self) {
        let mut set = self.set.lock();
        let releasing = set.releasing;
        let closed = core::mem::take(&mut *set);
        set.releasing = releasing;
        drop(set);
        without_recalls(|| drop(closed));
    }

    /// Adds a share of a handle.
    pub(super) fn add_share(&self, handle: u64, share: Arc<ServedShare>) -> Result {
        let node = RBTreeNode::new((handle, share.terms.id), share, GFP_KERNEL)?;
        let mut set = self.set.lock();
        set.open.get(&handle).ok_or(EBADF)?;
        if set.count >= MAX_HANDLES {
            return Err(ENFILE);
        }
        set.count += u32::from(set.shares.insert(node).is_none());
        Ok(())
    }

    /// Returns a share, and the file of its handle.
    pub(super) fn shared(&self, handle: u64, id: u64) -> Option<(Arc<VfsFile>, Arc<ServedShare>)> {
        let set = self.set.lock();
        let (handle, share) = set.open.get(&handle).zip(set.shares.get(&(handle, id)))?;
        (!handle.is_withdrawn).then(|| (handle.file.clone(), share.clone()))
    }

    /// Removes a share, if it exists.
    pub(super) fn remove_share(&self, handle: u64, id: u64) {
        let mut set = self.set.lock();
        set.count -= u32::from(set.shares.remove(&(handle, id)).is_some());
    }

    /// Ends the lease of a handle, and closes or downgrades its file.
    pub(super) fn release(&self, release: &HandleRelease) {
        let id = release.handle;
        let mut read_only = None;
        if let Some((file, _)) = self
            .get(id)
            .ok()
            .filter(|(file, _)| vfs::permits(file, true))
        {
            if release.has_times != 0 {
                // The times of a revoked lease are obsolete.
                let _ = leases::under_lease(self.holder, id, LeaseMode::Write, || {
                    without_recalls(|| vfs::set_times(&file, &release.times));
                    Ok(0)
                });
            }
            vfs::delegate_times(&file, false);
            if release.keep == level::READ && vfs::permits(&file, false) {
                read_only = reopen(file.path(), false, false).ok();
            }
        }
        let mut set = self.set.lock();
        let Some(handle) = set.open.get_mut(&id) else {
            return;
        };
        let (lease, path) = (handle.lease.take(), handle.file.path().clone());
        let replaced = read_only.map(|file| core::mem::replace(&mut handle.file, file));
        let closed = (release.keep == level::NONE).then(|| set.open.remove(&id));
        set.count -= u32::from(closed.is_some());
        while let Some(share) = (set.shares.cursor_lower_bound_mut(&(id, 0)))
            .filter(|share| closed.is_some() && share.current().0 .0 == id)
        {
            share.remove_current();
            set.count -= 1;
        }
        let watch = closed
            .is_some()
            .then(|| set.watches.remove(&path.inode().key()));
        set.releasing += 1;
        drop(set);
        without_recalls(|| {
            drop((replaced, closed, watch));
            // Without a watch the client drops its pages.
            let _ = lease
                .filter(|_| release.watches != 0)
                .map(|it| self.begin_watch(it, &path));
            drop(path);
        });
        self.set.lock().releasing -= 1;
    }

    /// Runs `work`, which holds files of no handle. An unmount waits for it, as for a release.
    pub(super) fn while_releasing<T>(&self, work: impl FnOnce() -> T) -> T {
        self.set.lock().releasing += 1;
        let result = work();
        self.set.lock().releasing -= 1;
        result
    }

    pub(super) fn is_releasing(&self) -> bool {
        self.set.lock().releasing > 0
    }

    /// Keeps a file accessible for a while, even if it loses its last name.
    pub(super) fn retain(&self, path: &VfsPath) {
        let entry = (path.clone(), Deadline::ms(RETAIN_MS));
        let mut set = self.set.lock();
        let oldest = (set.retained.len() >= MAX_RETAINED).then(|| set.retained.remove(0));
        // Without memory the client may see `ESTALE`.
        let _ = set.retained.push(entry, GFP_NOWAIT);
        drop(set);
        drop(oldest);
    }

    fn drop_retained(&self, mut which: impl FnMut(&(VfsPath, Deadline)) -> bool) {
        let next = || {
            let mut set = self.set.lock();
            let index = set.retained.iter().position(&mut which)?;
            set.retained.remove(index).ok()
        };
        core::iter::from_fn(next).for_each(drop);
    }

    pub(super) fn expire_retained(&self) {
        self.drop_retained(|(_, until)| until.is_over());
    }

    /// Recalls the lease of a handle, unless its holder requires it.
    pub(super) fn recall_optional(&self, id: u64) {
        let set = self.set.lock();
        let lease = set.open.get(&id).and_then(|it| it.lease.as_ref());
        lease.filter(|it| !it.is_required).inspect(|it| it.recall());
    }

    pub(super) fn recall_all(&self) {
        let set = self.set.lock();
        set.open
            .values()
            .filter_map(|handle| handle.lease.as_ref())
            .for_each(LeaseGuard::recall);
    }

    /// Recalls the leases older than `before` that block an unmount, or without `mount`, a
    /// read-only remount. Without `sb`, that of all file systems. Returns true if none is left but
    /// those that wait for space.
    pub(super) fn vacate(
        &self,
        sb: Option<&VfsSuper>,
        mount: Option<&VfsPath>,
        before: u64,
    ) -> bool {
        let pins = |path: &VfsPath| sb.is_none_or(|sb| vfs::pins_mount(path, sb, mount));
        self.drop_retained(|(path, _)| pins(path));
        let set = self.set.lock();
        let mut vacated = set.releasing == 0;
        for (_, handle) in set.open.iter().take_while(|(id, _)| **id < before) {
            let lease = handle
                .lease
                .as_ref()
                .filter(|lease| mount.is_some() || lease.is_write());
            if let Some(lease) = lease.filter(|_| pins(handle.file.path())) {
                lease.recall();
                vacated &= leases::is_stalled(handle.file.path().inode());
            }
        }
        vacated
    }
}

#[pinned_drop]
impl PinnedDrop for ServedHandles {
    fn drop(self: Pin<&mut Self>) {
        self.close_all();
        leases::remove_holder(self.holder);
    }
}
