// SPDX-License-Identifier: GPL-2.0-only
//! The programs of openMosix: command lines and views over the library `mosix`.
//!
//! Each program is one module with one [`cli::Program`]; its binary only calls [`cli::main`].
//! Data goes to standard output, talk to standard error.

pub mod chpoxctl;
pub mod cli;
pub mod complete;
pub mod docs;
pub mod level;
mod maintain;
pub mod migrate;
pub mod mosctl;
pub mod mosmon;
pub mod mosrestore;
pub mod mosrun;
pub mod mps;
pub mod mtop;
pub mod nodes;
pub mod nproc;
pub mod omdiscd;
pub mod omsim;
pub mod openmosix;
pub mod output;
pub mod pages;
pub mod progress;
pub mod random;
pub mod screen;
mod selftest;
pub mod setpe;
pub mod showmap;
mod timeouts;
pub mod web;
pub mod wide;
