// SPDX-License-Identifier: GPL-2.0-only

//! The [exclusive leases](crate::lease::exclusive) in this node's table.

use super::{
    locked,
    next_id,
    pins::PermitHandle,
    wake_waiters, //
};
use crate::{
    lease::{
        exclusive::ExclusiveLease,
        table::FileKey,
        LeaseId,
        LeaseMode, //
    },
    sys::vfs::VfsPath, //
};
use kernel::{
    alloc::flags::__GFP_NOWARN,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    }, //
};

/// The leases, and the permits under which they are used.
pub(super) type ExclusiveTable = RBTree<FileKey, (ExclusiveLease, PermitHandle)>;

/// An entry in the table, which is removed when this is dropped.
pub(crate) struct ExclusiveHold {
    pub(crate) id: LeaseId,
    pub(crate) path: VfsPath,
}

impl ExclusiveHold {
    /// Leases the file at `path`, unless it has a blocking lease or is being changed.
    pub(crate) fn new(path: VfsPath, permit: PermitHandle) -> Option<Self> {
        let (inode, entry) = (path.inode(), (ExclusiveLease::default(), permit));
        let node = RBTreeNode::new(inode.key(), entry, GFP_KERNEL | __GFP_NOWARN).ok()?;
        let is_idle = locked(|state, _| {
            (!state.marks(inode).blocking).then(|| {
                state.exclusive.insert(node);
                inode.set_marks(state.marks(inode));
                inode.is_idle()
            })
        })?;
        let id = next_id();
        // Dropping the result removes the entry again.
        is_idle.then_some(Self { id, path })
    }

    fn update<R: Default>(&self, work: impl FnOnce(&mut ExclusiveLease, u64) -> R) -> R {
        locked(|state, now| {
            let entry = state.exclusive.get_mut(&self.path.inode().key());
            entry.map(|(lease, _)| work(lease, now)).unwrap_or_default()
        })
    }

    /// See [`ExclusiveLease::take_changed`].
    pub(crate) fn take_changed(&self) -> bool {
        self.update(|lease, _| lease.take_changed())
    }

    /// See [`ExclusiveLease::begin`]. The permit must have begun.
    pub(crate) fn begin(&self, wanted: LeaseMode) -> Option<LeaseMode> {
        locked(|state, now| {
            let key = self.path.inode().key();
            let (lease, _) = state.exclusive.get_mut(&key)?;
            (!state.table.has_leases(key)).then(|| lease.begin(wanted, now))?
        })
    }

    /// See [`ExclusiveLease::stall`].
    pub(crate) fn stall(&self) {
        self.update(|lease, _| lease.stall());
    }

    /// Lets the accesses of other tasks proceed.
    pub(crate) fn end(&self) {
        if self.update(ExclusiveLease::end) {
            wake_waiters();
        }
    }
}

impl Drop for ExclusiveHold {
    fn drop(&mut self) {
        self.end();
        let inode = self.path.inode();
        locked(|state, _| {
            state.exclusive.remove(&inode.key());
            inode.set_marks(state.marks(inode));
        });
    }
}

/// Returns whether the current task may access `file`, after a wait of up to `ms`.
#[cfg(CONFIG_OPENMOSIX_MFS)]
pub(crate) fn admit(file: FileKey, mode: LeaseMode, ms: u32) -> bool {
    super::wait_for(crate::sys::wait::Wait::Killable, ms, |state, now| {
        let Some((lease, permit)) = state.exclusive.get_mut(&file) else {
            return true;
        };
        if permit.is_own() {
            lease.note_own(mode);
            return true;
        }
        let is_admitted = lease.admit(mode, now);
        if !is_admitted {
            permit.recall();
        }
        is_admitted
    })
}
