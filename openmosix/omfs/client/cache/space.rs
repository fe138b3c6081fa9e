// SPDX-License-Identifier: GPL-2.0-only

//! Writeback that waits for space on the server's disk. Hard mounts only.
//!
//! C sends the refused data again until it fits. Meanwhile, a change that has to follow that data
//! fails at the next refusal, as on a full local disk. The lease stays, even if it is recalled.

use super::InodeCache;
use crate::{
    lease::cache::HoldStage,
    omfs::server::shutdown,
    sys::mfs::inode::{
        FilePlace,
        MfsInode, //
    },
};
use kernel::{
    prelude::*,
    str::BStr,
    sync::Arc, //
};

/// The fate of data that the server has refused for lack of space.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::omfs::client) enum RefusedData {
    #[default]
    Waits,
    /// A program on this node has deleted the file, or is emptying it.
    Obsolete,
    Lost,
}

/// The wait under one lease.
#[derive(Default)]
pub(super) struct SpaceWait {
    /// The server's answer to the last writeback, if that has to wait.
    pub(super) refusal: Option<Error>,
    /// Counts those answers.
    pub(super) refusals: u32,
    fate: RefusedData,
    /// A program on this node has removed a name of the file.
    is_unlinked: bool,
    /// The file's name at the first refusal.
    place: Option<Arc<FilePlace>>,
}

impl SpaceWait {
    /// Returns the error of a refusal after the first `seen`.
    pub(super) fn refusal_since(&self, seen: u32) -> Option<Error> {
        self.refusal.filter(|_| self.refusals != seen)
    }
}

impl InodeCache {
    /// Records that the server has refused a writeback with `error`, for lack of space.
    #[inline(never)]
    pub(in crate::omfs::client) fn note_refusal(
        self: &Arc<Self>,
        inode: &MfsInode,
        error: Error,
    ) -> RefusedData {
        // Only the server knows whether another node has linked the file.
        let links = self.state.lock().attr.nlink;
        let is_gone = links == 0 && !self.server.open_files.contains(self);
        let is_hopeless = is_gone || !self.server.is_hard() || shutdown::has_begun();
        let place = inode.place().and_then(|it| Arc::new(it, GFP_KERNEL).ok());
        let (fate, is_first) = self.state.update(|state| {
            let space = &mut state.space;
            let fate = match space.fate {
                RefusedData::Waits if is_gone && space.is_unlinked => RefusedData::Obsolete,
                RefusedData::Waits if is_hopeless => RefusedData::Lost,
                fate => fate,
            };
            let is_first = space.refusal.is_none();
            space.refusal = (fate == RefusedData::Waits).then_some(error);
            if space.refusal.is_none() {
                return (fate, false);
            }
            space.refusals += 1;
            space.place = space.place.take().or(place.clone());
            let stage = state.cache.lease().map(|(_, stage)| stage);
            // A revoked lease would keep the server from renewing this node's term.
            if stage == Some(HoldStage::Returning) && state.late.handle.is_some() {
                state.handle.as_ref().inspect(|it| it.release_lease());
            }
            (fate, is_first)
        });
        if is_first {
            pr_warn_ratelimited!(
                "node {} has no room for data of {:?}, which waits in memory ({error:?})\n",
                self.server.node,
                BStr::from_bytes(place.as_ref().map_or(c"", |it| &it.name).to_bytes())
            );
        }
        fate
    }

    pub(in crate::omfs::client) fn waits_for_space(&self) -> bool {
        self.state.lock().space.refusal.is_some()
    }

    /// Returns the name that the file has had when its data began to wait.
    pub(in crate::omfs::client) fn place_at_refusal(&self) -> Option<Arc<FilePlace>> {
        self.state.lock().space.place.clone()
    }

    /// Records that this node has removed a name of the file.
    pub(in crate::omfs::client) fn note_unlink(&self) {
        self.state.lock().space.is_unlinked = true;
    }

    /// Undoes [`Self::end_space_wait`]. Returns false if that is too late.
    pub(in crate::omfs::client) fn resume_space_wait(&self) -> bool {
        let space = &mut self.state.lock().space;
        let is_intact = space.refusal.is_some();
        if is_intact && space.fate == RefusedData::Obsolete {
            space.fate = RefusedData::Waits;
        }
        is_intact
    }

    /// Ends the wait for space at the next refusal. Returns false if no data waits.
    pub(in crate::omfs::client) fn end_space_wait(self: &Arc<Self>, fate: RefusedData) -> bool {
        let mut state = self.state.lock();
        let lease = (state.cache.write_lease()).filter(|_| state.space.refusal.is_some());
        if lease.is_some() {
            state.space.fate = fate;
        }
        drop(state);
        lease.inspect(|it| self.return_soon(*it)).is_some()
    }
}
