// SPDX-License-Identifier: GPL-2.0-only

//! The refusals that the server's administrator can lift: a full, read-only or unmounted disk.
//!
//! The programs that made the changes have been told that they succeeded, so a recovery waits for the
//! remedy. After a forced unmount it takes such a refusal for final.

use super::{
    is_transient,
    Redo, //
};
use crate::omfs::client::{
    blocked,
    changes::Effect,
    log::LogEntry, //
};
use kernel::prelude::*;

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
            let may_wait =
                entry.change.effect != Effect::Failed && self.server.may_block_recovery();
            let Some(awaited) = awaited.filter(|_| may_wait) else {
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
            blocked::pause(self.server, self.generation)?;
        }
    }
}
