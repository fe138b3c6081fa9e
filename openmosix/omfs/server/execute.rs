// SPDX-License-Identifier: GPL-2.0-only

//! Dispatch of one request to the VFS.

use super::{
    confine::Confinement,
    described::DescribedFile,
    entries::ChangedName,
    failed_disks,
    files::THAW_MS,
    fresh,
    handover,
    leases,
    missing_disks,
    orphans,
    outage,
    restart,
    session::FileSession,
    shares,
    shutdown,
    survivors,
    unlogged, //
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
        pages::Held,
        wait::{
            poll,
            poll_until,
            Deadline, //
        }, //
    },
    wire::{
        codec::Field,
        file_ops::{
            polled,
            EntryOp,
            FileOp,
            HandleOp,
            InvalidFileRequest,
            OpCode,
            F_UNLCK, //
        },
        files::{
            FileDescription,
            FileOption,
            FileReply,
            FileRequest,
            ObjectName,
            OperationParts, //
        }, //
    }, //
};
use kernel::{
    bindings::{
        MAY_EXEC,
        MAY_WRITE, //
    },
    prelude::*, //
};

/// How long a poll waits if the term could not be renewed, or during a shutdown.
const SHORT_POLL_MS: u32 = 100;

/// The interval at which a request looks for its disk after a reboot.
const DISK_MS: u32 = 200;

/// The delay of a commit by each failure of [`Point::FileSlowCommit`].
const SLOW_COMMIT_MS: u32 = 1_000;

/// A reply and its data.
pub(crate) struct Response {
    pub(crate) reply: FileReply,
    pub(crate) data: KVVec<u8>,
    /// Page cache pages that are sent in place of `data`.
    pub(super) pages: Held,
    pub(super) room: usize,
    pub(super) in_pages: bool,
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

/// The rights of a request's sender.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) rights: Option<&'a ServedRights>,
    /// `root_squash` would change the user's credentials.
    pub(crate) is_privileged: bool,
}

/// One request in progress.
pub(super) struct Execution<'a> {
    pub(super) session: &'a FileSession,
    pub(super) rights: Option<&'a ServedRights>,
    pub(super) folders: Confinement<'a>,
    pub(super) request: &'a FileRequest,
    pub(super) response: &'a mut Response,
    pub(super) target: DescribedFile,
    found: DescribedFile,
}

/// Executes a request with the credentials of the current task.
pub(crate) fn run(
    session: &FileSession,
    caller: Caller<'_>,
    request: &FileRequest,
    parts: &OperationParts<'_>,
    response: &mut Response,
) {
    if request.release.handle != 0 {
        session.release(&request.release);
    }
    let rights = caller.rights;
    let is_privileged = caller.is_privileged && rights.is_some_and(|rights| !rights.squash);
    let [target, found] = [(); 2].map(|()| DescribedFile::new(is_privileged));
    let [a, b, c, d] = request.exempt;
    // A waiting change would hold locks on its node, and block the `rm` that makes room.
    let may_fail = request.needs_write_access() && !request.wants(FileOption::Reopen);
    let exemption = Exemption {
        all: false,
        is_open: request.is(OpCode::Open) || request.is(OpCode::Create),
        is_logged: session.is_hard() && !request.wants(FileOption::Shared),
        is_append: request.appends(),
        fails_after: may_fail.then(sys::machine::now_ms),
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
            // The operation has backed off from a freeze or an outage. A local task restarts its call.
            Err(error) if error == ERESTARTNOINTR && session.holder != 0 => {}
            result => break execution.describe(result),
        }
    });
    if request.wants(FileOption::Restore) {
        if let Err(error) = result {
            orphans::keep_refused(session.node, request, error);
        }
        survivors::exchange(session.node, request, &mut response.reply);
    }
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

/// Converts the errors of decoding an object. `ESTALE` makes the client look its name up again.
fn to_stale(error: Error) -> Error {
    if error == EKEYREJECTED {
        export::count_forged();
    }
    if error == EKEYREJECTED || error == ENODEV {
        ESTALE
    } else {
        error
    }
}

