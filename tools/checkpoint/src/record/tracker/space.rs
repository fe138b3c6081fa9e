// SPDX-License-Identifier: GPL-2.0-only
//! Bounds the record, and ends it when the job needs its disk space.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{MAX_PATHS, SMALL_FILE, Tracker};
use crate::error::{Result, refuse};
use crate::keep_dir::KEEP_DIR;
use crate::record::files::Node;
use crate::record::spool;
use crate::record::usage::{DiskUsage, NEGLIGIBLE, shares_disk};

/// The limits of a record. It also leaves half of the free space of its file system.
pub(super) const MAX_LOG: u64 = 256 << 20;
const MAX_KEPT: u64 = 16 << 30;
/// The part of its disk that a spool leaves free. Spools accumulate on the system's disk.
const SPOOL_SPARE: u64 = 20;
/// See [`Tracker::may_link`].
const COMPARED_FACTOR: u64 = 8;
/// The longest wait for the blocks of removed files, and the time between the checks.
const FREE_TIME: Duration = Duration::from_secs(2);
const FREE_POLL: Duration = Duration::from_millis(20);

/// Amounts of disk space, in bytes.
pub(super) struct Space {
    /// The files to which the record has links, and their number.
    linked: u64,
    links: u64,
    /// The limit on those and the data file.
    max_kept: u64,
    /// Whether the kernel sends requests for space.
    is_offered: bool,
    /// Whether the record must stay small in its own directory.
    needs_spool: bool,
}

impl Space {
    /// Returns the amounts of an empty record in `directory`.
    pub(super) fn new(directory: &Path) -> Self {
        let needs_spool = spool::is_needed(directory);
        Self { linked: 0, links: 0, max_kept: MAX_KEPT, is_offered: false, needs_spool }
    }
}

