// SPDX-License-Identifier: GPL-2.0-only
//! Looks for the work of other programs that would prevent a restart, so that `mosrun -A` can save
//! the job again in time.

use std::fs;
use std::path::{Path, PathBuf};

use super::Tracker;
use crate::record::entry::{Mark, Prior, Tracked};
use crate::record::files::{Node, is_silly_renamed};

impl Tracker<'_> {
    /// Returns whether only a new checkpoint could be restarted. A change of the job that is under
    /// way may look like that for a moment.
    pub(crate) fn is_outdated(&self) -> bool {
        let record = &self.log.record;
        let is_moved = |(id, path): (_, &PathBuf)| {
            !record.paths.get(path).is_some_and(|it| it.is_displaced)
                && Node::at(path).is_ok_and(|it| it.map(|it| it.id()).as_ref() != Some(id))
        };
        !record.consumed.is_empty()
            || record.objects().any(|(_, it)| {
                // A new checkpoint would not end the sharing of a mapping.
                let is_rewritten = it.has(Mark::Rewritten) && !it.has(Mark::Open);
                it.has(Mark::Compared)
                    || (it.has(Mark::Foreign) && (is_rewritten || it.is_read_back()))
            })
            || !self.stranded.is_empty()
            || self.held.iter().any(is_moved)
            || self.moved_parent().is_some()
            || record.paths.iter().any(|(path, tracked)| self.has_foreign_name(path, tracked))
    }

    /// Returns whether another program has removed or replaced a file that the job has changed, or
    /// has added to a directory that the job has created.
    fn has_foreign_name(&self, path: &Path, tracked: &Tracked) -> bool {
        let (record, is_vacated) = (&self.log.record, self.names.vacated.contains_key(path));
        let is_unknown = |path: PathBuf| {
            !record.paths.contains_key(&path) && !self.is_own(&path) && !is_silly_renamed(&path)
        };
        let is_new = tracked.prior == Prior::Absent && !is_vacated;
        let is_changed = tracked.is_displaced
            || matches!(tracked.prior, Prior::File(id) if record.object(id).has(Mark::Written));
        match (is_new || is_changed).then(|| Node::at(path).ok()).flatten() {
            None => false,
            Some(None) => !is_vacated && (is_changed || self.names.arrived.contains(path)),
            Some(Some(node)) if node.metadata.is_dir() && is_new => {
                fs::read_dir(path).into_iter().flatten().flatten().any(|it| is_unknown(it.path()))
            }
            Some(Some(node)) if node.metadata.is_file() => {
                let is_others =
                    |id| is_changed && tracked.prior != Prior::File(id) && !tracked.is_displaced;
                node.metadata.len() > 0 && self.object_of(&node).is_none_or(is_others)
            }
            Some(Some(node)) => self.is_foreign_link(&node),
        }
    }
}
