// SPDX-License-Identifier: GPL-2.0-only
//! Amounts of disk space, and their comparison with the free space and the quotas.

use std::fs::{self, DirEntry, File, Metadata};
use std::iter::Sum;
use std::ops::Add;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::files::Node;
use super::kernel::Kernel;

/// The usual unit of allocation, in bytes.
const BLOCK: u64 = 4096;
/// The space below which a record is never freed, and no job waits for copies. A job that has filled
/// its disk can then still be restarted.
pub(super) const NEGLIGIBLE: DiskUsage = DiskUsage { bytes: 1 << 20, inodes: 16 };

/// Returns whether a file may take its space from the disk of `directory`. Device numbers differ
/// between subvolumes, and in stacked file systems.
pub(super) fn shares_disk(directory: &Path, node: &Node) -> bool {
    let own = rustix::fs::statvfs(directory).ok();
    own.zip(rustix::fs::fstatvfs(&node.handle).ok()).is_none_or(|(own, its)| {
        let is_close =
            |a: u64, b: u64| (a * own.f_frsize).abs_diff(b * its.f_frsize) < NEGLIGIBLE.bytes;
        is_close(own.f_blocks, its.f_blocks) || is_close(own.f_bavail, its.f_bavail)
    })
}

/// The disk space of some files.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct DiskUsage {
    pub(crate) bytes: u64,
    pub(crate) inodes: u64,
}

impl DiskUsage {
    pub(crate) const DIRECTORY: Self = Self { bytes: BLOCK, inodes: 1 };

    /// Returns the space for a sparse copy of a file from the offset `start` on.
    pub(crate) fn of_copy(file: &Metadata, start: u64) -> Self {
        let length = file.len().saturating_sub(start);
        let bytes = length.min(file.blocks() * 512).next_multiple_of(BLOCK);
        Self { bytes, inodes: (length > 0).into() }
    }

    /// Returns the space of a file, or of a directory with its contents.
    pub(crate) fn of_tree(entry: DirEntry) -> Self {
        let Ok(metadata) = entry.metadata() else { return Self::default() };
        let entries = metadata.is_dir().then(|| entry.path()).into_iter().flat_map(fs::read_dir);
        let own = Self { bytes: metadata.blocks() * 512, inodes: 1 };
        own + entries.flatten().flatten().map(Self::of_tree).sum()
    }

    pub(crate) fn is_negligible(self) -> bool {
        self.bytes < NEGLIGIBLE.bytes && self.inodes < NEGLIGIBLE.inodes
    }

    pub(crate) fn times(self, factor: u64) -> Self {
        Self {
            bytes: self.bytes.saturating_mul(factor),
            inodes: self.inodes.saturating_mul(factor),
        }
    }

    /// Returns whether the disk and the quotas allow this much more in a file or a directory. That is
    /// assumed if the kernel cannot tell.
    pub(crate) fn fits_in(self, file: &File) -> bool {
        Kernel::open(std::process::id()).ok().is_none_or(|it| it.fits(file, self))
    }
}

impl Add for DiskUsage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, inodes: self.inodes + other.inodes }
    }
}

impl Sum for DiskUsage {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Add::add)
    }
}
