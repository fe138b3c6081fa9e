// SPDX-License-Identifier: GPL-2.0-only
//! The *record* of a checkpoint: the changes that the job has made to files since the save.
//!
//! A recorder, which is a further instance of the current program, writes the record for as long as
//! the job runs. Before the job first changes a path, the recorder stores what was there. When the
//! job has ended, it *seals* the record with the state in which the job has left each path. A
//! restart compares the seal with the files, and undoes the changes.
//!
//! See Documentation/openmosix/internals/changes.rst.

mod backlog;
mod completeness;
mod copies;
mod entry;
mod family;
mod files;
mod inodes;
mod kernel;
mod log;
mod messages;
mod recorder;
mod replay;
mod review;
mod spool;
#[cfg(test)]
mod tests;
mod tracker;
mod undo;
mod usage;
pub(crate) mod writeback;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Backlog, Manifest, Name, OpenKind, Owner, RecordName, Role};
use crate::{proc, signals};
use kernel::Kernel;

pub(crate) use backlog::{Outstanding, StaleLogs};
pub(crate) use copies::{Copies, CopyGuard, MappingBarrier};
pub(crate) use family::{Relative, protects_descendant, recorded};
pub(crate) use files::{
    copy_sparse, create_new, is_remote, is_silly_renamed, may_hide_quota, modified, own_mfs_root,
    read_up_to, remove_any, set_modified,
};
pub(crate) use log::RecordDirectory;
pub(crate) use messages::{ends_with_messages, is_standard_error};
pub(crate) use recorder::run_helper;
pub(crate) use review::{Author, Conflict, Review, list};
pub(crate) use spool::check as check_spool;
pub(crate) use undo::CopyScope;
pub(crate) use usage::DiskUsage;

/// The name of a recorder.
const RECORDER_NAME: &str = "mosrecord";
/// The environment variable that makes the program a recorder.
const RECORDER: &str = "OPENMOSIX_RECORDER";
/// The signal with which a recorder asks `mosrun -A` for a new checkpoint. It is one that
/// `mosrun` never forwards, and not that of a lost guest, which a pending request would hide.
pub(crate) const SAVE_AGAIN: nix::sys::signal::Signal = nix::sys::signal::Signal::SIGXFSZ;
/// The recorder's answer to [`Start`], and the line after which it outlives its creator.
const READY: &str = "ready\n";
/// The time for which others wait until a recorder has begun its record, or has sealed it.
pub(crate) const RECORDER_TIME: Duration = Duration::from_secs(60);
/// The time after which a recorder that is not wanted is killed. A later save removes its files.
const DISMISSAL_TIME: Duration = Duration::from_secs(5);
/// The time between two checks whether the start of a recorder is cancelled.
const START_POLL: Duration = Duration::from_millis(100);

/// Returns whether a process is a recorder.
pub(crate) fn is_recorder(pid: u32) -> bool {
    proc::text(pid, "comm").is_ok_and(|name| name == RECORDER_NAME)
}

/// Returns a name for a new record.
pub(crate) fn new_id() -> Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().into())
}

/// A file that the job has open for writing when the record begins.
#[derive(Serialize, Deserialize, Clone)]
pub(crate) struct OpenFile {
    pub(crate) path: Name,
    /// The size and the modification time that the file should have, unless others change it.
    pub(crate) expected: Option<(u64, i64)>,
    /// The checkpoint has all its contents.
    pub(crate) is_copied: bool,
    /// The job only appends to it, or only writes it.
    pub(crate) is_log: bool,
    /// The job can change it without a system call.
    pub(crate) is_mapped: bool,
    /// So can another program.
    pub(crate) is_shared: bool,
}

impl OpenFile {
    /// Describes a file of a manifest, if the job writes it.
    pub(crate) fn new(manifest: &Manifest, index: usize) -> Option<Self> {
        let file = &manifest.files[index];
        let mut mappings = manifest.processes.iter().flat_map(|process| &process.mappings);
        matches!(file.role, Role::Output | Role::Mutable).then(|| Self {
            path: file.path.clone(),
            expected: Some((file.size, file.modified)),
            is_copied: file.role == Role::Mutable || file.full_copy().is_some(),
            is_log: file.role == Role::Output || is_appended(manifest, index),
            is_mapped: mappings.any(|it| it.file == Some(index) && it.may_write_file()),
            is_shared: false,
        })
    }
}

/// Returns the working directories of a job, and the files that a restart must find again.
pub(crate) fn held_paths(manifest: &Manifest) -> BTreeSet<Name> {
    let files = manifest.files.iter();
    let files = files.filter(|it| matches!(it.role, Role::Input | Role::Output | Role::Mutable));
    let working = manifest.processes.iter().map(|it| &it.directory);
    files.map(|it| &it.path).chain(working).cloned().collect()
}

/// Returns whether the job writes a file only through descriptions that append.
pub(crate) fn is_appended(manifest: &Manifest, index: usize) -> bool {
    let of_file = manifest.opens.iter().filter(|it| it.file() == Some(index));
    let mut flags = of_file.map(|it| it.flags as i32).filter(|it| it & libc::O_ACCMODE != 0);
    let mut mappings = manifest.processes.iter().flat_map(|process| &process.mappings);
    flags.all(|it| it & libc::O_APPEND != 0)
        && !mappings.any(|it| it.file == Some(index) && it.may_write_file())
}

impl crate::manifest::Open {
    /// Returns the index of the file, if the description has one.
    pub(crate) fn file(&self) -> Option<usize> {
        match self.kind {
            OpenKind::File { file, .. } => Some(file),
            _ => None,
        }
    }
}

