// SPDX-License-Identifier: GPL-2.0-only

//! The pure modules of openMosix, compiled for the host.
//!
//! They are the very files that the kernel is built from. Their tests are here and not there.

#![allow(
    dead_code,
    unused_imports,
    reason = "the kernel is what uses these modules"
)]

#[path = "../../../openmosix"]
mod pure {
    pub(crate) mod balance;
    pub(crate) mod lease;
    pub(crate) mod names;
    pub(crate) mod syscall;
    pub(crate) mod wire;
}

#[path = "../../../openmosix/checkpoint"]
mod checkpoint {
    pub(crate) mod queries;
}

#[path = "../../../openmosix/cluster"]
mod cluster {
    pub(crate) mod map;
}

#[path = "../../../openmosix/event_log"]
mod event_log {
    pub(crate) mod line;
    pub(crate) mod ring;
}

#[path = "../../../openmosix/omfs"]
mod omfs {
    pub(crate) mod folders;
    pub(crate) mod ranges;
    pub(crate) mod replay;
    pub(crate) mod user_table;
}

#[path = "../../../openmosix/process/group"]
mod group {
    pub(crate) mod barrier;
}

pub(crate) use pure::{balance, lease, names, syscall, wire};

#[cfg(test)]
mod balance_tests;
#[cfg(test)]
mod barrier_tests;
#[cfg(test)]
mod event_log_tests;
#[cfg(test)]
mod export_tests;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod load_tests;
#[cfg(test)]
mod map_tests;
#[cfg(test)]
mod name_tests;
#[cfg(test)]
mod query_tests;
#[cfg(test)]
mod range_tests;
#[cfg(test)]
mod search;
#[cfg(test)]
mod syscall_tests;
#[cfg(test)]
mod wire_tests;
