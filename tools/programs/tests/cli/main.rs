// SPDX-License-Identifier: GPL-2.0-only
//! The programs as their users meet them: output, messages, exit status.

mod awk;
mod cache;
mod checkpoints;
mod complete;
mod docs;
mod level;
mod migrate;
mod mosctl;
mod mosmon;
mod mosrun;
mod mps;
mod mtop;
mod nproc;
mod omdiscd;
mod omsim;
mod openmosix;
mod owner;
mod resources;
mod selftest;
mod setpe;
mod showmap;
mod sleep;
mod terminal;
mod unread;
mod wide;
