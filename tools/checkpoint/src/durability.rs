// SPDX-License-Identifier: GPL-2.0-only
//! Writes whole file systems to their disks.

use std::collections::HashSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::error::{Context, Result, refuse};

/// Writes each of some file systems once.
#[derive(Default)]
pub(crate) struct SyncedFileSystems(HashSet<u64>);

impl SyncedFileSystems {
    /// Writes the file system of `file`, whose name is `path`.
    pub(crate) fn add(&mut self, file: &File, path: &Path) -> Result<()> {
        if !self.0.insert(file.metadata().about(path.display())?.dev()) {
            return Ok(());
        }
        let synced =
            rustix::fs::syncfs(file).about(format_args!("writing {} to the disk", path.display()));
        if let Some(error) = synced.as_ref().err().filter(|_| crate::record::is_remote(path)) {
            refuse!(
                "{error}; the file server has rejected a write of some program, as it does at a \
                 quota; try again"
            );
        }
        synced
    }

    /// Writes the file systems of those of `directories` that can be opened.
    pub(crate) fn add_directories<'a>(
        &mut self,
        directories: impl Iterator<Item = &'a Path>,
    ) -> Result<()> {
        for path in directories.collect::<HashSet<_>>() {
            let is_due =
                fs::metadata(path).is_ok_and(|it| it.is_dir() && !self.0.contains(&it.dev()));
            if let Some(Ok(directory)) = is_due.then(|| File::open(path)) {
                self.add(&directory, path)?;
            }
        }
        Ok(())
    }
}

/// Writes the entries of some new directories, and of all above them, to the disk.
pub(crate) fn sync_directories<'a>(directories: impl Iterator<Item = &'a Path>) -> Result<()> {
    for path in directories.flat_map(Path::ancestors).collect::<HashSet<_>>() {
        // An old directory may be unreadable, or on a file system without the operation.
        match File::open(path).map(rustix::fs::fsync) {
            Err(_) | Ok(Err(rustix::io::Errno::INVAL | rustix::io::Errno::ROFS)) => {}
            Ok(synced) => synced.about(format_args!("writing {} to the disk", path.display()))?,
        }
    }
    Ok(())
}
