// SPDX-License-Identifier: GPL-2.0-only

//! The waits of a recovery whose server answers.
//!
//! Such a wait may outlast the server's grace period, so the recovery first restores the locks of
//! all files that it can open.

use super::{
    changes::Effect,
    locking,
    redo::is_transient,
    requests::Requester,
    resume::BUSY_MS,
    session::FileServer, //
};
use crate::{
    sys::mfs::task,
    wire::files::{
        object_key,
        ObjectName, //
    },
};
use kernel::prelude::*;

/// The intervals at which a recovery asks for a disk. The shorter one keeps the server's grace period
/// running, which delays all other clients.
const URGENT_DISK_MS: u32 = 1_000;
const DISK_MS: u32 = 3_000;

fn mount_of(object: &ObjectName) -> u64 {
    object_key(object)[0]
}

/// Iterates over the files that may have data to write back.
fn dirty_objects(server: &FileServer) -> impl Iterator<Item = ObjectName> + '_ {
    let writers = (server.handles.lessees()).filter(|cache| cache.writeback_lease().is_some());
    writers.filter_map(|cache| Some(cache.grab()?.object()))
}

/// Pauses the recovery of session `generation` before it retries a change.
pub(super) fn pause(server: &'static FileServer, generation: u32) -> Result {
    locking::restore_early(server, generation, &|_| true)?;
    server.block_recovery(BUSY_MS);
    Ok(())
}

/// Waits until the server has mounted the disks that the recovery of session `generation` needs.
#[inline(never)]
pub(super) fn await_disks(server: &'static FileServer, generation: u32) -> Result {
    let mut has_warned = false;
    loop {
        let missing = missing_mounts(server, generation)?;
        if missing.is_empty() {
            return Ok(());
        }
        let is_missing = |object: &ObjectName| missing.contains(&mount_of(object));
        if !server.may_block_recovery() {
            server.open_files.give_up(generation, is_missing);
            return Ok(());
        }
        locking::restore_early(server, generation, &|object| !is_missing(object))?;
        if !core::mem::replace(&mut has_warned, true) {
            pr_warn!(
                "hard mounts of node {} wait for a disk that is not mounted there as before; \
                 'umount -f' gives that disk up\n",
                server.node
            );
        }
        let has_changes = server.has_rebooted() && !server.log.is_empty()
            || dirty_objects(server).any(|object| !is_missing(&object));
        server.block_recovery(if has_changes { URGENT_DISK_MS } else { DISK_MS });
    }
}

/// Asks for the mounts of the open, locked and dirty files, and of the changes that have to be
/// repeated. Returns those that the server lacks.
#[inline(never)]
fn missing_mounts(server: &'static FileServer, generation: u32) -> Result<KVec<u64>> {
    let cred = task::current_cred();
    let requester = Requester::recovering(server, &cred, generation);
    let (mut asked, mut missing) = (KVec::new(), KVec::new());
    let mut ask = |object: &ObjectName| -> Result {
        if asked.contains(&mount_of(object)) {
            return Ok(());
        }
        asked.push(mount_of(object), GFP_KERNEL)?;
        match requester.attributes(object) {
            Err(error) if is_transient(error) => Err(error),
            Err(error) if error == ENODEV => Ok(missing.push(mount_of(object), GFP_KERNEL)?),
            _ => Ok(()),
        }
    };
    if server.has_rebooted() {
        for entry in (server.log.entries()).filter(|it| it.change.effect != Effect::Failed) {
            ask(&entry.change.request.at)?;
        }
    }
    (server.open_files.restorable_objects()).try_for_each(|object| ask(&object))?;
    server.locks.objects().try_for_each(|object| ask(&object))?;
    dirty_objects(server).try_for_each(|object| ask(&object))?;
    Ok(missing)
}
