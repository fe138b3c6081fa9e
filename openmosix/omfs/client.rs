// SPDX-License-Identifier: GPL-2.0-only

//! The file client: sends operations, and keeps the caches of the affected files consistent.
//!
//! Every wait is killable. A killed task leaves its request to a worker, which withdraws it. Until
//! then no later change to the same file is sent, and the task's locks stay in place.
//!
//! # Lock order
//!
//! First the mutexes `OpenFile::shares`, `HeldLocks::table` or `DelayedUnlocks::queues`. Then
//! `FileShare::state`, `FileBinding::handles` or `InodeCache::state`; `LockFile::handle`; and last
//! `RemoteHandles::table` or `i_lock`. These are spinlocks, because eviction takes them during
//! memory reclaim. All other locks are leaves.

mod aliases;
mod blocked;
pub(super) mod cache;
mod changes;
mod commit;
pub(super) mod direct;
mod doubts;
mod handles;
mod lanes;
mod locking;
mod locks;
mod log;
mod losses;
pub(super) mod open;
mod poller;
mod redo;
mod requests;
mod rescued;
mod resume;
pub(super) mod session;
pub(super) mod shares;
mod unlocks;
mod unwritten;
pub(super) mod users;

use super::lacks_space;
use crate::{
    lease::{
        LeaseId,
        LeaseMode, //
    },
    omfs::dying::is_dying,
    sys::{
        mfs::{
            call::FileCall,
            checked,
            inode::{
                MfsFile,
                MfsInode, //
            }, //
        },
        wait::{
            poll,
            Deadline, //
        },
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            level,
            object_key,
            FileDescription,
            FileOption,
            FileReply,
            HandleRelease, //
        }, //
    }, //
};
use cache::space::RefusedData;
use doubts::Doubt;
use handles::HandleRef;
use kernel::{
    fs::file::flags::O_ACCMODE,
    prelude::*, //
};
use lanes::RequestId;
use requests::Requester;
use session::FileServer;

/// The pause before a required lease is requested again.
const RETRY_MS: u32 = 10;

/// How often the server may refuse a required lease. Each refusal takes it about a second.
const MAX_REFUSALS: u32 = 30;

