// SPDX-License-Identifier: GPL-2.0-only
//! The tool's side of `/proc/PID/changes`.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use super::DiskUsage;
use crate::error::{Context, Error, Result, refuse};
use pure::wire::Flags;
use pure::wire::codec::{Field, Reader};
use pure::wire::recorder::{
    CommandKind, MAX_DATA, NO_DESCRIPTOR, RecorderCommand, RecorderEvent, WatchFlag,
};

/// An open `/proc/PID/changes`.
pub(super) struct Kernel(pub(super) File);

/// The result of a read.
pub(super) enum Events<'a> {
    /// There was no event for a moment.
    None,
    Notices(Vec<RecorderEvent>),
    /// A task waits for the reply.
    Request(Request<'a>),
    /// The job has ended.
    End,
}

/// A request, which owns its descriptors.
pub(super) struct Request<'a> {
    pub(super) event: RecorderEvent,
    pub(super) data: &'a [u8],
}

impl Request<'_> {
    /// Returns the links in `/proc` that lead to the file, or to the directories.
    pub(super) fn links(&self) -> [PathBuf; 2] {
        [self.event.descriptor, self.event.other_descriptor].map(|it| super::files::link_of(&it))
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        for descriptor in [self.event.descriptor, self.event.other_descriptor] {
            if descriptor != NO_DESCRIPTOR {
                let _ = nix::unistd::close(descriptor);
            }
        }
    }
}

/// Receives the watches of a recorder.
pub(super) trait Watches {
    /// Reports changes of `file` under the number `object`, or no longer if that is 0. A write needs
    /// a request only if it begins below `limit`.
    fn watch(&self, file: &File, object: u32, flags: Flags<WatchFlag>, limit: u64) -> Result<()>;

    /// Returns whether `file` has a shared mapping that may be written.
    fn is_mapped(&self, file: &File) -> bool;

    /// Returns whether opening `file` would break a lease, which signals its holder.
    fn is_leased(&self, file: &File) -> bool;

    /// Returns whether `file` is open for writing.
    fn has_writer(&self, file: &File) -> bool;

    /// Returns whether a process holds a lock on `file`.
    fn is_locked(&self, file: &File) -> bool;

    /// Returns whether the disk and the quotas allow `bytes` more in `file`.
    fn has_space(&self, file: &File, bytes: u64) -> bool;

    /// Returns whether a system call holds the inode lock of `file`.
    fn is_in_call(&self, file: &File) -> bool;

    /// Subscribes to the requests for disk space.
    fn offer_space(&self);
}

impl Watches for Kernel {
    fn watch(&self, file: &File, object: u32, flags: Flags<WatchFlag>, limit: u64) -> Result<()> {
        let (kind, value) = (CommandKind::Watch, file.as_raw_fd() as u32);
        self.write(RecorderCommand { kind, value, object, flags, limit })
    }

    fn is_mapped(&self, file: &File) -> bool {
        self.is_busy(CommandKind::CheckUnmapped, file)
    }

    fn is_leased(&self, file: &File) -> bool {
        self.is_busy(CommandKind::CheckUnleased, file)
    }

    fn has_writer(&self, file: &File) -> bool {
        self.is_busy(CommandKind::CheckClosed, file)
    }

    fn is_locked(&self, file: &File) -> bool {
        self.is_busy(CommandKind::CheckUnlocked, file)
    }

    fn has_space(&self, file: &File, bytes: u64) -> bool {
        self.fits(file, DiskUsage { bytes, inodes: 0 })
    }

    fn is_in_call(&self, file: &File) -> bool {
        self.is_busy(CommandKind::CheckIdle, file)
    }

    fn offer_space(&self) {
        let kind = CommandKind::OfferSpace;
        // An older kernel lacks the command.
        let _ = self.write(RecorderCommand {
            kind,
            value: 0,
            object: 0,
            flags: Flags::none(),
            limit: 0,
        });
    }
}

impl Kernel {
    /// The size of the buffer for [`Self::read`].
    pub(super) const ROOM: usize = RecorderEvent::SIZE + MAX_DATA;

    /// Returns whether the kernel can record changes.
    pub(super) fn is_available() -> bool {
        Path::new("/proc/self/changes").exists()
    }

