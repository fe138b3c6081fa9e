// SPDX-License-Identifier: GPL-2.0-only

//! The dialogue between a deputy and its guest: the order of calls, signals, pauses, restarts and
//! recalls.
//!
//! ```text
//!  guest                                       deputy
//!    Call      ───────────────────────────▶      executes it
//!              ◀───────────────────────────      Stale…, Signal…, Reply
//!              ◀───────────────────────────      Pause, for a signal, a recall or a mapped file
//!    Paused    ───────────────────────────▶      (also unasked, when a signal handler returns)
//!              ◀───────────────────────────      Stale…, Signal…, Resume or Recall
//!    Quiesced  ───────────────────────────▶      (after a recall, or for a reason of its own)
//!              ◀───────────────────────────      Commit or Abort
//! ```
//!
//! The deputy sends signals only to a guest that waits for it. A signal therefore neither overtakes
//! the reply to the call that it has interrupted, nor falls behind that reply.
//!
//! Each side has a state machine, which decides, and one receive loop in the kernel, which acts.
//! `tests/host` searches the interleavings of both machines.
//!
//! See Documentation/openmosix/internals/syscalls.rst.

pub mod deputy;
pub mod guest;

/// The treatment of a frame that arrives while a side waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUse {
    /// Acts on the frame, and continues to wait.
    Handle,
    /// Drops the frame, and continues to wait.
    Ignore,
    /// Ends the wait with this frame.
    End,
    /// Fails: the peer has violated the protocol.
    Refuse,
}
