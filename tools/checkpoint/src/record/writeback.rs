// SPDX-License-Identifier: GPL-2.0-only
//! Writes that have failed after their call had returned, as at the quota of a file server.
//!
//! The kernel keeps such an error with the file. On NFS, `write()` and `close()` report it only until
//! any program has called `fsync()`. A save must therefore leave the error to the job, and a restart
//! must take that of the abandoned run away.

use std::fs::File;
use std::path::Path;

use super::files::{MFS_MAGIC, Node, is_remote, link_of};
use super::kernel::Kernel;
use crate::error::{Context, Result, refuse};

/// Fails if one of the job's files has lost data. Each file is a path that leads to it, and its name.
pub(crate) fn check<'a>(files: impl Iterator<Item = (&'a Path, &'a Path)>) -> Result<()> {
    // A kernel that lacks the file or the command cannot tell.
    if !Kernel::is_available() {
        return Ok(());
    }
    let kernel = Kernel::open(std::process::id())?;
    for (link, name) in files {
        let name = name.display();
        let checked = kernel.check_writeback(&Node::behind(link).about(&name)?.handle);
        if let Some(error) = checked.err().filter(|it| !it.is(libc::EINVAL)) {
            refuse!(
                "a write to {name} has failed: {error}; if that was not this job's, clear the error \
                 by running sync on the file"
            );
        }
    }
    Ok(())
}

/// Returns whether an output needs `fsync()`, because `syncfs()` ends in the cache of its server, as on
/// SMB, FUSE and 9P.
pub(crate) fn needs_server_flush(file: &File) -> bool {
    let kind = rustix::fs::fstatfs(file).map(|it| it.f_type);
    !matches!(kind, Ok(libc::NFS_SUPER_MAGIC | MFS_MAGIC)) && is_remote(&link_of(file))
}

/// Sends a file's data to its server, which may report a lack of space only then.
pub(crate) fn sync_if_remote(file: &File) -> Result<()> {
    if is_remote(&link_of(file)) {
        file.sync_data()?;
    }
    Ok(())
}

/// Clears the error of a file whose contents return to the checkpoint, for later descriptors.
pub(crate) fn forget(path: &Path) {
    if is_remote(path) {
        let file = File::open(path).or_else(|_| File::options().write(true).open(path));
        let _ = file.and_then(|it| it.sync_data());
    }
}
