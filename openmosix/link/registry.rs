// SPDX-License-Identifier: GPL-2.0-only

//! All connections of this node, so that those to a lost node can be ended at once.

use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SetOnce, //
    },
};

use super::{
    carrier::Carrier,
    dormancy::{
        self,
        ProcessHome, //
    },
};
use crate::{
    sys::address::is_local,
    wire::{
        hello::KEY,
        id::{
            Ip,
            NodeId, //
        },
    },
};

/// All connections.
///
/// Nothing is called under the lock but what ends or reroutes a [`Carrier`], or looks at it.
#[pin_data]
struct Registry {
    #[pin]
    connections: Mutex<KVVec<Arc<Carrier>>>,
}

static REGISTRY: SetOnce<Pin<KBox<Registry>>> = SetOnce::new();

/// Begins with an empty registry.
pub(super) fn start() -> Result {
    let registry = KBox::pin_init(
        pin_init!(Registry {
            connections <- new_mutex!(KVVec::new(), "Registry::connections"),
        }),
        GFP_KERNEL,
    )?;
    REGISTRY.populate(registry);
    Ok(())
}

/// Adds a connection. A node that tells another life than before has restarted: the connections of its former life end.
pub(super) fn add(new: Arc<Carrier>) -> Result {
    let registry = REGISTRY.as_ref().ok_or(ENODEV)?;
    let mut connections = registry.connections.lock();
    for other in connections
        .iter()
        .filter(|other| other.peer() == new.peer())
    {
        if new.life() != 0 && other.life() != 0 && other.life() != new.life() {
            other.cut();
        }
    }
    new.set_dormant(new.home().is_some_and(dormancy::is_dormant));
    Ok(connections.push(new, GFP_KERNEL)?)
}

/// The connection to a node in that life of it which has this name.
pub(super) fn find(node: NodeId, life: u32, token: &[u8; KEY]) -> Option<Arc<Carrier>> {
    let connections = REGISTRY.as_ref()?.connections.lock();
    let same = |it: &&Arc<Carrier>| it.peer() == node && it.life() == life && it.is(token);
    connections.iter().find(same).cloned()
}

/// Forgets a connection.
pub(super) fn remove(carrier: &Arc<Carrier>) {
    let Some(registry) = REGISTRY.as_ref() else {
        return;
    };
    let mut connections = registry.connections.lock();
    let place = connections
        .iter()
        .position(|other| Arc::ptr_eq(carrier, other));
    let removed = place.map(|place| connections.remove(place));
    drop(connections);
    drop(removed);
}

/// Reroutes the connections to incarnation `life` of a node that do not use the addresses `ends`.
pub(super) fn reroute(node: NodeId, life: u32, ends: (Ip, Ip)) {
    let Some(registry) = REGISTRY.as_ref() else {
        return;
    };
    for other in registry.connections.lock().iter() {
        if other.peer() == node && other.life() == life {
            other.reroute(|its| its == ends);
        }
    }
}

/// Reroutes the connections whose local address has been removed. A node with several addresses
/// can lose one that its control connections do not use. Ends those that have not been resumed in time.
pub(crate) fn review() {
    let Some(registry) = REGISTRY.as_ref() else {
        return;
    };
    // A review asks the directory, whose lock does not nest inside this one.
    let get = |at: usize| registry.connections.lock().get(at).cloned();
    for carrier in (0..).map_while(get) {
        carrier.reroute(|(here, _)| is_local(here));
        carrier.review();
    }
}

/// Calls `visit` for each connection of the processes of `home`.
pub(super) fn each_of(home: ProcessHome, visit: impl FnMut(&Arc<Carrier>)) {
    if let Some(registry) = REGISTRY.as_ref() {
        let connections = registry.connections.lock();
        let is_of_home = |it: &&Arc<Carrier>| it.home() == Some(home);
        connections.iter().filter(is_of_home).for_each(visit);
    }
}

/// Ends all connections to a node.
pub(crate) fn cut(node: NodeId) {
    let Some(registry) = REGISTRY.as_ref() else {
        return;
    };
    for other in registry.connections.lock().iter() {
        if other.peer() == node {
            other.cut();
        }
    }
}
