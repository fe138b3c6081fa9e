// SPDX-License-Identifier: GPL-2.0-only

//! The files of one server that lack acknowledged data, until a program has learned of that.
//!
//! Such a file must not get a new name: it would replace a good file, or pass for a complete one. The
//! record outlives the inode and the mount. It ends when `write()` or `fsync()` has reported the
//! loss, when the file is emptied or removed, or when a second process insists on replacing a file.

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
    sync::SpinLock,
    task::Pid, //
};

/// The number of records. Further losses are only logged, and reported to open files.
const MAX_LOSSES: u32 = 1 << 18;

struct Loss {
    error: Error,
    /// The process whose attempt to replace a file has failed. Programs such as `mv` try again.
    refused: Option<Pid>,
}

#[derive(Default)]
struct LossTable {
    files: RBTree<ObjectKey, Loss>,
    count: u32,
    /// A change could not be repeated after a crash, and no `syncfs()` has reported that.
    fails_sync: bool,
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
        let loss = Loss {
            error,
            refused: None,
        };
        let Ok(node) = RBTreeNode::new(object_key(object), loss, GFP_KERNEL) else {
            return;
        };
        let mut table = self.table.lock();
        if table.count < MAX_LOSSES && table.files.insert(node).is_none() {
            table.count += 1;
        }
    }

    /// Makes the next `syncfs()` fail.
    pub(super) fn note_unrepeated(&self) {
        self.table.lock().fails_sync = true;
    }

    /// Fails with the cause of a file's loss, and forgets it.
    pub(crate) fn take(&self, object: &ObjectName) -> Result {
        let mut table = self.table.lock();
        let loss = table.files.remove(&object_key(object));
        table.count -= u32::from(loss.is_some());
        loss.map_or(Ok(()), |loss| Err(loss.error))
    }

    fn collect(&self, inode: &MfsInode) {
        if inode.state().take_damage() {
            self.note(&inode.object(), EIO);
        }
    }

    fn check_name(&self, inode: &MfsInode, replaces: bool) -> Result {
        self.collect(inode);
        let (object, process) = (inode.object(), current!().group_leader().pid());
        let mut table = self.table.lock();
        let Some(loss) = table.files.get_mut(&object_key(&object)) else {
            return Ok(());
        };
        if replaces && *loss.refused.get_or_insert(process) != process {
            drop(table);
            return self.take(&object).or(Ok(()));
        }
        let error = loss.error;
        drop(table);
        pr_warn_ratelimited!(
            "process {process} cannot rename or link a file that has lost data; \
             'sync FILE' accepts the loss\n"
        );
        Err(error)
    }

    /// Fails if `call` would hide a loss.
    pub(super) fn check(&self, call: &FileCall<'_>) -> Result {
        let request = call.request();
        match (OpCode::new(request.code), call.inodes()) {
            (Some(OpCode::Fsync), [Some(file), ..]) => self.collect(file),
            (Some(OpCode::Link), [_, Some(file), ..]) => self.check_name(file, false)?,
            (Some(OpCode::Rename), [_, _, Some(file), other]) => {
                self.check_name(file, other.is_some())?;
                if let Some(other) = other.filter(|_| request.flags & RENAME_EXCHANGE != 0) {
                    self.check_name(other, true)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails once after [`Self::note_unrepeated`].
    pub(super) fn check_sync(&self) -> Result {
        let fails = core::mem::take(&mut self.table.lock().fails_sync);
        (!fails).then_some(()).ok_or(EIO)
    }
}
