// SPDX-License-Identifier: GPL-2.0-only

//! The files that recoveries have found on the disk, with the change time that each had then.
//!
//! A recovery changes the state by which the next one decides what the crash has undone. Without
//! this record, a client would create a file again whose removal another client has just repeated.
//! A recovery looks up all its names before its first change.

use crate::wire::{
    file_ops::OpCode,
    files::{
        object_key,
        FileAttributes,
        FileReply,
        FileRequest,
        FileTime,
        ObjectKey,
        ObjectName, //
    },
    id::NodeId,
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

/// The limit for one boot. A further file may be created again after its removal.
const MAX_FILES: usize = 250_000;

struct Survivor {
    ctime: FileTime,
    /// The only node whose recovery has found the file.
    finder: Option<NodeId>,
}

#[derive(Default)]
struct Survivors {
    files: RBTree<ObjectKey, Survivor>,
    count: usize,
}

static SURVIVORS: SetOnce<Pin<KBox<Mutex<Survivors>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let survivors = new_mutex!(Survivors::default(), "SURVIVORS");
    SURVIVORS.populate(KBox::pin_init(survivors, GFP_KERNEL)?);
    Ok(())
}

/// Learns from a restoring `Lookup` of `node`, or completes the reply to its `Getattr`.
#[inline(never)]
pub(super) fn exchange(node: NodeId, request: &FileRequest, reply: &mut FileReply) {
    if request.is(OpCode::Lookup) {
        note_found(&request.at, &reply.target.attr, node);
        note_found(&reply.object, &reply.found.attr, node);
    } else if request.is(OpCode::Getattr) {
        reply.before = first_ctime(&request.at, node).unwrap_or_default();
    }
}

/// Records that the recovery of `node` has found `object`, unless `attr` is empty.
fn note_found(object: &ObjectName, attr: &FileAttributes, node: NodeId) {
    let Some(survivors) = SURVIVORS.as_ref().filter(|_| attr.mode != 0) else {
        return;
    };
    let (mut survivors, key) = (survivors.lock(), object_key(object));
    if let Some(known) = survivors.files.get_mut(&key) {
        known.finder = known.finder.filter(|finder| *finder == node);
    } else if survivors.count < MAX_FILES {
        let survivor = Survivor {
            ctime: attr.times.ctime,
            finder: Some(node),
        };
        let added = (survivors.files).try_create_and_insert(key, survivor, GFP_KERNEL);
        survivors.count += usize::from(added.is_ok());
    }
}

/// Returns the first change time of a file that the recovery of another node than `node` has found.
fn first_ctime(object: &ObjectName, node: NodeId) -> Option<FileTime> {
    let survivors = SURVIVORS.as_ref()?.lock();
    let survivor = survivors.files.get(&object_key(object))?;
    (survivor.finder != Some(node)).then_some(survivor.ctime)
}
