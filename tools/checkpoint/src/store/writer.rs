// SPDX-License-Identifier: GPL-2.0-only
//! Writes a checkpoint, which replaces the previous one only when it is complete and on the disk.

use std::fs::{self, File};
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, FlockOperation};

use super::disk::{Transfer, Trial};
use super::pipeline::{Pipeline, Segment, Stage};
use super::*;
use crate::error::{Context, Result, refuse};
use crate::manifest::{Content, Manifest};

/// The beginning of the name of an incomplete checkpoint, on a file system without `O_TMPFILE`.
const TEMPORARY: &str = ".checkpoint.";
/// The time without a write before such a file is removed. Some file systems lock only within a node.
const ABANDONED_TIME: Duration = Duration::from_secs(60);

/// A checkpoint that has no name yet. Dropping it leaves nothing behind.
pub(crate) struct Writer {
    file: File,
    target: PathBuf,
    /// The name under which the file is renamed to `target`, and whether it exists.
    temporary: (PathBuf, bool),
    is_published: bool,
    /// The size so far.
    end: u64,
    /// The segment that is being filled, and the buffers of those that have been written.
    segment: Segment,
    spare: Vec<Segment>,
    pipeline: Pipeline,
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Removes the incomplete checkpoints of saves that were killed. A running save holds a lock.
fn remove_abandoned(directory: &Path) {
    let is_temporary = |name: &str| {
        let numbers = name.strip_prefix(TEMPORARY).and_then(|it| it.split_once('.'));
        numbers.is_some_and(|(pid, time)| {
            pid.parse::<u32>().is_ok() && time.len() >= 16 && u128::from_str_radix(time, 16).is_ok()
        })
    };
    let user = rustix::process::geteuid();
    let is_idle = |it: fs::Metadata| {
        let age = it.modified().ok().and_then(|time| time.elapsed().ok());
        it.is_file() && (user.is_root() || it.uid() == user.as_raw()) && age > Some(ABANDONED_TIME)
    };
    let lock = |it: File| rustix::fs::flock(it, FlockOperation::NonBlockingLockShared).is_ok();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(is_temporary)
            && entry.metadata().is_ok_and(is_idle)
            && File::open(entry.path()).is_ok_and(lock)
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Returns the pipeline that hashes each segment, and writes it to `file`.
fn pipeline(file: &File, target: PathBuf) -> Result<Pipeline> {
    let mut transfer = Transfer::new(file, Trial::default())?;
    let hash = Stage::new(|segment| {
        let hash = segment.actual_hash();
        segment[..8].copy_from_slice(&hash.to_le_bytes());
        Ok(())
    });
    let write = Stage::new(move |segment| {
        transfer.write(&segment[..segment.size], segment.offset).about(target.display())
    });
    Ok(Pipeline::new([hash, write]))
}

impl Writer {
    /// Creates the file in the directory of `target`.
    pub(crate) fn create(target: &Path) -> Result<Self> {
        if fs::metadata(target).is_ok_and(|it| !it.is_file()) {
            refuse!("{} exists, and is not a regular file", target.display());
        }
        let target =
            &fs::canonicalize(target).ok().filter(|_| target.is_symlink()).unwrap_or(target.into());
        let mut head = Vec::new();
        let read = File::open(target)
            .and_then(|it| it.take(INTERPRETER.len() as u64).read_to_end(&mut head));
        if read.map_or(target.exists(), |_| !INTERPRETER.as_bytes().starts_with(&head)) {
            refuse!("{} exists, and is not a checkpoint; choose another name", target.display());
        }
        let directory = directory_of(target);
        let unique = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let temporary = directory.join(format!("{TEMPORARY}{}.{unique:x}", std::process::id()));
        let mut options = File::options();
        options.write(true).mode(0o700);
        let (file, is_named) = match options.clone().custom_flags(libc::O_TMPFILE).open(directory) {
            Ok(file) => (file, false),
            Err(_) => {
                remove_abandoned(directory);
                let file = options.create_new(true).open(&temporary).about(directory.display())?;
                // Not every file system has locks.
                let _ = rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive);
                (file, true)
            }
        };
        Ok(Self {
            pipeline: pipeline(&file, target.into())?,
            file,
            target: target.into(),
            temporary: (temporary, is_named),
            is_published: false,
            end: PAGE as u64,
            segment: Segment::new(u64::MAX),
            spare: Vec::new(),
        })
    }

    /// Gives the file to another user.
    pub(crate) fn set_owner(&self, user: u32, group: u32) -> Result<()> {
        std::os::unix::fs::fchown(&self.file, Some(user), Some(group)).about(self.target.display())
    }

    /// Stores the data that `fill` appends, in ascending order of position.
    pub(crate) fn content(
        &mut self,
        fill: impl FnOnce(&mut ContentWriter<'_>) -> Result<()>,
    ) -> Result<Content> {
        let content = Content { offset: self.end, ..Content::default() };
        let mut writer = ContentWriter { writer: self, content, extents: Vec::new(), used: PAGE };
        let filled = fill(&mut writer).and_then(|()| writer.flush());
        // Even after a failure, no segment of this content may count for the next one.
        let mut written = Ok(());
        while let Some(result) = writer.collect().transpose() {
            written = written.and(result);
        }
        filled.and(written).map(|()| writer.content)
    }

    /// Stores `bytes` at position 0, including their zeros.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<Content> {
        self.content(|content| content.append(0, bytes))
    }

    /// Returns the file, and the space that it takes so far.
    pub(crate) fn usage(&self) -> (&File, u64) {
        (&self.file, self.end)
    }

    /// Returns whether the file may have filled a quota without an error so far.
    pub(crate) fn may_exceed_quota(&self) -> bool {
        crate::record::may_hide_quota(directory_of(&self.target))
    }

    /// Returns a function that writes the contents so far to the disk.
    pub(crate) fn flusher(&self) -> Result<impl FnOnce() -> Result<()> + Send + use<>> {
        let (file, target) = (self.file.try_clone()?, self.target.clone());
        Ok(move || file.sync_data().about(target.display()))
    }

    /// Completes the file, and replaces the target with it unless `check` then fails. Returns its size.
    pub(crate) fn commit(
        mut self,
        manifest: &Manifest,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<u64> {
        let text = serde_json::to_vec(manifest).map_err(std::io::Error::from)?;
        if text.len() as u64 > MAX_MANIFEST {
            refuse!("the description of the job exceeds {} MiB", MAX_MANIFEST >> 20);
        }
        let header = Header {
            format: FORMAT,
            manifest_offset: self.end,
            manifest_length: text.len() as u64,
            manifest_hash: hash(&text),
        };
        let publish = |this: &mut Self| -> Result<()> {
            this.file.write_all_at(&text, this.end)?;
            this.file.write_all_at(&header.encode(), 0)?;
            this.file.sync_all()?;
            check()?;
            if !this.temporary.1 {
                let own = format!("/proc/self/fd/{}", this.file.as_raw_fd());
                rustix::fs::linkat(CWD, own, CWD, &this.temporary.0, AtFlags::SYMLINK_FOLLOW)?;
                this.temporary.1 = true;
            }
            fs::rename(&this.temporary.0, &this.target)?;
            this.is_published = true;
            Ok(File::open(directory_of(&this.target))?.sync_all()?)
        };
        publish(&mut self).about(self.target.display())?;
        Ok(self.end + header.manifest_length)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // A rename may have taken place although it has failed.
        if !self.is_published && (!self.temporary.1 || fs::remove_file(&self.temporary.0).is_ok()) {
            // A thread may still have the file open, and NFS frees it only some time after its last close.
            let _ = self.file.set_len(0);
        }
    }
}

/// Appends extents to one content.
pub(crate) struct ContentWriter<'a> {
    writer: &'a mut Writer,
    content: Content,
    /// The position and length of each extent of the current segment.
    extents: Vec<[u64; 2]>,
    /// The size of that segment so far.
    used: usize,
}

impl ContentWriter<'_> {
    /// Returns the room for the next extent, which [`Self::commit`] then adds.
    pub(crate) fn room(&mut self) -> Result<&mut [u8]> {
        if self.extents.len() == MAX_EXTENTS || self.used + MAX_EXTENT > MAX_SEGMENT {
            // A content of one segment needs no thread.
            self.writer.pipeline.start_threads();
            self.flush()?;
        }
        Ok(&mut self.writer.segment[self.used..self.used + MAX_EXTENT])
    }

