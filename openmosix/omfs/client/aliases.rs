// SPDX-License-Identifier: GPL-2.0-only

//! The new identities of files that this node has created again after a crash of their server.
//!
//! Inodes, locks and the log keep the old object. Each request and each reply is translated.

use crate::wire::files::{
    object_key,
    FileRequest,
    ObjectKey,
    ObjectName, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    sync::SpinLock, //
};

#[derive(Default)]
struct AliasMaps {
    new_by_old: RBTree<ObjectKey, ObjectName>,
    old_by_new: RBTree<ObjectKey, ObjectName>,
}

/// See the module documentation.
#[pin_data]
pub(super) struct ObjectAliases {
    #[pin]
    maps: SpinLock<AliasMaps>,
}

impl ObjectAliases {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self { maps <- new_spinlock!(AliasMaps::default(), "ObjectAliases::maps") })
    }

    pub(super) fn add(&self, old: &ObjectName, new: &ObjectName) -> Result {
        let forward = RBTreeNode::new(object_key(old), *new, GFP_KERNEL)?;
        let back = RBTreeNode::new(object_key(new), *old, GFP_KERNEL)?;
        let mut maps = self.maps.lock();
        maps.new_by_old.insert(forward);
        maps.old_by_new.insert(back);
        Ok(())
    }

    /// Gives the objects of `request` their names at the server.
    pub(super) fn to_server(&self, request: &mut FileRequest) {
        let maps = self.maps.lock();
        for object in [&mut request.at, &mut request.to] {
            *object = *maps.new_by_old.get(&object_key(object)).unwrap_or(object);
        }
    }

    /// Gives an object from a reply its name on this node.
    pub(super) fn to_client(&self, object: &mut ObjectName) {
        let mut maps = self.maps.lock();
        let Some(&old) = maps.old_by_new.get(&object_key(object)) else {
            return;
        };
        // The server may have a new key.
        if let Some(new) = maps.new_by_old.get_mut(&object_key(&old)) {
            *new = *object;
        }
        *object = old;
    }
}
