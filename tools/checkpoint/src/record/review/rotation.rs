// SPDX-License-Identifier: GPL-2.0-only
//! Finds the logs from which another program has taken lines of the abandoned run.
//!
//! The undoing cannot reach those lines, but the restarted job may find them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::Review;
use crate::record::entry::{Left, Mark, ObjectId, Prior};
use crate::record::files;

/// The characters with which a rotation sets off its addition to a name.
const SEPARATORS: &[u8] = b".-_~";

fn extends(path: &Path, prefix: &Path) -> bool {
    path.as_os_str().as_bytes().starts_with(prefix.as_os_str().as_bytes())
}

/// The files of a directory that other programs have changed since the save.
#[derive(Default)]
struct Siblings {
    inodes: HashSet<u64>,
    paths: BTreeSet<Vec<u8>>,
}

impl Siblings {
    /// Returns whether one of them is the log, or has its name with an addition, as in `a.log.1`
    /// or `a-1.log.gz`.
    fn continue_log(&self, path: &Path, inode: u64) -> bool {
        let stem = path.with_extension("").into_os_string().into_vec();
        let extension = path.extension().map(OsStrExt::as_bytes);
        let has_extension = |rest: &[u8]| {
            extension.is_none_or(|own| rest.split(|it| SEPARATORS.contains(it)).any(|it| it == own))
        };
        let has_addition = |separator: &u8| {
            let prefix = [&stem[..], &[*separator]].concat();
            self.paths
                .range(prefix.clone()..)
                .map_while(|it| it.strip_prefix(&prefix[..]))
                .any(has_extension)
        };
        self.inodes.contains(&inode) || SEPARATORS.iter().any(has_addition)
    }
}

impl Review<'_> {
    /// Returns whether a log of this size lacks lines of the job.
    fn lacks_lines(&self, id: ObjectId, size: u64) -> bool {
        let object = self.record.object(id);
        self.is_log(id)
            && (object.has(Mark::Appended) || object.has(Mark::Foreign))
            && object.ranges.iter().any(|[_, end]| *end > size)
    }

    /// Returns whether a log had already lost lines when the job ended.
    fn was_rotated_early(&self, id: ObjectId, path: &Path) -> bool {
        let seal = self.record.seal.as_ref().filter(|_| !self.record.is_undone);
        seal.is_some_and(|seal| match seal.get(path) {
            Some(Left::File(Some(left), stamp)) if *left == id => self.lacks_lines(id, stamp.size),
            _ => true,
        })
    }

    /// Lists a directory, without the files that are named after `checkpoint`.
    fn siblings(&self, directory: &Path, saved_at: i64, checkpoint: Option<&Path>) -> Siblings {
        let mut siblings = Siblings::default();
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let (path, Ok(metadata)) = (entry.path(), entry.metadata()) else { continue };
            let is_own = self.record.paths.contains_key(&path)
                || checkpoint.is_some_and(|it| extends(&path, it));
            if !is_own
                && metadata.is_file()
                && metadata.len() > 0
                && files::changed(&metadata) >= saved_at
            {
                siblings.inodes.insert(metadata.ino());
                siblings.paths.insert(path.into_os_string().into_vec());
            }
        }
        siblings
    }

    /// Completes [`Self::unrepeatable`]. After the end of the job, the user may remove or empty a log
    /// that it only writes.
    pub(super) fn find_rotated(&mut self, saved_at: i64, checkpoint: &Path) {
        let old = self.record.paths.iter().filter_map(|(path, tracked)| match tracked.prior {
            Prior::File(id) if !tracked.is_displaced => Some((id, path)),
            _ => None,
        });
        let new = self.record.new_logs.iter().map(|(id, path)| (*id, path));
        let mut logs = self.record.backlog.clone().unwrap_or_default().unrepeated;
        let size = |id| self.places.get(&id).map_or(0, |path| self.present[path].stamp.size);
        let mut directories = HashMap::new();
        for (id, path) in old.chain(new).filter(|it| self.lacks_lines(it.0, size(it.0))) {
            let (object, directory) = (self.record.object(id), path.parent().unwrap_or(path));
            let checkpoint = (!extends(path, checkpoint)).then_some(checkpoint);
            let scan = || self.siblings(directory, saved_at, checkpoint);
            let siblings = directories.entry((directory, checkpoint)).or_insert_with(scan);
            if object.is_read_back()
                || self.was_rotated_early(id, path)
                || siblings.continue_log(path, object.inode)
            {
                logs.insert(path.clone().into());
            }
        }
        self.unrepeatable = logs;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RecordDirectory;

    #[test]
    fn a_rotated_copy_keeps_the_stem_and_the_extension() {
        for (name, is_copy) in [
            ("a.log.1", true),
            ("a.log-2", true),
            ("a.1.log.gz", true),
            ("a.py", false),
            ("ab.log", false),
        ] {
            let siblings = Siblings { paths: [name.into()].into(), ..Siblings::default() };
            assert_eq!(siblings.continue_log(Path::new("a.log"), 1), is_copy, "{name}");
        }
    }

    #[test]
    fn the_missing_log_of_the_sample_is_found() {
        let directory = RecordDirectory::at("/job/job.ckpt.changes".into());
        let mut review = Review::unchanged(&directory);
        for line in include_str!("../../../../../tests/samples/changes-1-new-log.log").lines() {
            review
                .record
                .apply(serde_json::from_str(line).unwrap(), |it| it.path().into())
                .unwrap();
        }
        review.find_rotated(0, Path::new("/job/job.ckpt"));
        assert!(review.unrepeatable.iter().map(|it| it.path()).eq([Path::new("/job/list")]));
    }
}
