// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/names/` and `openmosix/pure/lease/nonblocking.rs`.
//!
//! The tests run the kernel's parser, walk, lease log, wire encoding and cache. [`tree`] simulates
//! the VFS. [`home`] and [`node`] stand in for `deputy/local/` and `guest/local/names.rs`,
//! which need the kernel, and must make the same calls in the same order.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod cache;
mod home;
pub(crate) mod node;
mod parse;
pub(crate) mod random;
mod tree;