/// Executes an operation for C.
pub(super) fn call(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<i64> {
    let request = call.request();
    let removes = request.is(OpCode::Unlink) || request.is(OpCode::Rename);
    let empties = request.is(OpCode::Truncate) && request.len == 0;
    // Appends that are about to be discarded need no commit, unless the server refuses that.
    let discarded = call.surrender().filter(|_| removes || empties);
    let had_appends = discarded.is_some_and(MfsInode::take_appends);
    let commit_kept = |_: &Error| {
        if had_appends {
            server.commit_now();
        }
    };
    match (call.files(), call.inodes()) {
        ([Some(file), _], _) if request.is(OpCode::Lock) => locking::call(file, call)?,
        (_, [Some(inode), ..])
            if request.is(OpCode::Write) && request.wants(FileOption::UnderLease) =>
        {
            resume::write_back(inode, call)?
        }
        _ => match call.surrender() {
            Some(file) if removes => remove(server, file, call).inspect_err(commit_kept)?,
            Some(file) if empties => empty(server, file, call).inspect_err(commit_kept)?,
            _ => drop(execute(server, call)?),
        },
    }
    if call.request().is(OpCode::Syncfs) {
        server.check_failed_disk(&call.request().at, call.reply().pos)?;
        server.losses.check_sync(&call.request().at)?;
        // A recovery would report these changes as lost if another node has written after them.
        server.commit_now();
    }
    Ok(call.reply().result)
}

/// Executes an operation, and returns the handle that it has opened on its target.
fn execute(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<Option<HandleRef>> {
    let [file, file2] = call.files();
    let (mut has_reopened, mut has_looked_up) = (false, false);
    loop {
        *call.reply_mut() = FileReply::default();
        let handle = file
            .map(|file| file.state().handle_for(file, call.request()))
            .transpose()?;
        let handle2 = file2.map(|file| file.state().handle(file)).transpose()?;
        if let Some(handle) = &handle {
            call.request_mut().handle = handle.id();
            call.request_mut().handle2 = handle2.as_ref().map_or(0, HandleRef::id);
        }
        let opened = match send(server, call)? {
            Sent::Answered(opened) => opened,
            Sent::InDoubt(doubt) if doubt.resolve(server, call)? => return Ok(None),
            Sent::InDoubt(_) | Sent::Outdated => continue,
        };
        let Err(error) = checked(call.reply().result) else {
            return Ok(opened);
        };
        adopt_found(server, None, call);
        let is_stale = [handle, handle2].iter().flatten().any(HandleRef::is_stale);
        match error {
            // The session has ended. The next round reopens the files, or fails.
            _ if error == EBADF && is_stale => {}
            // The server withdraws the handles of a client that is silent for long.
            _ if error == EBADF && file.is_some() && !has_reopened => {
                has_reopened = true;
                for file in [file, file2].into_iter().flatten() {
                    file.state().reopen(file)?;
                }
            }
            _ if error == EBADF => return Err(EIO),
            _ if error == ESTALE && !has_looked_up && renew_names(server, call) => {
                has_looked_up = true
            }
            // A broken lane has cancelled the wait for a lock, not a signal.
            _ if error == ERESTARTSYS && !current!().signal_pending() => {}
            _ => return Err(error),
        }
    }
}

/// Executes an operation that removes the name of `file`, whose data may be waiting for space.
#[inline(never)]
fn remove(server: &'static FileServer, file: &MfsInode, call: &mut FileCall<'_>) -> Result {
    let cache = file.state();
    if !cache.waits_for_space() {
        match execute(server, call) {
            Err(error) if lacks_space(error) && cache.waits_for_space() => {}
            result => return result.map(drop),
        }
    }
    // The server may refuse, or the file may have a second name by now.
    call.keep_lease();
    execute(server, call)?;
    cache.note_unlink();
    // Let the server free the blocks. The next refusal ends the wait if the file is gone.
    let _ = cache.surrender(file, false);
    Ok(())
}

/// Executes an operation that empties `file`, whose data may be waiting for space.
#[inline(never)]
fn empty(server: &'static FileServer, file: &MfsInode, call: &mut FileCall<'_>) -> Result {
    let end_wait = || file.state().end_space_wait(RefusedData::Obsolete);
    let result = if end_wait() {
        execute(server, call)
    } else {
        match execute(server, call) {
            Err(error) if lacks_space(error) && end_wait() => execute(server, call),
            result => return result.map(drop),
        }
    };
    if result.is_err() && !file.state().resume_space_wait() {
        // The file keeps its old content, and the data goes to a rescued file.
        file.state().note_loss();
        server.losses.note(&file.object(), ENOSPC);
    }
    result.map(drop)
}

/// A server that exports folders accepts a file only while it has its name in the cache. Looks the
/// files of `call` up again, and returns whether one of them still has its name.
#[inline(never)]
fn renew_names(server: &'static FileServer, call: &FileCall<'_>) -> bool {
    let cred = call.cred();
    let renew = |inode: &&MfsInode| {
        let place = inode.place().filter(|_| !inode.state().is_directory());
        let found = place.and_then(|it| {
            Requester::new(server, &cred)
                .lookup(&it.dir, &it.name)
                .ok()?
        });
        found.is_some_and(|found| object_key(&found) == object_key(&inode.object()))
    };
    let [target, second, ..] = call.inodes();
    [target, second]
        .iter()
        .flatten()
        .filter(|it| renew(it))
        .count()
        > 0
}

/// The outcome of one transmission.
enum Sent {
    /// The call has its reply, and this handle on its target.
    Answered(Option<HandleRef>),
    /// The session has ended before a change was answered, or before the disk had it.
    InDoubt(Doubt),
    /// The session for which the call was checked has ended before the call was sent.
    Outdated,
}

/// Sends an operation once and applies the reply to its inodes.
fn send(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<Sent> {
    let inodes = call.inodes();
    let [target, second, ..] = inodes;
    let is_writeback = call.request().wants(FileOption::UnderLease);
    let is_change = call.request().modifies() && !is_writeback;
    // A recovery may lose the caller's lock, or data of a file that is to get a new name. A change
    // through a descriptor fails in a new session anyway, and is then checked again.
    let checked_in = (is_change && call.files()[0].is_none() && server.is_hard())
        .then(|| server.wait_recovered())
        .transpose()?;
    if is_change {
        server.check_lock_holder()?;
    }
    server.losses.check(call)?;
    // A freeze waits for the return of a lease, and the commit that makes room waits for the freeze.
    let is_recalled =
        || is_writeback && target.is_some_and(|it| it.state().usable(LeaseMode::Write).is_none());
    let _change = server.begin_change(call.request(), is_recalled)?;
    for inode in inodes.iter().flatten() {
        inode.state().prepare(call.request())?;
    }
    let mut identity = RequestId::new(server, call.request())?.only_in(checked_in);
    let surrendered = call.surrender();
    let is_lease = call.request().is(OpCode::Lease);
    let returned = surrendered
        .map(|inode| inode.state().surrender(inode, is_lease))
        .transpose()?
        .flatten();
    if let [Some(file), _] = call.files() {
        // Returning a lease may have revealed a loss.
        file.state().check(call.request().is(OpCode::Fsync))?;
    }

    let request = call.request_mut();
    request.at = target.map_or(request.at, MfsInode::object);
    request.to = second.map_or(request.to, MfsInode::object);
    if let Some(target) = target.filter(|_| is_lease) {
        request.pos = target.state().retained_lease();
    }
    request.release = returned
        .as_ref()
        .map_or_else(HandleRelease::default, HandleRef::to_release);
    request.exempt = inodes.map(|inode| {
        // The server recalls every lease that is not listed, including this node's own.
        let inode =
            inode.filter(|inode| !surrendered.is_some_and(|other| core::ptr::eq(*inode, other)));
        inode
            .filter(|_| !request.touches_content())
            .and_then(|inode| inode.state().usable(LeaseMode::Read))
            .unwrap_or(0)
    });
    if request.wants(FileOption::UnderLease) {
        request.exempt[0] = request.handle;
    }
    request.options.set(FileOption::LeaseTarget, false);
    if [OpCode::Lookup, OpCode::Create, OpCode::Mkdir, OpCode::Open]
        .iter()
        .any(|code| request.is(*code))
    {
        request.options |= FileOption::LeaseFound;
        if target.is_some_and(|inode| !inode.state().has_lease()) {
            request.options |= FileOption::LeaseTarget;
        }
    }

    let logged = server.log_change(call)?;
    let begun = inodes.map(|inode| inode.map(|inode| inode.state().begin_call(call.request())));
    let result = server.transmit(call, &mut identity);
    for (index, pending) in begun.into_iter().enumerate() {
        if let Some(pending) = pending {
            pending.finish(result.is_ok().then_some(call), index == 0);
        }
    }
    let doubt = match result {
        Err(_) if checked_in.is_some() && !identity.was_sent() => Sent::Outdated,
        _ => Sent::InDoubt(Doubt::new(&identity)),
    };
    if let Err(error) = result {
        drop(returned);
        if let Some(logged) = logged.filter(|_| identity.was_sent()) {
            logged.keep_in_doubt();
        }
        if identity.is_in_doubt() {
            abandon(server, call, identity);
        }
        return (error == ECONNRESET).then_some(doubt).ok_or(error);
    }
    drop(identity);
    if let Some(returned) = returned {
        returned.confirm(&call.request().release);
    }
    let handle = adopt(server, target, call, &call.reply().target);
    let granted = handle.as_ref().filter(|_| call.reply().target.lease != 0);
    call.set_covering_lease(granted.map_or(call.request().exempt[0], HandleRef::id));
    if logged.is_some_and(|logged| !logged.finish(call)) {
        adopt_found(server, None, call);
        return Ok(doubt);
    }
    Ok(Sent::Answered(handle))
}

/// Applies one description of a reply to `inode`. Dropping the result releases an unused handle.
fn adopt(
    server: &'static FileServer,
    inode: Option<&MfsInode>,
    call: &FileCall<'_>,
    file: &FileDescription,
) -> Option<HandleRef> {
    let request = call.request();
    let writable = match file.lease {
        0 if request.is(OpCode::Open) => request.flags & O_ACCMODE != 0,
        0 => !request.is(OpCode::Duplicate),
        lease => lease == level::WRITE.into(),
    };
    let handle = HandleRef::register(server, call.generation(), file, writable);
    if let Some(inode) = inode {
        inode.state().learn(
            inode,
            call,
            &file.attr,
            handle.as_ref().filter(|_| file.lease != 0),
        );
    }
    handle
}

/// Like [`adopt`], for the file that the operation has found. A second call finds no handle.
pub(super) fn adopt_found(
    server: &'static FileServer,
    inode: Option<&MfsInode>,
    call: &mut FileCall<'_>,
) -> Option<HandleRef> {
    let handle = adopt(server, inode, call, &call.reply().found);
    call.reply_mut().found.handle = 0;
    handle
}

/// Has a worker withdraw the request of a killed task, which the server may still execute.
fn abandon(server: &'static FileServer, call: &FileCall<'_>, mut identity: RequestId) {
    let request = call.request();
    let under_lease = request.wants(FileOption::UnderLease);
    let barrier =
        (request.modifies() || request.is(OpCode::Lock)).then(|| server.unlocks.barrier());
    let changes = call.inodes().map(|inode| {
        let inode = inode.filter(|_| request.modifies())?.grab()?;
        Some(cache::AbandonedChange::new(inode, under_lease))
    });
    let (generation, has_effects) = (server.term().generation, barrier.is_some());
    let spawned = workqueue::spawn(move || {
        let mut call = FileCall::new(OpCode::Withdraw, 0);
        if server.transmit(&mut call, &mut identity).is_ok() {
            adopt(server, None, &call, &call.reply().target);
            adopt_found(server, None, &mut call);
        }
        drop((changes, barrier));
    });
    if spawned.is_err() {
        server.end_session(generation, "out of memory");
    } else if has_effects && is_dying() {
        server.unlocks.linger_for_barriers();
    }
}

/// Returns a lease under which the cache of `file` may be used for `mode`.
///
/// A `required` lease takes the file away from its other users. Mappings need one.
pub(super) fn acquire_lease(file: &MfsFile, mode: LeaseMode, required: bool) -> Result<LeaseId> {
    let (inode, mut refusals) = (file.inode(), 0);
    let cache = inode.state();
    let unwritten = cache.server.unwritten();
    let is_full = unwritten.is_some_and(|it| it.is_full_for(file.state().uid()));
    if is_full && mode == LeaseMode::Write && !required {
        return Err(EAGAIN);
    }
    let usable = || {
        let lease = cache.usable(mode);
        file.state().check(false).and(Ok(lease))
    };
    poll(Deadline::NEVER, RETRY_MS, |_| {
        let request = loop {
            if let lease @ Some(_) = usable()? {
                return Ok(lease);
            }
            if let Some(request) = cache.begin_request(mode, required)? {
                break request;
            }
        };
        let write = if mode == LeaseMode::Write {
            flag::LEASE_WRITE
        } else {
            0
        };
        let mut call = FileCall::new(
            OpCode::Lease,
            write | if required { flag::LEASE_REQUIRED } else { 0 },
        );
        call.set_inode(inode, true);
        call.set_file(file);
        match execute(cache.server, &mut call) {
            // The server is being switched off. It is about to be unreachable.
            Err(error) if error == ESHUTDOWN => {}
            // The data of the previous lease waits for space.
            Err(error) if lacks_space(error) => {}
            Err(error) if error == EINTR || (required && error != EAGAIN) => return Err(error),
            Err(_) if refusals == MAX_REFUSALS => return Err(EBUSY),
            Err(_) => refusals += 1,
            Ok(_) => {}
        }
        drop((call, request));
        match usable()? {
            None if !required => Err(EAGAIN),
            lease => Ok(lease),
        }
    })
}
