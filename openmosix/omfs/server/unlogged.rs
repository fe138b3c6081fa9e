// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the changes of hard clients from depending on those of local programs and soft clients.
//!
//! These have no log, so a crash may undo their changes for good. A client's recovery would then miss
//! the file that it has written, or find an old file under the name that it has reused. The server
//! therefore syncs such changes first. An fsnotify mark tells them from the logged ones.

use super::{
    handles::without_recalls,
    session::FileSession, //
};
use crate::{
    sys::{
        machine::now_ns,
        mfs::{
            task::Exemption,
            vfs::{
                self,
                VfsPath, //
            },
        },
    },
    wire::files::{
        object_key,
        ObjectName, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The start of the last complete sync of each mount, by the first word of its keys.
type SyncTimes = RBTree<u64, i64>;

static SYNCS: SetOnce<Pin<KBox<Mutex<SyncTimes>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let syncs = new_mutex!(RBTree::new(), "SYNCS");
    SYNCS.populate(KBox::pin_init(syncs, GFP_KERNEL)?);
    Ok(())
}

/// Returns whether the current task works for a hard client, or on the server's own records.
pub(crate) fn is_logged() -> bool {
    let exemption = Exemption::current();
    exemption.is_logged || exemption.all
}

/// Runs `sync`, which writes the whole file system of `object` to the disk.
pub(super) fn follow_syncfs(
    object: &ObjectName,
    sync: impl FnOnce() -> Result<i64>,
) -> Result<i64> {
    let began = now_ns();
    sync().inspect(|_| {
        if let Some(syncs) = SYNCS.as_ref() {
            // Without a record, each file is synced again.
            let _ = (syncs.lock()).try_create_and_insert(object_key(object)[0], began, GFP_KERNEL);
        }
    })
}

/// Records that a hard client has created `file`.
pub(super) fn note_created(file: &VfsPath) {
    vfs::unlogged_at(file.inode(), i64::MAX);
}

/// Syncs `file` if `session` is hard and the disk may lack an unlogged change of it.
pub(super) fn sync(session: &FileSession, file: &VfsPath) {
    sync_through(session, file, file);
}

/// Like [`sync`], but syncs `via`. The sync of its parent covers a directory that has been removed.
#[inline(never)]
pub(super) fn sync_through(session: &FileSession, file: &VfsPath, via: &VfsPath) {
    if !session.is_hard() || vfs::unlogged_at(file.inode(), 0) == 0 {
        return;
    }
    // After a failure the next request tries again, and the client's commit meets the error.
    let _ = without_recalls(|| {
        let mut object = ObjectName::default();
        vfs::encode(via, &mut object)?;
        let syncs = SYNCS.as_ref().ok_or(ENOMEM)?;
        let synced_at = syncs.lock().get(&object_key(&object)[0]).copied();
        if vfs::unlogged_at(file.inode(), synced_at.unwrap_or(0)) != 0 {
            let began = now_ns();
            vfs::commit_early(&object)?;
            vfs::unlogged_at(file.inode(), began);
        }
        Ok::<_, Error>(())
    });
}
