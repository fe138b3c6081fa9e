// SPDX-License-Identifier: GPL-2.0-only
//! Chooses the place for the data that a restart removes from the job's files.
//!
//! That is beside the checkpoint, unless the user has named a directory, or the copies could fill a
//! quota that this node cannot read.

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::keep_dir::KeepDir;
use crate::manifest::Name;
use crate::record::{DiskUsage, RecordDirectory};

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
    keep_dir: Option<KeepDir>,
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

    /// Returns the place for a checkpoint's copies in another directory.
    pub(super) fn below(keep_dir: KeepDir, checkpoint: &Path) -> Self {
        let prefix = Name::from(keep_dir.place(checkpoint));
        Self { shown: prefix.clone(), prefix, keep_dir: Some(keep_dir), ..Self::default() }
    }

    /// Returns the directory of the copies.
    pub(super) fn directory(&self) -> &Path {
        self.prefix.path().parent().unwrap_or(Path::new("/"))
    }

    /// Creates that directory. Returns the new directories, parents first.
    pub(super) fn create(&self) -> Result<Vec<PathBuf>> {
        // A guard recognizes the names of checkpoints by the directories of their records.
        let [record, _] = self.path(".changes");
        self.keep_dir.as_ref().map_or(Ok(Vec::new()), |it| it.create(&record))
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
