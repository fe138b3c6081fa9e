// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the change of a name by a hard client from depending on changes that the disk may lack.
//!
//! A client's recovery repeats only its own changes. If it has reused a name that another program has
//! just freed, it would find the old file in its place. Another hard client [commits](super::handover)
//! its removal, and the server [syncs](super::unlogged) those of all other programs.

use super::{
    handover::{
        self,
        ChangeKind, //
    },
    session::FileSession,
    survivors,
    unlogged, //
};
use crate::{
    sys::mfs::vfs::VfsPath,
    wire::{
        file_ops::OpCode,
        files::{
            FileRequest,
            ObjectName, //
        },
    },
};
use kernel::prelude::*;

/// The name that a request changes.
pub(super) struct ChangedName<'a> {
    object: &'a ObjectName,
    dir: &'a VfsPath,
    name: &'a CStr,
    kind: ChangeKind,
}

impl<'a> ChangedName<'a> {
    pub(super) fn new(
        object: &'a ObjectName,
        dir: &'a VfsPath,
        name: &'a CStr,
        is_freed: bool,
    ) -> Self {
        let kind = if is_freed {
            ChangeKind::Removal
        } else {
            ChangeKind::Other
        };
        Self {
            object,
            dir,
            name,
            kind,
        }
    }

    /// Runs `work`, which executes `request`, and keeps the records of the directory up to date.
    pub(super) fn follow(
        &self,
        session: &FileSession,
        request: &FileRequest,
        work: impl FnOnce() -> Result<i64>,
    ) -> Result<i64> {
        let is_followed = session.is_hard() && request.modifies();
        // A creation that finds its name taken changes nothing, and may be polling a lock.
        let is_creation = self.kind == ChangeKind::Other && !request.is(OpCode::Rename);
        let was_unsettled = is_followed
            && (!is_creation || handover::is_freed(self.object, self.name))
            && self.claim(session, request);
        if is_followed {
            unlogged::sync(session, self.dir);
        }
        let result = survivors::follow(request, self.object, self.dir, work);
        let is_changed = result.is_ok_and(|it| it != 0 || !request.is(OpCode::Create));
        // The time of this change shows the other client's recovery that the disk has its removal.
        if is_followed && is_changed && self.claim(session, request) || was_unsettled {
            handover::sync(self.object);
        }
        // A program may have changed the directory while the request has waited for it.
        if is_followed && is_changed {
            unlogged::sync(session, self.dir);
        }
        result
    }

    /// Returns whether the log of another client may still have the removal of the name, or a change
    /// of the directory's attributes.
    fn claim(&self, session: &FileSession, request: &FileRequest) -> bool {
        let of_dir = handover::claim(session, request, self.object, c"", ChangeKind::Shared);
        let of_name = handover::claim(session, request, self.object, self.name, self.kind);
        of_dir.is_some() || of_name == Some(ChangeKind::Removal)
    }
}
