// SPDX-License-Identifier: GPL-2.0-only

//! Tells the balancer of the pipes that home relays for a guest, so that the
//! [adjacent stage](crate::balance::pipeline) can follow it.

use super::Deputy;
use crate::{
    balance::pipeline::StagePace,
    local::cached::PlainTransfer,
    sys::{
        pipes,
        task, //
    },
    wire::id::NodeId, //
};
use kernel::{
    sync::SetOnce,
    task::Task, //
};

/// Moves a task to the node of its neighbour, which has this pace, if that pays.
type FollowFn = fn(&Task, NodeId, StagePace) -> Option<()>;

static FOLLOW: SetOnce<FollowFn> = SetOnce::new();

/// Initializes this module.
pub(crate) fn start(follow: FollowFn) {
    FOLLOW.populate(follow);
}

impl Deputy {
    /// Counts a call that has transferred `len` bytes, if it has used the standard input or output.
    #[inline(never)]
    pub(super) fn count_relayed(&self, call: &PlainTransfer, len: u64) -> Option<()> {
        let at = usize::from(call.is_write);
        (call.fd as usize == at && pipes::describe(call.fd).is_some()).then_some(())?;
        let mut meter = self.state.lock().relayed[at];
        let pace = meter.add(len, || task::process_cpu_ns() / 1_000);
        self.state.lock().relayed[at] = meter;
        let (pace, neighbour) = (pace?, pipes::neighbour(call.fd)?);
        FOLLOW.copy()?(&neighbour, self.node, pace)
    }
}
