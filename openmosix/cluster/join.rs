// SPDX-License-Identifier: GPL-2.0-only

//! Joining a cluster by an address.
//!
//! The node at that address lets this node in or says why not; all others it then knows from gossip. As long as none of
//! the addresses has a link they are called in turn, and now and then those that have none: so two parts of a cluster
//! find each other again that have forgotten each other.

use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex,
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::{
        Arc,
        Mutex,
        SetOnce, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

use super::config;
use crate::wire::id::{
    Ip,
    NodeId, //
};
use crate::{
    link::{
        reject::Refusal,
        Connection,
        Purpose, //
    },
    sys::{
        address::Address,
        workqueue, //
    },
    wire::PORT, //
};

/// Milliseconds between two rounds of a node that has no link to any of its addresses.
const ALONE_MS: u32 = 1_000;

/// Milliseconds between two rounds otherwise.
const LINKED_MS: u32 = 15_000;

/// Milliseconds that a call may take.
const CALL_MS: u32 = 3_000;

/// An address to join by.
#[derive(Clone, Copy)]
struct JoinAddress {
    ip: Ip,
    /// The node that was there.
    node: Option<NodeId>,
    /// The result of the last call, if there was one.
    result: Option<Result>,
}

impl JoinAddress {
    /// Returns a word: the state of the link, or why there is none.
    fn state(&self) -> &'static str {
        match self.result {
            _ if config::has_link(self.ip, self.node) => "up",
            None => "calling",
            Some(Ok(())) => "down",
            Some(Err(error)) => match error {
                error if error == ELOOP => "self",
                error if error == EACCES => Refusal::UnknownNode.name(),
                error if error == EADDRINUSE => Refusal::Conflict.name(),
                error if error == EKEYREJECTED => Refusal::NoKey.name(),
                error if error == EPROTONOSUPPORT => Refusal::Version.name(),
                error if error == EPROTO => Refusal::Malformed.name(),
                error if error == ECONNREFUSED => "off",
                _ => "silent",
            },
        }
    }
}

/// The addresses to join by.
///
/// # Locks
///
/// `places` is a leaf.
#[pin_data]
struct Joiner {
    #[pin]
    places: Mutex<KVVec<JoinAddress>>,
    #[pin]
    round: DelayedWork<Joiner>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Joiner { self.round }
}

static JOINER: SetOnce<Arc<Joiner>> = SetOnce::new();

/// Makes ready; there is nothing to join yet.
pub(super) fn start() -> Result {
    let joiner = Arc::pin_init(
        pin_init!(Joiner {
            places <- new_mutex!(KVVec::new(), "Joiner::places"),
            round <- new_delayed_work!("Joiner::round"),
        }),
        GFP_KERNEL,
    )?;
    JOINER.populate(joiner);
    Ok(())
}

/// These are the addresses from now on.
pub(super) fn set(ips: &[Ip]) -> Result {
    let joiner = JOINER.as_ref().ok_or(ENODEV)?;
    let mut places = KVVec::with_capacity(ips.len(), GFP_KERNEL)?;
    for ip in ips {
        let place = JoinAddress {
            ip: *ip,
            node: None,
            result: None,
        };
        places.push(place, GFP_KERNEL)?;
    }
    let old = core::mem::replace(&mut *joiner.places.lock(), places);
    drop(old);
    workqueue::run_now(joiner.clone());
    Ok(())
}

/// Shows the addresses, each with the node that is there, or 0, and the state of the link.
pub(crate) fn show(to: &SeqFile) -> Result {
    let joiner = JOINER.as_ref().ok_or(ENODEV)?;
    let mut number = 0;
    while let Some(place) = joiner.place(number) {
        let node = place.node.map_or(0, NodeId::get);
        seq_print!(to, "{} {node} {}\n", place.ip, place.state());
        number += 1;
    }
    Ok(())
}

impl WorkItem for Joiner {
    type Pointer = Arc<Joiner>;

    fn run(joiner: Arc<Joiner>) {
        let mut linked = false;
        let mut number = 0;
        while let Some(JoinAddress { ip, node, .. }) = joiner.place(number) {
            if config::has_link(ip, node) {
                linked = true;
            } else {
                linked |= joiner.call(number, ip);
            }
            number += 1;
        }
        if number > 0 {
            workqueue::run_after(joiner, if linked { LINKED_MS } else { ALONE_MS });
        }
    }
}

impl Joiner {
    fn place(&self, number: usize) -> Option<JoinAddress> {
        self.places.lock().get(number).copied()
    }

    /// Calls an address; whether there is a link now.
    fn call(&self, number: usize, ip: Ip) -> bool {
        let to = Address {
            ip: ip.to_bits(),
            port: PORT,
        };
        let called = Connection::dial_address(config::DIRECTORY, to, Purpose::Control, CALL_MS);
        let (node, result) = match called {
            Err(error) => (None, Err(error)),
            Ok(connection) => (Some(connection.peer()), config::joined(connection)),
        };
        let is_news = {
            let mut places = self.places.lock();
            let place = places.get_mut(number).filter(|place| place.ip == ip);
            place.is_some_and(|place| {
                place.node = node.or(place.node);
                place.result.replace(result) != Some(result)
            })
        };
        match result {
            Err(error) if is_news && error == EADDRINUSE => {
                pr_warn!("{ip} refused to admit this node: another node has its id\n");
            }
            Err(error) if is_news && error == EACCES => {
                pr_warn!("{ip} refused to admit this node: its cluster is closed\n");
            }
            Err(error) if is_news && error == EPROTONOSUPPORT => {
                pr_warn!(
                    "{ip} uses another protocol version: install the same release on both nodes\n"
                );
            }
            _ => (),
        }
        result.is_ok() && node.is_some()
    }
}
