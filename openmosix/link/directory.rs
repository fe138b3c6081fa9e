// SPDX-License-Identifier: GPL-2.0-only

//! The questions that connections have about the cluster.

use super::{
    reject::Refusal,
    Connection,
    Purpose, //
};
use crate::{
    sys::{
        address::Address,
        crypto, //
    },
    wire::id::{
        Ip,
        NodeId, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// One of the keys that nodes prove to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterKey {
    /// The key of this node.
    Current,
    /// The one before it, which other nodes may still have while the administrator changes it on one after the other.
    Old,
}

/// The nodes of the cluster and its key. Each operation that makes connections receives one.
pub(crate) trait Directory: Sync {
    /// Returns the id of this node, or nothing while openMosix is off.
    fn id(&self) -> Option<NodeId>;

    /// Returns a number that is another one after each start of openMosix here.
    fn life(&self) -> u32;

    /// Returns where `node` takes connections: the first place of all, or a later one.
    fn address(&self, node: NodeId, number: usize) -> Option<Address>;

    /// Returns whether there is a control connection to `node`.
    fn is_up(&self, node: NodeId) -> bool;

    /// Whether a known node has this address.
    fn is_known(&self, ip: Ip) -> bool;

    /// Returns whether the map has `node`, but not at the address `ip`.
    fn is_mapped_elsewhere(&self, node: NodeId, ip: Ip) -> bool;

    /// Whether a peer that has the key may be incarnation `life` of `node`, for this purpose.
    fn admits(&self, node: NodeId, life: u32, from: Ip, purpose: Purpose) -> Result<(), Refusal>;

    /// Whether there is a [`ClusterKey::Old`].
    fn has_old_key(&self) -> bool;

    /// Signs `data` with a cluster key. `ENOKEY`: there is no such key.
    fn sign(&self, key: ClusterKey, data: &[u8]) -> Result<[u8; crypto::SIZE]>;

    /// Takes the control connection that another node has made.
    fn joined(&self, connection: Arc<Connection>) -> Result;
}
