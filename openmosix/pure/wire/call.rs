// SPDX-License-Identifier: GPL-2.0-only

//! System calls that a guest forwards to its home node.

use super::{
    direct::DirectFile,
    journal::JournalEntries,
    pages::FileRef,
    pipes::{
        PipeEnd,
        MAX_PIPES, //
    },
    private::{
        PrivateFile,
        MAX_PRIVATE_FILES, //
    },
    Flags,
    List,
    Malformed,
    Wire,
    BULK,
    MAX_FIELDS, //
};

/// The maximum number of notices in a reply. A node that has missed more discards its answers.
pub const MAX_NOTICES: usize = 512;

/// The maximum number of steps of a cached lookup.
pub const MAX_STEPS: usize = 64;

/// The size of `struct stat`.
pub const STAT_LEN: usize = 144;

/// The bytes of a [`DirectoryFilter`].
pub const FILTER_LEN: usize = 256;

/// The bytes of the names of a directory that home reads for the name cache.
pub const MAX_NAME_BYTES: usize = 16 << 10;

/// The size of the largest file whose content accompanies its `open()`.
pub const MAX_CONTENT: u64 = 128 << 10;

/// The running totals of a guest process since its arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct CallTotals {
    /// The system calls that needed no round trip.
    pub local_calls: u64,
    /// The time of all round trips for calls, without the time spent at home.
    pub overhead_ns: u64,
}

/// The usage of memory that a thread reports with a call after which home needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct MemoryUsage {
    /// The peak resident memory on this node in bytes.
    pub peak: u64,
    /// The total minor and major page faults.
    pub minor_faults: u64,
    pub major_faults: u64,
}

/// The resource limits that the guest's node enforces instead of the home node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ResourceLimits {
    /// The soft `RLIMIT_STACK`.
    pub stack_soft: u64,
    /// The hard `RLIMIT_STACK`.
    pub stack_hard: u64,
    /// The soft `RLIMIT_AS`.
    pub space: u64,
}

/// The state of a thread on which its path lookups depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct LookupScope {
    /// Identifies the credentials and the root; 0 if the thread must not use cached answers.
    pub view: u64,
    /// Identifies the view and the working directory.
    pub cwd: u64,
    /// Increases when any thread changes the root or the working directory.
    pub fs_version: u64,
}

/// A fact on which the answer to a path lookup depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct WalkStep {
    /// Identifies the fact and all that precede it.
    pub id: u64,
    /// The non-blocking lease that keeps the fact true.
    pub lease: u64,
}

/// The names in the directory in which a lookup has failed, under the lease of its last step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DirectoryFilter {
    /// The length of the part of the path that leads to the directory.
    pub prefix_len: u16,
    /// A Bloom filter.
    pub bits: [u8; FILTER_LEN],
}

/// An open file that the guest may read on its own node, until one of its leases is broken. The
/// guest's node accepts any values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct Handover {
    /// The properties of the file.
    pub flags: Flags<HandoverFlag>,
    /// The non-blocking lease on the file, and that on the parent of a directory. A regular
    /// file repeats its own.
    pub leases: [u64; 2],
    /// As [`FileRef::file`].
    pub file: u64,
    /// Identifies the file for a [cached open](super::journal::Deferred::Open), or 0 if the
    /// `open()` must not be cached.
    pub pin: u64,
    /// The file position.
    pub position: u64,
    /// The `struct stat` of the file.
    pub stat: [u8; STAT_LEN],
}

impl Handover {
    /// Returns whether the file has `flag`.
    pub fn has(&self, flag: HandoverFlag) -> bool {
        self.flags.contains(flag)
    }

    /// Returns `st_size`.
    pub fn size(&self) -> u64 {
        let bytes = self.stat.get(48..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }
}

/// The properties of a [`Handover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u64)]
pub enum HandoverFlag {
    /// The file is a directory.
    Directory = 1,
    /// The guest may map the file with `PROT_EXEC`.
    MayExec = 2,
    /// The guest may map the file with `MAP_SHARED`.
    MayShare = 4,
    /// Another thread uses the descriptor too, so the guest must not use the position.
    NoPosition = 8,
    /// Another thread could forge the replies, so the content is cached for this process alone.
    Threaded = 16,
}

/// Asks home to execute a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x40, sender = guest, max = BULK + MAX_FIELDS, reply = Reply<'_>)]
pub struct Call<'a> {
    /// The system call number.
    pub nr: u32,
    /// The properties of the call.
    pub flags: Flags<CallFlag>,
    /// The program's original arguments.
    pub args: [u64; 6],
    /// Signals blocked on the guest.
    pub blocked: u64,
    /// The guest's total CPU time.
    pub cpu_ns: u64,
    /// The user instruction pointer.
    pub ip: u64,
    /// The user stack pointer.
    pub sp: u64,
    /// The guest's resident memory in bytes.
    pub resident: u64,
    /// The guest's statistics.
    pub totals: CallTotals,
    /// The number of the latest notice that the guest's node has applied.
    pub notices_seen: u64,
    /// The bytes of a read or write that the guest offers to [transfer](super::direct), or 0.
    pub direct_len: u64,
    /// The bytes of a write that have gone to a local pipe before its return.
    pub done: u32,
    /// Present if the call reads the usage of the thread, or ends its program.
    pub memory: Option<MemoryUsage>,
    /// The calls that the guest has completed since its last message.
    pub journal: JournalEntries<'a>,
    /// Bytes that the call reads from user memory, laid out by the system-call table.
    pub data: &'a [u8],
}

