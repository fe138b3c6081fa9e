// SPDX-License-Identifier: GPL-2.0-only

//! The cluster as this node knows it: which nodes there are, how loaded they are, and what this node tells them.
//!
//! The administrator gives every node the cluster key, and either the same [map](crate::node_map) or an address to [`join`] by. A node
//! keeps a control connection to every other node that it knows of ([`peer`]); a node is *up* while its connection lives.
//! On these connections the nodes [`gossip`] about their load, and about nodes that come and go: [`events`] follows that.
//! The [`instance`] is what this node knows and decides with while openMosix is on.
//!
//! Nothing here moves a process: [`crate::placement`] does.

mod admit;
pub(crate) mod caching;
mod config;
mod events;
pub(crate) mod gossip;
mod instance;
pub(crate) mod isa;
mod join;
pub(crate) mod node_info;
mod parsed;
mod peer;
mod route;
pub(crate) mod settings;
pub(crate) mod sleep;
pub(crate) mod speed;
pub(crate) mod stats;

use kernel::prelude::*;

pub(crate) use config::{
    configure,
    dial,
    each,
    id_self,
    ip,
    is_up,
    off,
    seal_of_names,
    show, //
};
pub(crate) use events::await_nodes_changed;
pub(crate) use instance::{
    memory,
    refresh,
    set,
    settings,
    with, //
};
pub(crate) use join::show as show_joins;
pub(crate) use peer::{
    is_plain,
    name, //
};

/// Initializes the module. openMosix is off until the node is configured.
pub(crate) fn start() -> Result {
    instance::start()?;
    events::start()?;
    join::start()?;
    config::start()
}
