// SPDX-License-Identifier: GPL-2.0-only

//! Writeback after the loss of its lease: see [`crate::lease::version`].

use super::{
    cache::space::RefusedData,
    changes::Change,
    execute,
    handles::HandleRef,
    requests::{
        BareLease,
        Requester, //
    },
    session::FileServer, //
};
use crate::{
    lease::LeaseId,
    omfs::{
        count_writeback,
        lacks_space,
        server::shutdown, //
    },
    sys::{
        mfs::{
            call::FileCall,
            inode::{
                FilePlace,
                MfsInode, //
            },
        },
        wait::{
            poll,
            Deadline, //
        },
    },
};
use kernel::{
    cred::Credential,
    fs::file::flags::O_RDWR,
    prelude::*, //
};

/// The interval at which a hard mount retries a file that is busy, or a recovery that is blocked.
pub(super) const BUSY_MS: u32 = 5_000;

/// Executes the writeback in `call`. Fails with `ENOLINK` if another program has changed the file,
/// and with `EINPROGRESS` if the data has to wait for space.
pub(super) fn write_back(inode: &MfsInode, call: &mut FileCall<'_>) -> Result {
    let (cache, lease) = (inode.state(), call.request().handle);
    let result = poll(Deadline::NEVER, BUSY_MS, |_| loop {
        let used = cache.writeback_handle().unwrap_or(lease);
        call.request_mut().handle = used;
        match execute(cache.server, call) {
            Err(error) if error == ENOLINK => {}
            result => return result.and(Ok(Some(()))),
        }
        match resume(inode, used, &call.cred()) {
            Err(error) if (error == ETXTBSY || error == EBUSY) && cache.server.is_hard() => {
                pr_warn_ratelimited!(
                    "writeback to node {} waits for a program there that uses the file ({error:?})\n",
                    cache.server.node
                );
                return Ok(None);
            }
            resumed => resumed?,
        }
    });
    let is_late = core::mem::replace(&mut call.request_mut().handle, lease) != lease;
    if let Err(error) = result {
        return settle_failure(inode, call, error);
    }
    count_writeback(call.size());
    // During an outage, another program may have moved the file without the data.
    match cache.place_at_refusal() {
        Some(former) if is_late && inode.names() == 0 => keep(cache.server, call, Some(&former)),
        _ => Ok(()),
    }
}

/// Keeps the data in `call` for a rescued file.
#[inline(never)]
fn keep(server: &FileServer, call: &FileCall<'_>, former: Option<&FilePlace>) -> Result {
    let (change, order) = (Change::unwritten(call, former)?, server.log.clock() + 1);
    let unwritten = server.unwritten.as_ref().ok_or(ENOMEM)?;
    unwritten.keep(change, order, call.request().pos, call.size())
}

/// Keeps or gives up the data of a writeback that has failed with `error`.
#[inline(never)]
fn settle_failure(inode: &MfsInode, call: &mut FileCall<'_>, error: Error) -> Result {
    let (cache, server) = (inode.state(), inode.state().server);
    // The caller repeats the writeback.
    if error == EINTR || error == ENOMEM {
        return Err(error);
    }
    let fate = match lacks_space(error) {
        true => cache.note_refusal(inode, error),
        false => RefusedData::Lost,
    };
    if fate == RefusedData::Waits {
        call.reply_mut().result = error.to_errno().into();
        return Err(EINPROGRESS);
    }
    let former = cache.place_at_refusal();
    let is_abandoned = server.is_logging() && shutdown::has_begun();
    // The wait of a blocked recovery may be the only cause of a conflict.
    let is_superseded = error == ENOLINK && !server.was_blocked();
    if former.is_some() || (server.is_hard() || is_abandoned) && !is_superseded {
        keep(server, call, former.as_deref())?;
    }
    call.reply_mut().result = call.size() as i64;
    (fate == RefusedData::Obsolete).then_some(()).ok_or(error)
}

/// Replaces the lease `lost`, unless another batch of the writeback has done that.
#[inline(never)]
fn resume(inode: &MfsInode, lost: LeaseId, cred: &Credential) -> Result {
    inode
        .state()
        .resume(lost, |via| take_lease(inode, via, cred))
}

fn take_lease(inode: &MfsInode, mut via: HandleRef, cred: &Credential) -> Result<BareLease> {
    let requester = Requester::new(inode.state().server, cred);
    let mut has_reopened = false;
    loop {
        match requester.lease(&via) {
            Err(error) if error == EBADF && (via.is_stale() || !has_reopened) => {}
            result => return result,
        }
        via = requester.open(&inode.object(), O_RDWR, inode.place().as_ref())?;
        has_reopened = true;
    }
}
