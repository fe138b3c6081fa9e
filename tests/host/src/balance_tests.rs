// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/balance`.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod at_exec;
mod binding;
mod choice;
mod cluster;
mod cost;
mod data;
mod door;
mod filters;
mod gain;
mod gossip;
mod isa;
mod mask;
mod membership;
mod pipeline;
mod programs;
mod promise;
mod room;
mod shares;
mod start;
mod unprofitable;
mod usher;
mod world;
