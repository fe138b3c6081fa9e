// SPDX-License-Identifier: GPL-2.0-only

//! The refusals that the server's administrator can lift: a full, read-only or unmounted disk.
//!
//! The programs that made the changes have been told that they succeeded, so a recovery waits for the
//! remedy. After a forced unmount it takes such a refusal for final.

use super::{
    is_transient,
    Redo, //
};
use crate::{
    omfs::client::{
        log::LogEntry,
        requests::Requester,
        resume::BUSY_MS,
        session::FileServer, //
    },
    wire::files::{
        object_key,
        ObjectName, //
    },
};
use kernel::{
    cred::Credential,
    prelude::*, //
};

/// The interval at which a recovery asks for a disk. Each request extends the server's grace period.
const DISK_MS: u32 = 1_000;

/// Returns what a recovery waits for after `error`, if anything.
fn remedy(error: Error) -> Option<&'static str> {
    match error {
        error if error == ENOSPC => Some("space"),
        error if error == EDQUOT => Some("quota"),
        error if error == EROFS => Some("write access"),
        error if error == ENODEV => Some("a disk"),
        _ => None,
    }
}

/// Returns whether a step that has failed with `error` may still succeed.
pub(super) fn may_pass(error: Error) -> bool {
    is_transient(error) || remedy(error).is_some()
}

/// Waits until the server has mounted the disks of the log and of the open files.
#[inline(never)]
pub(super) fn await_disks(server: &'static FileServer, generation: u32) -> Result {
    let (mut mounts, mut has_warned) = (KVec::new(), false);
    let mut await_disk = |object: &ObjectName, cred: &Credential| -> Result {
        // The first word of a key identifies the mount.
        let (mount, requester) = (
            object_key(object)[0],
            Requester::recovering(server, cred, generation),
        );
        while !mounts.contains(&mount) {
            match requester.attributes(object) {
                Err(error) if is_transient(error) => return Err(error),
                Err(error) if error == ENODEV && server.may_block_recovery() => {
                    if !core::mem::replace(&mut has_warned, true) {
                        pr_warn!(
                            "hard mounts of node {} wait for a disk that it had mounted before \
                             its reboot; 'umount -f' gives that disk up\n",
                            server.node
                        );
                    }
                    server.block_recovery(DISK_MS);
                }
                _ => mounts.push(mount, GFP_KERNEL)?,
            }
        }
        Ok(())
    };
    for entry in server.log.entries() {
        await_disk(&entry.change.request.at, &entry.change.cred)?;
    }
    let mut files = server.open_files.objects();
    files.try_for_each(|(object, cred)| await_disk(&object, &cred))
}

impl Redo {
    /// Retries `step` until no obstacle is left. The file is free for other programs meanwhile.
    pub(super) fn persist(
        &mut self,
        entry: &LogEntry,
        step: impl Fn(&mut Self, &LogEntry) -> Result,
    ) -> Result {
        loop {
            let result = step(self, entry);
            let awaited = result.err().and_then(remedy);
            let Some(awaited) = awaited.filter(|_| self.server.may_block_recovery()) else {
                return result;
            };
            pr_warn_ratelimited!(
                "hard mounts of node {} wait for {awaited} there, to restore {:?} of user {} \
                 after its crash; 'umount -f' gives that change up\n",
                self.server.node,
                entry.change.name(),
                entry.change.uid()
            );
            self.close()?;
            self.server.block_recovery(BUSY_MS);
        }
    }
}
