// SPDX-License-Identifier: GPL-2.0-only
//! Decides which of the job's newer files a restart has room to copy.

use std::fmt::Display;

use super::Planner;
use crate::record::{Copies, CopyScope, DiskUsage, list};
use crate::restart::obstacle::Override;

/// The ratio of the free space to the copies that `mosrun -A` makes as a precaution.
const ROOM_PER_COPY: u64 = 16;

impl Planner<'_> {
    /// Returns whether `usage` fits in the directory of the copies.
    fn has_room(&self, usage: DiskUsage) -> bool {
        self.findings.plan.kept.directory().ok().is_none_or(|it| usage.fits_in(&it))
    }

    /// Returns whether `mosrun -A` may make the planned copies and `more` as a precaution.
    pub(super) fn can_afford(&self, more: DiskUsage) -> bool {
        let find = || Copies::find(self.findings.plan.kept.prefix.path()).usage;
        let earlier = *self.findings.earlier_copies.get_or_init(find);
        self.has_room((earlier + self.findings.copies + more).times(ROOM_PER_COPY))
    }

    /// Returns whether there is room to copy the files `names`, or adds an obstacle. The job is about
    /// to write as much again. No option discards a remote file.
    pub(super) fn admit_copies(
        &mut self,
        names: impl Display,
        usage: DiskUsage,
        is_remote: bool,
    ) -> bool {
        let has_room = usage.inodes == 0 || self.has_room(self.findings.copies + usage);
        if !has_room {
            let text = format_args!(
                "the checkpoint's disk has no room for the newer {names}; free some space"
            );
            self.add(text, (!is_remote).then_some(Override::DiscardChanges));
            self.findings.lacks_room = true;
        }
        has_room
    }

    /// Decides which copies the undoing keeps.
    pub(super) fn plan_undone_copies(&mut self) {
        // No option discards what another program is known to have written.
        let has_conflicts = !self.review.conflicts.is_empty();
        let is_redone = self.findings.is_redone && !has_conflicts;
        let mut scope = if is_redone { CopyScope::Remote } else { CopyScope::All };
        let (mut paths, mut usage) = self.review.copies(scope);
        if !has_conflicts && !self.admit_copies(list(paths), usage, is_redone) && !is_redone {
            scope = CopyScope::Remote;
            (paths, usage) = self.review.copies(scope);
            self.admit_copies(list(paths), usage, true);
        }
        (self.findings.copy_scope, self.findings.copies) = (scope, usage);
    }
}
