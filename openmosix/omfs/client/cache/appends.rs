// SPDX-License-Identifier: GPL-2.0-only

//! The history of this node's appends to a shared file, from which a recovery infers other writers.

use super::InodeCache;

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