/// The output that an abandoned run has left in a shared log, and that the job will write again.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owed {
    pub(crate) path: Name,
    /// The start and the end of each range.
    pub(crate) ranges: Vec<[u64; 2]>,
}

/// The line with which a recorder starts.
#[derive(Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) name: RecordName,
    pub(crate) owner: Owner,
    pub(crate) files: Vec<OpenFile>,
    /// The result of [`held_paths`].
    pub(crate) held: BTreeSet<Name>,
    pub(crate) owed: Vec<Owed>,
    /// The other facts about shared logs, if `mosrestore` checks them when the job ends.
    pub(crate) backlog: Option<Backlog>,
    /// The `mosrestore` that has restarted the job, or 0.
    pub(crate) restarter: u32,
}

/// A recorder that has been spawned. Dropping this value before [`Recording::commit`] ends the
/// recorder, which removes its record.
pub(crate) struct Recording {
    kernel: Option<Kernel>,
    socket: UnixStream,
    child: Child,
    /// The event of the child's exit.
    exit: OwnedFd,
    is_committed: bool,
}

impl Recording {
    /// Spawns a recorder, unless the kernel is too old for one. `supervisor` is the `mosrun -A` of
    /// the job, and `leader` its first process or its `mosrestore`.
    pub(crate) fn spawn(
        directory: &RecordDirectory,
        record: &Relative,
        leader: u32,
        supervisor: Option<u32>,
    ) -> Result<Option<Self>> {
        if !Kernel::is_available() {
            return Ok(None);
        }
        let leader = supervisor.unwrap_or(leader);
        let kernel = Kernel::open(supervisor.unwrap_or(std::process::id()))?;
        let (socket, its_socket) = UnixStream::pair()?;
        let (path, handle) = directory.for_child()?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(RECORDER_NAME).current_dir("/").envs(crate::keep_dir::environment());
        // A later save finds the job's checkpoints by these arguments.
        command.arg(path).arg(&record.id).arg(leader.to_string()).arg(record.checkpoint.path());
        command.env(RECORDER, supervisor.unwrap_or(0).to_string());
        command.stdin(OwnedFd::from(its_socket)).stdout(kernel.0.try_clone()?);
        command.stderr(handle.map_or_else(Stdio::null, Stdio::from));
        let child = command.spawn().about("starting the recorder")?;
        Self::new(Some(kernel), socket, child).map(Some)
    }

    fn new(kernel: Option<Kernel>, socket: UnixStream, child: Child) -> Result<Self> {
        socket.set_read_timeout(Some(START_POLL))?;
        socket.set_write_timeout(Some(START_POLL))?;
        let exit = signals::exit_event(child.id())?;
        Ok(Self { kernel, socket, child, exit, is_committed: false })
    }

    /// Adds a process, and all that it creates from now on, to the recorded job.
    pub(crate) fn enrol(&self, pid: u32) -> Result<()> {
        let Some(kernel) = &self.kernel else { return Ok(()) };
        for thread in proc::numbered(proc::path(pid, "task"))? {
            match kernel.enrol(thread) {
                Err(error) if error.is(libc::ESRCH) => {}
                enrolled => enrolled.about("recording its changes to files")?,
            }
        }
        Ok(())
    }

    /// Begins the record, and waits until the recorder is ready. The job must not run before.
    /// `check` is called while that takes time, and may give up.
    pub(crate) fn start(&mut self, start: &Start, check: impl Fn() -> Result<()>) -> Result<()> {
        // The job must not wait for a recorder that has died.
        self.kernel = None;
        let line = serde_json::to_string(start).map_err(io::Error::from)? + "\n";
        let answer = self.ask(line.as_bytes(), check).about("starting the recorder");
        if answer.is_err() {
            self.dismiss();
        }
        let answer = answer?;
        match answer.as_str() {
            READY => Ok(()),
            "" => refuse!("the recorder has ended: {}", self.child.wait()?),
            _ => Err(Error::new(answer.trim_end())),
        }
    }

    /// Sends a line, and returns the recorder's answer, which is empty if it has ended.
    fn ask(&mut self, mut line: &[u8], check: impl Fn() -> Result<()>) -> Result<String> {
        let (begin, mut answer, mut buffer) = (Instant::now(), Vec::new(), [0; 512]);
        while !answer.ends_with(b"\n") {
            let done = match line {
                [] => match self.socket.read(&mut buffer) {
                    Ok(0) => break,
                    read => read.map(|size| answer.extend_from_slice(&buffer[..size])),
                },
                _ => self.socket.write(line).map(|size| line = &line[size..]),
            };
            match done {
                Err(it) if matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    check()?;
                    if begin.elapsed() > RECORDER_TIME {
                        refuse!("it does not respond");
                    }
                }
                done => done?,
            }
        }
        Ok(String::from_utf8_lossy(&answer).into())
    }

    /// Ends a recorder whose record is not wanted.
    fn dismiss(&mut self) {
        let is_told = self.socket.shutdown(std::net::Shutdown::Write).is_ok();
        if !(is_told && signals::exits_within(&self.exit, DISMISSAL_TIME)) {
            let _ = rustix::process::pidfd_send_signal(&self.exit, rustix::process::Signal::KILL);
        }
        let _ = self.child.try_wait();
    }

    /// Lets the recorder run until the job has ended.
    pub(crate) fn commit(&mut self) {
        self.is_committed = self.socket.write_all(READY.as_bytes()).is_ok();
    }

    /// Waits for the seal, which a slow recorder completes on its own. The job must have ended.
    pub(crate) fn wait(mut self) {
        signals::exits_within(&self.exit, RECORDER_TIME);
        let _ = self.child.try_wait();
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if !self.is_committed {
            self.dismiss();
        }
    }
}
