// SPDX-License-Identifier: GPL-2.0-only

//! The connections of processes whose home node sleeps. They outlast any silence.
//!
//! Connections of oMFS do not, because a sleeping client would block the files of other nodes.
//!
//! Locks: `DORMANT` is a leaf, which nests inside the lock of the [registry].

use super::{
    registry,
    silence, //
};
use crate::{
    sys::machine::now_ms,
    wire::id::NodeId, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The home node of the process to which a connection belongs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessHome {
    ThisNode,
    Peer(NodeId),
}

/// Dormant homes, and since when they are, in milliseconds since boot.
type DormantHomes = KVec<(ProcessHome, u64)>;

static DORMANT: SetOnce<Pin<KBox<Mutex<DormantHomes>>>> = SetOnce::new();

/// Initializes this module.
pub(super) fn start() -> Result {
    let dormant = new_mutex!(KVec::new(), "link::dormancy::DORMANT");
    DORMANT.populate(KBox::pin_init(dormant, GFP_KERNEL)?);
    Ok(())
}

/// Returns whether the connections of the processes of `home` are dormant.
pub(crate) fn is_dormant(home: ProcessHome) -> bool {
    let dormant = DORMANT.as_ref();
    dormant.is_some_and(|it| it.lock().iter().any(|(its, _)| *its == home))
}

/// Makes the present and future connections of the processes of `home` dormant, or ends that.
pub(crate) fn set(home: ProcessHome, is_now: bool) -> Result {
    let mut dormant = DORMANT.as_ref().ok_or(ENODEV)?.lock();
    match (dormant.iter().any(|(its, _)| *its == home), is_now) {
        (false, true) => dormant.push((home, now_ms()), GFP_KERNEL)?,
        (true, false) => dormant.retain(|(its, _)| *its != home),
        _ => return Ok(()),
    }
    drop(dormant);
    // Read the list again, in case another task has changed it meanwhile.
    registry::each_of(home, |carrier| carrier.set_dormant(is_dormant(home)));
    Ok(())
}

/// Returns whether `test` holds for each node on which this one has a connection for a process.
pub(crate) fn all_hosts(test: impl Fn(NodeId) -> bool) -> Result<bool> {
    let (mut hosts, mut result) = (KVec::new(), Ok(()));
    registry::each_of(ProcessHome::ThisNode, |carrier| {
        if !hosts.contains(&carrier.peer()) && result.is_ok() {
            result = hosts.push(carrier.peer(), GFP_KERNEL);
        }
    });
    result?;
    Ok(hosts.into_iter().all(test))
}

/// Ends the connections of homes that have slept for more than `limit_s`, unless that is 0.
pub(crate) fn enforce_limit(limit_s: u32) {
    let Some(dormant) = DORMANT.as_ref().filter(|_| limit_s > 0) else {
        return;
    };
    let limit_ms = (u64::from(limit_s) * 1_000).max(silence::timeout_ms().into());
    let count = dormant.lock().len();
    for at in 0..count {
        let entry = dormant.lock().get(at).copied();
        if let Some((home @ ProcessHome::Peer(_), since_ms)) = entry {
            if now_ms().saturating_sub(since_ms) >= limit_ms {
                registry::each_of(home, |carrier| carrier.cut());
            }
        }
    }
}
