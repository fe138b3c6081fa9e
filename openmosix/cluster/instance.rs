// SPDX-License-Identifier: GPL-2.0-only

//! The knowledge of the cluster with which this node decides, while openMosix is on.
//!
//! The decisions themselves are pure ([`crate::balance`]). The administrator's [settings] are kept while openMosix is off.

use super::{
    config,
    isa,
    settings::Settings,
    speed, //
};
use crate::{
    balance::{
        self,
        load::{
            metric::STANDARD_SPEED,
            NodeMemory,
            Processors, //
        },
        local_node::{
            LocalNode,
            Sample, //
        },
        vector::{
            Edition,
            Platform,
            Vector, //
        },
        view::Member, //
    },
    node_map::MAX_NODES,
    sys::{
        crypto,
        machine::{
            self,
            now_ms, //
        },
    },
    wire::id::{
        Ip,
        NodeId, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The balancer of a node, with its members on the heap.
pub(crate) type NodeBalancer = balance::Balancer<KVVec<Member>>;

/// The balancer, and what the administrator has set.
struct State {
    /// None while openMosix is off.
    balancer: Option<NodeBalancer>,
    settings: Settings,
}

/// See the module.
///
/// # Locks
///
/// `state` is a leaf: only pure code runs under it, which never waits.
#[pin_data]
struct Instance {
    #[pin]
    state: Mutex<State>,
}

static INSTANCE: SetOnce<Pin<KBox<Instance>>> = SetOnce::new();

/// Makes ready; there is no balancer yet.
pub(super) fn start() -> Result {
    let instance = KBox::pin_init(
        pin_init!(Instance {
            state <- new_mutex!(
                State {
                    balancer: None,
                    settings: Settings::new(),
                },
                "cluster::Instance::state"
            ),
        }),
        GFP_KERNEL,
    )?;
    INSTANCE.populate(instance);
    Ok(())
}

/// Calls `with` with the balancer; returns nothing while openMosix is off. May sleep for a moment; `with` must not wait.
pub(crate) fn with<R>(with: impl FnOnce(&mut NodeBalancer) -> R) -> Option<R> {
    INSTANCE.as_ref()?.state.lock().balancer.as_mut().map(with)
}

/// Returns what the administrator has set.
pub(crate) fn settings() -> Settings {
    INSTANCE
        .as_ref()
        .map_or(Settings::new(), |instance| instance.state.lock().settings)
}

/// Changes what the administrator has set.
pub(crate) fn set(change: impl FnOnce(&mut Settings) -> Result) -> Result {
    let mut state = INSTANCE.as_ref().ok_or(ENODEV)?.state.lock();
    let State { balancer, settings } = &mut *state;
    change(settings)?;
    if let Some(balancer) = balancer {
        settings.apply(&mut balancer.own);
    }
    Ok(())
}

/// Follows the configuration: makes a balancer for this node as it is now, or drops it if openMosix is off. A new one
/// begins with `sample`, because another node may ask at once whether there is room here.
///
/// Callers take turns.
pub(crate) fn refresh(sample: fn() -> Sample) -> Result {
    let instance = INSTANCE.as_ref().ok_or(ENODEV)?;
    let Some(me) = config::id_self() else {
        let old = instance.state.lock().balancer.take();
        drop(old);
        return Ok(());
    };
    if with(|balancer| balancer.own.node == me) != Some(true) {
        let mut new = make(me, &sample())?;
        let mut state = instance.state.lock();
        state.settings.apply(&mut new.own);
        let old = state.balancer.replace(new);
        drop(state);
        drop(old);
    }
    // A control connection may have come up while there was no balancer.
    update_address();
    set(|_| Ok(()))?;
    let mut nodes = KVVec::new();
    config::each(|id, ip| Ok(nodes.push((id, ip), GFP_KERNEL)?))?;
    let now_ms = now_ms();
    with(|balancer| {
        balancer
            .view
            .retain(|known| nodes.iter().any(|(id, _)| *id == known));
        for (id, ip) in &nodes {
            // A node that is known already stays as it is known.
            let _ = balancer.introduce(now_ms, unheard(*id, *ip));
        }
    });
    Ok(())
}

/// Copies this node's current address into its vector.
pub(super) fn update_address() {
    loop {
        let ip = config::ip_self();
        with(|balancer| balancer.set_address(ip.to_bytes()));
        // This call may have overwritten the newer address of a concurrent one.
        if config::ip_self() == ip {
            return;
        }
    }
}

/// Returns the vector of a node that has said nothing yet.
pub(super) fn unheard(id: NodeId, ip: Ip) -> Vector {
    Vector {
        edition: Edition::NONE,
        ..LocalNode::new(id, ip.to_bytes(), 0, Processors::new(1, STANDARD_SPEED)).vector()
    }
}

/// Returns what another node has to share to exchange processes with this one.
fn platform() -> Platform {
    let [a, b, c, d, ..] = machine::kind();
    Platform {
        kernel: u32::from_le_bytes([a, b, c, d]),
        isa: *isa::own(),
    }
}

fn make(me: NodeId, sample: &Sample) -> Result<NodeBalancer> {
    let cpus = machine::cpus();
    let processors = Processors::new(cpus, speed::measured());
    let address = config::ip_self().to_bytes();
    let mut own = LocalNode::new(me, address, config::new_life(), processors);
    own.platform = platform();
    own.sample(now_ms(), sample);
    let mut store = KVVec::with_capacity(MAX_NODES, GFP_KERNEL)?;
    store.extend_with(MAX_NODES, Member::EMPTY, GFP_KERNEL)?;
    let seed = u64::from_le_bytes(crypto::random());
    Ok(NodeBalancer::new(own, seed, store))
}

/// Returns the memory of this machine as it is now.
pub(crate) fn memory() -> NodeMemory {
    let total = machine::memory();
    NodeMemory {
        free: machine::free_memory().min(total),
        total,
        pressure: machine::memory_pressure(),
    }
}
