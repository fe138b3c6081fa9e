// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the changes of hard clients from depending on those of local programs and soft clients.
//!
//! These have no log, so a crash may undo their changes for good. A client's recovery would then miss
//! the file that it has written, or find an old file under the name that it has reused. The server
//! therefore syncs such changes first. An fsnotify mark tells them from the logged ones.

use super::{
    handles::without_recalls,
    handover,
    recent::RecentMap,
    session::{
        self,
        FileSession, //
    },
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
        ObjectKey,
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
    time::NSEC_PER_SEC,
};

/// How long a file is not synced again after a concurrent writer has made a sync futile.
const PAUSE_NS: i64 = 5 * NSEC_PER_SEC;

/// After this many syncs of files that one complete sync would have covered, the next is complete.
const MAX_SERIES: u32 = 8;

/// The syncs of one mount. All times are monotonic.
#[derive(Clone, Copy, Default)]
struct MountSyncs {
    /// The start of the last complete sync.
    completed_at: i64,
    /// The start of a series of syncs for changes that are all older, and its length.
    series: (i64, u32),
}

struct SyncTimes {
    /// By the first word of the mount's keys.
    mounts: RBTree<u64, MountSyncs>,
    /// The end of the pause of each file with a concurrent writer.
    pauses: RecentMap<ObjectKey, i64>,
}

static SYNCS: SetOnce<Pin<KBox<Mutex<SyncTimes>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let times = SyncTimes {
        mounts: RBTree::new(),
        pauses: RecentMap::new(),
    };
    SYNCS.populate(KBox::pin_init(new_mutex!(times, "SYNCS"), GFP_KERNEL)?);
    Ok(())
}

fn with_times<T>(work: impl FnOnce(&mut SyncTimes) -> T) -> Option<T> {
    Some(work(&mut SYNCS.as_ref()?.lock()))
}

/// Runs `work` on the record of the mount of `object`. Without memory, files are synced again.
fn with_mount<T>(object: &ObjectName, work: impl FnOnce(&mut MountSyncs) -> T) -> Option<T> {
    let key = object_key(object)[0];
    with_times(|SyncTimes { mounts, .. }| {
        if mounts.get(&key).is_none() {
            (mounts.try_create_and_insert(key, MountSyncs::default(), GFP_KERNEL)).ok()?;
        }
        mounts.get_mut(&key).map(work)
    })?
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
        with_mount(object, |it| it.completed_at = it.completed_at.max(began));
    })
}

/// Records that a hard client has created `file`.
pub(super) fn note_created(file: &VfsPath) {
    vfs::unlogged_at(file.inode(), false, i64::MAX);
}

/// Syncs the unlogged changes of `file`, which the client of `session` changes or is about to change.
#[inline(never)]
pub(super) fn sync(session: &FileSession, file: &VfsPath) {
    let Some(object) = pending(session, file, false, file) else {
        return;
    };
    if vfs::is_directory(file.inode()) {
        return write(file, &object);
    }
    let key = object_key(&object);
    if with_times(|it| it.pauses.get(&key)).flatten() > Some(now_ns()) {
        return;
    }
    write(file, &object);
    if vfs::unlogged_at(file.inode(), false, 0) == 0 {
        handover::commit_last(session, &object);
    } else {
        // Without a record, the next request syncs again.
        let _ = with_times(|it| it.pauses.insert(key, now_ns() + PAUSE_NS));
    }
}

/// Like [`sync`], once the client has a tentative write lease. No pause applies: a further change would
/// cancel the lease, and the writeback syncs nothing.
#[inline(never)]
pub(super) fn sync_leased(session: &FileSession, file: &VfsPath) {
    if let Some(object) = pending(session, file, false, file) {
        write(file, &object);
        handover::commit_last(session, &object);
    }
}

/// Like [`sync`], for a directory that the client has removed from `parent`.
#[inline(never)]
pub(super) fn sync_removed(session: &FileSession, dir: &VfsPath, parent: &VfsPath) {
    if let Some(object) = pending(session, dir, false, parent) {
        write(dir, &object);
    }
}

/// Syncs the creation or renaming of a file that the client has found in `parent`, unless it is a
/// regular one. All that the client does below a directory or a symbolic link depends on that.
#[inline(never)]
pub(super) fn sync_name(session: &FileSession, file: &VfsPath, parent: &VfsPath) {
    // A directory may be the root of another mount, and a link cannot be synced by itself.
    let via = match vfs::is_directory(file.inode()) {
        true => file,
        false if vfs::links(file.inode()) == u32::MAX => parent,
        false => return,
    };
    if let Some(object) = pending(session, file, true, via) {
        write(file, &object);
    }
}

/// Returns the object of `via` if `session` is hard, and the disk may lack a change of `file`, or only
/// `of_name`.
fn pending(
    session: &FileSession,
    file: &VfsPath,
    of_name: bool,
    via: &VfsPath,
) -> Option<ObjectName> {
    let mut object = ObjectName::default();
    (session.is_hard()
        && vfs::unlogged_at(file.inode(), of_name, 0) != 0
        && without_recalls(|| vfs::encode(via, &mut object)).is_ok())
    .then_some(object)
}

/// Brings the changes of `file` to the disk by a sync of `object`, unless a complete sync has done so.
#[inline(never)]
fn write(file: &VfsPath, object: &ObjectName) {
    let completed_at = with_mount(object, |it| it.completed_at).unwrap_or(0);
    let changed_at = vfs::unlogged_at(file.inode(), false, completed_at);
    if changed_at == 0 {
        return;
    }
    let began = now_ns();
    let is_long = with_mount(object, |it| {
        it.series = match it.series {
            (start, len @ ..MAX_SERIES) if changed_at < start => (start, len + 1),
            _ => (began, 0),
        };
        it.series.1 == MAX_SERIES
    });
    let whole = is_long == Some(true) && !session::is_freezing();
    let sync = || without_recalls(|| vfs::commit_early(object, whole));
    let result = match whole {
        true => follow_syncfs(object, sync),
        false => sync(),
    };
    // After a failure a later request tries again, and the client's commit meets the error.
    if result.is_ok() {
        vfs::unlogged_at(file.inode(), false, began);
    }
}
