// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the change of a hard client from depending on a name that the disk may still have.
//!
//! A client's recovery repeats only its own changes. If it has reused a name that another program has
//! just freed, it would find the old file in its place. Another hard client [commits](super::handover)
//! its removal. All other changes show in the directory's modification time, and the server syncs them.

use super::{
    handles::without_recalls,
    handover::{
        self,
        ChangeKind, //
    },
    recent::{
        RecentMap,
        PERIOD_MS, //
    },
    session::FileSession,
    survivors, //
};
use crate::{
    sys::{
        machine::now_ns,
        mfs::vfs::{
            self,
            VfsPath, //
        },
        task::realtime_offset_ns,
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            FileRequest,
            ObjectKey,
            ObjectName, //
        },
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
    time::NSEC_PER_MSEC,
};

/// The modification time of each directory after its last sync or change by a hard client.
type DirectoryTimes = RecentMap<ObjectKey, i128>;

static DIRECTORIES: SetOnce<Pin<KBox<Mutex<DirectoryTimes>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let directories = new_mutex!(RecentMap::new(), "DIRECTORIES");
    DIRECTORIES.populate(KBox::pin_init(directories, GFP_KERNEL)?);
    Ok(())
}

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
        let is_known = is_followed && sync_foreign_changes(self.object, self.dir);
        let result = survivors::follow(request, self.object, self.dir, work);
        if is_known {
            note_directory(self.object, self.dir);
        }
        let is_changed = result.is_ok_and(|it| it != 0 || !request.is(OpCode::Create));
        // The time of this change shows the other client's recovery that the disk has its removal.
        if is_followed && is_changed && self.claim(session, request) || was_unsettled {
            sync(self.object);
        }
        result
    }

    /// Returns whether the log of another client may still have the removal of the name.
    fn claim(&self, session: &FileSession, request: &FileRequest) -> bool {
        handover::claim(session, request, self.object, c"", ChangeKind::Shared);
        handover::claim(session, request, self.object, self.name, self.kind)
            == Some(ChangeKind::Removal)
    }
}

/// Syncs `dir` if a program without a log has just changed it. Returns false if one has done so again.
#[inline(never)]
pub(super) fn sync_foreign_changes(object: &ObjectName, dir: &VfsPath) -> bool {
    let mtime = vfs::mtime_ns(dir);
    let age = i128::from(now_ns() + realtime_offset_ns()) - mtime;
    let known = || DIRECTORIES.as_ref()?.lock().get(&object_key(object));
    if age.abs() >= i128::from(PERIOD_MS) * i128::from(NSEC_PER_MSEC) || known() == Some(mtime) {
        return true;
    }
    sync(object);
    note_time(object, mtime);
    vfs::mtime_ns(dir) == mtime
}

/// Leaves an error for the client's next commit.
fn sync(dir: &ObjectName) {
    let _ = without_recalls(|| vfs::commit_early(dir));
}

/// Records that a hard client has made or changed `dir`.
#[inline(never)]
pub(super) fn note_directory(object: &ObjectName, dir: &VfsPath) {
    note_time(object, vfs::mtime_ns(dir));
}

fn note_time(object: &ObjectName, mtime: i128) {
    if let Some(directories) = DIRECTORIES.as_ref() {
        // Without memory, the next change syncs the directory.
        let _ = directories.lock().insert(object_key(object), mtime);
    }
}
