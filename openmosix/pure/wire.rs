// SPDX-License-Identifier: GPL-2.0-only

//! The messages between two nodes: the hello, frames, and the messages in them.
//!
//! A connection begins with a 64-byte [`Hello`](hello::Hello) and a proof of the cluster key in
//! each direction, followed by [frames](frame). It has one [`Purpose`]: `Control` joins two nodes,
//! `Process` and `Pages` carry the streams of a migrated process, `Files` carries oMFS, and
//! `Resume` [continues](resume) a broken connection. Nodes with different protocol versions refuse
//! each other, and say so.
//!
//! Each format is a struct or an enum that derives [`Wire`]. Its doc comments become the tables of
//! Documentation/openmosix/internals/messages.rst.
//!
//! # Rules
//!
//! * Integers are little endian, without implicit padding. There are no pointers on the wire.
//! * What a peer sent is hostile: it is parsed here and nowhere else, every length is bounded before
//!   anything is allocated, and nothing here can panic.
//! * A frame must be exactly right. Anything unknown, oversized, short, or with something left over is
//!   [`Malformed`], and the connection it came on is closed.
//! * A change of any layout changes [`VERSION`] and the golden bytes: see "Versions" in
//!   Documentation/openmosix/internals/wire.rst.
//!
//! Everything in this module uses `core` only and does not allocate: decoded messages borrow from the
//! frame they came in, and encoders append to a [`Put`].

pub mod access;
pub mod bypass;
pub mod call;
pub mod changes;
pub mod checkpoint;
pub mod cipher;
mod code;
pub mod codec;
pub mod control;
pub mod direct;
mod file_codes;
pub mod file_ops;
mod file_replies;
pub mod files;
mod flags;
pub mod frame;
pub mod gossip;
pub mod hello;
pub mod id;
pub mod image;
pub mod journal;
mod kind;
pub mod life;
mod lists;
pub mod pages;
pub mod pipes;
pub mod prepare;
pub mod private;
pub mod recorder;
pub mod resume;
#[cfg(not(CONFIG_OPENMOSIX))]
pub mod schema;
pub mod seccomp;

pub use code::Code;
pub use codec::{
    Fixed,
    Full,
    Malformed,
    Message,
    Put,
    RequestMessage, //
};
pub use flags::Flags;
pub use frame::Header;
pub use hello::Purpose;
pub use kind::Kind;
pub use lists::{
    List,
    Records,
    Table, //
};
use openmosix_macros::Wire;

/// The protocol that this file and its modules describe.
pub const VERSION: u16 = 37;

/// Where nodes listen, as openMosix always did.
pub const PORT: u16 = 4660;

/// The size of the pages that travel.
pub const PAGE: usize = 4096;

/// The most bytes of memory in one frame.
pub const BULK: usize = 1 << 20;

/// The most bytes of other fields beside [`BULK`] data.
const MAX_FIELDS: usize = 64 << 10;
