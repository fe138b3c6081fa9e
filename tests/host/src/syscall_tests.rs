// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/syscall`.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod calls;
mod clones;
mod fill;
mod filter;
mod forward;
mod golden;
mod hostile;
mod layout;
mod programs;
mod random;
mod rest;
mod routes;
mod sizes;
mod sockets;
pub(crate) mod space;
mod table;
