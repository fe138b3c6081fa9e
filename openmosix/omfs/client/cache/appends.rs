// SPDX-License-Identifier: GPL-2.0-only

//! The history of this node's appends to a shared file, from which a recovery infers other writers.

use super::InodeCache;
use crate::sys::mfs::{
    inode::MfsInode,
    task::lease_clock, //
};

#[derive(Default)]
pub(super) struct AppendHistory {
    /// The end of the last append.
    end: Option<u64>,
    /// The file has had this size on the disk. Only a truncation can make it shorter.
    committed: u64,
    /// Another program has written between two appends.
    has_other_writers: bool,
}

impl InodeCache {
    /// Records an append. Returns true if it should be committed at once: it is the first one, or
    /// the first after a truncation.
    pub(in crate::omfs::client) fn note_append(&self, pos: u64, len: u64) -> bool {
        let history = &mut self.state.lock().appends;
        let previous = history.end.replace(pos.saturating_add(len));
        history.has_other_writers |= previous.is_some_and(|end| end != pos);
        let is_first = previous.is_none_or(|end| pos < end);
        if is_first {
            history.committed = 0;
        }
        is_first
    }

    /// Has the log committed if it may have the writeback of appends. A recovery takes that for an
    /// overwrite, and could not repeat it once another program has appended too.
    pub(super) fn commit_cached_appends(&self, inode: &MfsInode) {
        let server = self.server;
        // No commit can succeed during an outage, and a recovery commits at its end.
        let is_served = || server.term().is_running(lease_clock()) && server.recovering().is_none();
        if inode.take_appends() && self.is_writeback_logged() && is_served() {
            server.commit_now();
        }
    }

    /// Like [`Self::commit_cached_appends`], for an eviction, which must not wait.
    pub(crate) fn commit_evicted_appends(&self, inode: &MfsInode) {
        if inode.take_appends() && self.is_writeback_logged() {
            self.server.schedule_commit(true);
        }
    }

    fn is_writeback_logged(&self) -> bool {
        let written_at = self.state.lock().written_back_at;
        self.server.log.has_entries_until(written_at)
    }

    /// Records that the disk has an append up to `end`.
    pub(in crate::omfs::client) fn commit_append(&self, end: u64) {
        let history = &mut self.state.lock().appends;
        if Some(end) <= history.end {
            history.committed = end;
        }
    }

    /// Returns whether a file that has `size` after a crash must have been truncated.
    pub(in crate::omfs::client) fn is_truncated_to(&self, size: u64) -> bool {
        size < self.state.lock().appends.committed
    }

    pub(in crate::omfs::client) fn has_other_writers(&self) -> bool {
        self.state.lock().appends.has_other_writers
    }
}
