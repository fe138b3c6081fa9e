// SPDX-License-Identifier: GPL-2.0-only
//! Tells the plan of a restart in which state the undoing leaves a file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Action, Review};
use crate::manifest::Name;
use crate::record::Owed;
use crate::record::completeness::Completeness;
use crate::record::entry::{Mark, ObjectId, Prior};

/// The origin of the changes of a file that the job had open for writing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Author {
    Job,
    Others,
    Both,
    Unknown,
}

impl Review<'_> {
    /// Returns whether the job runs at this moment.
    pub(crate) fn is_running(&self) -> bool {
        self.completeness == Completeness::Running
    }

    /// Returns whether [`Self::undo`] has anything to do.
    pub(crate) fn has_work(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Returns whether [`Self::undo`] restores the file at `path`.
    pub(crate) fn restores(&self, path: &Path) -> bool {
        let action = self.actions.get(path).zip(self.record.paths.get(path));
        action.is_some_and(|(action, tracked)| match tracked.prior {
            Prior::Absent => false,
            Prior::File(id) => {
                *action == Action::Replace
                    || self.needs_contents(id)
                    || !(self.foreign.contains(&id) || self.record.object(id).has(Mark::Open))
            }
            _ => true,
        })
    }

    /// Returns whether the restarted job finds another inode at `path`, because it has removed one.
    pub(crate) fn recreates(&self, path: &Path) -> bool {
        let is_replaced = self.actions.get(path) == Some(&Action::Replace);
        self.record.paths.get(path).is_some_and(|tracked| match tracked.prior {
            Prior::Absent => false,
            Prior::File(id) => is_replaced && self.source(id).is_none(),
            _ if is_replaced => !self.present.values().any(|it| it.was_at(tracked)),
            _ => {
                tracked.is_displaced && self.present.get(path).is_some_and(|it| !it.was_at(tracked))
            }
        })
    }

    /// Returns a file that the job would no longer recognize, and what the job has done with it.
    pub(crate) fn lost_inode(&self) -> Option<(&Path, &'static str)> {
        self.actions.keys().find_map(|path| {
            let Prior::File(id) = self.record.paths[path].prior else { return None };
            let object = self.record.object(id);
            // tar also compares the directories above a placeholder.
            let mut above = path.ancestors().skip(1).take_while(|_| object.is_placeholder());
            if let Some(directory) = above.find(|it| self.recreates(it)) {
                return Some((directory, "removed the extracted directory"));
            }
            let change = match object {
                object if object.is_placeholder() => "replaced the placeholder",
                object if object.has(Mark::Compared) => "deleted the input",
                _ => return None,
            };
            self.recreates(path).then_some((path.as_path(), change))
        })
    }

    /// Returns the prior files of those entries of `directory` that [`Self::undo`] replaces.
    fn replaced_in(&self, directory: &Path) -> impl Iterator<Item = &Prior> {
        let below = self.actions.range(directory.to_path_buf()..);
        below
            .take_while(move |it| it.0.starts_with(directory))
            .filter(move |it| *it.1 == Action::Replace && it.0.parent() == Some(directory))
            .map(|it| &self.record.paths[it.0].prior)
    }

    /// Returns whether [`Self::undo`] adds or removes entries of `directory`.
    pub(crate) fn changes_entries(&self, directory: &Path) -> bool {
        self.replaced_in(directory).next().is_some()
    }

    /// Returns whether [`Self::undo`] adds entries to `directory`.
    pub(crate) fn adds_entries(&self, directory: &Path) -> bool {
        self.replaced_in(directory).any(|it| *it != Prior::Absent)
    }

    /// Returns the object that was at `path`, if it is there now.
    pub(in crate::record) fn in_place(&self, path: &Path) -> Option<ObjectId> {
        self.present.get(path).filter(|it| it.is_prior)?.object
    }

    /// Returns the author of the changes to the file at `path`, which the job had open for writing.
    pub(crate) fn author(&self, path: &Path) -> Author {
        let Some(id) = self.in_place(path) else {
            return match self.completeness {
                Completeness::Unrecorded => Author::Job,
                Completeness::Sealed | Completeness::Unchanged => Author::Others,
                _ => Author::Unknown,
            };
        };
        let object = self.record.object(id);
        let is_written = object.has(Mark::Written) || !object.ranges.is_empty();
        match self.completeness {
            Completeness::Sealed if !is_written => Author::Others,
            _ if object.has(Mark::Foreign) => Author::Both,
            _ if self.doubtful.contains(&id) || self.record.lost.is_some() => Author::Unknown,
            _ if self.foreign.contains(&id) => Author::Both,
            _ => Author::Job,
        }
    }

    /// Returns the output that the abandoned run has left in the log at `path`.
    pub(crate) fn owed(&self, path: &Path) -> Option<Owed> {
        let id = self.shared.get(path).copied().or(self.in_place(path))?;
        let ranges = self.record.object(id).ranges.clone();
        (!ranges.is_empty()).then(|| Owed { path: path.to_path_buf().into(), ranges })
    }

    /// Returns whether the file at `path` may have output that the restarted job writes again.
    pub(crate) fn may_repeat(&self, path: &Path) -> bool {
        self.author(path) != Author::Others
    }

    /// Returns the logs in which lines of the abandoned run outlast the restart, given the `open` ones
    /// that are shared. The job may take such a line for a sign that its work is done.
    pub(crate) fn stale_logs<'p>(&'p self, open: impl Iterator<Item = &'p Path>) -> BTreeSet<Name> {
        let foreign = self.foreign.iter().filter_map(|id| {
            let ranges = self.record.object(*id).ranges.clone();
            Some(Owed { path: self.places.get(id)?.clone().into(), ranges })
        });
        let owed = open.chain(self.shared_logs()).filter_map(|it| self.owed(it)).chain(foreign);
        owed.filter(Owed::has_output).map(|it| it.path).chain(self.unrepeatable.clone()).collect()
    }

    /// Returns the shared logs that the job did not have open at the save.
    pub(crate) fn shared_logs(&self) -> impl Iterator<Item = &Path> {
        self.shared.keys().map(PathBuf::as_path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RecordDirectory;

    #[test]
    fn the_compared_input_of_the_sample_is_found() {
        let directory = RecordDirectory::at("/job/job.ckpt.changes".into());
        let mut review = Review::unchanged(&directory);
        review.record = crate::record::entry::Record::sample(include_str!(
            "../../../../../tests/samples/changes-1-compared.log"
        ));
        review.actions.insert("/job/in".into(), Action::Replace);
        assert_eq!(review.lost_inode(), Some((Path::new("/job/in"), "deleted the input")));
    }
}