/// The reply to a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x41, sender = home, max = BULK + MAX_FIELDS)]
pub struct Reply<'a> {
    /// The raw result. It is a restart code only if [`ReplyFlag::Restarts`] is set.
    pub result: i64,
    /// The signal mask after the call.
    pub blocked: u64,
    /// The total CPU time of the process.
    pub cpu_ns: u64,
    /// The properties of the reply.
    pub flags: Flags<ReplyFlag>,
    /// The kind of a new mapping, or the pidfd of a new child.
    pub created: u32,
    /// The part of a file that a new mapping covers.
    #[wire(pad = 2)]
    pub file_ref: FileRef,
    /// The time that the call has spent at home, in nanoseconds.
    pub home_ns: u64,
    /// The limits after the call.
    pub limits: ResourceLimits,
    /// The scope after the call. It has a view only if the call has [`CallFlag::WantsView`].
    pub scope: LookupScope,
    /// The number of home's latest notice.
    pub latest_notice: u64,
    /// The leases that have been broken after [`Call::notices_seen`].
    pub notices: List<'a, u64, MAX_NOTICES>,
    /// The facts on which the result depends, if the call is a lookup that may be cached.
    pub steps: List<'a, WalkStep, MAX_STEPS>,
    /// The directory in which these steps end, if they end at a missing name.
    pub filter: List<'a, DirectoryFilter, 1>,
    /// If these steps end at a regular file that the call has read as a symbolic link: the regular
    /// files of its directory, each name followed by a NUL.
    pub siblings: List<'a, u8, MAX_NAME_BYTES>,
    /// The numbers below 64 that a cached open may use, as a mask.
    pub free_descriptors: u64,
    /// The file that the call has opened or used, if it becomes a cached descriptor.
    pub file: Option<Handover>,
    /// The file that the call has read or written, if it becomes a direct descriptor.
    pub direct: Option<DirectFile>,
    /// All private files of the process.
    pub private: List<'a, PrivateFile, MAX_PRIVATE_FILES>,
    /// All ends of pipes that the process may keep.
    pub pipes: List<'a, PipeEnd, MAX_PIPES>,
    /// The number of bytes at the end of `data` that are the whole content of `file`, or of the
    /// pipe that the call has used.
    pub content_len: u32,
    /// Bytes that the call wrote to user memory, laid out by the system-call table.
    pub data: &'a [u8],
}

impl<'a> Reply<'a> {
    /// Removes the content of the file from `data`, and returns it.
    pub fn take_content(&mut self) -> Result<&'a [u8], Malformed> {
        let len = core::mem::take(&mut self.content_len) as usize;
        let start = self.data.len().checked_sub(len).ok_or(Malformed)?;
        let (data, content) = self.data.split_at_checked(start).ok_or(Malformed)?;
        self.data = data;
        Ok(content)
    }
}

/// The properties of a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum CallFlag {
    /// `data` holds the memory that the arguments point to.
    Carried = 1,
    /// The thread answers calls on its own node, and needs its view and the steps of a lookup.
    WantsView = 2,
    /// The thread has yet to deliver signals, so home's signal mask is newer than `blocked`.
    HasSignals = 4,
    /// The call opens a file for reading whose content the guest's node does not have.
    WantsContent = 8,
    /// The guest's node has no memory for the call's output. Home has the call restarted, unless a
    /// signal is pending, which must meet the call.
    Starved = 16,
    /// The call reads or writes a pipe whose loan both ends have accepted, so the loan may begin.
    PipeReady = 32,
}

/// The properties of a [`Reply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u16)]
pub enum ReplyFlag {
    /// The guest must leave its node after this call.
    Recall = 1,
    /// `data` holds output for the program.
    Answered = 2,
    /// The call was interrupted, and `result` is a restart code.
    Restarts = 4,
    /// No blocked signal is pending, and no timer of the process can send one.
    Quiet = 8,
    /// Home no longer has all notices after [`Call::notices_seen`], and `notices` is empty. The
    /// guest's node discards its cached answers.
    NoticesLost = 16,
    /// Until its next call or pause, the guest may keep a journal and use local descriptors.
    MayDefer = 32,
    /// The journal may also change the layout of the address space.
    MayDeferLayout = 64,
    /// The descriptor that the call has opened or used is a file for direct access.
    IsDirect = 128,
    /// Until its next call or pause, a thread that keeps no journal may use cached descriptors.
    MayRead = 256,
    /// Another thread has taken back the cached descriptors from earlier replies.
    DescriptorsLost = 512,
    /// The call has not run, because its pipe has been lent. The guest repeats it.
    Repeat = 1024,
}
