// SPDX-License-Identifier: GPL-2.0-only

//! The file client: sends operations, and keeps the caches of the affected files consistent.
//!
//! Every wait is killable. A killed task leaves its request to a worker, which withdraws it. Until
//! then no later change to the same file is sent, and the task's locks stay in place.
//!
//! # Lock order
//!
//! `OpenFile::shares` or `DelayedUnlocks::queue`, `FileShare::state`, `OpenFile::handles` or
//! `InodeCache::state`, then `RemoteHandles::table` or `i_lock`. All but the first two are
//! spinlocks, because eviction takes them during memory reclaim.

pub(super) mod cache;
pub(super) mod direct;
mod handles;
mod lanes;
pub(super) mod open;
pub(super) mod session;
pub(super) mod shares;
mod unlocks;
pub(super) mod users;

use super::monitor::is_dying;
use crate::{
    lease::{
        LeaseId,
        LeaseMode, //
    },
    link::Wait,
    sys::{
        mfs::{
            call::FileCall,
            checked,
            inode::{
                MfsFile,
                MfsInode, //
            },
        },
        wait::sleep_ms,
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode,
            F_RDLCK,
            F_UNLCK, //
        },
        files::{
            level,
            option,
            FileDescription,
            FileReply,
            HandleRelease,
            RangeLock, //
        },
    },
};
use handles::HandleRef;
use kernel::{
    fs::file::flags::O_ACCMODE,
    prelude::*, //
};
use lanes::RequestId;
use session::FileServer;

/// The pause before a required lease is requested again.
const RETRY_MS: u32 = 10;

/// How often the server may refuse a required lease. Each refusal takes it about a second.
const MAX_REFUSALS: u32 = 30;

/// Executes an operation for C.
pub(super) fn call(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<i64> {
    if let (true, [Some(file), _]) = (call.request().is(OpCode::Lock), call.files()) {
        let lock = RangeLock::parse(call.data().next().unwrap_or_default())?;
        let flags = call.request().flags;
        if flags & flag::LOCK_TEST == 0 {
            if lock.kind != F_UNLCK {
                return take_lock(server, file, &lock, call).and(Ok(0));
            }
            // Closing a file of an earlier session also releases the locks of the current one.
            if flags & flag::LOCK_FLOCK == 0 && !is_dying() {
                let _ = file.state().handle(file);
            }
            return file.state().unlock(lock, flags).and(Ok(0));
        }
        server.unlocks.wait_for_delayed(Wait::Killable)?;
    }
    execute(server, call)?;
    Ok(call.reply().result)
}

/// Takes or converts a lock, in order with the unlocks that have returned but not taken effect.
fn take_lock(
    server: &'static FileServer,
    file: &MfsFile,
    lock: &RangeLock,
    call: &mut FileCall<'_>,
) -> Result {
    let flags = call.request().flags;
    let mut wait = match flags & flag::LOCK_WAIT {
        0 => Wait::Killable,
        _ => Wait::Interruptible,
    };
    // A conversion admits others like an unlock. Any descriptor can downgrade a POSIX lock.
    if file.state().has_had_locks() || (flags & flag::LOCK_FLOCK == 0 && lock.kind == F_RDLCK) {
        server.unlocks.wait_for_barriers(wait)?;
    }
    loop {
        let before = server.unlocks.counted(lock.owner);
        server.unlocks.wait_for_delayed(wait)?;
        execute(server, call)?;
        if server.unlocks.counted(lock.owner) == before {
            return Ok(());
        }
        // Another thread's unlock has returned meanwhile, and may remove the new lock when it
        // takes effect. Until then the task may hold the lock, so a signal must not fail the call.
        wait = Wait::Killable;
    }
}

/// Executes an operation, and returns the handle that it has opened on its target.
fn execute(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<Option<HandleRef>> {
    let [file, file2] = call.files();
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
        let opened = send(server, call)?;
        let Err(error) = checked(call.reply().result) else {
            return Ok(opened);
        };
        adopt_found(server, None, call);
        let is_stale = [handle, handle2].iter().flatten().any(HandleRef::is_stale);
        match error {
            // The session has ended. The next round reopens the files, or fails.
            _ if error == EBADF && is_stale => {}
            _ if error == EBADF => return Err(EIO),
            // A broken lane has cancelled the wait for a lock, not a signal.
            _ if error == ERESTARTSYS && !current!().signal_pending() => {}
            _ => return Err(error),
        }
    }
}

/// Sends an operation once and applies the reply to its inodes.
fn send(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<Option<HandleRef>> {
    let inodes = call.inodes();
    let [target, second, third, _] = inodes;
    let committed = match OpCode::new(call.request().code) {
        Some(OpCode::Fsync) => target,
        Some(OpCode::Link) => second,
        Some(OpCode::Rename) => third,
        _ => None,
    };
    if committed.is_some_and(|inode| inode.state().take_damage()) {
        return Err(EIO);
    }
    for inode in inodes.iter().flatten() {
        inode.state().prepare(call.request())?;
    }
    let mut identity = RequestId::new(server, call.request())?;
    let surrendered = call.surrender();
    let returned = surrendered
        .map(|inode| inode.state().surrender(inode))
        .transpose()?
        .flatten();
    if let [Some(file), _] = call.files() {
        // Returning a lease may have revealed a loss.
        file.state().check(call.request().is(OpCode::Fsync))?;
    }

    let request = call.request_mut();
    request.at = target.map_or(request.at, MfsInode::object);
    request.to = second.map_or(request.to, MfsInode::object);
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
    if request.wants(option::UNDER_LEASE) {
        request.exempt[0] = request.handle;
    }
    request.options &= !option::LEASE_TARGET;
    if [OpCode::Lookup, OpCode::Create, OpCode::Mkdir, OpCode::Open]
        .iter()
        .any(|code| request.is(*code))
    {
        request.options |= option::LEASE_FOUND;
        if target.is_some_and(|inode| !inode.state().has_lease()) {
            request.options |= option::LEASE_TARGET;
        }
    }

    let begun = inodes.map(|inode| inode.map(|inode| inode.state().begin_call(call.request())));
    let result = server.transmit(call, &mut identity);
    for (index, pending) in begun.into_iter().enumerate() {
        if let Some(pending) = pending {
            pending.finish(result.is_ok().then_some(call), index == 0);
        }
    }
    if let Err(error) = result {
        drop(returned);
        if identity.is_in_doubt() {
            abandon(server, call, identity);
        }
        return Err(error);
    }
    if let Some(returned) = returned {
        returned.confirm(&call.request().release);
    }
    let handle = adopt(server, target, call, &call.reply().target);
    let granted = handle.as_ref().filter(|_| call.reply().target.lease != 0);
    call.set_covering_lease(granted.map_or(call.request().exempt[0], HandleRef::id));
    Ok(handle)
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
    let under_lease = request.wants(option::UNDER_LEASE);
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
    let (inode, mut asked, mut refusals) = (file.inode(), false, 0);
    let cache = inode.state();
    loop {
        let lease = cache.usable(mode);
        file.state().check(false)?;
        match lease {
            Some(lease) => return Ok(lease),
            None if asked && !required => return Err(EAGAIN),
            None if asked => sleep_ms(RETRY_MS)?,
            None => {}
        }
        let Some(_request) = cache.begin_request(mode, required)? else {
            continue;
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
        asked = true;
        match execute(cache.server, &mut call) {
            Err(error) if error == EINTR || (required && error != EAGAIN) => return Err(error),
            Err(_) if refusals == MAX_REFUSALS => return Err(EBUSY),
            Err(_) => refusals += 1,
            Ok(_) => {}
        }
    }
}
