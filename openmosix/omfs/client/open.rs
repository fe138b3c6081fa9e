// SPDX-License-Identifier: GPL-2.0-only

//! Open files: their handles, and recovery after the end of a session.
//!
//! A file is reopened in a new session unless continuing could corrupt data. It fails with `EIO`
//! instead if it has lost locks, or if it is open for writing and either its data or a
//! [lock](super::locks) that may protect it has been lost.
//!
//! A soft mount reopens a file at its next use. A hard mount reopens all files during its recovery,
//! so that the server keeps those that are deleted.

use super::{
    cache::InodeCache,
    execute,
    handles::HandleRef,
    locking,
    locks::LockFile,
    requests::Requester,
    shares::FileShare, //
};
use crate::{
    lease::{
        LeaseId,
        LeaseMode, //
    },
    link::Deadline,
    retry,
    sys::mfs::{
        call::FileCall,
        inode::{
            MfsFile,
            MfsInode, //
        },
        task,
        vfs::VfsFile,
        OPEN_EXEC, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            FileOption,
            FileRequest,
            ObjectName, //
        }, //
    }, //
};
use kernel::{
    cred::Credential,
    fs::file::flags::{
        O_ACCMODE,
        O_DIRECTORY,
        O_NOATIME, //
    },
    new_mutex, new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SpinLock, //
    },
};

struct FileHandles {
    /// May be shared with a lease and with other files.
    io: HandleRef,
    locks: Option<Arc<LockFile>>,
    /// The last session whose recovery has given up the file's disk.
    given_up_in: u32,
}

/// The part of an open file that a recovery needs.
#[pin_data]
struct FileBinding {
    cache: Arc<InodeCache>,
    flags: u32,
    cred: ARef<Credential>,
    /// [`InodeCache::losses`] at the time of the open.
    losses: u32,
    /// The session of the open. A lock that is lost later may have protected the file.
    opened_in: u32,
    #[pin]
    handles: SpinLock<FileHandles>,
}

impl FileBinding {
    fn key(&self) -> usize {
        core::ptr::from_ref(self).addr()
    }

    fn check(&self, for_fsync: bool) -> Result {
        let writable = is_writable(self.flags);
        let lost_data = (writable || for_fsync) && self.cache.losses() != self.losses;
        let lost_own = (self.handles.lock().locks.as_ref()).is_some_and(|it| it.is_lost());
        let lost_locks = lost_own || (writable && self.cache.server.fences(self.opened_in));
        if lost_data || lost_locks {
            Err(EIO)
        } else {
            Ok(())
        }
    }

    /// Returns false if the file has not been opened since its disk was given up.
    fn is_restorable(&self) -> bool {
        let handles = self.handles.lock();
        handles.given_up_in <= handles.io.generation()
    }

    fn object(&self) -> Option<ObjectName> {
        Some(self.cache.grab()?.object())
    }

    #[inline(never)]
    fn restore(&self, generation: u32) -> Result {
        self.check(false)?;
        let inode = self.cache.grab().ok_or(ESTALE)?;
        let requester = Requester::recovering(self.cache.server, &self.cred, generation);
        let handle = requester.open(&inode.object(), self.flags, inode.place().as_ref())?;
        self.handles.lock().io = handle;
        Ok(())
    }
}

/// The regular files that are open on the hard mounts of one server.
#[pin_data]
pub(super) struct OpenFiles {
    #[pin]
    files: SpinLock<RBTree<usize, Arc<FileBinding>>>,
}

