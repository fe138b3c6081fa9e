// SPDX-License-Identifier: GPL-2.0-only
//! The files of a record, in the directory `FILE.changes` beside its checkpoint.
//!
//! ```text
//! ID.log    the entries
//! ID.data   the preserved pieces of files, or a link to their spool
//! ID.N      a hard link to object N, a file that the job has deleted
//! others    the job's other checkpoints
//! ```
//!
//! During a save, the directory holds the records of the old and of the new checkpoint.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, FlockOperation, Mode, OFlags};
use xxhash_rust::xxh64::xxh64;

use super::entry::{Chunk, Entry, FORMAT, Header, ObjectId, Record};
use super::{files, is_recorder, spool};
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Name, Owner};
use crate::{proc, signals};

/// The extended attribute of a checkpoint that replaces the record of a job without changes.
pub(super) const UNCHANGED: &str = "user.openmosix.unchanged";

pub(super) fn boot_id() -> String {
    proc::boot().unwrap_or_default()
}

pub(super) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into()
}

/// The directory of a checkpoint's records, which need not exist.
pub(crate) struct RecordDirectory {
    /// Its absolute path.
    pub(crate) shown: PathBuf,
    /// The directory, if root has provided it in a place that the job's owner cannot write.
    handle: Option<OwnedFd>,
}

