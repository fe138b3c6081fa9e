// SPDX-License-Identifier: GPL-2.0-only

//! A process arrives as a guest.
//!
//! A worker answers `Prepare`. A new task then receives the image, because only that task can build
//! its address space, and creates the other threads. All wait in the kernel until home sends
//! `Resume`.

mod collect;
pub(crate) mod leader;
pub(crate) mod thread;

/// Milliseconds between the end of the image and the commit.
pub(super) const COMMIT_MS: u32 = 60_000;
