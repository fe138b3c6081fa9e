// SPDX-License-Identifier: GPL-2.0-only

//! The files of one server that lack acknowledged data, until a program has learned of that.
//!
//! Such a file must not get a new name: it would replace a good file, or pass for a complete one. The
//! record outlives the inode and the mount. It ends when `write()` or `fsync()` has reported the
//! loss, or when the file is emptied or removed.

use crate::{
    sys::mfs::{
        call::FileCall,
        inode::MfsInode, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            ObjectKey,
            ObjectName, //
        },
    },
};
use kernel::{
    bindings::RENAME_EXCHANGE,
    new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    sync::SpinLock, //
};

/// The number of records. Further losses are only logged, and reported to open files.
const MAX_LOSSES: u32 = 1 << 18;

/// Returns a name that stands for the mount of `object`, and that no file has.
fn file_system(object: &ObjectName) -> ObjectName {
    [0, object_key(object)[0], 0, 0, 0, 0, 0, 0]
}

#[derive(Default)]
struct LossTable {
    files: RBTree<ObjectKey, Error>,
    count: u32,
}

/// See the module documentation.
#[pin_data]
pub(crate) struct Losses {
    #[pin]
    table: SpinLock<LossTable>,
}

impl Losses {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self { table <- new_spinlock!(LossTable::default(), "Losses::table") })
    }

    pub(crate) fn note(&self, object: &ObjectName, error: Error) {
        let Ok(node) = RBTreeNode::new(object_key(object), error, GFP_KERNEL) else {
            return;
        };
        let mut table = self.table.lock();
        if table.count < MAX_LOSSES && table.files.insert(node).is_none() {
            table.count += 1;
        }
    }

    /// Makes the next `syncfs()` of the file system of `object` fail.
    pub(super) fn note_unrepeated(&self, object: &ObjectName) {
        self.note(&file_system(object), EIO);
    }

    /// Fails with the cause of a file's loss, and forgets it.
    pub(crate) fn take(&self, object: &ObjectName) -> Result {
        let mut table = self.table.lock();
        let loss = table.files.remove(&object_key(object));
        table.count -= u32::from(loss.is_some());
        loss.map_or(Ok(()), Err)
    }

    fn collect(&self, inode: &MfsInode) {
        if inode.state().take_damage() {
            self.note(&inode.object(), EIO);
        }
    }

    fn check_name(&self, inode: &MfsInode) -> Result {
        self.collect(inode);
        let (key, process) = (object_key(&inode.object()), current!().group_leader().pid());
        let Some(error) = self.table.lock().files.get(&key).copied() else {
            return Ok(());
        };
        pr_warn_ratelimited!(
            "process {process} cannot rename or link a file that has lost data; \
             'sync FILE' accepts the loss\n"
        );
        Err(error)
    }

    /// Fails if `call` would hide a loss.
    pub(super) fn check(&self, call: &FileCall<'_>) -> Result {
        let request = call.request();
        match (OpCode::from_number(request.code), call.inodes()) {
            (Some(OpCode::Fsync), [Some(file), ..]) => self.collect(file),
            (Some(OpCode::Link), [_, Some(file), ..]) => self.check_name(file)?,
            (Some(OpCode::Rename), [_, _, Some(file), other]) => {
                self.check_name(file)?;
                if let Some(other) = other.filter(|_| request.flags & RENAME_EXCHANGE != 0) {
                    self.check_name(other)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails once after [`Self::note_unrepeated`].
    pub(super) fn check_sync(&self, object: &ObjectName) -> Result {
        self.take(&file_system(object))
    }
}