impl RecordDirectory {
    /// Returns the absolute path of a checkpoint, which need not exist, without symbolic links.
    pub(crate) fn resolve(checkpoint: &Path) -> Result<PathBuf> {
        let path = std::path::absolute(checkpoint).about(checkpoint.display())?;
        let in_parent = || Some(fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?));
        Ok(fs::canonicalize(&path).ok().or_else(in_parent).unwrap_or(path))
    }

    pub(crate) fn beside(checkpoint: &Path) -> Result<Self> {
        let mut path = Self::resolve(checkpoint)?.into_os_string();
        path.push(".changes");
        Ok(Self { shown: path.into(), handle: None })
    }

    pub(super) fn at(path: PathBuf) -> Self {
        Self { shown: path, handle: None }
    }

    /// Lets `owner` use the directory although only root can write its parent. The directory is
    /// created only if `may_create` is true.
    pub(crate) fn provide(mut self, owner: &Owner, may_create: bool) -> Result<Self> {
        let parent = self.shown.parent().unwrap_or(Path::new("/"));
        let is_writable = || Ok(rustix::fs::access(parent, Access::WRITE_OK | Access::EXEC_OK)?);
        if !owner.is_served_by_root() || owner.run(is_writable).is_ok() {
            return Ok(self);
        }
        let is_new = may_create && fs::DirBuilder::new().mode(0o700).create(&self.shown).is_ok();
        // The helpers of a restart inherit this descriptor.
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW;
        self.handle = rustix::fs::open(&self.shown, flags, Mode::empty()).ok();
        if let Some(handle) = self.handle.as_ref().filter(|_| is_new) {
            let given = std::os::unix::fs::fchown(handle, Some(owner.user), Some(owner.group));
            given.about(self.shown.display())?;
        }
        Ok(self)
    }

    /// Returns the path by which this process and the helpers of a restart reach the directory.
    pub(crate) fn path(&self) -> PathBuf {
        self.handle.as_ref().map_or_else(|| self.shown.clone(), files::link_of)
    }

    /// Returns whether the job's owner cannot create files beside the checkpoint.
    pub(crate) fn is_provided(&self) -> bool {
        self.handle.is_some()
    }

    /// Returns the path for a recorder, and the descriptor that it needs as its standard error.
    pub(super) fn for_child(&self) -> Result<(PathBuf, Option<OwnedFd>)> {
        Ok(match &self.handle {
            Some(handle) => (files::link_of(&libc::STDERR_FILENO), Some(handle.try_clone()?)),
            None => (self.shown.clone(), None),
        })
    }

    pub(super) fn file(&self, id: &str, suffix: impl std::fmt::Display) -> PathBuf {
        self.path().join(format!("{id}.{suffix}"))
    }

    /// Fails if the directory belongs to a user without control over the checkpoint. A record tells a
    /// restart which files to remove.
    pub(super) fn check_owner(&self) -> Result<()> {
        let path = self.path();
        let metadata = match path.starts_with("/proc/self/fd") {
            true => fs::metadata(&path)?,
            false => fs::symlink_metadata(&path)?,
        };
        let is_parents =
            || fs::metadata(path.join("..")).is_ok_and(|it| it.uid() == metadata.uid());
        if !metadata.is_dir() {
            refuse!("it is not a directory");
        }
        if metadata.uid() != rustix::process::geteuid().as_raw() && !is_parents() {
            refuse!("it belongs to another user");
        }
        Ok(())
    }

    /// Creates the directory, unless it exists.
    pub(super) fn create(&self) -> Result<()> {
        match fs::DirBuilder::new().mode(0o700).create(self.path()) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
            _ => self.check_owner(),
        }
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        self.check_owner().is_ok() && self.file(id, "log").is_file()
    }

    /// Returns the time of the last entry of a record, if there is one.
    pub(crate) fn last_change(&self, id: &str) -> Option<i64> {
        let log = self.has(id).then(|| fs::metadata(self.file(id, "log")).ok()).flatten();
        log.as_ref().map(files::modified)
    }

    /// Returns whether a recorder on any node writes one of the records.
    pub(crate) fn is_in_use(&self) -> bool {
        self.ids().iter().any(|id| self.local_recorder(id).is_some() || self.is_locked(id))
    }

    /// Reads a record. A last line that is incomplete or invalid ends it.
    pub(super) fn read(&self, id: &str, place: impl Fn(&Name) -> PathBuf) -> Result<Record> {
        let (path, mut record) = (self.file(id, "log"), Record::default());
        for line in BufReader::new(File::open(&path).about(path.display())?).split(b'\n') {
            let line = line.about(path.display())?;
            let entry = serde_json::from_slice(&line).ok();
            if record.header.format > FORMAT {
                let shown = self.shown.display();
                refuse!("{shown} has a newer format; restart the job with a newer openMosix");
            }
            if entry.and_then(|entry| record.apply(entry, &place)).is_none() {
                record.seal = None;
                break;
            }
            record.length += line.len() as u64 + 1;
        }
        Ok(record)
    }

    pub(super) fn ids(&self) -> Vec<String> {
        let entries = self.check_owner().ok().and_then(|()| fs::read_dir(self.path()).ok());
        let names = entries.into_iter().flatten().flatten().map(|it| it.file_name());
        names.filter_map(|name| Some(name.to_str()?.strip_suffix(".log")?.into())).collect()
    }

    pub(super) fn header(&self, id: &str) -> Option<Header> {
        let line = BufReader::new(File::open(self.file(id, "log")).ok()?).lines().next()?.ok()?;
        match serde_json::from_str(&line).ok()? {
            Entry::Begin(header) => Some(header),
            _ => None,
        }
    }

    /// Returns the recorder of a record, if it runs on this node.
    pub(super) fn local_recorder(&self, id: &str) -> Option<u32> {
        let pid = self.header(id).filter(|it| it.boot == boot_id())?.recorder;
        let has_id =
            || proc::text(pid, "cmdline").is_ok_and(|it| it.split('\0').any(|it| it == id));
        (is_recorder(pid) && has_id()).then_some(pid)
    }

    /// Returns whether a recorder on any node holds the lock of a log.
    pub(super) fn is_locked(&self, id: &str) -> bool {
        let probe = |log| rustix::fs::flock(log, FlockOperation::NonBlockingLockShared);
        File::open(self.file(id, "log"))
            .is_ok_and(|log| probe(log) == Err(rustix::io::Errno::AGAIN))
    }

    /// Removes the files of a record, except for its log if `keeps_log` is true.
    pub(super) fn remove_files(&self, id: &str, keeps_log: bool) {
        if !keeps_log {
            let _ = fs::remove_file(self.file(id, "log"));
        }
        self.contents(id).iter().for_each(|it| spool::remove(it));
    }

    /// Returns the files of a record other than its log.
    fn contents(&self, id: &str) -> Vec<PathBuf> {
        let is_contents = |entry: &fs::DirEntry| {
            let name = entry.file_name();
            let suffix = name.to_str().and_then(|it| it.strip_prefix(id)?.strip_prefix('.'));
            suffix.is_some_and(|it| it != "log")
        };
        let entries = fs::read_dir(self.path()).into_iter().flatten().flatten();
        entries.filter(is_contents).map(|it| it.path()).collect()
    }

    /// Ends the recorder of a record, and removes its files.
    fn discard(&self, id: &str) {
        if let Some(exit) = self.local_recorder(id).and_then(|it| signals::exit_event(it).ok())
            && rustix::process::pidfd_send_signal(&exit, rustix::process::Signal::KILL).is_ok()
        {
            signals::await_exit(&exit);
        }
        self.remove_files(id, false);
    }

    /// Removes the directory if it is empty.
    pub(crate) fn remove_if_empty(&self) {
        let _ = fs::remove_dir(&self.shown);
    }

    /// Discards the records of the checkpoints that the one with this id has replaced.
    pub(crate) fn discard_others(&self, id: &str) {
        self.ids().iter().filter(|it| *it != id).for_each(|it| self.discard(it));
        self.remove_if_empty();
    }
}

/// Writes a record, and keeps its sum.
pub(super) struct Log {
    pub(super) directory: RecordDirectory,
    pub(super) id: String,
    pub(super) record: Record,
    /// The log and its lock. An idle recorder does not keep the file system busy.
    held: Option<File>,
    data: Option<File>,
    /// The directory of the data file, if that is a spool.
    pub(super) spool: Option<PathBuf>,
    /// The sizes of the log and of the data file, in bytes.
    pub(super) sizes: [u64; 2],
    is_named_on_disk: bool,
}

