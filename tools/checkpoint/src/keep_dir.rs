// SPDX-License-Identifier: GPL-2.0-only
//! The directory for the data of records and restarts that does not stay beside its checkpoint.
//!
//! Each file there has its whole original path, which distinguishes checkpoints with the same name.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use serde::{Deserialize, Serialize};

use crate::error::{Context, Result, refuse};
use crate::manifest::Name;
use crate::proc;
use crate::record::is_remote;

/// The environment variable with the user's choice.
pub(crate) const KEEP_DIR: &str = "OPENMOSIX_KEEP_DIR";
const LOCAL: &str = "/var/tmp";

/// See the module documentation.
#[derive(Serialize, Deserialize, Clone)]
pub(crate) struct KeepDir {
    pub(crate) top: Name,
    is_chosen: bool,
}

/// Returns [`KEEP_DIR`] with an absolute value, for a helper that has another working directory.
pub(crate) fn environment() -> Option<(&'static str, PathBuf)> {
    Some((KEEP_DIR, std::path::absolute(std::env::var_os(KEEP_DIR)?).ok()?))
}

/// Returns whether the files in `directory` are local, and outlast a reboot and the caller's service.
fn is_lasting(directory: &Path) -> Result<bool> {
    let mounts = proc::mounts(std::process::id())?;
    let above = mounts.iter().filter(|it| directory.starts_with(&it.point));
    let is_private =
        |root: &Path| root.iter().any(|it| it.as_bytes().starts_with(b"systemd-private-"));
    let mount = above.max_by_key(|it| it.point.as_os_str().len());
    Ok(!is_remote(directory) && mount.is_some_and(|it| it.is_on_disk && !is_private(&it.root)))
}

fn writable(directory: &Path) -> Result<PathBuf> {
    rustix::fs::access(directory.join("."), Access::WRITE_OK)?;
    Ok(fs::canonicalize(directory)?)
}

/// Returns whether `path` exists, and is not a directory of the user.
fn is_taken(path: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    path.symlink_metadata().is_ok_and(|it| !it.is_dir() || it.uid() != user)
}

impl KeepDir {
    /// Returns the directory that [`KEEP_DIR`] names, if that is set.
    pub(crate) fn chosen() -> Option<Result<Self>> {
        let (_, path) = environment()?;
        let top = writable(&path).about(format_args!("{KEEP_DIR}={}", path.display()));
        Some(top.map(|it| Self { top: it.into(), is_chosen: true }))
    }

    /// Returns the user's directory on a disk of this node, which need not exist.
    pub(crate) fn local() -> Result<Self> {
        let parent = writable(LOCAL.as_ref()).about(LOCAL)?;
        if !is_lasting(&parent)? {
            refuse!("{LOCAL} is not a lasting directory on a local disk");
        }
        let user = rustix::process::geteuid().as_raw();
        let mut tops = (1_u64..).map(|it| parent.join(format!("openmosix-kept-{user}-{it}")));
        Ok(Self { top: tops.find(|it| !is_taken(it)).unwrap_or_default().into(), is_chosen: false })
    }

    /// Returns the counterpart of an absolute path.
    pub(crate) fn place(&self, path: &Path) -> PathBuf {
        self.top.path().join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Creates a directory below this one. Returns the new directories, parents first.
    pub(crate) fn create(&self, directory: &Path) -> Result<Vec<PathBuf>> {
        let top = self.top.path();
        let paths: Vec<_> = directory.ancestors().take_while(|it| it.starts_with(top)).collect();
        let mut created = Vec::new();
        for path in paths.into_iter().rev() {
            match fs::DirBuilder::new().mode(0o700).create(path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                made => {
                    made.about(path.display())?;
                    // The umask may have removed rights. Not every file system has modes.
                    let _ = fs::set_permissions(path, Permissions::from_mode(0o700));
                    created.push(path.into());
                }
            }
            if !self.is_chosen && is_taken(path) {
                refuse!("{} is not a directory of yours", path.display());
            }
        }
        Ok(created)
    }
}
