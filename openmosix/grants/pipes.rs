// SPDX-License-Identifier: GPL-2.0-only

//! The [loans](crate::local::pipes) of this node's pipes.
//!
//! Locks: `LOANS` nests outside the lock of a pipe, and is held across allocations.

use super::pins::PermitHandle;
use crate::{
    local::pipes::PipeLoan,
    sys::{
        fsnotify::FileWatch,
        task, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        Arc,
        Mutex,
        SetOnce, //
    },
};

/// The process at one end of a pipe.
pub(crate) struct PipeHolder {
    pub(crate) permit: PermitHandle,
    pub(crate) files: Arc<FileWatch>,
}

/// The loans, by the keys of their pipes. A registered end keeps its pipe open.
pub(crate) type LoanTable = RBTree<u64, PipeLoan<PipeHolder>>;

static LOANS: SetOnce<Pin<KBox<Mutex<LoanTable>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let table = new_mutex!(RBTree::new(), "grants::pipes::LOANS");
    LOANS.populate(KBox::pin_init(table, GFP_KERNEL)?);
    Ok(())
}

/// Runs `work` under the table's lock.
pub(crate) fn locked<R>(work: impl FnOnce(&mut LoanTable) -> Option<R>) -> Option<R> {
    work(&mut LOANS.as_ref()?.lock())
}

/// Ends the loan of a pipe. Returns whether its content has yet to come home.
pub(crate) fn recall(key: u64) -> bool {
    let is_away = locked(|loans| {
        let loan = loans.get_mut(&key)?;
        if !loan.revoke() {
            loans.remove(&key);
            return None;
        }
        for holder in loan.holders() {
            holder.permit.recall();
            // The guest may be waiting in another call.
            task::kick(holder.permit.deputy());
        }
        Some(())
    });
    is_away.is_some()
}
