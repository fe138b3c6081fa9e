// SPDX-License-Identifier: GPL-2.0-only
//! Makes saved jobs wait, instead of failing, when the copies of restarts take the space that they need.
//!
//! A copy may be the only one of a result, so only the user removes it. A *guard* answers the
//! kernel's requests for space as a recorder without a job.
use pure::wire::recorder::RecorderEventKind;

use std::collections::HashSet;
use std::fs::{self, DirEntry, Metadata};
use std::io::ErrorKind;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::files::Node;
use super::kernel::{Events, Kernel, Watches};
use super::usage::{DiskUsage, shares_disk};
use crate::error::Result;
use crate::signals;

/// The time after which a task that has not asked again no longer counts as waiting.
const WAIT_TIME: Duration = Duration::from_secs(10);
/// The time for which a removed copy still counts during a wait. Btrfs frees blocks at its next commit.
const FREE_TIME: Duration = Duration::from_secs(40);
/// The minimum ratio of the time between two scans of the copies to the time that a scan takes.
const SCAN_SHARE: u32 = 10;
/// The time between two checks whether the recalled processes have returned.
const RETURN_POLL: Duration = Duration::from_millis(100);

/// The files `FILE.NAME.N` and the directories `FILE.undone.N` that restarts have kept.
pub(crate) struct Copies {
    checkpoints: CheckpointNames,
    paths: Vec<PathBuf>,
    pub(crate) usage: DiskUsage,
}

/// The file names of some checkpoints.
type CheckpointNames = HashSet<Vec<u8>>;

/// Returns a name without its extension, if that is a number.
fn without_number(name: &[u8]) -> Option<&[u8]> {
    let digits = name.iter().rev().take_while(|it| it.is_ascii_digit()).count();
    name[..name.len() - digits].strip_suffix(b".").filter(|_| digits > 0)
}

fn is_copy(entry: &DirEntry, checkpoints: &CheckpointNames) -> bool {
    let name = entry.file_name().into_vec();
    let Some(stem) = without_number(&name) else { return false };
    let is_kind = |it: Metadata| match it.is_dir() {
        true => stem.ends_with(b".undone"),
        false => it.mode() & 0o077 == 0 && !checkpoints.contains(&name),
    };
    (0..stem.len()).any(|at| stem[at] == b'.' && checkpoints.contains(&stem[..at]))
        && entry.metadata().is_ok_and(is_kind)
}

/// Returns the checkpoint of one of the user's records, or of a directory of undone files.
fn checkpoint_of(entry: &DirEntry) -> Option<Vec<u8>> {
    let name = entry.file_name().into_vec();
    let of_undone = || without_number(&name)?.strip_suffix(b".undone");
    let checkpoint = name.strip_suffix(b".changes").or_else(of_undone)?;
    let is_own = |it: Metadata| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw();
    entry.metadata().is_ok_and(is_own).then(|| checkpoint.into())
}

fn siblings(file: &Path) -> impl Iterator<Item = DirEntry> {
    file.parent().into_iter().flat_map(fs::read_dir).flatten().flatten()
}

impl Copies {
    /// Returns the copies of one checkpoint.
    pub(crate) fn find(file: &Path) -> Self {
        Self::scan(file, HashSet::new())
    }

    /// Also returns those of the user's other checkpoints in the directory, because each save of a
    /// job may have a new name.
    pub(crate) fn beside(file: &Path) -> Self {
        Self::scan(file, siblings(file).filter_map(|it| checkpoint_of(&it)).collect())
    }

    fn scan(file: &Path, mut checkpoints: CheckpointNames) -> Self {
        checkpoints.extend(file.file_name().map(|it| it.as_bytes().to_vec()));
        let entries: Vec<_> = siblings(file).filter(|it| is_copy(it, &checkpoints)).collect();
        let paths = entries.iter().map(DirEntry::path).collect();
        Self { checkpoints, paths, usage: entries.into_iter().map(DiskUsage::of_tree).sum() }
    }
}

/// Keeps the user's mappings of a disk at home, from before its copies exist until their guard runs.
/// Stores that a process has made on another node thus reach the disk while they fit.
pub(crate) struct MappingBarrier {
    _kernel: Kernel,
}

impl MappingBarrier {
    /// Waits until the user's processes have returned with their mappings of the disk of `directory`.
    /// `waiting` is called periodically, and may end the wait.
    pub(crate) fn raise(
        directory: &Path,
        mut waiting: impl FnMut() -> Result<()>,
    ) -> Result<Option<Self>> {
        if !Kernel::is_available() {
            return Ok(None);
        }
        let (kernel, directory) = (Kernel::open(std::process::id())?, Node::behind(directory)?);
        while !kernel.guard_copies(&directory.handle)? {
            waiting()?;
            signals::sleep_interruptibly(RETURN_POLL)?;
        }
        Ok(Some(Self { _kernel: kernel }))
    }
}

