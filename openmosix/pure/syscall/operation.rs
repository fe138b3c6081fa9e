// SPDX-License-Identifier: GPL-2.0-only

//! The operations of system calls, as far as the code on their path has to know them.
//!
//! Local calls, restarts, seccomp and the checks for a return home all match on a [`CallOp`],
//! never on a number. A new variant of an existing call therefore only needs its table entry.

/// The operation of a system call. Argument numbers count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOp {
    /// Needs no special treatment. The call may affect any descriptor, and is repeated from the
    /// start if a migration interrupts it.
    Other,
    /// Like `Other`, but neither shares nor closes a descriptor, nor moves a file position.
    Inert,

    // Calls on the descriptor in argument 0.
    /// Reads or writes.
    Transfer(ReadWrite),
    /// `fstat()`.
    Stat,
    /// `getdents64()`.
    List,
    /// `lseek()`.
    Seek,
    /// `close()`, which releases the descriptor even if it fails with `EINTR`.
    Close,
    /// `fcntl()`.
    Fcntl,
    /// `ioctl()`.
    Ioctl,
    /// Replaces the descriptor in argument 1.
    Duplicate,
    /// Sends to a socket.
    Send(SocketData),
    /// Receives from a socket.
    Receive(SocketData),
    /// Connects a socket, within its timeout for sending.
    Connect,
    /// Accepts a connection, within the socket's timeout for receiving.
    Accept,

    // Other calls on files.
    /// Looks up a path.
    Lookup(PathCall),
    /// Writes data to the disk.
    Sync(SyncScope),
    /// Sets the times of a file, which a later writeback would overwrite.
    SetTimes,
    /// `creat()`.
    Create,
    /// `mmap()`.
    Map,
    /// Moves the number of bytes in argument `count` to the descriptor in argument `to`. Argument
    /// `flags` has the `SPLICE_F_*` flags.
    Splice {
        to: u8,
        count: u8,
        flags: Option<u8>,
    },

    // Calls that wait.
    /// Waits for at most the time in argument `arg`, and starts that time over when it is repeated.
    Wait { arg: u8, unit: TimeUnit },
    /// Sleeps, and writes the remaining time to argument `left` when it is interrupted.
    Sleep { left: u8 },
    /// `poll()`, whose restart block points to its array.
    Poll,
    /// `waitid()`, which writes its `siginfo_t` whatever its result.
    WaitId,
    /// `futex()`.
    Futex,
    /// A later call on futexes, which sleeps on them if it `waits`.
    Futex2 { waits: bool },

    // Calls on the task.
    /// Creates a thread or a child.
    Clone(CloneForm),
    /// Executes another program.
    Exec,
    /// `gettid()`.
    ThreadId,
    /// `set_robust_list()`.
    RobustList,
    /// `membarrier()`.
    Membarrier,
    /// Reports the resource usage.
    Usage,
    /// `getrandom()`.
    Random,
    /// Reads a clock. The vDSO has a function for it.
    Clock(ClockRead),
}

/// A member of the family of `read()` and `write()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadWrite {
    pub is_write: bool,
    /// Arguments 1 and 2 describe an array of `struct iovec` instead of a buffer.
    pub is_vector: bool,
    pub start: TransferStart,
}

impl ReadWrite {
    /// `read()`.
    pub const READ: Self = Self {
        is_write: false,
        is_vector: false,
        start: TransferStart::Position,
    };

    /// `write()`.
    pub const WRITE: Self = Self {
        is_write: true,
        ..Self::READ
    };

    /// Returns the variant with several buffers.
    pub(super) const fn vector(mut self) -> Self {
        self.is_vector = true;
        self
    }

    /// Returns the variant that starts at `start`.
    pub(super) const fn at(mut self, start: TransferStart) -> Self {
        self.start = start;
        self
    }
}

/// The place in the file at which a [`ReadWrite`] starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferStart {
    /// The file position.
    Position,
    /// The offset in argument 3. The call fails on a pipe, a socket or a terminal.
    Offset,
    /// The offset in argument 3, or the file position if that is -1. Argument 5 has `RWF_*` flags.
    Either,
}

/// The form in which a call on a socket takes its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketData {
    /// A buffer and its length.
    Buffer,
    /// A `struct msghdr`, which may carry descriptors.
    Message,
    /// An array of `struct mmsghdr` and its length.
    Messages,
}

impl SocketData {
    /// Returns the argument with the `MSG_*` flags.
    pub const fn flags_arg(self) -> u8 {
        match self {
            Self::Message => 2,
            Self::Buffer | Self::Messages => 3,
        }
    }
}

/// A call that looks up a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathCall {
    /// A directory descriptor precedes the path.
    pub has_dir: bool,
    pub query: PathQuery,
}

/// The question of a [`PathCall`]. Each variant names the arguments that follow the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathQuery {
    /// The `O_*` flags.
    Open,
    /// The output.
    Stat,
    /// The output. A symbolic link is not followed.
    StatLink,
    /// The output, and the `AT_*` flags.
    StatWithFlags,
    /// The `AT_*` flags, the mask, and the output.
    Statx,
    /// The mode.
    Access,
    /// The mode, and the `AT_*` flags.
    AccessWithFlags,
    /// The output, and its size.
    Target,
    /// There is no path, only the output and its size.
    WorkingDirectory,
}

/// The files that a call writes to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncScope {
    /// The file of the descriptor in argument 0.
    File,
    /// The file system of that file.
    FileSystem,
    /// All files. The call cannot fail.
    Everything,
}

/// The form of a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    /// An `int` of milliseconds.
    Milliseconds,
    /// A pointer to a `struct timeval`.
    Timeval,
    /// A pointer to a `struct timespec`.
    Timespec,
}

/// The form in which a call describes a new task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloneForm {
    /// Flags and addresses in registers. Home receives every other form as this one.
    Registers,
    /// A `struct clone_args`.
    Struct,
    /// No arguments: a child with a copy of the memory.
    Fork,
    /// No arguments: a child that borrows the memory.
    Vfork,
}

/// The value that a call reads from a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockRead {
    /// The time of the clock in argument 0.
    Time,
    /// The resolution of the clock in argument 0.
    Resolution,
    /// The time of day.
    TimeOfDay,
}

/// The fields of an in/out structure that a successful call sets, even to their old values. Other
/// threads may use the remaining fields while the call blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputFields {
    /// `revents` of each `struct pollfd`.
    PollEvents,
    /// `msg_controllen` and `msg_flags` of a `struct msghdr`.
    MessageStatus,
    /// The start of a `siginfo_t`, without the padding after `si_code`.
    ChildStatus,
}

impl OutputFields {
    /// Returns whether the byte at offset `at` belongs to the fields.
    pub fn contains(self, at: usize) -> bool {
        match self {
            Self::PollEvents => at % 8 >= 6,
            Self::MessageStatus => (40..52).contains(&at),
            Self::ChildStatus => !(12..16).contains(&at),
        }
    }
}

/// The part of a permit whose replay at home makes a call, and so bypasses the seccomp filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// Local descriptors.
    Files,
    /// Changes of the address space.
    Layout,
}
