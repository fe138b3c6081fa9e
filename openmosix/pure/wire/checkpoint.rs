// SPDX-License-Identifier: GPL-2.0-only

//! The messages of `/proc/PID/image`, other than those that a migration sends too.
//!
//! They pass between a tool and a process on its home node, never between nodes. See
//! Documentation/openmosix/internals/checkpoints.rst.

use super::{
    Code,
    List,
    Records,
    Wire,
    BULK, //
};

/// The version of the frames on `/proc/PID/image`, including those of [`super::image`].
pub const INTERFACE: u32 = 3;
/// The maximum number of signals in one queue.
pub const MAX_QUEUED: usize = 4096;
/// The bytes of a `siginfo_t` that the kernel stores.
pub const QUEUED_INFO: usize = 48;
/// The maximum size of the buffer of a [`RemoteCall`].
pub const MAX_BUFFER: usize = BULK;
/// The maximum CPU time of a thread in nanoseconds: more than two years.
pub const MAX_CPU_NS: u64 = 1 << 56;
/// The maximum number of layers in a Landlock domain.
pub const MAX_LAYERS: usize = 16;

/// The progress of a call that the thread restarts: see `process/restart.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct CallProgress {
    /// The state of the call.
    pub kind: Code<ProgressKind>,
    /// The number of the call.
    pub nr: u32,
    /// The program's arguments.
    pub args: [u64; 6],
    /// A count, a time or a result, depending on `kind`.
    pub value: i64,
}

/// The state of the call in a [`CallProgress`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum ProgressKind {
    /// There is no such call.
    None = 0,
    /// The call has done nothing.
    Nothing = 1,
    /// The call has transferred `value` bytes or messages.
    Part = 2,
    /// The call has waited for `value` nanoseconds.
    Waited = 3,
    /// Like `Waited`, for a call that starts over after a job control stop.
    Restarts = 4,
    /// A job control stop has ended the call with the result `value`.
    Ended = 5,
}

/// The state with which `restart_syscall()` continues: `struct openmosix_restart` of C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct RestartRecord {
    /// The call.
    pub kind: Code<RestartKind>,
    /// The clock of a sleep, or the number of descriptors of a poll.
    pub number: u32,
    /// User address of the remaining time or of the descriptors, or 0.
    pub addr: u64,
    /// The remaining nanoseconds, or -1 without a timeout.
    pub left_ns: i64,
}

/// The call in a [`RestartRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum RestartKind {
    /// No call can be continued.
    None = 0,
    /// A relative sleep.
    Sleep = 1,
    /// `poll()`.
    Poll = 2,
    /// A call that cannot be continued in another task.
    Other = 3,
}

/// The owner of a sandbox: a thread, or an open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct SandboxOwner {
    /// The id of the thread in its pid namespace, or 0 for a file.
    pub thread: u32,
    /// The descriptor of the file.
    pub descriptor: u32,
}

/// Queued signals, oldest first.
pub type QueuedSignals<'a> = Records<'a, [u8; QUEUED_INFO]>;

/// Asks the process to stop all its threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x90, sender = tool, reply = Frozen)]
pub struct Freeze {}

/// The threads have stopped, and the process serves requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x91, sender = process, max = 64)]
pub struct Frozen {
    /// [`INTERFACE`]. This field stays first in all versions.
    pub interface: u32,
    /// The node on which the process runs, or 0 at home.
    pub node: u32,
    /// 1 if job control has stopped the process, otherwise 0.
    pub stopped: u32,
    /// 1 if the process has disabled huge pages, otherwise 0.
    pub no_huge: u32,
}

/// Requests the state of the process other than its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x92, sender = tool)]
pub struct HeadRequest {}

/// The signals that are pending for the whole process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x93, sender = both, max = MAX_QUEUED * QUEUED_INFO)]
pub struct SharedSignals<'a> {
    /// The signals.
    pub queued: QueuedSignals<'a>,
}

