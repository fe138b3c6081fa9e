// SPDX-License-Identifier: GPL-2.0-only
//! Keeps the preserved pieces of a record on this node while the job runs.
//!
//! A record cannot yield in time to a quota that this node cannot read. Its data file is then a
//! *spool*, a local file without a name, which moves to the record's directory at the end.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::files::{copy_sparse, is_remote, may_hide_quota};
use crate::error::{Result, refuse};

/// The directories for a spool, the best first.
const PLACES: [&str; 3] = ["/var/tmp", "/tmp", "/dev/shm"];

/// Creates a spool, if a record in `directory` needs one.
pub(super) fn create(directory: &Path) -> Result<Option<File>> {
    if !may_hide_quota(directory) {
        return Ok(None);
    }
    let mut options = File::options();
    options.read(true).write(true).custom_flags(libc::O_TMPFILE).mode(0o600);
    let mut local = PLACES.iter().filter(|it| !is_remote(it.as_ref()));
    let Some(spool) = local.find_map(|it| options.open(it).ok()) else {
        refuse!(
            "its file server does not report quotas, and none of {} is local and writable; keep \
             the checkpoint on a local disk",
            PLACES.join(", ")
        );
    };
    Ok(Some(spool))
}

/// Copies a spool to a new file, and writes that to the disk. A failure leaves no file.
pub(super) fn publish(spool: &File, path: &Path) -> Result<()> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    // A failed writeback would also fail the next `syncfs()` of any job. NFS needs no alignment.
    if rustix::fs::fstatfs(&file).is_ok_and(|it| it.f_type == libc::NFS_SUPER_MAGIC) {
        let _ = rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::DIRECT);
    }
    let copied = copy_sparse(spool, 0, &file).and_then(|()| Ok(file.sync_data()?));
    // NFS would only rename an open file.
    drop(file);
    copied.inspect_err(|_| drop(fs::remove_file(path)))
}
