// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the changes of hard clients from depending on those of local programs and soft clients.
//!
//! These have no log, so a crash may undo their changes for good. A client's recovery would then miss
//! the file that it has written, or find an old file under the name that it has reused. The server
//! therefore syncs such changes first. An fsnotify mark tells them from the logged ones.

use super::{
    handles::without_recalls,
    handover,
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
            UNLOGGED_ANY,
            UNLOGGED_NAME,
            UNLOGGED_NOT_APPEND, //
        }, //
    },
    wire::files::{
        object_key,
        FileOption,
        FileRequest,
        ObjectName, //
    }, //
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

/// By the first word of the mount's keys.
type SyncsByMount = RBTree<u64, MountSyncs>;

static SYNCS: SetOnce<Pin<KBox<Mutex<SyncsByMount>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let mounts = new_mutex!(SyncsByMount::new(), "SYNCS");
    SYNCS.populate(KBox::pin_init(mounts, GFP_KERNEL)?);
    Ok(())
}

/// Runs `work` on the record of the mount of `object`. Without memory, files are synced again.
fn with_mount<T>(object: &ObjectName, work: impl FnOnce(&mut MountSyncs) -> T) -> Option<T> {
    let (key, mut mounts) = (object_key(object)[0], SYNCS.as_ref()?.lock());
    if mounts.get(&key).is_none() {
        (mounts.try_create_and_insert(key, MountSyncs::default(), GFP_KERNEL)).ok()?;
    }
    mounts.get_mut(&key).map(work)
}

/// Returns whether the current task works for a hard client, or on the server's own records.
pub(crate) fn is_logged() -> bool {
    let exemption = Exemption::current();
    exemption.is_logged || exemption.all
}

/// Returns whether the current task appends to a file for a client.
pub(crate) fn is_appending() -> bool {
    Exemption::current().is_append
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
    forget(file, i64::MAX);
}

/// Syncs the unlogged changes of `file`, which the client of `session` changes or is about to change.
/// Returns whether there were any.
#[inline(never)]
pub(super) fn sync(session: &FileSession, file: &VfsPath) -> bool {
    let Some(object) = pending(session, file, UNLOGGED_ANY, file) else {
        return false;
    };
    let synced_at = write(file, &object);
    // Until the mark is clean, concurrent requests wait for these commits too.
    if !vfs::is_directory(file.inode()) {
        handover::commit_writers(session, &object);
    }
    forget(file, synced_at);
    true
}

/// Like [`sync`], before the client gets a write lease. Its log then relies on the modification time.
#[inline(never)]
pub(super) fn sync_content(session: &FileSession, file: &VfsPath) -> bool {
    if session.is_hard() {
        // Without those times on the disk, a recovery reports the file.
        let _ = vfs::note_unbuffered(file);
    }
    sync(session, file)
}

/// Returns whether a program without a log has changed `file` since the sync for `request`.
#[inline(never)]
pub(super) fn has_intervened(session: &FileSession, request: &FileRequest, file: &VfsPath) -> bool {
    let kind = match request.appends() {
        true => UNLOGGED_NOT_APPEND,
        false => UNLOGGED_ANY,
    };
    !request.wants(FileOption::UnderLease) && is_changed(session, file, kind)
}

/// Like [`sync`], before the client opens `file` or appends to it. A recovery can repeat an append
/// among those of other programs.
#[inline(never)]
pub(super) fn sync_unless_appended(session: &FileSession, file: &VfsPath, object: &ObjectName) {
    if is_changed(session, file, UNLOGGED_NOT_APPEND) || handover::is_overwritten(object) {
        sync(session, file);
    }
}

/// Syncs the changes that have preceded a required write lease, whose writeback syncs nothing.
///
/// Programs wait for that lease, so it must not wait for a commit. If the client's own log may have the
/// file, this fails with `EAGAIN`, unless the file `was_synced` by [`sync`] just before.
#[inline(never)]
pub(super) fn sync_required(session: &FileSession, file: &VfsPath, was_synced: bool) -> Result {
    match pending(session, file, UNLOGGED_ANY, file) {
        Some(object) if !was_synced && handover::is_last_writer(session, &object) => {
            return Err(EAGAIN)
        }
        Some(object) => forget(file, write(file, &object)),
        None => {}
    }
    Ok(())
}

/// Like [`sync`], for a directory that the client has removed from `parent`.
#[inline(never)]
pub(super) fn sync_removed(session: &FileSession, dir: &VfsPath, parent: &VfsPath) {
    if let Some(object) = pending(session, dir, UNLOGGED_ANY, parent) {
        forget(dir, write(dir, &object));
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
    if let Some(object) = pending(session, file, UNLOGGED_NAME, via) {
        forget(file, write(file, &object));
    }
}

/// Returns whether `session` is hard, and the disk may lack a change of `kind` of `file`.
fn is_changed(session: &FileSession, file: &VfsPath, kind: u32) -> bool {
    session.is_hard() && vfs::unlogged_at(file.inode(), kind, 0) != 0
}

/// Returns the object of `via` if `file` [`is_changed`].
fn pending(session: &FileSession, file: &VfsPath, kind: u32, via: &VfsPath) -> Option<ObjectName> {
    let mut object = ObjectName::default();
    (is_changed(session, file, kind) && without_recalls(|| vfs::encode(via, &mut object)).is_ok())
        .then_some(object)
}

/// Records that the disk has the changes of `file` up to `synced_at`.
fn forget(file: &VfsPath, synced_at: i64) {
    vfs::unlogged_at(file.inode(), UNLOGGED_ANY, synced_at);
}

/// Brings the changes of `file` to the disk by a sync of `object`, unless a complete sync has done so.
/// Returns the time up to which the disk has them.
#[inline(never)]
fn write(file: &VfsPath, object: &ObjectName) -> i64 {
    let completed_at = with_mount(object, |it| it.completed_at).unwrap_or(0);
    let changed_at = vfs::unlogged_at(file.inode(), UNLOGGED_ANY, 0);
    if changed_at <= completed_at {
        return completed_at;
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
    result.map_or(completed_at, |_| began)
}
