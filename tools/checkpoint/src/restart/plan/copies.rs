// SPDX-License-Identifier: GPL-2.0-only
//! Keeps the copies of the job's newer files from taking the space that the restarted job needs.

use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;

use super::Planner;
use crate::record::list;
use crate::restart::obstacle::Override;

/// The ratio of the free space to the copies that `mosrun -A` makes as a precaution.
const ROOM_PER_COPY: u64 = 16;

/// Returns the disk space of a file or a tree.
fn disk_usage(entry: DirEntry) -> u64 {
    match entry.metadata() {
        Ok(it) if it.is_dir() => {
            fs::read_dir(entry.path()).into_iter().flatten().flatten().map(disk_usage).sum()
        }
        metadata => metadata.map_or(0, |it| it.blocks() * 512),
    }
}

impl Planner<'_> {
    /// Returns whether `bytes` fit beside the checkpoint.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        // A file system without a size has no blocks.
        let space = rustix::fs::statvfs(&self.options.path).ok().filter(|it| it.f_blocks > 0);
        space.is_none_or(|it| bytes <= it.f_bavail * it.f_frsize)
    }

    /// Returns the space that the copies of earlier restarts take, under the names `FILE.NAME.N`.
    fn earlier_copies(&self) -> u64 {
        let prefix = format!("{}.", self.options.path.display());
        let is_copy = |entry: &DirEntry| {
            let path = entry.path().display().to_string();
            let parts = path.strip_prefix(&prefix).and_then(|it| it.rsplit_once('.'));
            parts.is_some_and(|(_, number)| number.parse::<u64>().is_ok())
        };
        let entries = self.options.path.parent().into_iter().flat_map(fs::read_dir);
        entries.flatten().flatten().filter(is_copy).map(disk_usage).sum()
    }

    /// Returns whether `mosrun -A` may add copies of this size as a precaution.
    pub(super) fn can_afford(&self, bytes: u64) -> bool {
        let earlier = *self.findings.earlier_size.get_or_init(|| self.earlier_copies());
        self.has_room((earlier + bytes).saturating_mul(ROOM_PER_COPY))
    }

    /// Decides whether the undoing keeps copies. The job is about to write as much again.
    pub(super) fn plan_undone_copies(&mut self) {
        let is_doubtful = self.review.is_doubtful();
        if self.findings.is_redone && !is_doubtful {
            return;
        }
        let size = self.review.copies().map(|it| it.1).sum();
        let has_room = self.has_room(size);
        if !has_room {
            let names = list(self.review.copies().map(|it| it.0));
            let text = format_args!("the checkpoint's disk has no room for the newer {names}");
            self.add(text, Some(Override::DiscardChanges));
        }
        if has_room || is_doubtful {
            self.findings.keeps_undone = true;
            self.findings.backup_size += size;
        }
    }
}