/// See the module documentation.
pub(crate) struct CopyGuard {
    kernel: Kernel,
    file: PathBuf,
    copies: Copies,
    /// The copies at the start.
    first_paths: Vec<PathBuf>,
    /// The time at which a scan has last found `copies`.
    confirmed: Instant,
    next_scan: Instant,
    /// The time at which a task was last told to wait.
    last_wait: Option<Instant>,
}

impl CopyGuard {
    /// Subscribes to the requests for space, unless the copies beside `file` are negligible.
    pub(crate) fn start(file: &Path) -> Result<Option<Self>> {
        let (copies, now) = (Copies::beside(file), Instant::now());
        if copies.usage.is_negligible() {
            return Ok(None);
        }
        let (kernel, file) = (Kernel::open(std::process::id())?, file.to_path_buf());
        kernel.start()?;
        kernel.offer_space();
        // A returning process may ask this guard for space, so the guard does not wait for it.
        let guarded = kernel.guard_copies(&Node::behind(&file.with_file_name("."))?.handle);
        guarded.or_else(|it| if it.is(libc::ECANCELED) { Ok(false) } else { Err(it) })?;
        Ok(Some(Self {
            kernel,
            file,
            first_paths: copies.paths.clone(),
            copies,
            confirmed: now,
            next_scan: now,
            last_wait: None,
        }))
    }

    fn has_waiter(&self) -> bool {
        self.last_wait.is_some_and(|it| it.elapsed() < WAIT_TIME)
    }

    /// Follows the user's removals.
    fn rescan(&mut self) {
        let begin = Instant::now();
        if begin < self.next_scan {
            return;
        }
        let found = Copies::scan(&self.file, self.copies.checkpoints.clone());
        let may_be_freeing = self.has_waiter() && self.confirmed.elapsed() < FREE_TIME;
        if found.usage == self.copies.usage || !may_be_freeing {
            (self.copies, self.confirmed) = (found, begin);
        }
        self.next_scan = begin + begin.elapsed() * SCAN_SHARE;
    }

    /// Returns whether the user has removed the copies. An unreachable disk does not count.
    pub(crate) fn is_done(&mut self) -> bool {
        let is_gone =
            |it: &PathBuf| it.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound);
        if !self.first_paths.iter().all(is_gone) {
            return false;
        }
        self.rescan();
        self.copies.usage.is_negligible()
    }

    /// Returns whether `node` lacks `bytes` on the disk of the copies.
    fn lacks_space(&self, node: &Node, bytes: u64) -> bool {
        let directory = self.file.parent().unwrap_or(&self.file);
        let is_full = |it: &Node| !self.kernel.has_space(&it.handle, bytes);
        let is_same = |it: Node| {
            it.metadata.dev() == node.metadata.dev()
                || (shares_disk(directory, node) && is_full(&it))
        };
        is_full(node) && Node::behind(directory).is_ok_and(is_same)
    }

    /// Answers the pending request, if there is one. Returns the copies if a wait begins.
    pub(crate) fn serve(&mut self) -> Result<Option<&[PathBuf]>> {
        let mut buffer = vec![0; Kernel::ROOM];
        let Events::Request(request) = self.kernel.read(&mut buffer)? else { return Ok(None) };
        let (event, node) = (request.event, Node::behind(&request.links()[0]));
        drop(request);
        self.rescan();
        let usage = self.copies.usage;
        let is_cause =
            !usage.is_negligible() && node.is_ok_and(|it| self.lacks_space(&it, event.length));
        // Empty files take only inodes.
        self.kernel.reply(is_cause.then_some(usage.bytes.max(1)))?;
        if !is_cause || event.kind != RecorderEventKind::Space {
            return Ok(None);
        }
        let is_new = !self.has_waiter();
        self.last_wait = Some(Instant::now());
        Ok(is_new.then_some(&self.copies.paths))
    }
}

impl AsFd for CopyGuard {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.kernel.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::OpenOptionsExt;

    use super::*;

    #[test]
    fn copies_are_recognized_by_name_and_type() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        for name in ["old.changes", "gone.undone.12", "old.results.1"] {
            fs::create_dir(at(name)).unwrap();
        }
        for name in ["old.v2.1", "old.v2.1.out.1", "old.out.1", "old.out.", "other.out.1"] {
            fs::File::options().write(true).create_new(true).mode(0o600).open(at(name)).unwrap();
        }
        assert_eq!(Copies::find(&at("old.v2.1")).paths, [at("old.v2.1.out.1")]);
        let mut paths = Copies::beside(&at("old.v2.1")).paths;
        paths.sort();
        assert_eq!(paths, ["gone.undone.12", "old.out.1", "old.v2.1.out.1"].map(at));
    }
}