    /// Adds the first `length` bytes of [`Self::room`].
    pub(crate) fn commit(&mut self, position: u64, length: usize) {
        let end = (self.used + length).next_multiple_of(PAGE);
        self.writer.segment[self.used + length..end].fill(0);
        self.extents.push([position, length as u64]);
        self.used = end;
    }

    fn append(&mut self, position: u64, bytes: &[u8]) -> Result<()> {
        for (part, at) in bytes.chunks(MAX_EXTENT).zip((position..).step_by(MAX_EXTENT)) {
            self.room()?[..part.len()].copy_from_slice(part);
            self.commit(at, part.len());
        }
        Ok(())
    }

    /// Adds one page, to the last extent if it continues that.
    pub(crate) fn append_page(&mut self, position: u64, page: &[u8]) -> Result<()> {
        let room = self.writer.segment[..MAX_SEGMENT].get_mut(self.used..self.used + PAGE);
        match (self.extents.last_mut(), room) {
            (Some([start, length]), Some(room))
                if *start + *length == position && *length < MAX_EXTENT as u64 =>
            {
                room.copy_from_slice(page);
                (*length, self.used) = (*length + PAGE as u64, self.used + PAGE);
                Ok(())
            }
            _ => self.append(position, page),
        }
    }

    /// Adds `bytes` without the pages that are all zeros.
    pub(crate) fn append_sparse(&mut self, position: u64, bytes: &[u8]) -> Result<()> {
        let mut start = 0;
        for (page, at) in bytes.chunks(PAGE).zip((0..).step_by(PAGE)) {
            if is_zero(page) {
                self.append(position + start as u64, &bytes[start..at])?;
                start = at + page.len();
            }
        }
        self.append(position + start as u64, &bytes[start..])
    }

