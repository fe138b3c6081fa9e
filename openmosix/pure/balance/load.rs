// SPDX-License-Identifier: GPL-2.0-only

//! How loaded a node is, and what a process uses. Pure: it uses `core` only.
//!
//! The kernel samples, this module makes numbers of it that nodes can compare. Units are openMosix's: a load of
//! 100 is one process on a processor of speed 10000, the standard one; see [`metric`].
//!
//! Everything here uses `core` only, does not allocate, and does without floating point.

pub mod average;
pub mod memory;
pub mod metric;
pub mod power;
pub mod process;

pub use average::Average;
pub use memory::NodeMemory;
pub use metric::Processors;
