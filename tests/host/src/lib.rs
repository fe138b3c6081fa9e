// SPDX-License-Identifier: GPL-2.0-only

//! The tests of `openmosix/pure/`, which the host builds from the same files as the kernel.

#![cfg(test)]

mod access_tests;
mod backoff_tests;
mod balance_tests;
mod barrier_tests;
mod dialogue_tests;
mod event_log_tests;
mod export_tests;
mod golden;
mod lease_tests;
mod load_tests;
mod local_tests;
mod map_tests;
mod name_tests;
mod query_tests;
mod range_tests;
mod search;
mod syscall_tests;
mod wire_tests;

use pure::*;
