// SPDX-License-Identifier: GPL-2.0-only

//! The code of openMosix that uses only `core`.
//!
//! The kernel compiles this directory as its module `pure`. The host compiles the same files as the
//! library `pure`, which the tools, the simulator, the tests and the fuzzer use. In both, a module
//! has the path `crate::NAME`.

#![cfg_attr(not(CONFIG_OPENMOSIX), no_std)]

// The library encodes messages into vectors.
#[cfg(not(CONFIG_OPENMOSIX))]
extern crate alloc;

pub mod access;
pub mod backoff;
pub mod balance;
pub mod barrier;
pub mod dialogue;
pub mod events;
pub mod files;
pub mod lease;
pub mod limits;
pub mod local;
pub mod names;
pub mod node_map;
pub mod queries;
pub mod syscall;
pub mod wire;
