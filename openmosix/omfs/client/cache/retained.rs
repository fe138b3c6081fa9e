// SPDX-License-Identifier: GPL-2.0-only

//! Clean pages that stay in the cache between two leases.
//!
//! A `stat()` on another node should not cost a large open file its cache. The server therefore
//! watches the file after the return, and tells with the next lease whether anything has written it.
//! Nothing reads the pages meanwhile, and no other lease is accepted before they are gone.

use super::InodeCache;
use crate::{
    lease::LeaseId,
    sys::mfs::{
        call::FileCall,
        inode::MfsInode, //
    },
    wire::file_ops::OpCode, //
};

/// The pages of an inode without a lease.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum RetainedPages {
    #[default]
    None,
    /// They are those of a lease in a session.
    Kept(LeaseId, u32),
    /// A task is removing them.
    Dropping,
}

impl RetainedPages {
    /// Returns whether a lease from the reply to `call` may use the cache.
    pub(super) fn are_current(self, call: &FileCall<'_>) -> bool {
        let request = call.request();
        let is_unwritten = request.is(OpCode::Lease) && call.reply().result == 1;
        self == Self::None || is_unwritten && self == Self::Kept(request.pos, call.generation())
    }
}

impl InodeCache {
    /// Returns the lease whose pages are still in the cache, or zero.
    pub(in crate::omfs::client) fn retained_lease(&self) -> LeaseId {
        match self.state.lock().retained {
            RetainedPages::Kept(lease, _) => lease,
            _ => 0,
        }
    }

    /// Removes the pages of an earlier lease, unless the reply to `call` confirms them.
    pub(super) fn drop_outdated(&self, inode: &MfsInode, call: &FileCall<'_>) {
        let mut state = self.state.lock();
        let retained = state.retained;
        if retained == RetainedPages::Dropping || retained.are_current(call) {
            return;
        }
        state.retained = RetainedPages::Dropping;
        drop(state);
        let left = inode
            .invalidate()
            .map_or(retained, |()| RetainedPages::None);
        self.state.lock().retained = left;
    }
}
