// SPDX-License-Identifier: GPL-2.0-only

//! The transfer of memory on connections of its own, the *lanes*, which the receiver opens.
//!
//! A large process uses several lanes, so that several processors encrypt and copy. Between two
//! guests' nodes the lanes also bypass the home node:
//!
//! ```text
//! source                     home                        target
//!                   ◀───────   Lend
//!   ImageEnd        ───────▶   Collect          ───────▶
//!                   ◀─────────────────────────────────────  Redeem      on each lane
//!   Pages…, LaneEnd ─────────────────────────────────────▶              on each lane
//!                                               ◀───────    Collected…
//! ```

use super::{
    Code,
    Wire, //
};

/// The most lanes of one transfer.
pub const MAX_LANES: u16 = 8;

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
    /// The number of lanes, from 1 to 8 ([`MAX_LANES`]).
    pub lanes: u16,
}

/// Requests the lent memory. The first message on a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x1a, sender = any, reply = super::pages::Done)]
pub struct Redeem {
    /// As in [`Lend`].
    pub ticket: [u8; 16],
}

/// All lent memory has been sent on one lane or another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x1c, sender = any)]
pub struct LaneEnd {
    /// The number of frames with memory on all lanes together.
    pub frames: u64,
}

/// The state of a [`Collect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u16)]
pub enum CollectState {
    /// Pages are arriving. This is repeated every few seconds.
    Running = 0,
    /// All pages have arrived.
    Complete = 1,
    /// The target cannot reach the source, so home must send the pages.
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
