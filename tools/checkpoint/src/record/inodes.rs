// SPDX-License-Identifier: GPL-2.0-only
//! Keeps the copy of a deleted file from getting the inode number of another one.
//!
//! Programs such as tar(1) remember the numbers of the files that they have read, and would take
//! such a copy for a hard link.

use std::collections::HashSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::entry::Record;
use super::files::create_new;
use crate::error::Result;

/// Creates files. Dropping it frees the inodes that it has passed over.
pub(super) struct InodeAllocator {
    /// The numbers of the job's files at the save.
    known: HashSet<u64>,
    /// The beginning of the names of the empty files that occupy such numbers, and those files.
    prefix: String,
    spares: Vec<PathBuf>,
}

impl InodeAllocator {
    pub(super) fn new(record: &Record, prefix: String) -> Self {
        let objects = record.objects().filter(|it| it.1.is_old).map(|it| it.1.inode);
        let known = objects.chain(record.paths.values().filter_map(|it| it.inode)).collect();
        Self { known, prefix, spares: Vec::new() }
    }

    /// Creates a private file whose number is `own`, or one that the job does not know.
    pub(super) fn create(&mut self, path: &Path, own: u64) -> Result<File> {
        loop {
            let file = create_new(path)?;
            let inode = file.metadata()?.ino();
            // Each number is passed over once, even where it does not identify a file.
            if inode == own || !self.known.remove(&inode) {
                return Ok(file);
            }
            let spare = path.with_file_name(format!("{}{inode}", self.prefix));
            fs::rename(path, &spare)?;
            self.spares.push(spare);
        }
    }
}

impl Drop for InodeAllocator {
    fn drop(&mut self) {
        self.spares.iter().for_each(|it| drop(fs::remove_file(it)));
    }
}
