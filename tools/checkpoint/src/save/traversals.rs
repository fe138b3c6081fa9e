// SPDX-License-Identifier: GPL-2.0-only
//! Finds the file systems from which a job is copying.
//!
//! Programs such as cp remember device numbers, to stay on one file system or to recognize hard
//! links, and may have no directory open.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::tree::Job;
use crate::error::Result;
use crate::manifest::{Owner, Process, Traversal};
use crate::proc;

const COPIERS: [&str; 4] = ["cp", "mv", "rsync", "tar"];

/// Returns the paths at which a command line may have begun a copy.
fn roots(line: &[u8], directory: &Path) -> Vec<PathBuf> {
    let arguments = line.split(|byte| *byte == 0).skip(1);
    let paths = arguments.filter(|it| !it.is_empty()).map(|it| Path::new(OsStr::from_bytes(it)));
    // rsync changes to its source, or to the parent of that.
    let names = paths.clone().filter_map(Path::file_name).map(Path::new);
    paths.chain(names).map(|it| directory.join(it)).chain([directory.into()]).collect()
}

/// Returns one path for each file system that such a program of the job may be traversing.
pub(super) fn describe(job: &Job, processes: &[Process], owner: &Owner) -> Result<Vec<Traversal>> {
    let mut paths = Vec::new();
    for (member, process) in job.members.iter().zip(processes) {
        let pid = member.image.pid;
        if proc::program(pid).is_some_and(|it| COPIERS.contains(&&*it)) {
            paths.extend(roots(&proc::read(pid, "cmdline")?, process.directory.path()));
        }
    }
    let with_device = |path: &PathBuf| {
        let device = path.metadata().ok().filter(|it| it.is_dir() || it.is_file())?.dev();
        Some((device, path.canonicalize().ok()?))
    };
    let found: BTreeMap<_, _> = owner.run(|| Ok(paths.iter().filter_map(with_device).collect()))?;
    Ok(found.into_iter().map(|(device, path)| Traversal { path: path.into(), device }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roots_include_those_after_a_change_of_directory() {
        let found = roots(b"rsync\0a/b\0/to\0", Path::new("/work"));
        assert_eq!(found, ["/work/a/b", "/to", "/work/b", "/work/to", "/work"].map(PathBuf::from));
    }
}
