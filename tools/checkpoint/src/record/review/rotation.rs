// SPDX-License-Identifier: GPL-2.0-only
//! Finds the logs from which another program has taken lines of the abandoned run.
//!
//! The undoing cannot reach those lines, but the restarted job may find them.

use super::Review;
use crate::record::entry::{Mark, ObjectId, Prior};

impl Review<'_> {
    /// Returns whether a log of this size lacks lines of the job.
    fn lacks_lines(&self, id: ObjectId, size: u64) -> bool {
        let object = self.record.object(id);
        self.is_log(id)
            && object.has(Mark::Appended)
            && object.ranges.iter().any(|[_, end]| *end > size)
    }

    /// Completes [`Self::unrepeatable`].
    pub(super) fn find_rotated(&mut self) {
        let old = self.record.paths.iter().filter_map(|(path, tracked)| match tracked.prior {
            Prior::File(id) if !tracked.is_displaced => Some((id, path)),
            _ => None,
        });
        let new = self.record.new_logs.iter().map(|(id, path)| (*id, path));
        let mut logs = self.record.backlog.clone().unwrap_or_default().unrepeated;
        let size = |id| self.places.get(&id).map_or(0, |path| self.present[path].stamp.size);
        let rotated = old.chain(new).filter(|it| self.lacks_lines(it.0, size(it.0)));
        logs.extend(rotated.map(|it| it.1.clone().into()));
        self.unrepeatable = logs;
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::record::RecordDirectory;

    #[test]
    fn the_missing_log_of_the_sample_is_found() {
        let directory = RecordDirectory::at("/job/job.ckpt.changes".into());
        let mut review = Review::unchanged(&directory);
        review.record = crate::record::entry::Record::sample(include_str!(
            "../../../../../tests/samples/changes-1-new-log.log"
        ));
        review.find_rotated();
        assert!(review.unrepeatable.iter().map(|it| it.path()).eq([Path::new("/job/list")]));
    }
}
