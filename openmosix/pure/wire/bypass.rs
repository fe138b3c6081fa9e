// SPDX-License-Identifier: GPL-2.0-only

//! The transfer of memory from one guest's node to the next, which bypasses the home node.
//!
//! ```text
//! source                     home                        target
//!                   ◀───────   Lend
//!   ImageEnd        ───────▶   Collect          ───────▶
//!                   ◀─────────────────────────────────────  Redeem
//!   Pages…, ImageEnd ────────────────────────────────────▶
//!                                               ◀───────    Collected…
//! ```

use super::{
    Code,
    Wire, //
};

/// Lets another node read the memory of a quiesced process until home's verdict. The guest answers
/// with an empty image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x18, sender = home)]
pub struct Lend {
    /// The secret by which the source recognizes the target.
    pub ticket: [u8; 16],
    /// The id of the target.
    pub target: u16,
}

/// Tells the target where to get the pages of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x19, sender = home)]
pub struct Collect {
    /// As in [`Lend`].
    pub ticket: [u8; 16],
    /// The id of the source.
    pub source: u16,
}

/// Requests the lent memory. The first message on a connection that the target has opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x1a, sender = any, reply = super::pages::Done)]
pub struct Redeem {
    /// As in [`Lend`].
    pub ticket: [u8; 16],
}

/// The state of a [`Collect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u16)]
pub enum CollectState {
    /// Pages are arriving. This is repeated every few seconds.
    Running = 0,
    /// All pages have arrived.
    Complete = 1,
    /// The target cannot reach the source, so home must relay the pages.
    Unreachable = 2,
}

/// Reports to home on a [`Collect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x1b, sender = guest)]
pub struct Collected {
    /// The nonzero pages so far.
    pub pages: u64,
    /// The state.
    pub state: Code<CollectState>,
}
