// SPDX-License-Identifier: GPL-2.0-only

//! Local calls: the system calls that a guest completes without a round trip.
//!
//! Home owns the descriptors. With the reply to a call it gives the guest a [`Permit`], and may hand
//! over the descriptor that the call has used. The guest keeps such descriptors in one
//! [table](table::DescriptorTable), and reports what it has done with them in its journal.
//!
//! | descriptor  | file                               | the data comes from or goes to |
//! |-------------|------------------------------------|--------------------------------|
//! | [`cached`]  | of home, open for reading only     | the page cache of this node    |
//! | [`direct`]  | of oMFS                            | the file's server              |
//! | append      | of home, which has opted in        | a buffer that is sent later    |
//!
//! See Documentation/openmosix/internals/local.rst.

pub mod cached;
pub mod direct;
pub mod table;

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
    /// Keep a journal, and use the descriptors that home hands over. The others imply this.
    pub journal: bool,
    /// Change the layout of the address space.
    pub layout: bool,
    /// Defer appends to the descriptor that the call has written to.
    pub appends: bool,
}

impl Permit {
    /// Returns the permit in a reply.
    pub fn of(reply: &Reply<'_>) -> Self {
        let has = |flag| reply.flags.contains(ReplyFlag::MayDefer) && reply.flags.contains(flag);
        Self {
            journal: has(ReplyFlag::MayDefer),
            layout: has(ReplyFlag::MayDeferLayout),
            appends: has(ReplyFlag::MayDeferWrites),
        }
    }

    /// Returns the flags of a reply that gives this permit.
    pub fn flags(self) -> Flags<ReplyFlag> {
        ReplyFlag::MayDefer.only_if(self.journal)
            | ReplyFlag::MayDeferLayout.only_if(self.layout)
            | ReplyFlag::MayDeferWrites.only_if(self.appends)
    }

    /// Returns whether a guest with this permit may have made the change `entry`.
    pub fn allows(self, entry: &Deferred) -> bool {
        match entry {
            Deferred::Open { .. } | Deferred::Direct(_) | Deferred::DirectInDoubt(_) => {
                self.journal
            }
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
