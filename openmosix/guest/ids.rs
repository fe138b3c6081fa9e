// SPDX-License-Identifier: GPL-2.0-only

//! Pid namespaces that give guests the same ids as at home.
//!
//! Different home nodes, and different containers on one home node, may use the same ids. Each pid
//! namespace at home therefore has its own counterpart on this node.
//!
//! Locks: `IdTable::entries` is a leaf; its holder may allocate memory.

use crate::{
    sys::guest::Ids,
    wire::id::NodeId, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SetOnce, //
    }, //
};

/// The counterpart of a pid namespace of a home node. Exists while it has guests.
struct IdEntry {
    home: NodeId,
    namespace: u64,
    ids: Arc<Ids>,
    guests: usize,
}

#[pin_data]
struct IdTable {
    #[pin]
    entries: Mutex<KVec<IdEntry>>,
}

static LIST: SetOnce<Pin<KBox<IdTable>>> = SetOnce::new();

/// Initializes the table.
pub(super) fn start() -> Result {
    let list = KBox::pin_init(
        pin_init!(IdTable {
            entries <- new_mutex!(KVec::new(), "guest::IdTable::entries"),
        }),
        GFP_KERNEL,
    )?;
    LIST.populate(list);
    Ok(())
}

/// A guest's reference to its pid namespace.
pub(crate) struct IdHolder(Arc<Ids>);

impl IdHolder {
    /// Finds or creates the counterpart of `namespace` on `home`. Must be called from a worker.
    pub(crate) fn new(home: NodeId, namespace: u64) -> Result<Self> {
        let mut list = LIST.as_ref().ok_or(ENODEV)?.entries.lock();
        let same = |entry: &&mut IdEntry| entry.home == home && entry.namespace == namespace;
        if let Some(entry) = list.iter_mut().find(same) {
            entry.guests += 1;
            return Ok(Self(entry.ids.clone()));
        }
        let ids = Arc::new(Ids::new()?, GFP_KERNEL)?;
        let entry = IdEntry {
            home,
            namespace,
            ids: ids.clone(),
            guests: 1,
        };
        list.push(entry, GFP_KERNEL)?;
        Ok(Self(ids))
    }

    /// Returns whether both holders refer to the same namespace.
    pub(crate) fn has_same_ids(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the namespace.
    pub(crate) fn ids(&self) -> &Ids {
        &self.0
    }
}

impl Drop for IdHolder {
    fn drop(&mut self) {
        let Some(table) = LIST.as_ref() else {
            return;
        };
        let mut list = table.entries.lock();
        let place = list
            .iter()
            .position(|entry| Arc::ptr_eq(&entry.ids, &self.0));
        let unused = place.filter(|&place| {
            list.get_mut(place).is_some_and(|entry| {
                entry.guests -= 1;
                entry.guests == 0
            })
        });
        let last = unused.and_then(|place| list.remove(place).ok());
        drop(list);
        drop(last);
    }
}