impl OpenFiles {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self { files <- new_spinlock!(RBTree::new(), "OpenFiles::files") })
    }

    /// Iterates over the files without holding the lock.
    fn iter(&self) -> impl Iterator<Item = Arc<FileBinding>> + '_ {
        let mut next = 0;
        core::iter::from_fn(move || {
            let file = self
                .files
                .lock()
                .cursor_lower_bound(&next)?
                .current()
                .1
                .clone();
            next = file.key() + 1;
            Some(file)
        })
    }

    pub(super) fn contains(&self, cache: &Arc<InodeCache>) -> bool {
        self.iter().any(|file| Arc::ptr_eq(&file.cache, cache))
    }

    /// Iterates over the objects of the files, with the credentials of their opens.
    pub(super) fn objects(&self) -> impl Iterator<Item = (ObjectName, ARef<Credential>)> + '_ {
        self.iter()
            .filter_map(|file| Some((file.object()?, file.cred.clone())))
    }

    /// Iterates over the objects of the files that [`Self::restore`] reopens.
    pub(super) fn restorable_objects(&self) -> impl Iterator<Item = ObjectName> + '_ {
        let files = (self.iter()).filter(|file| file.is_restorable() && file.check(false).is_ok());
        files.filter_map(|file| file.object())
    }

    /// Keeps the recoveries from session `generation` on from reopening the files that pass `test`.
    pub(super) fn give_up(&self, generation: u32, test: impl Fn(&ObjectName) -> bool) {
        for file in self.iter() {
            if file.object().is_some_and(|object| test(&object)) {
                file.handles.lock().given_up_in = generation;
            }
        }
    }

    /// Reopens all files in session `generation`. Fails if that session has ended.
    pub(super) fn restore(&self, generation: u32) -> Result {
        // Any other failure is reported when the file is used.
        let mut files = self.iter().filter(|file| file.is_restorable());
        files.try_for_each(|file| {
            match retry::on_enomem(Deadline::NEVER, || file.restore(generation)) {
                Err(error) if error == ECONNRESET => Err(error),
                _ => Ok(()),
            }
        })
    }
}

/// See the module documentation.
#[pin_data]
pub(crate) struct OpenFile {
    binding: Arc<FileBinding>,
    #[pin]
    shares: Mutex<KVec<Arc<FileShare>>>,
}

fn is_writable(flags: u32) -> bool {
    flags & O_ACCMODE != 0
}

/// Opens a file as the current task, or again with the credentials of its first open.
#[inline(never)]
fn open_at_server(inode: &MfsInode, flags: u32, cred: Option<&Credential>) -> Result<HandleRef> {
    let cache = inode.state();
    // A writer exchanges a read lease for a write lease, and `execve()` excludes all writers.
    let surrender = match cache.usable(LeaseMode::Write) {
        Some(_) => flags & OPEN_EXEC != 0,
        None => is_writable(flags) && cache.writeback_lease().is_none(),
    };
    let mut call = FileCall::new(OpCode::Open, flags);
    call.set_inode(inode, surrender);
    if let Some(cred) = cred {
        call.set_cred(cred);
        call.request_mut().options = FileOption::Reopen.into();
    }
    execute(cache.server, &mut call)?.ok_or(EIO)
}

impl OpenFile {
    /// Creates the state for a file that is open at the server as `handle`.
    pub(crate) fn new(inode: &MfsInode, flags: u32, handle: &HandleRef) -> Result<Pin<KBox<Self>>> {
        if is_writable(flags) {
            inode.state().server.check_lock_holder()?;
        }
        let handles = FileHandles {
            io: handle.share(is_writable(flags)),
            locks: None,
            given_up_in: 0,
        };
        let cache = inode.state();
        let binding = pin_init!(FileBinding {
            cache: cache.clone(),
            // `O_TMPFILE` includes this flag.
            flags: flags & !O_DIRECTORY,
            cred: task::current_cred(),
            losses: cache.losses(),
            opened_in: handle.generation(),
            handles <- new_spinlock!(handles, "FileBinding::handles"),
        });
        let binding = Arc::pin_init(binding, GFP_KERNEL)?;
        let shares = new_mutex!(KVec::new(), "OpenFile::shares");
        let this = KBox::pin_init(pin_init!(Self { binding, shares <- shares }), GFP_KERNEL)?;
        if cache.server.is_logging() && cache.is_regular() {
            let node = RBTreeNode::new(this.binding.key(), this.binding.clone(), GFP_KERNEL)?;
            cache.server.open_files.files.lock().insert(node);
        }
        Ok(this)
    }

    /// Opens a file. No request is needed if permission was checked under a sufficient `lease`.
    pub(crate) fn open(inode: &MfsInode, flags: u32, lease: LeaseId) -> Result<Pin<KBox<Self>>> {
        let mode = LeaseMode::new(is_writable(flags));
        let shared =
            (flags & (OPEN_EXEC | O_NOATIME) == 0).then(|| inode.state().share_handle(lease, mode));
        let handle = shared
            .flatten()
            .map_or_else(|| open_at_server(inode, flags, None), Ok)?;
        Self::new(inode, flags, &handle)
    }