impl Execution<'_> {
    fn dispatch(&mut self, parts: &OperationParts<'_>) -> Result<i64> {
        let request = self.request;
        let op = request.parse(parts).map_err(|cause| match cause {
            InvalidFileRequest::UnknownCode => EOPNOTSUPP,
            InvalidFileRequest::InvalidArgument => EINVAL,
            InvalidFileRequest::NameTooLong => ENAMETOOLONG,
        })?;
        self.target.path = None;
        outage::await_holders(self.session, request)?;
        match op {
            FileOp::Nothing => Ok(0),
            FileOp::Hello { boot, greeted } => {
                self.session.set_known_boots([boot, greeted]);
                restart::greet(if self.session.is_hard() { boot } else { 0 });
                self.response.reply.pos = restart::boot();
                vfs::boot_time(&mut self.response.reply.before);
                Ok(0)
            }
            FileOp::Poll { wait, is_quiet } => {
                self.session.set_quiet(is_quiet);
                self.session.note_poll();
                self.poll(wait)
            }
            FileOp::Commit { whole } => {
                fault_inject::hit(Point::FileCommit).or(Err(ENOMEM))?;
                let may_commit = || fault_inject::hit(Point::FileSlowCommit).is_ok();
                poll_until(Deadline::NEVER, SLOW_COMMIT_MS, may_commit)?;
                let failed_at = failed_disks::commit(&request.at, whole).map_err(to_stale)?;
                self.response.reply.pos = failed_at;
                Ok(0)
            }
            FileOp::Committed { ticket, has_failed } => {
                self.session.commits.answer(ticket, !has_failed);
                Ok(0)
            }
            FileOp::Sweep => self.session.orphans.sweep(self.session).and(Ok(0)),
            FileOp::Release(releases) => {
                releases
                    .iter()
                    .flatten()
                    .for_each(|release| self.session.release(&release));
                Ok(0)
            }
            FileOp::SetUsers {
                version,
                flags,
                table,
            } => self.session.set_users(version, flags, table),
            FileOp::GetUsers => self.session.report_users(self.response),
            // A new policy recalls all leases. Their writeback and unlocking must still succeed.
            FileOp::Handle(op) if request.wants(FileOption::UnderLease) => {
                let mode = LeaseMode::new(request.modifies());
                leases::under_lease(self.session.holder, request.handle, mode, || {
                    handover::follow(self.session, request, || self.on_handle(op))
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
                if request.needs_write_access() {
                    self.sync_target(&path);
                }
                let work = || handover::follow(self.session, request, || self.on_object(&path, op));
                let result = survivors::follow(request, &request.at, &path, work);
                self.target.path = Some(path);
                result
            }
            FileOp::Entry(name, op) => {
                let dir = self.resolve(&request.at)?;
                // The lease precedes the operation, so that it covers the result.
                if self.wants(FileOption::LeaseTarget) {
                    self.target.offer(self.session, &dir);
                }
                let is_freed = matches!(op, EntryOp::Remove { .. } | EntryOp::Rename { .. });
                let changed = ChangedName::new(&request.at, &dir, name, is_freed);
                let result =
                    changed.follow(self.session, request, || self.on_entry(&dir, name, op));
                self.target.path = Some(dir);
                result
            }
            FileOp::Handle(op) => {
                self.admit_handle(request.handle, request.needs_write_access())?;
                if request.needs_write_access() && !request.is(OpCode::Lease) {
                    let (file, _) = self.session.handles.get(request.handle)?;
                    self.sync_target(file.path());
                }
                handover::follow(self.session, request, || self.on_handle(op))
            }
        }
    }

    /// Syncs the changes of programs without a log on which the request would build.
    #[inline(never)]
    fn sync_target(&self, target: &VfsPath) {
        if !self.session.is_hard() {
            return;
        }
        // Reading the time makes a soft client write back the changes that it has cached.
        vfs::mtime(target, &mut Default::default());
        if self.request.appends() || self.request.is(OpCode::Open) {
            return unlogged::sync_unless_appended(self.session, target, &self.request.at);
        }
        // A change of content has to wait for a thaw in any case.
        let _ = poll_until(Deadline::NEVER, THAW_MS, || {
            !self.request.touches_content()
                || vfs::note_unbuffered(target) != Err(EBUSY)
                || self.session.is_closed()
        });
        unlogged::sync(self.session, target);
    }

    /// Finds the file of an object. After a restart, a hard client waits for its disk to be mounted.
    /// A recovery asks for attributes to learn of that, and gets `ENODEV` from then on.
    fn resolve(&self, object: &ObjectName) -> Result<VfsPath> {
        let is_probe = self.wants(FileOption::Restore)
            && (self.request.is(OpCode::Getattr) || missing_disks::contains(object));
        let may_wait = || {
            !is_probe
                && self.session.is_hard()
                && !self.session.is_closed()
                && restart::awaits_disks()
        };
        let path = poll(Deadline::NEVER, DISK_MS, |retries| {
            if retries > 0 {
                restart::order_access(self.request, || self.session.is_closed());
            }
            match vfs::decode(object) {
                Err(error) if error == ENODEV && may_wait() => Ok(None),
                Err(error) if error == ENODEV && self.wants(FileOption::Restore) => {
                    missing_disks::add(object).and(Err(error))
                }
                result => result.map(Some).map_err(to_stale),
            }
        })?;
        if !vfs::is_directory(path.inode()) {
            fault_inject::hit(Point::FileVanish).or(Err(ESTALE))?;
        }
        if self.wants(FileOption::Restore) {
            orphans::adopt(self.session.node, &path);
        }
        self.folders
            .admit(path, self.request.needs_write_access(), ESTALE)
    }

    /// Tells a client that logs its changes which version of the file this one is based on.
    ///
    /// That recalls a write lease. If an outage has ended it instead, the request starts again.
    pub(super) fn note_mtime(&mut self, path: &VfsPath) -> Result {
        let request = self.request;
        let is_change = request.modifies() && !request.wants(FileOption::UnderLease);
        if request.wants(FileOption::Logged) {
            vfs::mtime(path, &mut self.response.reply.before);
        } else if is_change && request.touches_content() && self.session.holder != 0 {
            vfs::mtime(path, &mut Default::default());
        }
        match is_change && outage::must_yield(self.session, request) {
            true => Err(ERESTARTNOINTR),
            false => Ok(()),
        }
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.rights.is_none_or(|rights| rights.read_only)
    }

    /// Returns whether a remote client has asked for a lease or for retention.
    pub(super) fn wants(&self, option: FileOption) -> bool {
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
            let hidden = file
                .path
                .as_ref()
                .map(|it| orphans::hidden_links(it.inode()));
            to.attr.nlink = to.attr.nlink.saturating_sub(hidden.unwrap_or(0));
            to.attr.flags |= if squash { SQUASHED } else { 0 };
            result
        };
        // The client treats missing attributes of the target as unknown.
        let _ = read(&self.target, &mut reply.target);
        let is_logged = self.request.wants(FileOption::Logged);
        if let Some(path) = self.target.path.as_ref().filter(|_| is_logged) {
            if result.is_err() {
                let _ = vfs::dirty_times(path);
            }
            // The new times may be those of another program, so they must not continue the client's.
            if unlogged::has_intervened(self.session, self.request, path) {
                reply.before = Default::default();
            }
        }
        let result = result.and_then(|result| read(&self.found, &mut reply.found).and(Ok(result)));
        // A recall for a new policy, a freeze, a shutdown or an outage may have begun since the grant.
        let must_yield = outage::must_yield(self.session, self.request);
        let may_lease = |file: &VfsFile| {
            let is_current = |rights: &ServedRights| rights.version == export::version();
            let is_late =
                must_yield || shutdown::has_begun() || vfs::is_frozen(file.path().inode(), true);
            self.rights.is_some_and(is_current)
                && !(is_late && vfs::permits(file, true) && !self.request.wants(FileOption::Reopen))
        };
        self.target
            .publish(self.session, &mut reply.target, may_lease)?;
        result.and_then(|result| {
            self.found
                .publish(self.session, &mut reply.found, may_lease)
                .and(Ok(result))
        })
    }

    /// Renews the client's term and returns recalls. The result is a set of [`polled`] bits.
    fn poll(&mut self, wait: bool) -> Result<i64> {
        let (renewed, was_closing) = (
            leases::hear(self.session.holder, true),
            shutdown::is_closing(),
        );
        let ms = match (renewed && !was_closing, wait) {
            (false, _) => SHORT_POLL_MS,
            (true, true) => POLL_WAIT_MS,
            (true, false) => 0,
        };
        let mut due = [0; RECALL_BATCH];
        let count = leases::wait_for_recalls(self.session.holder, ms, &mut due, || {
            self.session.is_closed()
                || shutdown::is_closing() != was_closing
                || self.session.commits.is_due()
        });
        self.response.reply.pos = self.session.commits.take();
        for lease in due.iter().take(count) {
            lease.put(&mut Growing(&mut self.response.data))?;
        }
        Ok((i64::from(renewed) * polled::RENEWED)
            | (i64::from(shutdown::is_closing()) * polled::CLOSING))
    }

    /// Makes `path` the file that the operation has found.
    pub(super) fn find(&mut self, path: &VfsPath) -> Result<i64> {
        vfs::encode(path, &mut self.response.reply.object)?;
        self.found.path = Some(path.clone());
        if self.session.is_hard() {
            fresh::share(&self.response.reply.object, self.session.node.get());
        }
        Ok(0)
    }

    /// Like [`Self::find`], for a file that the operation has created if `is_new`.
    fn find_new(&mut self, path: &VfsPath, is_new: bool) -> Result<i64> {
        self.find(path)?;
        if is_new && self.session.is_hard() {
            fresh::note_created(&self.response.reply.object, self.session.node.get());
            unlogged::note_created(path);
        }
        Ok(0)
    }

    pub(super) fn created(&mut self, (file, result): (VfsFile, i64), flags: u32) -> Result<i64> {
        self.find_new(file.path(), result != 0)?;
        if result == 0 && vfs::permits(&file, true) {
            unlogged::sync_unless_appended(self.session, file.path(), &self.response.reply.object);
        }
        let wanted = self.wants(FileOption::LeaseFound);
        self.found.open(self.session, file, flags, wanted)?;
        Ok(result)
    }

    /// Runs `remove`, which deletes the entry `name` of `dir`.
    #[inline(never)]
    fn displace(
        &self,
        dir: &VfsPath,
        name: &CStr,
        remove: &dyn Fn() -> Result<i64>,
    ) -> Result<i64> {
        let is_kept = self.wants(FileOption::Orphans)
            && self.session.is_hard()
            && vfs::access(dir, MAY_WRITE | MAY_EXEC, false).is_ok();
        let is_needed = is_kept
            || self.wants(FileOption::Restore)
            || self.session.is_hard() && self.request.is(OpCode::Rmdir)
            || orphans::has_other_keepers(self.session);
        let Some(Ok(victim)) = is_needed.then(|| self.folders.lookup(dir, name)) else {
            return remove();
        };
        fresh::before_removal(self.session, self.request, &victim);
        let remove = &|| survivors::follow_removal(self.request, &victim, remove);
        let result = if is_kept {
            orphans::keep_during(self.session, &victim, remove)
        } else {
            remove()
        };
        if result.is_ok() && vfs::is_directory(victim.inode()) {
            unlogged::sync_removed(self.session, &victim, dir);
        }
        if vfs::has_other_opens(victim.inode(), true, 0, 0) {
            orphans::keep_deleted(victim.inode().key(), self.session.holder);
            orphans::commit_foreign_links(self.session, &victim);
        }
        result
    }

    fn on_entry(&mut self, dir: &VfsPath, name: &CStr, op: EntryOp<'_>) -> Result<i64> {
        let FileRequest { umask, to, .. } = self.request;
        match op {
            EntryOp::Create { flags, mode } => {
                return self.created(vfs::create(dir, name, flags, mode, *umask)?, flags)
            }
            EntryOp::Link => {
                let file = self.resolve(to)?;
                unlogged::sync(self.session, &file);
                return vfs::link(dir, name, &file).inspect(|_| {
                    orphans::release(self.session, &file);
                    fresh::note_changed(self.session, self.request, &file);
                });
            }
            EntryOp::Remove { directory } => {
                return self.displace(dir, name, &|| vfs::remove(dir, name, directory));
            }
            EntryOp::Rename { new_name, flags } => {
                let new_dir = self.resolve(to)?;
                let rename = || vfs::rename(dir, name, &new_dir, new_name, flags);
                let work = || self.displace(&new_dir, new_name, &rename);
                let changed = ChangedName::new(to, &new_dir, new_name, false);
                let result = changed.follow(self.session, self.request, work);
                let names = [(dir, name), (&new_dir, new_name)];
                return result.inspect(|_| fresh::note_renamed(self.session, self.request, names));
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
        if self.wants(FileOption::Retain) {
            self.session.handles.retain(&path);
        }
        if self.wants(FileOption::LeaseFound) {
            self.found.offer(self.session, &path);
        }
        self.find_new(&path, self.request.modifies())?;
        if !self.is_read_only() {
            unlogged::sync_name(self.session, &path, dir);
        }
        Ok(0)
    }
}
