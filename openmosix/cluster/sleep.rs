// SPDX-License-Identifier: GPL-2.0-only

//! The sleep of a home node, which its processes on other nodes outlast.
//!
//! ```text
//! home                                   the nodes of its guests
//!   Sleep, odd epoch    ───────▶           connections become dormant, clocks stop
//!                       ◀───────           SleepNoted
//!   sleeps, wakes, and calls all nodes
//!   Sleep, even epoch   ───────▶           connections have their usual timeout again
//!                       ◀───────           SleepNoted; so have those of home
//!   each deputy: SetClocks  ───▶           the clocks of its guest continue
//! ```
//!
//! A node counts its sleeps and wake-ups in its *epoch*.

use super::{
    config,
    peer::Peer, //
};
use crate::{
    link::dormancy::{
        self,
        ProcessHome, //
    },
    sys::{
        self,
        wait::{
            ignore_timeout,
            poll_until,
            Deadline, //
        },
        workqueue, //
    },
    wire::{
        codec,
        control::{
            Sleep,
            SleepNoted, //
        },
        id::NodeId,
        Kind, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Full,
            Relaxed, //
        },
        SetOnce, //
    },
};

/// Milliseconds for which a sleep waits for the acknowledgements.
const NOTED_MS: u32 = 2_000;

/// The epoch of this node.
static EPOCH: Atomic<u32> = Atomic::new(0);

/// Stops the clocks of the guests whose home node sleeps.
static STOP_CLOCKS: SetOnce<fn()> = SetOnce::new();

/// The sleep of a peer, and its knowledge of this node's.
pub(super) struct PeerSleep {
    /// The epoch that the peer has announced.
    epoch: Atomic<u32>,
    /// The epoch of this node that the peer has acknowledged.
    noted: Atomic<u32>,
}

impl PeerSleep {
    pub(super) fn new() -> Self {
        Self {
            epoch: Atomic::new(0),
            noted: Atomic::new(0),
        }
    }

    /// Returns whether the peer has yet to learn of this node's last sleep or wake-up.
    pub(super) fn is_behind(&self) -> bool {
        self.noted.load(Relaxed) != epoch()
    }
}

/// Initializes this module.
pub(crate) fn start(stop_clocks: fn()) -> Result {
    STOP_CLOCKS.populate(stop_clocks);
    sys::clocks::watch_sleep()
}

/// Returns whether a node with this epoch sleeps.
pub(crate) const fn is_asleep(epoch: u32) -> bool {
    epoch % 2 == 1
}

/// Returns the epoch of this node.
pub(crate) fn epoch() -> u32 {
    EPOCH.load(Relaxed)
}

/// Returns the epoch that another node has announced.
pub(crate) fn epoch_of(node: NodeId) -> u32 {
    config::peer(node).map_or(0, |peer| peer.sleep.epoch.load(Relaxed))
}

/// Returns whether a node is connected, and knows of this node's last sleep or wake-up.
pub(crate) fn is_in_touch(node: NodeId) -> bool {
    config::peer(node).is_some_and(|peer| peer.is_up() && !peer.sleep.is_behind())
}

/// Tells all nodes that this one goes to sleep, or has woken.
///
/// # Errors
///
/// `ETIMEDOUT` if a node on which this one has processes has not acknowledged the sleep.
pub(crate) fn announce(is_now: bool) -> Result {
    let before = epoch();
    if is_asleep(before) != is_now {
        // A concurrent caller has made the same change.
        let _ = EPOCH.cmpxchg(before, before.wrapping_add(1), Full);
    }
    if is_now {
        dormancy::set(ProcessHome::ThisNode, true)?;
    } else if dormancy::all_hosts(|_| false)? {
        // No process waits for the network.
        dormancy::set(ProcessHome::ThisNode, false)?;
    }
    config::each(|node, _| match config::peer(node).filter(|it| it.is_up()) {
        // One slow connection must not delay the others.
        Some(peer) => workqueue::spawn(move || tell(&peer)),
        None => Ok(()),
    })?;
    if !is_now {
        return Ok(());
    }
    // A node that has been out of reach since the last sleep still waits for its end.
    let has_waited = |peer: &Peer| !peer.is_up() && is_asleep(peer.sleep.noted.load(Relaxed));
    let is_informed = |peer: &Peer| !peer.sleep.is_behind() || has_waited(peer);
    let knows = |node| config::peer(node).is_some_and(|peer| is_informed(&peer));
    let is_known = || dormancy::all_hosts(knows) == Ok(true);
    ignore_timeout(poll_until(Deadline::ms(NOTED_MS), 10, is_known))?;
    is_known().then_some(()).ok_or(ETIMEDOUT)
}

/// Sends this node's epoch to a peer, unless this node has never slept.
pub(super) fn tell(peer: &Peer) {
    let epoch = epoch();
    if epoch != 0 {
        // A failure ends the connection, and the next one repeats the message.
        let _ = peer.send(Kind::Sleep, &codec::to_array::<_, 4>(&Sleep { epoch }));
    }
}

/// Handles the announcement of a peer.
pub(super) fn heard(peer: &Peer, Sleep { epoch }: Sleep) -> Result {
    // Two workers of the peer may have sent their epochs in the wrong order.
    if epoch.wrapping_sub(peer.sleep.epoch.load(Relaxed)) as i32 > 0 {
        follow(peer, epoch)?;
        let what = if is_asleep(epoch) { "asleep" } else { "awake" };
        pr_info!("node {} is {what}\n", peer.id());
    }
    peer.send(
        Kind::SleepNoted,
        &codec::to_array::<_, 4>(&SleepNoted { epoch }),
    )
}

fn follow(peer: &Peer, epoch: u32) -> Result {
    dormancy::set(ProcessHome::Peer(peer.id()), is_asleep(epoch))?;
    peer.sleep.epoch.xchg(epoch, Full);
    if let Some(stop_clocks) = STOP_CLOCKS.copy().filter(|_| is_asleep(epoch)) {
        stop_clocks();
    }
    Ok(())
}

/// Forgets the sleep of a peer that has restarted.
pub(super) fn restarted(peer: &Peer) {
    // Only a sleep allocates memory.
    let _ = follow(peer, 0);
}

/// Handles the acknowledgement of a peer. After a wake-up, the first one shows that the network is
/// back, so a node that stays silent from then on is lost.
pub(super) fn noted(peer: &Peer, noted: SleepNoted) -> Result {
    if noted.epoch != epoch() {
        return Ok(());
    }
    peer.sleep.noted.store(noted.epoch, Relaxed);
    dormancy::set(ProcessHome::ThisNode, is_asleep(noted.epoch))?;
    match noted.epoch == epoch() {
        true => Ok(()),
        // Another sleep has begun since the test.
        false => dormancy::set(ProcessHome::ThisNode, true),
    }
}