impl Log {
    /// Begins a record, in place of an earlier one with this id.
    pub(super) fn create(directory: RecordDirectory, id: &str, restarter: u32) -> Result<Self> {
        let attempt = || -> Result<()> {
            directory.create()?;
            directory.discard(id);
            files::create_new(&directory.file(id, "log")).map(drop)
        };
        // The recorder of another record removes the directory when it is empty.
        let created = attempt().or_else(|it| if it.is(libc::ENOENT) { attempt() } else { Err(it) });
        created.about(directory.shown.display())?;
        let mut log = Self::resume(directory, id, Record::default());
        let (host, boot, recorder) = (host_name(), boot_id(), std::process::id());
        log.append(Entry::Begin(Header { format: FORMAT, host, boot, recorder, restarter }))?;
        log.append(Entry::Alive(files::now()))?;
        Ok(log)
    }

    /// Continues a record that has been read.
    pub(super) fn resume(directory: RecordDirectory, id: &str, record: Record) -> Self {
        let (id, sizes) = (id.into(), [0; 2]);
        Self {
            directory,
            id,
            record,
            held: None,
            data: None,
            spool: None,
            sizes,
            is_named_on_disk: false,
        }
    }

    fn open(&self) -> Result<File> {
        let path = self.directory.file(&self.id, "log");
        File::options().append(true).open(&path).about(path.display())
    }

    /// Keeps the log open and locked, so that a restart on another node sees that the job runs.
    pub(super) fn hold(&mut self) -> Result<&File> {
        let file = match self.held.take() {
            Some(file) => file,
            None => {
                let file = self.open()?;
                // Not every file system has locks.
                let _ = rustix::fs::flock(&file, FlockOperation::LockExclusive);
                file
            }
        };
        Ok(self.held.insert(file))
    }

    pub(super) fn append(&mut self, entry: Entry) -> Result<()> {
        let mut line = serde_json::to_vec(&entry).map_err(std::io::Error::from)?;
        line.push(b'\n');
        match &mut self.held {
            Some(file) => file.write_all(&line),
            None => self.open()?.write_all(&line),
        }
        .about("writing the record")?;
        self.sizes[0] += line.len() as u64;
        let had_changes = self.record.has_changes;
        let applied = self.record.apply(entry, |name| name.path().into());
        applied.ok_or_else(|| Error::new("the recorder has made an invalid entry"))?;
        // After a power failure, a record without such an entry proves that there was no change.
        if self.record.has_changes && !had_changes { self.sync() } else { Ok(()) }
    }

    /// Removes the beginning of a line that a failure has left at the end of the log.
    pub(super) fn truncate_incomplete_line(&self) -> Result<()> {
        let mut log = self.open()?;
        log.set_len(self.record.length - 1)?;
        Ok(log.write_all(b"\n")?)
    }

    fn data(&mut self) -> Result<&File> {
        let data = match self.data.take() {
            Some(data) => data,
            None => files::create_new(&self.directory.file(&self.id, "data"))?,
        };
        Ok(self.data.insert(data))
    }

    /// Makes the data file a spool, unless it is one.
    pub(super) fn begin_spool(&mut self) -> Result<()> {
        if self.spool.is_none() {
            self.data()?;
            self.data = None;
            let (data, directory) = spool::create(&self.directory.file(&self.id, "data"))?;
            (self.data, self.spool) = (Some(data), Some(directory));
        }
        Ok(())
    }

    /// Stores a piece of a file.
    pub(super) fn store(&mut self, object: ObjectId, index: u64, bytes: &[u8]) -> Result<()> {
        let mut chunk = Chunk { length: bytes.len() as u32, stored: None };
        if !crate::store::is_zero(bytes) {
            let end = self.sizes[1];
            self.data()?.write_all_at(bytes, end).about("writing the record")?;
            chunk.stored = Some((self.sizes[1], xxh64(bytes, 0)));
            self.sizes[1] += bytes.len() as u64;
        }
        self.append(Entry::Chunk(object, index, chunk))
    }

    /// Removes the preserved pieces and links.
    /// Those whose removal `may_block` go last.
    pub(super) fn remove_contents(&mut self, may_block: impl Fn(&Path) -> bool) {
        self.data = None;
        for path in self.directory.contents(&self.id).iter().filter(|it| !may_block(it)) {
            spool::remove(path);
        }
        self.directory.remove_files(&self.id, true);
    }

    /// Writes the log to the disk.
    pub(super) fn sync(&mut self) -> Result<()> {
        self.hold()?.sync_data()?;
        if !std::mem::replace(&mut self.is_named_on_disk, true) {
            self.sync_names()?;
            // The job's owner may be unable to read the checkpoint's directory.
            let _ = File::open(self.directory.path().join("..")).and_then(|it| it.sync_all());
        }
        Ok(())
    }

    fn sync_names(&self) -> Result<()> {
        Ok(File::open(self.directory.path())?.sync_all()?)
    }

    /// Writes the preserved pieces and links to the disk.
    pub(super) fn sync_data(&self) -> Result<()> {
        self.data.iter().try_for_each(File::sync_data)?;
        crate::durability::sync_directories(self.spool.as_deref().into_iter())?;
        if self.record.has_changes { self.sync_names() } else { Ok(()) }
    }
}
