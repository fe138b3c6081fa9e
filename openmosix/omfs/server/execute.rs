// SPDX-License-Identifier: GPL-2.0-only

//! Dispatch of one request to the VFS.

use super::{
    confine::Confinement,
    described::DescribedFile,
    handles::{
        reopen,
        ServedHandle, //
    },
    leases::{
        self,
        LeaseGuard, //
    },
    session::FileSession,
    shares, //
};
use crate::{
    error::Growing,
    fault_inject::{
        self,
        Point, //
    },
    grants,
    lease::LeaseMode,
    omfs::{
        export::{
            self,
            ServedRights, //
        },
        folders::Exposure,
        POLL_WAIT_MS,
        RECALL_BATCH, //
    },
    sys::{
        self,
        mfs::{
            task::Exemption,
            vfs::{
                self,
                VfsFile,
                VfsPath, //
            },
            SQUASHED, //
        },
        pages::Held, //
    },
    wire::{
        codec::Field,
        file_ops::{
            flag,
            EntryOp,
            FileOp,
            HandleOp,
            InvalidFileRequest,
            ObjectOp,
            F_UNLCK, //
        },
        files::{
            option,
            FileDescription,
            FileReply,
            FileRequest,
            ObjectName,
            OperationParts,
            RangeLock, //
        },
    },
};
use kernel::{
    bindings::MAY_READ,
    fs::file::flags::{
        O_ACCMODE,
        O_RDWR,
        O_WRONLY, //
    },
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
};

/// How long a poll waits if the term could not be renewed.
const BLOCKED_POLL_MS: u32 = 100;

/// How many requests may wait for a lock. Each occupies a worker, and unlocking needs one too.
const MAX_LOCK_WAITERS: u32 = 1024;

static LOCK_WAITERS: Atomic<u32> = Atomic::new(0);

/// A reply and its data.
pub(crate) struct Response {
    pub(crate) reply: FileReply,
    pub(crate) data: KVVec<u8>,
    /// Page cache pages that are sent in place of `data`.
    pub(super) pages: Held,
    room: usize,
    in_pages: bool,
}

impl Response {
    pub(crate) fn new(room: usize, in_pages: bool) -> Self {
        Self {
            reply: FileReply::default(),
            data: KVVec::new(),
            pages: Held::none(),
            room,
            in_pages,
        }
    }

    /// Lets `produce` fill the data. It returns the number of bytes.
    pub(super) fn fill(&mut self, produce: impl FnOnce(&mut [u8]) -> Result<i64>) -> Result<i64> {
        let mut data = KVVec::zeroed(self.room, GFP_KERNEL)?;
        let len = produce(&mut data)?;
        data.truncate(len as usize);
        self.data = data;
        Ok(len)
    }
}

struct Execution<'a> {
    session: &'a FileSession,
    rights: Option<&'a ServedRights>,
    folders: Confinement<'a>,
    request: &'a FileRequest,
    response: &'a mut Response,
    target: DescribedFile,
    found: DescribedFile,
}

/// Executes a request with the credentials of the current task.
pub(crate) fn run(
    session: &FileSession,
    rights: Option<&ServedRights>,
    request: &FileRequest,
    parts: &OperationParts<'_>,
    response: &mut Response,
) {
    if request.release.handle != 0 {
        session.handles.release(&request.release);
    }
    let (target, found) = (DescribedFile::new(), DescribedFile::new());
    let [a, b, c, d] = request.exempt;
    let exemption = Exemption {
        all: false,
        holder: session.holder,
        leases: [a, b, c, d, target.id, found.id],
    };
    let mut execution = Execution {
        session,
        rights,
        folders: Confinement(rights.and_then(ServedRights::folders)),
        request,
        response,
        target,
        found,
    };
    let result = exemption.scope(|| loop {
        match execution.dispatch(parts) {
            // The operation has backed off from a freeze. A local task restarts its system call.
            Err(error) if error == ERESTARTNOINTR && session.holder != 0 => {}
            result => break execution.describe(result),
        }
    });
    response.reply.time = (sys::machine::now_ns() + sys::task::realtime_offset_ns()).max(0);
    response.reply.result = result.unwrap_or_else(|error| {
        let error = match error {
            error if error == ENOIOCTLCMD => ENOTTY,
            error if error == ENOTSUPP => EOPNOTSUPP,
            error if error.to_errno() > ERESTARTSYS.to_errno() || session.holder == 0 => error,
            _ if request.waits() => ERESTARTSYS,
            _ => EIO,
        };
        error.to_errno().into()
    });
}

