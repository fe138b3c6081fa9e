// SPDX-License-Identifier: GPL-2.0-only

//! The files that recoveries have found on the disk, with the change time that each had then.
//!
//! A recovery changes the state by which the next one decides what the crash has undone. Without
//! this record, a client would create a file again whose removal another client has just repeated.
//! A recovery looks up all its names before its first change.
//!
//! The record of a directory holds only while no program has changed it. A program may have consumed
//! a file that the crash has left empty, and its creator then has to make it again.

use crate::{
    sys::mfs::vfs::{
        self,
        VfsPath, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            option,
            FileAttributes,
            FileReply,
            FileRequest,
            FileTime,
            ObjectKey,
            ObjectName, //
        },
        id::NodeId,
    },
};
use kernel::{
    bindings::{
        S_IFDIR,
        S_IFMT, //
    },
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
    /// The modification time after the last change by a recovery, unless a program has made one before.
    mtime: Option<i128>,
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

/// Learns from a restoring request of `node`, or completes the reply to its `Getattr`.
#[inline(never)]
pub(super) fn exchange(node: NodeId, request: &FileRequest, reply: &mut FileReply) {
    let Some(mut survivors) = SURVIVORS.as_ref().map(|it| it.lock()) else {
        return;
    };
    let target = &reply.target.attr;
    if request.is(OpCode::Lookup) {
        survivors.note_found(&request.at, target, node);
        survivors.note_found(&reply.object, &reply.found.attr, node);
    } else if request.is(OpCode::Getattr) {
        let is_valid = |known: &&Survivor| {
            target.mode & S_IFMT != S_IFDIR || known.mtime == Some(target.times.mtime.to_ns())
        };
        let known = survivors.files.get(&object_key(&request.at));
        if let Some(known) = known.filter(is_valid).filter(|it| it.finder != Some(node)) {
            reply.before = known.ctime;
        }
    }
}

/// Runs `work`, and keeps the record of `object` valid if a recovery changes that directory with it.
pub(super) fn follow<T>(
    request: &FileRequest,
    object: &ObjectName,
    path: &VfsPath,
    work: impl FnOnce() -> T,
) -> T {
    let is_followed =
        request.wants(option::RESTORE) && request.modifies() && vfs::is_directory(path.inode());
    let before = is_followed.then(|| mtime_of(path));
    let result = work();
    if let Some(before) = before {
        note_change(object, before, mtime_of(path));
    }
    result
}

#[inline(never)]
fn mtime_of(path: &VfsPath) -> i128 {
    let mut mtime = FileTime::default();
    vfs::mtime(path, &mut mtime);
    mtime.to_ns()
}

#[inline(never)]
fn note_change(object: &ObjectName, before: i128, after: i128) {
    let Some(mut survivors) = SURVIVORS.as_ref().map(|it| it.lock()) else {
        return;
    };
    if let Some(known) = survivors.files.get_mut(&object_key(object)) {
        // A rename within one directory reports its change twice.
        known.mtime = (known.mtime.filter(|it| [before, after].contains(it))).map(|_| after);
    }
}

impl Survivors {
    /// Records that the recovery of `node` has found `object`, unless `attr` is empty.
    fn note_found(&mut self, object: &ObjectName, attr: &FileAttributes, node: NodeId) {
        let key = object_key(object);
        if let Some(known) = self.files.get_mut(&key) {
            known.finder = known.finder.filter(|finder| *finder == node);
        } else if attr.mode != 0 && self.count < MAX_FILES {
            let survivor = Survivor {
                ctime: attr.times.ctime,
                mtime: Some(attr.times.mtime.to_ns()),
                finder: Some(node),
            };
            let added = self.files.try_create_and_insert(key, survivor, GFP_KERNEL);
            self.count += usize::from(added.is_ok());
        }
    }
}