    /// Submits the current segment, and begins the next one.
    fn flush(&mut self) -> Result<()> {
        if self.extents.is_empty() {
            return Ok(());
        }
        if self.writer.pipeline.is_full() {
            self.collect()?;
        }
        let writer = &mut *self.writer;
        let next = writer.spare.pop().unwrap_or_else(|| Segment::new(u64::MAX));
        let mut segment = std::mem::replace(&mut writer.segment, next);
        segment[..PAGE].fill(0);
        let words = [self.extents.len() as u64].into_iter().chain(self.extents.drain(..).flatten());
        for (to, word) in segment[8..].as_chunks_mut::<8>().0.iter_mut().zip(words) {
            to.copy_from_slice(&word.to_le_bytes());
        }
        (segment.offset, segment.size) = (writer.end, self.used);
        writer.pipeline.submit(segment);
        self.content.length += self.used as u64;
        writer.end += self.used as u64;
        self.used = PAGE;
        Ok(())
    }

    /// Waits until the oldest segment has been written. Returns `None` if all have been.
    fn collect(&mut self) -> Result<Option<()>> {
        Ok(self.writer.pipeline.take()?.map(|segment| {
            self.content.hash = chain(self.content.hash, segment.stated_hash());
            self.writer.spare.push(segment);
        }))
    }
}
