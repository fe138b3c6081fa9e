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

/// Like [`note_created`], for the file that `session` has just given `name` in `dir`.
#[inline(never)]
pub(super) fn note_named(session: &FileSession, dir: &VfsPath, name: &CStr) {
    let mut object = ObjectName::default();
    let find = || vfs::encode(&vfs::lookup(dir, name)?, &mut object);
    if session.is_hard() && without_recalls(find).is_ok() {
        note_created(&object, session.node.get());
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
    if without_recalls(|| vfs::commit(object, false)).is_ok() {
        with_creators(|trees| {
            trees
                .each_mut()
                .map(|tree| tree.remove(&object_key(object)))
        });
    }
}
