// SPDX-License-Identifier: GPL-2.0-only

//! The inputs and results of placement decisions for one process.

pub(crate) mod calls;
pub(crate) mod cooldown;
mod exec;
mod gain;
pub(crate) mod history;
mod memory;
pub(crate) mod placing;
pub(crate) mod rules;
pub(crate) mod usage;
