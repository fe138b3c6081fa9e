// SPDX-License-Identifier: GPL-2.0-only

//! Local calls: the system calls that a guest completes without a round trip.
//!
//! Home owns the descriptors. With the reply to a call it gives the guest a [`Permit`], and may hand
//! over the descriptor that the call has used. The guest keeps such descriptors in one
//! [table](table::DescriptorTable), and reports what it has done with them in its journal.
//!
//! | descriptor  | file                               | the data comes from or goes to  |
//! |-------------|------------------------------------|---------------------------------|
//! | [`cached`]  | of home, open for reading only     | the page cache of this node     |
//! | [`direct`]  | of oMFS                            | the file's server               |
//! | [`private`] | of home, open in no other process  | that cache, and a later message |
//!
//! The ends of [`pipes`] are handed over in the same way.
//!
//! See Documentation/openmosix/internals/local.rst.

pub mod cached;
pub mod direct;
pub mod pipes;
pub mod private;
pub mod reach;
pub mod table;
pub mod threads;

use crate::wire::{
    call::{
        Reply,
        ReplyFlag, //
    },
    journal::Deferred,
    Flags, //
};

/// The rights of a guest to act on its own, from a reply until its next call or pause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Permit {
    /// Use cached descriptors.
    pub reads: bool,
    /// Also keep a journal, and use all that home hands over.
    pub journal: bool,
    /// Also change the layout of the address space.
    pub layout: bool,
}

impl Permit {
    /// Returns the permit in a reply.
    pub fn of(reply: &Reply<'_>) -> Self {
        let has = |flag| reply.flags.contains(flag);
        let journal = has(ReplyFlag::MayDefer);
        Self {
            reads: journal || has(ReplyFlag::MayRead),
            journal,
            layout: journal && has(ReplyFlag::MayDeferLayout),
        }
    }

    /// Returns the flags of a reply that gives this permit.
    pub fn flags(self) -> Flags<ReplyFlag> {
        ReplyFlag::MayRead.only_if(self.reads && !self.journal)
            | ReplyFlag::MayDefer.only_if(self.journal)
            | ReplyFlag::MayDeferLayout.only_if(self.layout)
    }

    /// Returns whether a guest with this permit may have made the change `entry`.
    pub fn allows(self, entry: &Deferred) -> bool {
        match entry {
            Deferred::Open { .. }
            | Deferred::Direct(_)
            | Deferred::DirectInDoubt(_)
            | Deferred::Accessed { .. } => self.journal,
            _ => self.layout || !entry.changes_layout(),
        }
    }
}

impl Deferred {
    /// Returns whether this is a change for which the guest needs [`Permit::layout`].
    pub fn changes_layout(&self) -> bool {
        matches!(
            self,
            Self::Map(_) | Self::Unmap { .. } | Self::Protect { .. } | Self::Brk { .. }
        )
    }
}