    /// Closes the file. The release continues in the background if the server is slow.
    pub(crate) fn close(this: Pin<KBox<Self>>) {
        let server = this.binding.cache.server;
        let queued = server.handles.queued();
        let listed = server.open_files.files.lock().remove(&this.binding.key());
        drop(listed);
        let shares = core::mem::take(&mut *this.shares.lock());
        shares.iter().for_each(FileShare::end);
        shares.into_iter().for_each(|share| share.wait_revoked());
        let locks = this.binding.handles.lock().locks.take();
        locks.into_iter().for_each(locking::close);
        drop(this);
        if server.handles.queued() != queued {
            server.handles.wait_released();
        }
    }

    /// Fails if the file must not be used any more. `fsync()` reports losses to readers too.
    pub(crate) fn check(&self, for_fsync: bool) -> Result {
        self.binding.check(for_fsync)
    }

    pub(crate) fn has_lost_lock(&self) -> bool {
        let handles = self.binding.handles.lock();
        handles.locks.as_ref().is_some_and(|it| it.is_refused())
    }

    /// Returns the UID of the file's opener.
    pub(super) fn uid(&self) -> u32 {
        self.binding.cred.euid().into_uid_in_current_ns()
    }

    /// Returns whether a migrated process may use the file at the server.
    pub(crate) fn may_share(&self) -> bool {
        let cache = &self.binding.cache;
        self.check(false).is_ok() && cache.is_settled() && !cache.waits_for_space()
    }

    /// Ends `share` when the file is closed.
    pub(crate) fn add_share(&self, share: Arc<FileShare>) -> Result {
        let mut shares = self.shares.lock();
        shares.retain(|share| !share.has_ended());
        Ok(shares.push(share, GFP_KERNEL)?)
    }

    /// Returns whether `share` belongs to this file.
    pub(crate) fn has_share(&self, share: &Arc<FileShare>) -> bool {
        self.shares.lock().iter().any(|it| Arc::ptr_eq(it, share))
    }

    /// Returns the session in which the file is open.
    pub(crate) fn generation(&self) -> u32 {
        self.binding.handles.lock().io.generation()
    }

    /// Returns the handle for I/O, after reopening `file` if its session has ended.
    pub(super) fn handle(&self, file: &MfsFile) -> Result<HandleRef> {
        let handle = self.binding.handles.lock().io.clone();
        if handle.is_stale() {
            self.reopen(file)
        } else {
            Ok(handle)
        }
    }

    /// Replaces the handle for I/O.
    pub(super) fn reopen(&self, file: &MfsFile) -> Result<HandleRef> {
        self.check(false)?;
        let handle = open_at_server(file.inode(), self.binding.flags, Some(file.cred()))?;
        self.check(false)?;
        self.binding.handles.lock().io = handle.share(is_writable(self.binding.flags));
        Ok(handle)
    }

    /// Returns the handle through which `request` is sent.
    pub(super) fn handle_for(&self, file: &MfsFile, request: &FileRequest) -> Result<HandleRef> {
        if request.is(OpCode::Lock) && request.flags & flag::LOCK_TEST == 0 {
            Ok(self.lock_file(file)?.handle())
        } else {
            self.handle(file)
        }
    }

    /// Returns the file through which locks are taken, with a handle of the current session.
    #[inline(never)]
    pub(super) fn lock_file(&self, file: &MfsFile) -> Result<Arc<LockFile>> {
        let known = self.binding.handles.lock().locks.clone();
        if let Some(known) = known {
            if known.handle().is_stale() {
                self.binding.cache.server.wait_recovered()?;
                self.check(false)?;
            }
            if !known.handle().is_stale() {
                return Ok(known);
            }
        }
        let mut call = FileCall::new(OpCode::Duplicate, 0);
        call.set_file(file);
        let handle = execute(self.binding.cache.server, &mut call)?.ok_or(EIO)?;
        let new = LockFile::new(file, self.binding.flags, handle.clone())?;
        let locks = self.binding.handles.lock().locks.get_or_insert(new).clone();
        locks.renew(handle);
        Ok(locks)
    }

    /// Returns the underlying file if the server is local.
    pub(crate) fn local_file(&self) -> Option<Arc<VfsFile>> {
        let session = self.binding.cache.server.local.as_ref()?;
        let id = self.binding.handles.lock().io.id();
        session.handles.get(id).ok().map(|(file, _)| file)
    }
}
