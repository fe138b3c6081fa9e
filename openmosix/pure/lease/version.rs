// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether another program has changed a file since its write lease was lost.
//!
//! Any access can end the lease of a silent holder, and a restart of the server ends all. The holder
//! keeps its dirty data, takes a new lease when it is back, and completes the writeback if the file
//! is still the one that it left. Reading, renaming and `chmod` do not change that.

use crate::wire::files::{
    FileAttributes,
    FileTimes, //
};

/// The states that the holder's own writeback may have given a file. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnVersion {
    /// The ticket of the latest reply under the lease, and the file's state in it.
    ticket: u64,
    mtime: i128,
    size: u64,
    /// The modification time of the latest writeback, whose reply may be missing.
    sent: Option<i128>,
    /// From the grant to the holder's last write, no other program could write.
    granted: i128,
    written: i128,
}

impl OwnVersion {
    /// Starts with the attributes in the reply that has granted a write lease.
    pub fn new(ticket: u64, attr: &FileAttributes) -> Self {
        Self {
            ticket,
            mtime: attr.times.mtime.to_ns(),
            size: attr.size,
            sent: None,
            granted: attr.times.ctime.to_ns(),
            written: i128::MIN,
        }
    }

    /// Records a writeback with the holder's `times`, before it is sent.
    pub fn send(&mut self, times: &FileTimes) {
        let mtime = times.mtime.to_ns();
        // A program may have set any modification time.
        self.written = self.written.max(mtime.min(times.ctime.to_ns()));
        self.sent = Some(mtime);
    }

    /// Records the attributes in a reply under the lease.
    pub fn hear(&mut self, ticket: u64, attr: &FileAttributes) {
        if ticket >= self.ticket {
            (self.ticket, self.mtime, self.size) = (ticket, attr.times.mtime.to_ns(), attr.size);
        }
    }

    /// Returns whether the content of a file with the attributes `found` is the holder's.
    pub fn matches(&self, found: &FileAttributes) -> bool {
        let mtime = found.times.mtime.to_ns();
        let Some(sent) = self.sent else {
            return mtime == self.mtime && found.size == self.size;
        };
        found.size >= self.size
            && ([self.mtime, sent].contains(&mtime)
                || (self.granted..=self.written).contains(&mtime))
    }
}
