// SPDX-License-Identifier: GPL-2.0-only
//! The state of openMosix as the kernel shows it, typed.
//!
//! Everything the programs know comes from here: [`System`] reads `/proc` and `/etc`, the other
//! modules are one noun each. The library never prints and never exits; it returns [`Error`]s
//! that name the file, the line and the reason, and know their exit status ([`Exit`]).
//!
//! All paths are below a root directory, so that tests run on made-up trees.

pub mod answers;
pub mod conf;
pub mod daemon;
pub mod diagnosis;
pub mod discovery;
pub mod document;
pub mod error;
pub mod event;
pub mod export;
pub mod guest;
pub mod host;
pub mod inhibitor;
pub mod interface;
pub mod interrupt;
mod isa;
pub mod key;
pub mod leave;
pub mod level;
pub mod map;
pub mod member;
pub mod migration;
pub mod name;
pub mod node;
pub mod nodes;
pub mod overview;
pub mod own;
pub mod owner;
mod period;
pub mod place;
mod power;
pub mod process;
pub mod processors;
pub mod resolver;
pub mod resources;
pub mod setting;
pub mod setup;
pub mod sharing;
pub mod size;
mod sleep;
pub mod stay;
pub mod system;
pub mod table;
pub mod text;
pub mod token;
pub mod units;
pub mod user;
pub mod why;
pub mod yard;

pub use error::{Error, Exit, Result};
pub use place::Place;
pub use system::System;
