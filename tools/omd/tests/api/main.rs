// SPDX-License-Identifier: GPL-2.0-only
//! The daemon as its clients see it, on fake `/proc` trees. Tests that need several users or a
//! browser are cluster scenarios.

mod documents;
mod events;
mod guards;
mod harness;
mod peers;