/// The state of a thread that a migration leaves at home. Follows its `Thread` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x94, sender = both, max = 256 + MAX_QUEUED * QUEUED_INFO)]
pub struct HomeState<'a> {
    /// CPU time in nanoseconds.
    pub cpu_ns: u64,
    /// `PR_SET_TIMERSLACK`.
    pub timer_slack_ns: u64,
    /// `PR_SET_PDEATHSIG`.
    pub parent_death_signal: u32,
    /// The call that the thread resumes.
    pub progress: CallProgress,
    /// The call that `restart_syscall()` continues.
    pub restart: RestartRecord,
    /// The signals that are pending for the thread.
    pub queued: QueuedSignals<'a>,
}

/// Requests the attributes and part of the contents of a mapped file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x95, sender = tool, reply = BackingData<'_>)]
pub struct BackingRequest {
    /// A user address in the mapping.
    pub addr: u64,
    /// The offset in the file at which to look for data.
    pub offset: u64,
    /// The offset at which to stop.
    pub end: u64,
}

/// The reply to [`BackingRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x96, sender = process, max = BULK + 256)]
pub struct BackingData<'a> {
    /// The device and the inode number, as `stat()` reports them.
    pub device: u64,
    pub inode: u64,
    /// The size in bytes.
    pub size: u64,
    /// The modification time in nanoseconds.
    pub modified_ns: i64,
    /// The type and the permissions.
    pub mode: u32,
    /// The number of hard links.
    pub links: u32,
    /// 1 if the mapping's current pages are on another node, otherwise 0.
    pub is_away: u32,
    /// The offset of `data` in the file. The bytes before it are a hole.
    pub offset: u64,
    /// Home's contents, or nothing at the end of the range.
    pub data: &'a [u8],
}

/// Has the process make a system call. The reply is [`CallResult`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x97, sender = tool, max = BULK + 256, reply = CallResult<'_>)]
pub struct RemoteCall<'a> {
    /// The number of the call.
    pub nr: u32,
    /// The arguments.
    pub args: [u64; 6],
    /// The words that are offsets in `buffer` and must become addresses: bits 0 to 5 for the
    /// arguments, and the further bits for the first words of `buffer`.
    pub pointers: u64,
    /// The input of the call, and the room for its output.
    pub buffer: &'a [u8],
}

/// The reply to [`RemoteCall`] and [`ForkRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x98, sender = process, max = BULK + 256)]
pub struct CallResult<'a> {
    /// The result, or a negative error number.
    pub result: i64,
    /// The buffer after the call.
    pub buffer: &'a [u8],
}

/// Has the process create a child, which waits for an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x99, sender = tool, reply = CallResult<'_>)]
pub struct ForkRequest {
    /// The signal that the parent receives when the child exits.
    pub exit_signal: u32,
    /// 1 if the new process is a sibling instead, otherwise 0.
    pub is_sibling: u32,
    /// The wait status with which the child exits at once, or -1.
    pub status: i32,
}

/// Sends the caller a signal for an event of the process, until the file is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x9a, sender = tool)]
pub struct Subscribe {
    /// The signal that the caller receives.
    pub notice: u32,
    /// The signal that the process no longer receives from `kill()`, or 0 to be notified when
    /// a descendant has lost its guest.
    pub diverted: u32,
}

/// The process no longer serves this file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x9b, sender = process, max = 256)]
pub struct Failure<'a> {
    /// The error number.
    pub errno: u32,
    /// A stay reason or another cause as in `/proc/PID/migration`, or nothing.
    pub reason: &'a [u8],
}

/// Requests a [`SandboxState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa0, sender = tool, reply = SandboxState<'_>)]
pub struct SandboxRequest {
    /// The thread or the file.
    pub owner: SandboxOwner,
}

/// The sandbox of a thread or of an open file. Owners that share a layer or a filter report
/// the same id for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa1, sender = process, max = 64 << 10)]
pub struct SandboxState<'a> {
    /// 1 if the thread has `PR_SET_NO_NEW_PRIVS`, otherwise 0.
    pub no_new_privs: u32,
    /// The number of the last layers that the thread has got since its last `execve()`.
    pub own_layers: u32,
    /// 1 if the thread has `LANDLOCK_RESTRICT_SELF_LOG_SUBDOMAINS_OFF`, otherwise 0.
    pub mutes_subdomains: u32,
    /// The `LANDLOCK_ACCESS_FS_…` rights that were denied to the file when it was opened.
    pub denied: u64,
    /// The ids of the Landlock layers of the thread or of a Unix socket, oldest first.
    pub layers: List<'a, u64, MAX_LAYERS>,
    /// The ids of the thread's seccomp filters, newest first.
    pub filters: Records<'a, u64>,
}

