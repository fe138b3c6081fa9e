// SPDX-License-Identifier: GPL-2.0-only

//! The operations on open files.

use super::{
    execute::Execution,
    handles::reopen,
    leases::{
        self,
        LeaseGuard, //
    },
    locks,
    session::has_hard_clients,
    shares,
    shutdown,
    unlogged, //
};
use crate::{
    error::Growing,
    fault_inject::{
        self,
        Point, //
    },
    lease::LeaseMode,
    omfs::{
        count_writeback,
        lacks_space, //
    },
    sys::{
        mfs::vfs::{
            self,
            VfsFile, //
        },
        wait::{
            poll,
            Deadline, //
        }, //
    },
    wire::{
        codec::Field,
        file_ops::{
            flag,
            HandleOp, //
        },
        files::FileOption,
        BULK, //
    }, //
};
use kernel::{
    bindings::{
        MAY_READ,
        MAY_WRITE, //
    },
    prelude::*,
    sync::Arc, //
};

/// The interval at which a request looks for the end of a freeze.
pub(super) const THAW_MS: u32 = 20;

impl Execution<'_> {
    /// Applies the current export policy to an open file.
    pub(super) fn admit_handle(&self, handle: u64, write: bool) -> Result {
        let (file, checks) = self.session.handles.get(handle)?;
        self.folders.admit_file(&file, write)?;
        if checks.is_privileged && self.rights.is_some_and(|rights| rights.squash) {
            let write = write || !vfs::permits(&file, false);
            vfs::access(file.path(), if write { MAY_WRITE } else { MAY_READ }, false)?;
        }
        Ok(())
    }

    /// Returns the file from which the request copies.
    fn source(&self) -> Result<Arc<VfsFile>> {
        self.admit_handle(self.request.handle2, false)?;
        let file = self.readable(self.request.handle2)?;
        vfs::recall(file.path().inode(), false).and(Ok(file))
    }

    /// Returns the file of a handle through which the caller may read.
    fn readable(&self, handle: u64) -> Result<Arc<VfsFile>> {
        let (file, checks) = self.session.handles.get(handle)?;
        if checks.unchecked {
            vfs::access(file.path(), MAY_READ, false)?;
        }
        Ok(file)
    }

    pub(super) fn on_handle(&mut self, op: HandleOp<'_>) -> Result<i64> {
        let request = self.request;
        let (file, unchecked) = match op {
            HandleOp::Read { .. } | HandleOp::Readdir { .. } => {
                (self.readable(request.handle)?, false)
            }
            _ => {
                let (file, checks) = self.session.handles.get(request.handle)?;
                (file, checks.unchecked)
            }
        };
        // Reading the attributes would recall a write lease, which locking has no need to do.
        if !matches!(op, HandleOp::Lock { .. } | HandleOp::Duplicate) {
            self.target.path = Some(file.path().clone());
        }
        self.note_mtime(file.path())?;
        let (folders, response) = (self.folders, &mut *self.response);
        match op {
            HandleOp::Read { pos } if response.in_pages => {
                let (len, pages) = file.read_pages(pos, response.room)?;
                response.pages = pages;
                Ok(len)
            }
            HandleOp::Read { pos } => response.fill(|buffer| vfs::read(&file, pos, buffer)),
            HandleOp::Write { pos, data, .. } if request.wants(FileOption::UnderLease) => {
                self.write_back(&file, pos, data)
            }
            HandleOp::Write { pos, data, .. } if request.wants(FileOption::KeepTimes) => {
                vfs::delegate_times(&file, true);
                let result = vfs::write_back(&file, pos, data, &request.times);
                vfs::delegate_times(&file, false);
                result.and(Ok(data.len() as i64))
            }
            HandleOp::Write {
                mut pos,
                data,
                flags,
            } => vfs::write(&file, &mut pos, data, flags)
                .inspect(|_| response.reply.pos = pos as u64),
            HandleOp::Readdir { mut pos } => {
                let len = response.fill(|buffer| folders.readdir(&file, &mut pos, buffer))?;
                response.reply.pos = pos.try_into().map_err(|_| EOVERFLOW)?;
                Ok(len)
            }
            HandleOp::Fsync {
                start,
                end,
                data_only,
            } => vfs::fsync(&file, start, end, data_only.into()),
            HandleOp::Seek { .. } if vfs::is_directory(file.path().inode()) => Err(EINVAL),
            HandleOp::Seek { pos, whence } => vfs::seek(&file, pos, whence as i32),
            HandleOp::Truncate { size } => vfs::ftruncate(&file, size),
            HandleOp::Fallocate { mode, pos, len } => {
                vfs::recall(file.path().inode(), false)?;
                vfs::fallocate(&file, mode, pos, len)
            }
            HandleOp::Copy {
                pos,
                source_pos,
                len,
            } => vfs::copy(&*self.source()?, source_pos, &file, pos, len as usize, 0),
            HandleOp::Clone {
                pos,
                source_pos,
                len,
                may_shorten,
            } => file.clone_range(pos, &*self.source()?, source_pos, len, may_shorten),
            HandleOp::Lock { mut lock, flags } => {
                let is_restored = request.wants(FileOption::Restore);
                locks::apply(self.session, &file, &mut lock, flags, is_restored)?;
                if flags & flag::LOCK_TEST != 0 {
                    lock.put(&mut Growing(&mut response.data))?;
                }
                Ok(response.data.len() as i64)
            }
            HandleOp::Duplicate => {
                let copy = reopen(file.path(), false, true)?;
                self.target.set_handle(copy, None, true);
                self.target.opened = true;
                Ok(0)
            }
            HandleOp::Exclusive { write } => {
                let inode = file.path().inode();
                let (readers, writers) = self.session.handles.count_opens(inode);
                let is_shared = vfs::has_other_opens(inode, write, readers, writers);
                response.reply.pos = has_hard_clients().into();
                (!is_shared).then_some(0).ok_or(EAGAIN)
            }
            HandleOp::Lease { write, required } => self.lease(&file, unchecked, write, required),
            HandleOp::Share(terms) => {
                if terms.permits(false) {
                    self.readable(request.handle)?;
                }
                shares::grant(self.session, request.handle, terms, self.rights)
            }
            HandleOp::Revoke { id } => shares::revoke(self.session, request.handle, id),
        }
    }

    /// Writes cached data. Its lease is stalled while the client repeats a refused request.
    fn write_back(&self, file: &VfsFile, pos: i64, data: &[u8]) -> Result<i64> {
        fault_inject::hit(Point::FileWriteback).map_err(|_| ENOMEM)?;
        let size = i64::try_from(self.request.pos2).map_err(|_| EINVAL)?;
        let (session, handle) = (self.session, self.request.handle);
        if !session.is_hard() && vfs::has_range_lock(file.path().inode(), session.node.get()) {
            vfs::set_intent(file, session.node.get());
        }
        let result = vfs::write_back(file, pos, data, &self.request.times);
        let is_stalled = session.is_hard() && size > 0 && result.is_err_and(lacks_space);
        leases::set_stalled(session.holder, handle, is_stalled.then_some(size));
        result?;
        count_writeback(data.len());
        if session.is_hard() && !vfs::has_headroom(file.path()) {
            session.handles.recall_optional(handle);
        }
        if data.len() == BULK {
            vfs::start_writeback(file, pos, data.len());
        }
        Ok(data.len() as i64)
    }

    /// Leases an open file under a new handle. Fails with `EAGAIN` if no lease is available now, and
    /// with `ESHUTDOWN` while this node is being switched off. Returns 1 if the file has not been
    /// written since the client has returned the lease `pos`.
    fn lease(
        &mut self,
        via: &VfsFile,
        unchecked: bool,
        write: bool,
        required: bool,
    ) -> Result<i64> {
        let (session, path, id) = (self.session, via.path(), self.target.id);
        if session.holder == 0 || (write && !vfs::permits(via, true)) {
            return Err(EINVAL);
        }
        if unchecked || !vfs::permits(via, false) {
            vfs::access(path, MAY_READ, false)?;
        }
        if required && !vfs::is_leasable(path, write, true) {
            return Err(ENODEV);
        }
        if !required && !leases::may_offer(session, path, LeaseMode::new(write)) {
            return Err(EAGAIN);
        }
        // A late writeback takes a new lease, and a shutdown or a freeze may be waiting for it.
        let is_new = write && !self.request.wants(FileOption::Reopen);
        if is_new && shutdown::has_begun() {
            return Err(ESHUTDOWN);
        }
        poll(Deadline::NEVER, THAW_MS, |_| {
            match write && vfs::is_frozen(path.inode(), is_new) {
                true if session.is_closed() => Err(EAGAIN),
                is_frozen => Ok((!is_frozen).then_some(())),
            }
        })?;
        let file = reopen(path, write, required)?;
        let was_synced = write && required && unlogged::sync_content(session, path);
        let lease = if required {
            LeaseGuard::require(session.holder, id, &file, || session.is_closed())?
        } else {
            LeaseGuard::offer(session.holder, id, &file, Some(via)).ok_or(EAGAIN)?
        };
        if write && required {
            unlogged::sync_required(session, path, was_synced)?;
        } else if write {
            // A further change would cancel the lease.
            unlogged::sync_content(session, path);
        }
        self.target.set_handle(file, Some(lease), false);
        Ok(session
            .handles
            .end_watch(path.inode(), self.request.pos)
            .into())
    }
}
