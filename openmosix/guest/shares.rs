// SPDX-License-Identifier: GPL-2.0-only

//! Gives the home nodes of the guests [equal shares](crate::balance::fair) of this node.

use super::table;
use crate::{
    cluster,
    sys::task,
    wire::id::NodeId, //
};
use kernel::prelude::*;

/// Counts the runnable threads of each home node. Called once in each period.
pub(crate) fn review() -> Result {
    let mut homes: KVec<(NodeId, u32)> = KVec::new();
    for guest in table::all()? {
        let running = guest.usable(task::running_threads(guest.task()));
        match homes
            .iter_mut()
            .find(|(home, _)| *home == guest.origin.node)
        {
            Some((_, sum)) => *sum = sum.saturating_add(running),
            None => homes.push((guest.origin.node, running), GFP_KERNEL)?,
        }
    }
    cluster::with(|balancer| balancer.share_out(&homes));
    Ok(())
}

/// Returns the nice value of a thread that has the value `at_home` on the node `home`.
pub(crate) fn nice(home: NodeId, at_home: i32) -> i32 {
    let added = cluster::with(|balancer| balancer.view.get(home).map(|it| it.nice));
    at_home
        .max(0)
        .saturating_add(added.flatten().unwrap_or(0).into())
}