/// Requests a Landlock layer. The reply is a [`LayerRule`] for each rule, and [`LayerEnd`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa2, sender = tool)]
pub struct LayerRequest {
    /// The thread or the socket.
    pub owner: SandboxOwner,
    /// The index in [`SandboxState::layers`].
    pub index: u32,
}

/// A rule of a Landlock layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa3, sender = process, max = (8 << 10) + 64)]
pub struct LayerRule<'a> {
    /// 1 for a network port, or 0 for a file.
    pub is_port: u32,
    /// The flags of `landlock_add_rule()`.
    pub flags: u32,
    /// The rights that the rule grants.
    pub access: u64,
    /// The port, or the inode number.
    pub object: u64,
    /// The device of the file system, as in `/proc/PID/mountinfo`.
    pub device: u64,
    /// Paths from the root of that file system, each with a NUL. They may be outdated.
    pub names: &'a [u8],
}

/// The properties of a Landlock layer other than its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa4, sender = process, max = 64)]
pub struct LayerEnd {
    /// The fields of `struct landlock_ruleset_attr`.
    pub ruleset: [u64; 6],
    /// The flags of `landlock_restrict_self()`.
    pub flags: u32,
}

/// Requests a [`FilterProgram`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa5, sender = tool, reply = FilterProgram<'_>)]
pub struct ProgramRequest {
    /// The id of the thread in its pid namespace.
    pub thread: u32,
    /// The index in [`SandboxState::filters`].
    pub index: u32,
}

/// A seccomp filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa6, sender = process, max = (32 << 10) + 4)]
pub struct FilterProgram<'a> {
    /// The flags of `seccomp()`.
    pub flags: u32,
    /// The instructions, each a `struct sock_filter`.
    pub program: &'a [u8],
}

/// Gives the thread of the next `Thread` frame the sandboxes of other tasks, which must
/// continue its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa7, sender = tool)]
pub struct ConfineThread {
    /// The task whose Landlock domain the thread enters, or 0.
    pub domain_of: u32,
    /// The task whose seccomp filters the thread gets, or 0.
    pub filters_of: u32,
    /// As in [`SandboxState`].
    pub no_new_privs: u32,
    pub own_layers: u32,
    pub mutes_subdomains: u32,
}

/// Sets the sandbox of the files that later calls create, until the next such frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xa8, sender = tool)]
pub struct ConfineFiles {
    /// The task in whose Landlock domain sockets are created, or 0.
    pub domain_of: u32,
    /// The `LANDLOCK_ACCESS_FS_…` rights that opened files lose.
    pub denied: u64,
}

/// Requests a [`HiddenState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xb2, sender = tool, reply = HiddenState)]
pub struct SocketRequest {
    /// The descriptor of the socket.
    pub descriptor: u32,
}

/// The state of a socket that `getsockopt()` does not report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xb3, sender = process)]
pub struct HiddenState {
    /// 1 if a program selects among the sockets that share its port, otherwise 0.
    pub has_selector: u32,
    /// 1 if it holds an empty message, or an unfinished datagram.
    pub has_hidden_data: u32,
    /// 1 if `SO_PEERPIDFD` yields a process that has not been reaped, otherwise 0.
    pub has_peer_process: u32,
    /// `SO_INQ`.
    pub reports_queue: u32,
    /// `SO_RIGHTS_NOTRUNC`.
    pub keeps_rights: u32,
    /// `IPV6_MTU`, or 0.
    pub mtu: u32,
    /// `IPV6_PKTINFO`, or zeros.
    pub packet_info: [u8; 20],
}

/// Makes `SO_PEERPIDFD` yield the process in place of a reaped one with the same id. The reply
/// is [`CallResult`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xb4, sender = tool, reply = CallResult<'_>)]
pub struct BecomePeer {
    /// The descriptor of the Unix socket.
    pub descriptor: u32,
}

/// Has the process create a child that begins a session and exits. The reply is [`CallResult`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0xb5, sender = tool, reply = CallResult<'_>)]
pub struct ForkLeader {
    /// The signal that the parent receives.
    pub exit_signal: u32,
    /// The wait status of the child.
    pub status: u32,
}
