// SPDX-License-Identifier: GPL-2.0-only
//! Saved files, pipes and other objects behind descriptors.

use serde::{Deserialize, Serialize};

use super::{Bytes, Content, Countdown, Name, PairEnd, Socket};

/// The job's use of a file, which decides how a restart treats the file.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A program or a library. The copy replaces a file that has changed.
    #[default]
    Program,
    /// The job reads the file, which must not change.
    Input,
    /// The job only writes the file, which is cut back to its saved size.
    Output,
    /// The job reads and writes the file, which gets its saved contents back.
    Mutable,
    /// The file has no name, and is created again.
    Deleted,
    /// Shared memory without a file system, which is created again.
    Memory,
    /// A directory, a device or a file of the kernel, which is only opened again.
    Other,
}

/// A file.
#[derive(Serialize, Deserialize, Default, Clone, Debug)]
pub struct File {
    /// Its absolute path, or the name of shared memory.
    pub path: Name,
    /// The job's use of it.
    pub role: Role,
    /// Its type and permissions.
    pub mode: u32,
    /// The user who owns it.
    #[serde(default)]
    pub owner: Option<u32>,
    /// Its inode number.
    #[serde(default)]
    pub inode: Option<u64>,
    /// The device number of its file system, unless that is one of the kernel such as `/proc`.
    #[serde(default)]
    pub device: Option<u64>,
    /// Its size in bytes.
    pub size: u64,
    /// Its modification time in nanoseconds.
    pub modified: i64,
    /// Whether it is in a place that a reboot clears.
    pub is_volatile: bool,
    /// The seals of shared memory.
    pub seals: u32,
    /// The offset from which on `content` has the bytes of the file. That is 0 for a full copy.
    pub copied_from: u64,
    /// A copy of the file, or of its end.
    pub content: Option<Content>,
}

impl File {
    pub(crate) fn is_directory(&self) -> bool {
        self.mode & libc::S_IFMT == libc::S_IFDIR
    }

    /// Returns the contents if the checkpoint has all of them.
    pub(crate) fn full_copy(&self) -> Option<&Content> {
        self.content.as_ref().filter(|_| self.copied_from == 0)
    }
}

/// A pipe or a FIFO.
#[derive(Serialize, Deserialize, Debug)]
pub struct Pipe {
    /// The path of a FIFO.
    pub path: Option<Name>,
    /// The permissions of a FIFO.
    pub mode: u32,
    /// The capacity in bytes.
    pub capacity: u32,
    /// The number of unread bytes.
    pub size: u32,
    /// The unread bytes.
    pub content: Content,
}

/// An open file description.
#[derive(Serialize, Deserialize, Debug)]
pub struct Open {
    /// The access mode and the status flags.
    pub flags: u32,
    /// The object.
    pub kind: OpenKind,
}

/// The object of an open file description.
#[derive(Serialize, Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub enum OpenKind {
    /// A file.
    File {
        /// Its index in the list of files.
        file: usize,
        /// The file position.
        position: u64,
    },
    /// The pipe with this index.
    Pipe(usize),
    /// A standard stream of the process that restarts the job.
    Inherited {
        /// 0, 1 or 2.
        number: u32,
        /// Whether the job had a terminal there, and not a pipe or a socket.
        is_terminal: bool,
    },
    /// A listening or unconnected socket.
    Socket(Socket),
    /// One end of a socket pair or of a connection.
    SocketPair(PairEnd),
    /// `eventfd()`.
    Event {
        /// The counter.
        count: u64,
        /// `EFD_SEMAPHORE`.
        is_semaphore: bool,
    },
    /// `timerfd_create()`.
    Timer {
        /// The clock.
        clock: u32,
        /// The flags of `timerfd_settime()`.
        flags: u32,
        /// The unread expirations.
        ticks: u64,
        /// The setting.
        countdown: Countdown,
    },
    /// `signalfd()`, with this mask.
    Signals(u64),
    /// `epoll_create()`. One of its descriptors has the registrations.
    Epoll,
    /// `pidfd_open()`, for the process of the job with this id.
    Process(u32),
    /// `inotify_init()`, with these watches.
    Inotify(Vec<FileWatch>),
    /// The master of a pseudoterminal.
    TerminalMaster(Terminal),
    /// The slave of the pseudoterminal whose master is the description with this index.
    TerminalSlave(usize),
}

/// A pseudoterminal without unread data.
#[derive(Serialize, Deserialize, Debug)]
pub struct Terminal {
    /// Its `struct termios2`.
    pub settings: Bytes,
    /// Its `struct winsize`.
    pub window: Bytes,
}

/// A watch of an inotify instance.
#[derive(Serialize, Deserialize, Debug)]
pub struct FileWatch {
    /// The watch descriptor.
    pub id: u32,
    /// `IN_…`.
    pub mask: u32,
    /// The absolute path of the watched file.
    pub path: Name,
    /// Whether that is a directory.
    pub is_directory: bool,
    /// Whether it is in a place that a reboot clears.
    pub is_volatile: bool,
}
