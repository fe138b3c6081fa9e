// SPDX-License-Identifier: GPL-2.0-only

//! Connections between nodes.
//!
//! A [`Connection`] is one authenticated TCP connection. Between two nodes there is one with the purpose `Control`, and
//! two more for each migrated process: its call stream and its page stream ([`stream`]). No thread takes frames apart: the
//! task that waits for a frame reads it. Their connections are [used again](pool).
//!
//! The [`listener`] takes incoming connections, proves them by a [`handshake`], and queues them for
//! [`listener::next`]. The [`Directory`] answers what that needs to know about the cluster.

mod carrier;
pub(crate) mod channel;
pub(crate) mod connection;
mod directory;
pub(crate) mod dormancy;
mod handshake;
pub(crate) mod kick;
pub(crate) mod listener;
pub(crate) mod pool;
pub(crate) mod receiver;
mod registry;
pub(crate) mod reject;
mod resume;
mod sent_frames;
pub(crate) mod silence;
pub(crate) mod stream;

use crate::wire::id::{
    Ip,
    NodeId, //
};
use kernel::{
    fmt,
    prelude::*, //
};

pub(crate) use crate::sys::wait::{
    fatal_signal_pending,
    Deadline,
    Wait, //
};
pub(crate) use crate::wire::{
    hello::Purpose,
    Kind, //
};
pub(crate) use connection::Connection;
pub(crate) use directory::{
    ClusterKey,
    Directory, //
};
pub(crate) use handshake::{
    is_plain,
    measure_ciphers,
    set_plain, //
};
pub(crate) use registry::{
    cut,
    review, //
};

/// Initializes the module. No connection is made or accepted yet.
pub(crate) fn start() -> Result {
    listener::start()?;
    pool::start()?;
    dormancy::start()?;
    registry::start()
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        core::fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Ip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        core::fmt::Display::fmt(self, f)
    }
}
