// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/lease/` and `openmosix/pure/files/replay.rs`.
//!
//! The search runs the kernel's `LeaseTable`, `CacheState`, `Term` and `ReplaySlot`. [`world`]
//! simulates the network, the clock and the files. [`client`] and [`server`] stand in for the
//! callers in `openmosix/omfs/`, which need the kernel, and must make the same calls in the same
//! order.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod client;
mod contention;
mod exclusive;
mod holder;
pub(crate) mod map;
mod scenarios;
mod search;
mod server;
mod table;
mod version;
mod world;
