// SPDX-License-Identifier: GPL-2.0-only
//! Writes whole file systems to their disks.

use std::collections::HashSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::error::{Context, Result, refuse};

/// Writes the file systems of `directories`, and if `with_local` is true all those on local disks.
///
/// A job may have closed a file anywhere. The network file systems in which it has nothing open are
/// left out, because their servers may be away.
pub(crate) fn sync_file_systems<'a>(
    directories: impl Iterator<Item = &'a Path>,
    with_local: bool,
) -> Result<()> {
    let mounts = if with_local { crate::proc::mounts(std::process::id())? } else { Vec::new() };
    let local = mounts.into_iter().filter(|it| it.is_on_disk).map(|it| it.point);
    let mut done = HashSet::new();
    for path in directories.map(PathBuf::from).collect::<HashSet<_>>().into_iter().chain(local) {
        let Some(metadata) = fs::metadata(&path).ok().filter(|it| it.is_dir()) else { continue };
        if let Some(directory) =
            (!done.contains(&metadata.dev())).then(|| File::open(&path).ok()).flatten()
        {
            done.insert(metadata.dev());
            let synced = rustix::fs::syncfs(directory)
                .about(format_args!("writing {} to the disk", path.display()));
            if let Some(error) = synced.as_ref().err().filter(|_| crate::record::is_remote(&path)) {
                refuse!(
                    "{error}; the file server has rejected a write of some program, as it does at a \
                     quota; try again if that was not the job"
                );
            }
            synced?;
        }
    }
    Ok(())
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
