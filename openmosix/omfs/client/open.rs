// SPDX-License-Identifier: GPL-2.0-only

//! Open files: their handles, and recovery after the end of a session.
//!
//! A file is reopened in a new session unless continuing could corrupt data. It fails with `EIO`
//! instead if it has lost locks, or if it is open for writing and either its data or a
//! [lock](super::locks) that may protect it has been lost.

use super::{
    cache::InodeCache,
    execute,
    handles::HandleRef,
    locking,
    locks::LockFile,
    shares::FileShare, //
};
use crate::{
    lease::{
        LeaseId,
        LeaseMode, //
    },
    sys::mfs::{
        call::FileCall,
        inode::{
            MfsFile,
            MfsInode, //
        },
        vfs::VfsFile,
        OPEN_EXEC, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            option,
            FileRequest, //
        },
    },
};
use kernel::{
    cred::Credential,
    fs::file::flags::{
        O_ACCMODE,
        O_NOATIME, //
    },
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SpinLock, //
    },
};

struct FileHandles {
    /// May be shared with a lease and with other files.
    io: HandleRef,
    locks: Option<Arc<LockFile>>,
}

/// See the module documentation.
#[pin_data]
pub(crate) struct OpenFile {
    cache: Arc<InodeCache>,
    flags: u32,
    /// [`InodeCache::losses`] at the time of the open.
    losses: u32,
    #[pin]
    handles: SpinLock<FileHandles>,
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
        None => is_writable(flags),
    };
    let mut call = FileCall::new(OpCode::Open, flags);
    call.set_inode(inode, surrender);
    if let Some(cred) = cred {
        call.set_cred(cred);
        call.request_mut().options = option::REOPEN;
    }
    execute(cache.server, &mut call)?.ok_or(EIO)
}

impl OpenFile {
    /// Creates the state for a file that is open at the server as `handle`.
    pub(crate) fn new(inode: &MfsInode, flags: u32, handle: &HandleRef) -> Result<Pin<KBox<Self>>> {
        let handles = FileHandles {
            io: handle.share(is_writable(flags)),
            locks: None,
        };
        KBox::pin_init(
            pin_init!(Self {
                cache: inode.state().clone(),
                flags,
                losses: inode.state().losses(),
                handles <- new_spinlock!(handles, "OpenFile::handles"),
                shares <- new_mutex!(KVec::new(), "OpenFile::shares"),
            }),
            GFP_KERNEL,
        )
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
        let server = this.cache.server;
        let queued = server.handles.queued();
        let shares = core::mem::take(&mut *this.shares.lock());
        shares.iter().for_each(FileShare::end);
        shares.into_iter().for_each(|share| share.wait_revoked());
        let locks = this.handles.lock().locks.take();
        locks.into_iter().for_each(locking::close);
        drop(this);
        if server.handles.queued() != queued {
            server.handles.wait_released();
        }
    }

    /// Fails if the file must not be used any more. `fsync()` reports losses to readers too.
    pub(crate) fn check(&self, for_fsync: bool) -> Result {
        let writable = is_writable(self.flags);
        let lost_data = (writable || for_fsync) && self.cache.losses() != self.losses;
        let handles = self.handles.lock();
        let lost_locks = handles.locks.as_ref().is_some_and(|it| it.is_lost())
            || (writable && self.cache.server.locks.fences(handles.io.generation()));
        if lost_data || lost_locks {
            Err(EIO)
        } else {
            Ok(())
        }
    }

    /// Returns whether a migrated process may use the file at the server.
    pub(crate) fn may_share(&self) -> bool {
        self.check(false).is_ok() && self.cache.is_settled()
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
        self.handles.lock().io.generation()
    }

    /// Returns the handle for I/O, after reopening `file` if its session has ended.
    pub(super) fn handle(&self, file: &MfsFile) -> Result<HandleRef> {
        let handle = self.handles.lock().io.clone();
        if handle.is_stale() {
            self.reopen(file)
        } else {
            Ok(handle)
        }
    }

    /// Replaces the handle for I/O.
    pub(super) fn reopen(&self, file: &MfsFile) -> Result<HandleRef> {
        self.check(false)?;
        let handle = open_at_server(file.inode(), self.flags, Some(file.cred()))?;
        self.check(false)?;
        self.handles.lock().io = handle.share(is_writable(self.flags));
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
        let known = self.handles.lock().locks.clone();
        if let Some(known) = known {
            if known.handle().is_stale() {
                self.cache.server.wait_recovered()?;
                self.check(false)?;
            }
            if !known.handle().is_stale() {
                return Ok(known);
            }
        }
        let mut call = FileCall::new(OpCode::Duplicate, 0);
        call.set_file(file);
        let handle = execute(self.cache.server, &mut call)?.ok_or(EIO)?;
        let new = LockFile::new(file, self.flags, handle.clone())?;
        let locks = self.handles.lock().locks.get_or_insert(new).clone();
        locks.renew(handle);
        Ok(locks)
    }

    /// Returns the underlying file if the server is local.
    pub(crate) fn local_file(&self) -> Option<Arc<VfsFile>> {
        let session = self.cache.server.local.as_ref()?;
        let id = self.handles.lock().io.id();
        session.handles.get(id).ok().map(|(file, _)| file)
    }
}
