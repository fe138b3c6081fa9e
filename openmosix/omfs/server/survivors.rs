// SPDX-License-Identifier: GPL-2.0-only

//! The files that recoveries have found on the disk, with the change time that each had then.
//!
//! A recovery changes the state by which the next one decides what the crash has undone. Without
//! this record, a client would create a file again whose removal another client has just repeated.
//! A recovery looks up all its names before its first change.
//!
//! A record holds only until a program removes the file or changes the directory. That program may have
//! consumed a file that the crash has left empty, and its creator then has to make it again.

use super::{
    handles::without_recalls,
    orphans, //
};
use crate::{
    sys::mfs::vfs::{
        self,
        VfsPath, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            FileAttributes,
            FileOption,
            FileReply,
            FileRequest,
            FileTime,
            ObjectKey,
            ObjectName, //
        },
        id::NodeId, //
    }, //
};
use kernel::{
    bindings::{
        RENAME_EXCHANGE,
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

/// The change time of a file that a program has removed since a recovery has found it.
const AFTER_CRASH: FileTime = FileTime {
    seconds: i64::MAX,
    nanoseconds: 0,
};

/// The condition under which a record holds.
#[derive(Clone, Copy, PartialEq)]
enum Validity {
    /// A recovery has removed the file.
    Always,
    /// The file exists, and is no directory.
    Existence,
    /// The directory has the modification time that the recoveries have left.
    Until(i128),
    /// A program has changed the directory.
    Never,
}

struct Survivor {
    ctime: FileTime,
    validity: Validity,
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
        let Some(known) = survivors.files.get(&object_key(&request.at)) else {
            return;
        };
        let is_valid = [Validity::Always, Validity::of(target)].contains(&known.validity);
        if target.mode == 0 && known.validity != Validity::Always {
            reply.before = AFTER_CRASH;
        } else if is_valid && known.finder != Some(node) {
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
        request.wants(FileOption::Restore) && request.modifies() && vfs::is_directory(path.inode());
    let before = is_followed.then(|| vfs::mtime_ns(path));
    let result = work();
    if let Some(before) = before {
        note_change(
            object,
            Validity::Until(before),
            Validity::Until(vfs::mtime_ns(path)),
        );
    }
    result
}

/// Runs `remove`, and keeps the record of `victim` valid if a recovery deletes that file with it.
#[inline(never)]
pub(super) fn follow_removal(
    request: &FileRequest,
    victim: &VfsPath,
    remove: &dyn Fn() -> Result<i64>,
) -> Result<i64> {
    let mut object = ObjectName::default();
    let is_followed = request.wants(FileOption::Restore)
        && request.flags & RENAME_EXCHANGE == 0
        && without_recalls(|| vfs::encode(victim, &mut object)).is_ok();
    let inode = victim.inode();
    let before = is_followed.then(|| match vfs::is_directory(inode) {
        true => Validity::Until(vfs::mtime_ns(victim)),
        false => Validity::Existence,
    });
    // Only the links of regular files are counted.
    let is_deleted = || vfs::links(inode) == u32::MAX || orphans::is_orphan(inode);
    remove().inspect(|_| {
        if let Some(before) = before.filter(|_| is_deleted()) {
            note_change(&object, before, Validity::Always);
        }
    })
}

#[inline(never)]
fn note_change(object: &ObjectName, before: Validity, after: Validity) {
    let Some(mut survivors) = SURVIVORS.as_ref().map(|it| it.lock()) else {
        return;
    };
    if let Some(known) = survivors.files.get_mut(&object_key(object)) {
        // A rename within one directory reports its change twice.
        let is_valid = [before, after].contains(&known.validity);
        known.validity = if is_valid { after } else { Validity::Never };
    }
}

impl Validity {
    /// Returns the condition for a file with `attr`.
    fn of(attr: &FileAttributes) -> Self {
        match attr.mode & S_IFMT {
            S_IFDIR => Self::Until(attr.times.mtime.to_ns()),
            _ => Self::Existence,
        }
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
                validity: Validity::of(attr),
                finder: Some(node),
            };
            let added = self.files.try_create_and_insert(key, survivor, GFP_KERNEL);
            self.count += usize::from(added.is_ok());
        }
    }
}