fn decode(object: &ObjectName) -> Result<VfsPath> {
    vfs::decode(object).map_err(|error| {
        if error != EKEYREJECTED {
            return error;
        }
        export::count_forged();
        ESTALE
    })
}

/// Sets or tests a lock. Fails with `ENOLCK` instead of waiting beyond [`MAX_LOCK_WAITERS`].
fn set_lock(session: &FileSession, file: &VfsFile, lock: &mut RangeLock, flags: u32) -> Result {
    let mut attempt = |flags| vfs::lock(file, session.node.get(), lock, flags).map(drop);
    if flags & flag::LOCK_WAIT == 0 || session.holder == 0 {
        return attempt(flags);
    }
    let result = if LOCK_WAITERS.fetch_add(1, Relaxed) < MAX_LOCK_WAITERS {
        attempt(flags)
    } else {
        attempt(flags & !flag::LOCK_WAIT)
            .map_err(|error| if error == EAGAIN { ENOLCK } else { error })
    };
    LOCK_WAITERS.fetch_sub(1, Relaxed);
    result
}

impl Execution<'_> {
    fn dispatch(&mut self, parts: &OperationParts<'_>) -> Result<i64> {
        let request = self.request;
        let op = request.parse(parts).map_err(|cause| match cause {
            InvalidFileRequest::UnknownCode => EOPNOTSUPP,
            InvalidFileRequest::InvalidArgument => EINVAL,
            InvalidFileRequest::NameTooLong => ENAMETOOLONG,
        })?;
        match op {
            FileOp::Nothing => Ok(0),
            FileOp::Poll { wait } => self.poll(wait),
            FileOp::Release(releases) => {
                releases
                    .iter()
                    .flatten()
                    .for_each(|release| self.session.handles.release(&release));
                Ok(0)
            }
            FileOp::SetUsers {
                version,
                flags,
                table,
            } => self.session.set_users(version, flags, table),
            FileOp::GetUsers => self.session.report_users(self.response),
            // A new policy recalls all leases. Their writeback and unlocking must still succeed.
            FileOp::Handle(op) if request.wants(option::UNDER_LEASE) => {
                let mode = LeaseMode::new(request.modifies());
                leases::under_lease(self.session.holder, request.handle, mode, || {
                    self.on_handle(op)
                })
            }
            FileOp::Shared(owner, op) => {
                shares::serve(owner, self.session.node, request, op, self.response)
            }
            FileOp::Handle(op @ HandleOp::Revoke { .. }) => self.on_handle(op),
            FileOp::Handle(op @ HandleOp::Lock { lock, .. }) if lock.kind == F_UNLCK => {
                self.on_handle(op)
            }
            _ if self.rights.is_none() => {
                export::count_closed();
                Err(EACCES)
            }
            _ if self.is_read_only() && request.needs_write_access() => Err(EROFS),
            FileOp::Root => self.find(&vfs::root()?),
            FileOp::Object(op) => {
                let path = self.resolve(&request.at)?;
                let result = self.on_object(&path, op);
                self.target.path = Some(path);
                result
            }
            FileOp::Entry(name, op) => {
                let dir = self.resolve(&request.at)?;
                // The lease precedes the operation, so that it covers the result.
                if self.wants(option::LEASE_TARGET) {
                    self.target.offer(self.session, &dir);
                }
                let result = self.on_entry(&dir, name, op);
                self.target.path = Some(dir);
                result
            }
            FileOp::Handle(op) => {
                self.admit_handle(request.handle, request.needs_write_access())?;
                self.on_handle(op)
            }
        }
    }

    /// Finds the file of an object. `ESTALE` makes the client repeat the lookup of its name.
    fn resolve(&self, object: &ObjectName) -> Result<VfsPath> {
        let (path, write) = (decode(object)?, self.request.needs_write_access());
        self.folders.admit(path, write, ESTALE)
    }

    fn admit_handle(&self, handle: u64, write: bool) -> Result {
        if self.folders.0.is_none() {
            return Ok(());
        }
        let (file, _) = self.session.handles.get(handle)?;
        self.folders.admit_file(&file, write)
    }

    /// Returns the file from which the request copies.
    fn source(&self) -> Result<Arc<VfsFile>> {
        self.admit_handle(self.request.handle2, false)?;
        self.readable(self.request.handle2)
    }

    fn is_read_only(&self) -> bool {
        self.rights.is_none_or(|rights| rights.read_only)
    }

    /// Returns whether a remote client has asked for a lease or for retention.
    fn wants(&self, option: u64) -> bool {
        self.session.holder != 0 && self.request.wants(option)
    }

    /// Adds attributes, handles and leases to the reply. Nothing blocks after a lease is final.
    fn describe(&mut self, result: Result<i64>) -> Result<i64> {
        let reply = &mut self.response.reply;
        reply.ticket = grants::next_id();
        let squash = self.rights.is_some_and(|rights| rights.squash);
        let read = |file: &DescribedFile, to: &mut FileDescription| {
            let result = file
                .path
                .as_ref()
                .map_or(Ok(0), |path| vfs::getattr(path, &mut to.attr));
            to.attr.flags |= if squash { SQUASHED } else { 0 };
            result
        };
        // The client treats missing attributes of the target as unknown.
        let _ = read(&self.target, &mut reply.target);
        let result = result.and_then(|result| read(&self.found, &mut reply.found).and(Ok(result)));
        self.target.publish(self.session, &mut reply.target)?;
        result.and_then(|result| {
            self.found
                .publish(self.session, &mut reply.found)
                .and(Ok(result))
        })
    }

    /// Renews the client's term and returns recalls. The result is 1 if the term was renewed.
    fn poll(&mut self, wait: bool) -> Result<i64> {
        let renewed = leases::hear(self.session.holder, true);
        let ms = match (renewed, wait) {
            (false, _) => BLOCKED_POLL_MS,
            (true, true) => POLL_WAIT_MS,
            (true, false) => 0,
        };
        let mut due = [0; RECALL_BATCH];
        let count = leases::wait_for_recalls(self.session.holder, ms, &mut due, || {
            self.session.is_closed()
        });
        for lease in due.iter().take(count) {
            lease.put(&mut Growing(&mut self.response.data))?;
        }
        Ok(renewed.into())
    }

    /// Makes `path` the file that the operation has found.
    fn find(&mut self, path: &VfsPath) -> Result<i64> {
        vfs::encode(path, &mut self.response.reply.object)?;
        self.found.path = Some(path.clone());
        Ok(0)
    }

    fn created(&mut self, (file, result): (VfsFile, i64), flags: u32) -> Result<i64> {
        self.find(file.path())?;
        let wanted = self.wants(option::LEASE_FOUND);
        self.found.open(self.session, file, flags, wanted)?;
        Ok(result)
    }

    fn on_entry(&mut self, dir: &VfsPath, name: &CStr, op: EntryOp<'_>) -> Result<i64> {
        let FileRequest { umask, to, .. } = self.request;
        match op {
            EntryOp::Create { flags, mode } => {
                return self.created(vfs::create(dir, name, flags, mode, *umask)?, flags)
            }
            EntryOp::Link => return vfs::link(dir, name, &self.resolve(to)?),
            EntryOp::Remove { directory } => return vfs::remove(dir, name, directory),
            EntryOp::Rename { new_name, flags } => {
                return vfs::rename(dir, name, &self.resolve(to)?, new_name, flags)
            }
            EntryOp::Lookup => 0,
            EntryOp::Mkdir { mode } => vfs::mkdir(dir, name, mode, *umask)?,
            EntryOp::Mknod { mode, rdev } => vfs::mknod(dir, name, mode, *umask, rdev)?,
            EntryOp::Symlink { target } => vfs::symlink(dir, name, target)?,
        };
        let path = match self.folders.lookup(dir, name) {
            // Another program has removed the new entry. The operation has succeeded all the same.
            Err(_) if self.request.modifies() => return Ok(0),
            found => found?,
        };
        if self.wants(option::RETAIN) {
            self.session.handles.retain(&path);
        }
        if self.wants(option::LEASE_FOUND) {
            self.found.offer(self.session, &path);
        }
        self.find(&path)
    }

    fn on_object(&mut self, path: &VfsPath, op: ObjectOp<'_>) -> Result<i64> {
        match op {
            ObjectOp::Getattr { accessed } => {
                if accessed {
                    vfs::touch_atime(path);
                }
                Ok(0)
            }
            ObjectOp::Open { mut flags } => {
                let wanted = self.wants(option::LEASE_TARGET);
                // Cached writes have to read partial pages.
                if wanted
                    && flags & O_ACCMODE == O_WRONLY
                    && vfs::access(path, MAY_READ, false).is_ok()
                {
                    flags = flags & !O_ACCMODE | O_RDWR;
                }
                self.target
                    .open(self.session, vfs::open(path, flags)?.0, flags, wanted)?;
                Ok(0)
            }
            ObjectOp::Tmpfile { flags, mode } => {
                self.created(vfs::tmpfile(path, flags, mode, self.request.umask)?, flags)
            }
            ObjectOp::Parent => self.find(&vfs::parent(path)?),
            ObjectOp::Access { mask } => {
                let is_ancestor = self.folders.locate(path.clone())?.0 != Exposure::Inside;
                vfs::access(path, mask, self.is_read_only() || is_ancestor)
            }
            ObjectOp::Readlink => self.response.fill(|buffer| vfs::readlink(path, buffer)),
            ObjectOp::Statfs => self.response.fill(|buffer| vfs::statfs(path, buffer)),
            ObjectOp::Syncfs => vfs::syncfs(path),
            ObjectOp::Chmod { mode } => vfs::chmod(path, mode),
            ObjectOp::Chown { uid, gid } => vfs::chown(path, uid, gid),
            ObjectOp::Utimes(times) => vfs::utimes(path, times),
            ObjectOp::Truncate { size } => vfs::truncate(path, size),
            ObjectOp::Getxattr(name) => self
                .response
                .fill(|buffer| vfs::getxattr(path, name, buffer)),
            ObjectOp::Setxattr { name, value, flags } => vfs::setxattr(path, name, value, flags),
            ObjectOp::Removexattr(name) => vfs::removexattr(path, name),
            ObjectOp::Listxattr => self.response.fill(|buffer| vfs::listxattr(path, buffer)),
            ObjectOp::Getflags => self.response.fill(|buffer| vfs::getflags(path, buffer)),
            ObjectOp::Setflags(flags) => vfs::setflags(path, flags),
        }
    }

    /// Returns the file of a handle through which the caller may read.
    fn readable(&self, handle: u64) -> Result<Arc<VfsFile>> {
        let (file, unchecked) = self.session.handles.get(handle)?;
        if unchecked {
            vfs::access(file.path(), MAY_READ, false)?;
        }
        Ok(file)
    }

    fn on_handle(&mut self, op: HandleOp<'_>) -> Result<i64> {
        let request = self.request;
        let (file, unchecked) = match op {
            HandleOp::Read { .. } | HandleOp::Readdir { .. } => {
                (self.readable(request.handle)?, false)
            }
            _ => self.session.handles.get(request.handle)?,
        };
        // Reading the attributes would recall a write lease, which locking has no need to do.
        if !matches!(op, HandleOp::Lock { .. } | HandleOp::Duplicate) {
            self.target.path = Some(file.path().clone());
        }
        let (folders, response) = (self.folders, &mut *self.response);
        match op {
            HandleOp::Read { pos } if response.in_pages => {
                let (len, pages) = file.read_pages(pos, response.room)?;
                response.pages = pages;
                Ok(len)
            }
            HandleOp::Read { pos } => response.fill(|buffer| vfs::read(&file, pos, buffer)),
            HandleOp::Write { pos, data, .. } if request.wants(option::UNDER_LEASE) => {
                self.write_back(&file, pos, data)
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
            HandleOp::Fallocate { mode, pos, len } => vfs::fallocate(&file, mode, pos, len),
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
                set_lock(self.session, &file, &mut lock, flags)?;
                if flags & flag::LOCK_TEST != 0 {
                    lock.put(&mut Growing(&mut response.data))?;
                }
                Ok(response.data.len() as i64)
            }
            HandleOp::Duplicate => {
                let copy = reopen(file.path(), false, true)?;
                self.target.handle = Some(ServedHandle {
                    file: copy,
                    lease: None,
                    unchecked: true,
                });
                self.target.opened = true;
                Ok(0)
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

    /// Writes cached data completely, so that the client learns the cause of a short write.
    fn write_back(&self, file: &VfsFile, mut pos: i64, data: &[u8]) -> Result<i64> {
        fault_inject::hit(Point::FileWriteback).map_err(|_| ENOMEM)?;
        let mut rest = data;
        while !rest.is_empty() {
            let done = vfs::write(file, &mut pos, rest, 0)? as usize;
            rest = rest.get(done..).filter(|_| done > 0).ok_or(EIO)?;
        }
        vfs::set_times(file, &self.request.times);
        Ok(data.len() as i64)
    }

    /// Leases an open file under a new handle. Fails with `EAGAIN` if no lease is available now.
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
        if !required && !leases::may_offer(path, LeaseMode::new(write)) {
            return Err(EAGAIN);
        }
        let file = reopen(path, write, required)?;
        let lease = if required {
            LeaseGuard::require(session.holder, id, &file, || session.is_closed())?
        } else {
            LeaseGuard::offer(session.holder, id, &file, Some(via)).ok_or(EAGAIN)?
        };
        self.target.handle = Some(ServedHandle {
            file,
            lease: Some(lease),
            unchecked: false,
        });
        Ok(0)
    }
}
