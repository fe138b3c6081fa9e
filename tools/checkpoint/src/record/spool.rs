// SPDX-License-Identifier: GPL-2.0-only
//! Moves the preserved pieces of a record away from a quota that this node cannot read.
//!
//! A record could not yield to such a quota in time. Its data file therefore becomes a *spool* in the
//! [`KeepDir`], and a symbolic link takes its place.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use super::files::{Node, copy_sparse, create_new, may_hide_quota};
use crate::error::{Context, Result, refuse};
use crate::keep_dir::{KEEP_DIR, KeepDir};

fn keep_dir() -> Result<KeepDir> {
    KeepDir::chosen().unwrap_or_else(KeepDir::local)
}

/// Returns whether a record in `directory` must stay small. A [`KeepDir`] on the same file system
/// declares that the quota suffices.
pub(super) fn is_needed(directory: &Path) -> bool {
    let device = |path: &Path| path.ancestors().flat_map(fs::metadata).next().map(|it| it.dev());
    may_hide_quota(directory)
        && keep_dir().ok().and_then(|it| device(it.top.path())) != device(directory)
}

/// Fails if a record in `directory` needs a spool, and cannot have one.
pub(crate) fn check(directory: &Path) -> Result<()> {
    if let Some(Err(cause)) = may_hide_quota(directory).then(keep_dir) {
        refuse!(
            "a restart will be refused once the job has deleted or overwritten 1 MiB: {cause}; save \
             the job with a usable directory in {KEEP_DIR}"
        );
    }
    Ok(())
}

/// Returns the directory of a file of a record, without links.
fn parent(file: &Path) -> Result<PathBuf> {
    Ok(Node::behind(&file.with_file_name("."))?.link().read_link()?)
}

/// Replaces a data file with a link to a spool. Returns the spool and its directory.
pub(super) fn create(data: &Path) -> Result<(File, PathBuf)> {
    let (keep_dir, old) = (keep_dir()?, File::open(data)?);
    let directory = &keep_dir.place(&parent(data)?);
    // An earlier run from the checkpoint may have left its spool.
    let (path, link) = (directory.join(super::new_id()? + ".data"), data.with_extension("link"));
    keep_dir.create(directory)?;
    let spool = create_new(&path).about(path.display())?;
    let replace = || -> Result<()> {
        copy_sparse(&old, 0, &spool)?;
        drop(old);
        symlink(&path, &link)?;
        Ok(fs::rename(&link, data)?)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&path))).about(path.display())?;
    Ok((spool, directory.into()))
}

/// Removes a file of a record, together with its spool. A copy of a record leaves that of the original.
pub(super) fn remove(path: &Path) {
    let is_own = |spool: &PathBuf| {
        let directory = spool.parent().unwrap_or(spool);
        let origin = keep_dir().ok().and_then(|it| directory.strip_prefix(it.top.path()).ok());
        let has_moved =
            origin.is_some_and(|it| matches!(Path::new("/").join(it).try_exists(), Ok(false)));
        has_moved
            || parent(path)
                .is_ok_and(|own| directory.ends_with(own.strip_prefix("/").unwrap_or(&own)))
    };
    let spool = path.read_link().ok().filter(is_own);
    for path in spool.as_deref().into_iter().chain([path]) {
        let _ = fs::remove_file(path);
    }
}
