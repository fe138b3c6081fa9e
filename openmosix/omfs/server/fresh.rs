// SPDX-License-Identifier: GPL-2.0-only

//! The files that hard clients have just created or named, and that the disk may still lack.
//!
//! After a crash, the creator makes such a file again, with another object that only the creator
//! knows. The server therefore syncs the file before it tells a second hard client its object.
//! It does so for a new name too, because that client's changes may be repeated first.

use super::{
    handles::without_recalls,
    session::FileSession, //
};
use crate::{
    sys::{
        machine::now_ms,
        mfs::vfs::{
            self,
            VfsPath, //
        },
    },
    wire::files::{
        object_key,
        ObjectKey,
        ObjectName, //
    },
};
use kernel::{
    bindings::RENAME_EXCHANGE,
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// A record lasts at least this long. XFS and Btrfs write their journals every 30 seconds.
const PERIOD_MS: u64 = 40_000;

/// The node that has created each file, for the current and the previous period.
#[derive(Default)]
struct FreshFiles {
    creators: [RBTree<ObjectKey, u16>; 2],
    period: u64,
}

static FRESH: SetOnce<Pin<KBox<Mutex<FreshFiles>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let files = new_mutex!(FreshFiles::default(), "FRESH");
    FRESH.populate(KBox::pin_init(files, GFP_KERNEL)?);
    Ok(())
}

fn with_creators<T>(work: impl FnOnce(&mut [RBTree<ObjectKey, u16>; 2]) -> T) -> Option<T> {
    let mut files = FRESH.as_ref()?.lock();
    let period = now_ms() / PERIOD_MS;
    for _ in 0..(period - core::mem::replace(&mut files.period, period)).min(2) {
        let [current, previous] = &mut files.creators;
        *previous = core::mem::take(current);
    }
    Some(work(&mut files.creators))
}

/// Records that `node` has created a file. Without memory, syncs the file instead.
pub(super) fn note_created(object: &ObjectName, node: u16) {
    let is_recorded = with_creators(|[current, _]| {
        current
            .try_create_and_insert(object_key(object), node, GFP_KERNEL)
            .is_ok()
    });
    if is_recorded != Some(true) {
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
pub(super) fn note_changed(session: &FileSession, file: &VfsPath) {
    if let Some(object) = object_for(session, file) {
        share(&object, session.node.get());
        note_created(&object, session.node.get());
    }
}

/// Records a rename from the first directory and name to the second.
#[inline(never)]
pub(super) fn note_renamed(session: &FileSession, names: [(&VfsPath, &CStr); 2], flags: u32) {
    if !session.is_hard() {
        return;
    }
    for (dir, name) in names
        .into_iter()
        .skip(usize::from(flags & RENAME_EXCHANGE == 0))
    {
        if let Ok(file) = without_recalls(|| vfs::lookup(dir, name)) {
            note_changed(session, &file);
        }
    }
    // Another client may now remove the directory, in which a recovery would look for the file.
    let [(old_dir, _), (new_dir, _)] = names;
    if old_dir.inode().key() != new_dir.inode().key() {
        note_changed(session, old_dir);
    }
}

/// Like [`share`], for a file whose name the client may have had in its cache.
#[inline(never)]
pub(super) fn before_removal(session: &FileSession, file: &VfsPath) {
    if let Some(object) = object_for(session, file) {
        share(&object, session.node.get());
    }
}

/// Syncs a file that `node` has found, if another node has just created it.
pub(super) fn share(object: &ObjectName, node: u16) {
    let key = object_key(object);
    let creator = with_creators(|trees| trees.iter().find_map(|tree| tree.get(&key).copied()));
    if creator.flatten().is_some_and(|creator| creator != node) {
        sync(object);
    }
}

/// Keeps the record after a failure, so that the next lookup tries again.
fn sync(object: &ObjectName) {
    if without_recalls(|| vfs::commit_early(object)).is_ok() {
        with_creators(|trees| {
            trees
                .each_mut()
                .map(|tree| tree.remove(&object_key(object)))
        });
    }
}