    /// Creates a recorder for which the writes of `stand_in` count as those of the job.
    pub(super) fn open(stand_in: u32) -> Result<Self> {
        let path = crate::proc::path(stand_in, "changes");
        match File::options().read(true).write(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                refuse!("this user or this node records the changes of too many jobs")
            }
            opened => opened.map(Self).about(path.display()),
        }
    }

    fn write(&self, command: RecorderCommand) -> Result<()> {
        let mut bytes = Vec::new();
        // A vector is never full.
        let _ = command.put(&mut bytes);
        Ok((&self.0).write_all(&bytes)?)
    }

    fn command(&self, kind: CommandKind, value: u32) -> Result<()> {
        self.write(RecorderCommand { kind, value, object: 0, flags: Flags::none(), limit: 0 })
    }

    fn is_busy(&self, check: CommandKind, file: &File) -> bool {
        self.command(check, file.as_raw_fd() as u32).is_err_and(|it| it.is(libc::EBUSY))
    }

    /// Returns whether the disk and the quotas allow `usage` more in a file or a directory.
    pub(super) fn fits(&self, file: &File, usage: DiskUsage) -> bool {
        let (kind, value) = (CommandKind::CheckSpace, file.as_raw_fd() as u32);
        let object = usage.inodes.try_into().unwrap_or(u32::MAX);
        let command =
            RecorderCommand { kind, value, object, flags: Flags::none(), limit: usage.bytes };
        !self.write(command).is_err_and(|it| it.is(libc::EBUSY))
    }

    /// Fails with a writeback error of `file` that no program has seen, and leaves it unseen.
    pub(super) fn check_writeback(&self, file: &File) -> Result<()> {
        self.command(CommandKind::CheckWriteback, file.as_raw_fd() as u32)
    }

    /// Keeps the user's mappings at home on the disk of `directory`, and recalls the processes
    /// that have left with one. Returns whether all are at home. Fails with `ECANCELED` if one has
    /// failed to return.
    pub(super) fn guard_copies(&self, directory: &File) -> Result<bool> {
        match self.command(CommandKind::GuardCopies, directory.as_raw_fd() as u32) {
            Err(error) if error.is(libc::EBUSY) => Ok(false),
            result => result.map(|()| true),
        }
    }

    pub(super) fn enrol(&self, thread: u32) -> Result<()> {
        self.command(CommandKind::Enrol, thread)
    }

    pub(super) fn start(&self) -> Result<()> {
        self.command(CommandKind::Start, 0)
    }

    /// Lets the task of the last request continue.
    pub(super) fn reply(&self, value: Option<u64>) -> Result<()> {
        let (kind, limit) = (CommandKind::Reply, value.unwrap_or(0));
        self.write(RecorderCommand { kind, value: 0, object: 0, flags: Flags::none(), limit })
            .map_err(explain)
    }

    pub(super) fn read<'a>(&self, buffer: &'a mut [u8]) -> Result<Events<'a>> {
        let mut reader = match (&self.0).read(buffer) {
            Ok(0) => return Ok(Events::End),
            Ok(size) => Reader::new(&buffer[..size]),
            Err(it) if matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                return Ok(Events::None);
            }
            Err(error) => return Err(explain(error.into())),
        };
        let event: RecorderEvent = reader.get().map_err(|_| crate::image::unexpected())?;
        if event.descriptor != NO_DESCRIPTOR {
            return Ok(Events::Request(Request { event, data: reader.rest() }));
        }
        let others = std::iter::from_fn(|| reader.get().ok());
        Ok(Events::Notices([event].into_iter().chain(others).collect()))
    }
}

/// Translates the reason for which the kernel has abandoned the recorder.
fn explain(error: Error) -> Error {
    let reasons = [
        (libc::EPERM, "a program with further rights has changed files"),
        (libc::EMLINK, "the job has too many newer checkpoints"),
        (libc::ETIMEDOUT, "the recorder did not respond"),
        (libc::EOVERFLOW, "the recorder could not keep up with other programs"),
    ];
    reasons.into_iter().find(|it| error.is(it.0)).map_or(error, |it| Error::new(it.1))
}
