// SPDX-License-Identifier: GPL-2.0-only
//! The surroundings of a saved job: its owner, its directories, and the record of its changes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{Manifest, Name, Role};

/// The ids of a job's processes.
#[derive(Serialize, Deserialize, Default, Clone, Debug)]
pub struct Owner {
    /// The user.
    pub user: u32,
    /// The primary group.
    pub group: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
}

/// Identifies the record of the changes that the job has made since the save.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RecordName {
    /// A UUID, with which the names of the record's files begin.
    pub id: String,
    /// The absolute path under which the checkpoint was saved.
    pub checkpoint: Name,
    /// The inode number of the directory of that path.
    pub directory_inode: u64,
    /// Whether the save has ended the job. Without a record, it has then changed nothing.
    pub has_ended: bool,
}

/// The shared logs of a restarted job that have lines of an abandoned run.
#[derive(Serialize, Deserialize, Default, Clone, Debug)]
pub struct Backlog {
    /// The logs that the job has looked up or read before repeating those lines.
    pub examined: BTreeSet<Name>,
    /// The logs with lines that the job will not repeat.
    pub unrepeated: BTreeSet<Name>,
    /// The lines that a job without a record may yet repeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<PendingLines>,
}

/// Lines of an abandoned run in a shared log.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PendingLines {
    /// The log.
    pub path: Name,
    /// The start and the end of each range.
    pub ranges: Vec<[u64; 2]>,
    /// XXH64 of up to 4096 bytes of the first range, which tells whether the log has been rotated.
    pub hash: Option<u64>,
}

/// A directory in a place that a reboot clears.
#[derive(Serialize, Deserialize, Debug)]
pub struct Directory {
    /// Its absolute path.
    pub path: Name,
    /// The user who owns it.
    pub owner: u32,
    /// Its permissions.
    pub mode: u32,
    /// Whether it is a working directory, and has files that the checkpoint lacks.
    pub has_other_files: bool,
}

/// A file or a directory whose device number a program of the job may remember.
#[derive(Serialize, Deserialize, Debug)]
pub struct Traversal {
    /// Its absolute path.
    pub path: Name,
    /// That number.
    pub device: u64,
}

/// A registration with `chpoxctl`.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Trigger {
    /// The id of the process, as the job sees it.
    pub process: u32,
    /// The signal that requests a checkpoint.
    pub signal: u32,
    /// That checkpoint.
    pub file: Name,
}

/// The old and the new path of each directory that has moved since the save.
#[derive(Serialize, Deserialize, Default, Clone, Debug)]
pub struct Relocations(pub Vec<(Name, Name)>);

impl Relocations {
    /// Returns the present path of a saved one.
    pub(crate) fn place(&self, name: &Name) -> PathBuf {
        let moved = |(old, new): &(Name, Name)| {
            let (path, old, new) = (name.path(), old.path(), new.path());
            // A directory may have moved below its old path.
            let rest = path
                .strip_prefix(old)
                .ok()
                .filter(|_| !new.starts_with(old) || !path.starts_with(new))?;
            Some(new.components().chain(rest.components()).collect())
        };
        self.0.iter().find_map(moved).unwrap_or_else(|| name.path().into())
    }

    /// Adds the move of a directory above the checkpoint, which is now at `path`.
    pub(crate) fn infer(&mut self, name: &RecordName, path: &Path) {
        use std::os::unix::fs::MetadataExt;
        let (Some(mut old), Some(mut new)) = (name.checkpoint.path().parent(), path.parent())
        else {
            return;
        };
        if old.exists() || !new.metadata().is_ok_and(|it| it.ino() == name.directory_inode) {
            return;
        }
        while let Some(parents) = old.parent().zip(new.parent()) {
            if old.file_name() != new.file_name() || parents.0.exists() {
                break;
            }
            (old, new) = parents;
        }
        self.0.push((old.to_path_buf().into(), new.to_path_buf().into()));
    }
}

impl Manifest {
    /// Gives the files and directories of the job their present paths.
    pub(crate) fn relocate(&mut self, relocations: &Relocations) {
        let files = self.files.iter_mut().filter(|file| file.role != Role::Memory);
        let names = (files.map(|file| &mut file.path))
            .chain(self.pipes.iter_mut().filter_map(|pipe| pipe.path.as_mut()))
            .chain(self.processes.iter_mut().map(|process| &mut process.directory))
            .chain(self.directories.iter_mut().map(|directory| &mut directory.path))
            .chain(self.triggers.iter_mut().map(|trigger| &mut trigger.file))
            .chain(self.backlog.iter_mut().flat_map(|it| &mut it.pending).map(|it| &mut it.path))
            .chain(self.traversals.iter_mut().map(|traversal| &mut traversal.path))
            .chain(&mut self.copies)
            .chain(self.record.iter_mut().map(|record| &mut record.checkpoint));
        names.for_each(|name| *name = relocations.place(name).into());
        for logs in self.backlog.iter_mut().flat_map(|it| [&mut it.examined, &mut it.unrepeated]) {
            *logs = logs.iter().map(|it| relocations.place(it).into()).collect();
        }
    }

    /// Returns whether the fields of this module are usable.
    pub(super) fn has_valid_context(&self) -> bool {
        let is_id =
            |id: &str| id.len() <= 64 && id.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-');
        let pending = self.backlog.iter().flat_map(|it| &it.pending);
        self.record.as_ref().is_none_or(|it| !it.id.is_empty() && is_id(&it.id))
            && pending.flat_map(|it| &it.ranges).all(|[start, end]| start < end)
            && self.directories.iter().all(|it| it.path.path().is_absolute())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_components_are_relocated() {
        let name = |text: &str| Name::Text(text.into());
        let relocations =
            Relocations(vec![(name("/a/b"), name("/c")), (name("/d"), name("/d/old"))]);
        let cases = [("/a/b", "/c"), ("/a/b/x", "/c/x"), ("/a/bb", "/a/bb"), ("/d/x", "/d/old/x")];
        for (old, new) in cases {
            assert_eq!(relocations.place(&name(old)).as_os_str(), new);
            assert_eq!(relocations.place(&name(new)).as_os_str(), new);
        }
    }
}
