// SPDX-License-Identifier: GPL-2.0-only
//! Finds the trees that `cp -x` and `rsync -x` are copying.
//!
//! These programs remember the device number of a tree, and keep none of its directories open.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::tree::Job;
use crate::error::Result;
use crate::manifest::{Owner, Process, Traversal};
use crate::proc;

const COPIERS: [&str; 2] = ["cp", "rsync"];

fn is_one_file_system(argument: &[u8]) -> bool {
    match argument {
        [b'-', b'-', name @ ..] => !name.is_empty() && b"one-file-system".starts_with(name),
        [b'-', letters @ ..] => letters.contains(&b'x'),
        _ => false,
    }
}

/// Returns the paths at which a command line may have begun a copy that stays on one file system.
fn roots(line: &[u8], directory: &Path) -> Vec<PathBuf> {
    let arguments = line.split(|byte| *byte == 0).skip(1);
    if !arguments.clone().any(is_one_file_system) {
        return Vec::new();
    }
    let paths = arguments.filter(|it| !it.is_empty()).map(|it| Path::new(OsStr::from_bytes(it)));
    // rsync changes to its source, or to the parent of that.
    let names = paths.clone().filter_map(Path::file_name).map(Path::new);
    paths.chain(names).map(|it| directory.join(it)).chain([directory.into()]).collect()
}

/// Returns one directory for each file system that such a program of the job may be traversing.
pub(super) fn describe(job: &Job, processes: &[Process], owner: &Owner) -> Result<Vec<Traversal>> {
    let mut paths = Vec::new();
    for (member, process) in job.members.iter().zip(processes) {
        let pid = member.image.pid;
        if proc::program(pid).is_some_and(|it| COPIERS.contains(&&*it)) {
            paths.extend(roots(&proc::read(pid, "cmdline")?, process.directory.path()));
        }
    }
    let with_device = |path: &PathBuf| {
        let device = path.metadata().ok().filter(|it| it.is_dir())?.dev();
        Some((device, path.canonicalize().ok()?))
    };
    let found: BTreeMap<_, _> = owner.run(|| Ok(paths.iter().filter_map(with_device).collect()))?;
    Ok(found.into_iter().map(|(device, path)| Traversal { path: path.into(), device }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_within_one_file_system_has_roots() {
        let roots = |line: &str| roots(line.replace(' ', "\0").as_bytes(), Path::new("/work"));
        for line in ["cp -ax a/b /to ", "cp a/b /to --one ", "rsync --one-file-system a/b /to "] {
            for root in ["/work/a/b", "/work/b", "/to", "/work"] {
                assert!(roots(line).contains(&root.into()), "{line}lacks {root}");
            }
        }
        for line in ["cp -a -- x y ", "rsync -a --exclude=x x y "] {
            assert!(roots(line).is_empty(), "{line}");
        }
    }
}
