// SPDX-License-Identifier: GPL-2.0-only
//! Decides which of the job's newer files a restart has room to copy, and where.

use std::cell::LazyCell;
use std::fmt::Display;
use std::path::Path;

use super::{Backup, Findings, Plan, Planner, Step};
use crate::error::{Error, Result};
use crate::keep_dir::{KEEP_DIR, KeepDir};
use crate::record::{Copies, CopyScope, DiskUsage, list, may_hide_quota};
use crate::restart::kept::{Allowance, Kept};
use crate::restart::obstacle::{Obstacle, Override};

/// The ratio of the free space to the copies that `mosrun -A` makes as a precaution.
const ROOM_PER_COPY: u64 = 16;

/// Returns the result of `plan` for the place that suits the copies.
pub(super) fn place(
    checkpoint: &Path,
    beside: &Kept,
    plan: impl Fn(&Kept) -> Result<Findings>,
) -> Result<Findings> {
    let unusable = match KeepDir::chosen() {
        Some(Ok(chosen)) => return plan(&Kept::below(chosen, checkpoint)),
        chosen => chosen.and_then(Result::err),
    };
    let mut findings = plan(beside)?;
    if let Some(error) = unusable.filter(|_| findings.has_copies() || findings.lacks_room) {
        return Err(error);
    }
    let earlier = LazyCell::new(|| Copies::beside(beside.prefix.path()).usage);
    let is_small = |it: &Findings| it.copies.inodes == 0 || (it.copies + *earlier).is_negligible();
    if !may_hide_quota(beside.directory()) || (!findings.lacks_room && is_small(&findings)) {
        return Ok(findings);
    }
    let cause = match KeepDir::local() {
        Ok(local) => {
            let local = Kept::below(local, checkpoint).with(Allowance::Half);
            let planned = plan(&local)?;
            // The plan does not check the room for the data of other programs.
            if !planned.has_copies()
                || !planned.obstacles.is_empty()
                || local.has_room(planned.copies)
            {
                return Ok(planned);
            }
            Error::new(format_args!("the disk of {} has too little room", local.shown))
        }
        Err(error) => error,
    };
    // Some copies are only a precaution.
    let reduced = plan(&beside.clone().with(Allowance::Negligible))?;
    if reduced.obstacles.is_empty() && is_small(&reduced) {
        return Ok(reduced);
    }
    let text = format!(
        "copies of the job's newer files could fill a quota on the checkpoint's file server, and \
         {cause}; name a directory for them in {KEEP_DIR}"
    );
    findings.obstacles.push(Obstacle::new(text, None));
    Ok(findings)
}

impl Plan {
    /// Returns whether init may make copies.
    pub(in crate::restart) fn has_backups(&self) -> bool {
        let copies = |step| matches!(step, Step::RollBack { backup, .. } if backup != Backup::None);
        self.files.iter().any(|it| copies(it.1))
    }
}

impl Findings {
    /// Returns whether the undoing or init may make copies.
    pub(in crate::restart) fn has_copies(&self) -> bool {
        self.copies.inodes > 0 || self.plan.has_backups()
    }
}

impl Planner<'_> {
    /// Returns whether `usage` fits in the directory of the copies.
    fn has_room(&self, usage: DiskUsage) -> bool {
        self.findings.plan.kept.has_room(usage)
    }

    /// Returns whether `mosrun -A` may make the planned copies and `more` as a precaution.
    pub(super) fn can_afford(&self, more: DiskUsage) -> bool {
        let find = || Copies::find(self.findings.plan.kept.prefix.path()).usage;
        let earlier = *self.findings.earlier_copies.get_or_init(find);
        !self.options.omits_precautions
            && self.has_room((earlier + self.findings.copies + more).times(ROOM_PER_COPY))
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
            let text = format!(
                "the disk of {} has no room for the newer {names}; free some space, or name another \
                 directory in {KEEP_DIR}",
                self.findings.plan.kept.shown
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
