// SPDX-License-Identifier: GPL-2.0-only
//! Recognizes the programs that would not accept a copy of a file that they are deleting.

use std::time::Duration;

use nix::time::ClockId;

use super::Tracker;
use crate::proc;
use crate::record::entry::ObjectId;
use crate::record::files::Node;

/// The programs that compare the inode of their input with the one that they have seen earlier.
const COMPARERS: [&str; 2] = ["mv", "xz"];
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

impl Tracker<'_> {
    /// Returns whether any program of the checkpoint may know the inode of an object.
    pub(super) fn may_be_compared(&self, node: &Node, id: ObjectId) -> bool {
        self.held.contains_key(&node.id())
            || self.log.record.object(id).is_placeholder()
            || self.is_archiving()
    }

    /// Returns whether the current request is from a program that needs the inode of `node` back.
    pub(super) fn is_compared(&self, node: &Node) -> bool {
        let compares = || proc::program(self.thread).is_some_and(|it| COMPARERS.contains(&&*it));
        (self.held.contains_key(&node.id()) && compares()) || self.is_archiving()
    }

    /// Returns whether the request is from a `tar --remove-files` that is in the checkpoint. tar would
    /// store a copy as a link if the copy had the number of a file removed before the save.
    pub(super) fn is_archiving(&self) -> bool {
        let removes = |line: Vec<u8>| line.split(|it| *it == 0).any(|it| it.starts_with(b"--rem"));
        let is_saved = || {
            let start = proc::Stat::read(self.thread).and_then(|it| it.field::<u64>(22)).ok()?;
            let now = Duration::from(ClockId::CLOCK_BOOTTIME.now().ok()?);
            Some(TICK.mul_f64(start as f64) + self.begin.elapsed().ok()? <= now + TICK)
        };
        proc::program(self.thread).is_some_and(|it| it == "tar")
            && proc::read(self.thread, "cmdline").is_ok_and(removes)
            && is_saved().unwrap_or(true)
    }
}
