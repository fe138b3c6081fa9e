// SPDX-License-Identifier: GPL-2.0-only

//! The files that hard clients have just created or named, and that the disk may still lack.
//!
//! After a crash, the creator makes such a file again, with another object that only the creator
//! knows. The server therefore syncs the file before it tells a second hard client its object.
//! It does so for a new name too, because that client's changes may be repeated first.

use super::{
    handles::without_recalls,
    handover::{
        self,
        ChangeKind, //
    },
    recent::RecentMap,
    session::FileSession,
    unlogged, //
};
use crate::{
    sys::mfs::vfs::{
        self,
        VfsPath, //
    },
    wire::files::{
        object_key,
        FileRequest,
        ObjectKey,
        ObjectName, //
    },
};
use kernel::{
    bindings::RENAME_EXCHANGE,
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The node that has created each file.
type Creators = RecentMap<ObjectKey, u16>;

static FRESH: SetOnce<Pin<KBox<Mutex<Creators>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let files = new_mutex!(Creators::new(), "FRESH");
    FRESH.populate(KBox::pin_init(files, GFP_KERNEL)?);
    Ok(())
}

fn with_creators<T>(work: impl FnOnce(&mut Creators) -> T) -> Option<T> {
    Some(work(&mut FRESH.as_ref()?.lock()))
}

/// Records that `node` has created a file. Without memory, syncs the file instead.
pub(super) fn note_created(object: &ObjectName, node: u16) {
    if with_creators(|it| it.insert(object_key(object), node)) != Some(Ok(())) {
        sync(object);
    }
}

/// Returns the object of `file` if `session` is hard.
fn object_for(session: &FileSession, file: &VfsPath) -> Option<ObjectName> {
    let mut object = ObjectName::default();
    (session.is_hard() && without_recalls(|| vfs::encode(file, &mut object)).is_ok())
        .then_some(object)
}

/// Like [`note_created`], for a new name of `file`, or a name that has been moved out of it.
#[inline(never)]
pub(super) fn note_changed(session: &FileSession, request: &FileRequest, file: &VfsPath) {
    if let Some(object) = object_for(session, file) {
        // The names in a directory do not depend on its own.
        if !vfs::is_directory(file.inode()) {
            handover::claim(session, request, &object, c"", ChangeKind::Other);
        }
        share(&object, session.node.get());
        note_created(&object, session.node.get());
    }
}

/// Records a rename from the first directory and name to the second.
#[inline(never)]
pub(super) fn note_renamed(
    session: &FileSession,
    request: &FileRequest,
    names: [(&VfsPath, &CStr); 2],
) {
    if !session.is_hard() {
        return;
    }
    for (dir, name) in names
        .into_iter()
        .skip(usize::from(request.flags & RENAME_EXCHANGE == 0))
    {
        if let Ok(file) = without_recalls(|| vfs::lookup(dir, name)) {
            note_changed(session, request, &file);
        }
    }
    // Another client may now remove the directory, in which a recovery would look for the file.
    let [(old_dir, _), (new_dir, _)] = names;
    if old_dir.inode().key() != new_dir.inode().key() {
        note_changed(session, request, old_dir);
    }
}

/// Has the disk take all that other programs have done to `file`, which `request` is about to remove.
#[inline(never)]
pub(super) fn before_removal(session: &FileSession, request: &FileRequest, file: &VfsPath) {
    if let Some(object) = object_for(session, file) {
        handover::claim(session, request, &object, c"", ChangeKind::Other);
        share(&object, session.node.get());
        if vfs::is_directory(file.inode()) {
            unlogged::sync(session, file);
        }
    }
}

/// Syncs a file that `node` has found, if another node has just created it.
pub(super) fn share(object: &ObjectName, node: u16) {
    let creator = with_creators(|it| it.get(&object_key(object)));
    if creator.flatten().is_some_and(|creator| creator != node) {
        sync(object);
    }
}

/// Keeps the record after a failure, so that the next lookup tries again.
fn sync(object: &ObjectName) {
    if without_recalls(|| vfs::commit_early(object, false)).is_ok() {
        with_creators(|it| it.remove(&object_key(object)));
    }
}
