// SPDX-License-Identifier: GPL-2.0-only
//! Moves the preserved pieces of a record away from a quota that this node cannot read.
//!
//! A record could not yield to such a quota in time. Its data file therefore becomes a *spool* in the
//! [`KeepDir`], and a symbolic link takes its place.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use super::files::{copy_sparse, create_new, may_hide_quota};
use crate::error::{Context, Error, Result};
use crate::keep_dir::{KEEP_DIR, KeepDir};

/// Returns whether a record in `directory` must stay small. A user who has chosen a [`KeepDir`] on
/// its file system has room there.
pub(super) fn is_needed(directory: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    let chosen = || device(KeepDir::chosen()?.ok()?.top.path());
    may_hide_quota(directory) && chosen() != device(directory)
}

/// Replaces a data file with a link to a spool. Returns the spool and its directory.
pub(super) fn create(data: &Path) -> Result<(File, PathBuf)> {
    let keep_dir = KeepDir::chosen().unwrap_or_else(KeepDir::local).map_err(|cause| {
        Error::new(format_args!("{cause}; in future, name a directory in {KEEP_DIR}"))
    })?;
    let old = File::open(data)?;
    let path = keep_dir.place(&fs::read_link(super::files::link_of(&old))?);
    let (directory, link) = (path.parent().unwrap_or(&path), data.with_extension("link"));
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

/// Removes a file of a record, together with its spool if it has one.
pub(super) fn remove(path: &Path) {
    let spool = path.read_link().ok().filter(|it| it.file_name() == path.file_name());
    for path in spool.as_deref().into_iter().chain([path]) {
        let _ = fs::remove_file(path);
    }
}
