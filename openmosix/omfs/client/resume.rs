// SPDX-License-Identifier: GPL-2.0-only

//! Writeback after the loss of its lease: see [`crate::lease::version`].

use super::{
    changes::{
        Change,
        Effect, //
    },
    execute,
    handles::HandleRef,
    requests::{
        BareLease,
        Requester, //
    },
};
use crate::{
    lease::LeaseId,
    omfs::count_writeback,
    sys::{
        mfs::{
            call::FileCall,
            inode::MfsInode, //
        },
        wait::sleep_ms, //
    },
};
use kernel::{
    cred::Credential,
    fs::file::flags::O_RDWR,
    prelude::*, //
};

/// The interval at which a hard mount retries a file that is busy, or a recovery that is blocked.
pub(super) const BUSY_MS: u32 = 5_000;

/// Executes the writeback in `call`. Fails with `ENOLINK` if another program has changed the file.
pub(super) fn write_back(inode: &MfsInode, call: &mut FileCall<'_>) -> Result {
    let (cache, lease) = (inode.state(), call.request().handle);
    let result = loop {
        let used = cache.writeback_handle().unwrap_or(lease);
        call.request_mut().handle = used;
        match execute(cache.server, call) {
            Err(error) if error == ENOLINK => {}
            result => break result.map(drop),
        }
        let resumed = match resume(inode, used, &call.cred()) {
            Err(error) if (error == ETXTBSY || error == EBUSY) && cache.server.is_hard() => {
                pr_warn_ratelimited!(
                    "writeback to node {} waits for a program there that uses the file ({error:?})\n",
                    cache.server.node
                );
                sleep_ms(BUSY_MS)
            }
            resumed => resumed,
        };
        if resumed.is_err() {
            break resumed;
        }
    };
    call.request_mut().handle = lease;
    match (result, cache.server.unwritten.as_ref()) {
        (Ok(()), _) => count_writeback(call.size()),
        // The caller repeats the writeback after `EINTR` and `ENOMEM`.
        (Err(error), _) if [ENOLINK, EINTR, ENOMEM].contains(&error) => {}
        (_, Some(unwritten)) if cache.server.is_hard() => {
            let change = Change::new(Effect::Content, call)?;
            let order = cache.server.log.clock() + 1;
            unwritten.keep(change, order, call.request().pos, call.size())?
        }
        _ => {}
    }
    result
}

/// Replaces the lease `lost`, unless another batch of the writeback has done that.
#[inline(never)]
fn resume(inode: &MfsInode, lost: LeaseId, cred: &Credential) -> Result {
    let cache = inode.state();
    let Some(via) = cache.begin_resume(lost)? else {
        return Ok(());
    };
    cache.end_resume(take_lease(inode, via, cred))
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
