// SPDX-License-Identifier: GPL-2.0-only
//! Chooses the place for the data that a restart removes from the job's files.
//!
//! That is beside the checkpoint, unless the user has named a directory, or the copies could fill a
//! quota that this node cannot read.

use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode, OFlags};
use serde::{Deserialize, Serialize};

use crate::error::{Context, Result, refuse};
use crate::manifest::Name;
use crate::proc;
use crate::record::{DiskUsage, RecordDirectory, is_remote};

/// The environment variable with the user's directory for the copies.
pub(super) const KEEP_DIR: &str = "OPENMOSIX_KEEP_DIR";
const LOCAL: &str = "/var/tmp";

/// The part of the free space that copies may take.
#[derive(Serialize, Deserialize, Default, Clone, Copy)]
pub(super) enum Allowance {
    #[default]
    All,
    /// On the system's disk, which the user has not chosen.
    Half,
    /// At an unknown quota.
    Negligible,
}

/// A place for copies.
#[derive(Serialize, Deserialize, Default, Clone)]
pub(super) struct Kept {
    /// The beginning of each path, and its name for people.
    pub(super) prefix: Name,
    pub(super) shown: Name,
    allowance: Allowance,
    /// Whether the directory has yet to be created.
    is_missing: bool,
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

impl Kept {
    /// Returns the place beside a checkpoint, or in the directory that root has provided for it.
    pub(super) fn beside(checkpoint: &Path, record: &RecordDirectory) -> Self {
        let name = checkpoint.file_name().unwrap_or_default();
        let [prefix, shown] = match record.is_provided() {
            true => [record.path(), record.shown.clone()].map(|it| it.join(name)),
            false => [checkpoint.into(), checkpoint.into()],
        };
        Self { prefix: prefix.into(), shown: shown.into(), ..Self::default() }
    }

    /// The whole path distinguishes checkpoints that have the same name.
    fn below(top: &Path, checkpoint: &Path) -> Self {
        let prefix = Name::from(top.join(checkpoint.strip_prefix("/").unwrap_or(checkpoint)));
        let is_missing = !prefix.path().with_file_name(".").is_dir();
        Self { shown: prefix.clone(), prefix, is_missing, ..Self::default() }
    }

    /// Returns the place below [`KEEP_DIR`], if that is set.
    pub(super) fn chosen(checkpoint: &Path) -> Result<Option<Self>> {
        let Some(top) = std::env::var_os(KEEP_DIR).filter(|it| !it.is_empty()) else {
            return Ok(None);
        };
        let top = Path::new(&top);
        let find = || -> Result<PathBuf> {
            rustix::fs::access(top.join("."), Access::WRITE_OK)?;
            Ok(fs::canonicalize(top)?)
        };
        let top = find().about(format_args!("{KEEP_DIR}={}", top.display()))?;
        Ok(Some(Self::below(&top, checkpoint)))
    }

    /// Returns a place on a disk of this node.
    pub(super) fn local(checkpoint: &Path) -> Result<Self> {
        let parent = fs::canonicalize(LOCAL).about(LOCAL)?;
        rustix::fs::access(&parent, Access::WRITE_OK | Access::EXEC_OK).about(LOCAL)?;
        if !is_lasting(&parent)? {
            refuse!("{LOCAL} is not a lasting directory on a local disk");
        }
        let user = rustix::process::geteuid().as_raw();
        let is_own = |it: fs::Metadata| it.is_dir() && it.uid() == user;
        // Another user may have taken a name.
        let tops = (1_u64..).map(|it| parent.join(format!("openmosix-kept-{user}-{it}")));
        let mut usable = tops.filter_map(|top| {
            let kept = Self::below(&top, checkpoint);
            match top.symlink_metadata() {
                Ok(found) => is_own(found).then_some(kept),
                Err(_) => Some(Self { is_missing: true, ..kept }),
            }
        });
        Ok(usable.next().unwrap_or_default().with(Allowance::Half))
    }

    /// Returns the directory of the copies.
    pub(super) fn directory(&self) -> &Path {
        self.prefix.path().parent().unwrap_or(Path::new("/"))
    }

    /// Creates that directory. Returns false if it has existed since this place was chosen.
    pub(super) fn create(&self) -> Result<bool> {
        let path = self.directory();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path).about(path.display())?;
        Ok(self.is_missing)
    }

    pub(super) fn with(self, allowance: Allowance) -> Self {
        Self { allowance, ..self }
    }

    /// Returns whether new copies may take this space.
    pub(super) fn has_room(&self, usage: DiskUsage) -> bool {
        let disk = self.directory().ancestors().find_map(|it| open_directory(it).ok());
        let fits = |usage: DiskUsage| disk.is_none_or(|it| usage.fits_in(&it));
        match self.allowance {
            Allowance::All => fits(usage),
            Allowance::Half => fits(usage.times(2)),
            Allowance::Negligible => usage.is_negligible() && fits(usage),
        }
    }

    /// Returns the path that ends with `suffix`, and its name for people.
    pub(super) fn path(&self, suffix: &str) -> [PathBuf; 2] {
        [&self.prefix, &self.shown]
            .map(|it| Name::from([it.bytes(), suffix.as_bytes()].concat()).path().into())
    }

    /// Returns an unused path for the newer contents of `file`, and its name for people.
    pub(super) fn new_path(&self, file: &Path) -> [PathBuf; 2] {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let name: String = name.chars().take(32).collect();
        let mut paths = (1_u64..).map(|number| self.path(&format!(".{name}.{number}")));
        paths.find(|[path, _]| path.symlink_metadata().is_err()).unwrap_or_default()
    }
}

/// Returns a handle of a directory.
pub(super) fn open_directory(path: &Path) -> Result<File> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}