impl Tracker<'_> {
    fn kept(&self) -> u64 {
        self.log.sizes[1] + self.space.linked
    }

    fn usage(&self) -> [(u64, u64); 3] {
        let paths = self.log.record.paths.len() as u64;
        [(paths, MAX_PATHS), (self.log.sizes[0], MAX_LOG), (self.kept(), self.space.max_kept)]
    }

    /// Returns whether the record has used half of a limit.
    pub(crate) fn is_half_full(&self) -> bool {
        self.usage().into_iter().any(|(used, limit)| used > limit / 2)
    }

    /// Returns a path on the disk that has the preserved pieces now.
    fn data_disk(&self) -> PathBuf {
        self.log.spool.clone().unwrap_or_else(|| self.log.directory.path())
    }

    fn update_limit(&mut self) -> Result<()> {
        let space = rustix::fs::statvfs(self.data_disk())?;
        let spare = if self.log.spool.is_some() { space.f_blocks / SPOOL_SPARE } else { 0 };
        let blocks = space.f_bavail.saturating_sub(spare);
        // A file system without a size has no blocks.
        let free = if space.f_blocks == 0 { MAX_KEPT } else { blocks * space.f_frsize };
        self.space.max_kept =
            (free.saturating_add(self.kept()) / 2).clamp(NEGLIGIBLE.bytes, MAX_KEPT);
        Ok(())
    }

    /// Fails unless the record has room for its entries, and for `bytes` more of the job's files.
    pub(super) fn reserve(&mut self, bytes: u64) -> Result<()> {
        if self.is_worth_freeing() && !std::mem::replace(&mut self.space.is_offered, true) {
            self.watches.offer_space();
        }
        if self.space.needs_spool && self.log.sizes[1] + bytes >= NEGLIGIBLE.bytes {
            self.log.begin_spool()?;
        }
        if bytes > 0 {
            self.update_limit()?;
        }
        let is_over = self.usage().iter().any(|(used, limit)| used > limit);
        if is_over || self.kept() + bytes > self.space.max_kept {
            if let Some(spool) = self.log.spool.as_ref().filter(|_| !is_over) {
                refuse!("it has no more room in {}, which {KEEP_DIR} can replace", spool.display());
            }
            refuse!("it is full");
        }
        Ok(())
    }

    fn has_space(&self, bytes: u64) -> bool {
        // In overlayfs, only a regular file leads to the file system below.
        let name = if self.log.spool.is_some() { "data" } else { "log" };
        let file = Node::behind(&self.log.directory.file(&self.log.id, name));
        file.or_else(|_| Node::behind(&self.data_disk()))
            .ok()
            .is_none_or(|it| self.watches.has_space(&it.handle, bytes))
    }

    /// Returns whether the record may link a file of this size. No link can be spooled. A file whose
    /// inode `is_compared` has a higher limit.
    pub(super) fn may_link(&self, bytes: u64, is_compared: bool) -> bool {
        let limit = NEGLIGIBLE.times(if is_compared { COMPARED_FACTOR } else { 1 });
        let fits = self.space.linked + bytes < limit.bytes && self.space.links < limit.inodes;
        !self.space.needs_spool || fits
    }

    /// Adds a link to a file of this size.
    pub(super) fn reserve_link(&mut self, bytes: u64) -> Result<()> {
        self.space.linked += bytes;
        self.space.links += 1;
        self.reserve(1)
    }

    fn is_worth_freeing(&self) -> bool {
        !DiskUsage { bytes: self.kept(), inodes: self.space.links }.is_negligible()
    }

    /// Fails if the record should be freed, so that its disk can take `bytes` more.
    fn check_space(&self, bytes: u64) -> Result<()> {
        if self.is_worth_freeing() && !self.has_space(bytes) {
            refuse!("its disk has filled up");
        }
        Ok(())
    }

    /// Returns the bytes that the end of the record would free for `node`, unless they are few.
    pub(crate) fn freeable(&self, node: &Node) -> Option<u64> {
        let may_free = self.is_worth_freeing() && !self.log.record.has_ended;
        // Links to empty files take only inodes.
        (may_free && shares_disk(&self.data_disk(), node)).then(|| self.kept().max(1))
    }

    /// Handles the lack of `bytes` for a change of `node`.
    pub(crate) fn make_room(&self, node: &Node, bytes: u64) -> Result<()> {
        if self.freeable(node).is_none() {
            return Ok(());
        }
        self.check_space(bytes)?;
        // A linked file counts against the quotas of its own user and group.
        let device = self.log.directory.path().metadata().map(|it| it.dev()).ok();
        let may_share_quota = self.space.links > 0 && device == Some(node.metadata.dev());
        if may_share_quota && !self.watches.has_space(&node.handle, bytes) {
            refuse!("a quota has run out");
        }
        Ok(())
    }

    /// Follows the free space, which other programs take too. A large record yields to them.
    pub(crate) fn survey_space(&mut self) -> Result<()> {
        if self.kept() > SMALL_FILE {
            self.check_space(self.kept())?;
        }
        if self.kept() > 0 {
            // The disk may be out of reach for a while.
            let _ = self.update_limit();
        }
        Ok(())
    }

    /// Frees the preserved contents. Without a recorder, the job could not claim their space.
    pub(crate) fn free_space(&mut self) {
        if !self.is_worth_freeing() {
            return;
        }
        // A task that waits for space in a page fault may hold the lock that a removal needs.
        let is_in_call = |node: Node| self.watches.is_in_call(&node.handle);
        self.log.remove_contents(|it| Node::at(it).ok().flatten().is_some_and(is_in_call));
        // Btrfs frees the blocks when its transaction commits, and XFS in the background.
        if !self.has_space(self.kept() / 2) {
            let _ = File::open(self.data_disk()).map(rustix::fs::syncfs);
        }
        let begin = Instant::now();
        while !self.has_space(self.kept() / 2) && begin.elapsed() < FREE_TIME {
            std::thread::sleep(FREE_POLL);
        }
    }
}
