// SPDX-License-Identifier: GPL-2.0-only

//! The messages of `/proc/PID/image`, other than those that a migration sends too.
//!
//! They pass between a tool and a process on its home node, never between nodes. See
//! Documentation/openmosix/internals/checkpoints.rst.

use super::codec::{
    message,
    record,
    List,
    Records, //
};

/// The version of the frames on `/proc/PID/image`, including those of [`super::image`].
pub const INTERFACE: u32 = 3;
/// The maximum number of signals in one queue.
pub const MAX_QUEUED: usize = 4096;
/// The bytes of a `siginfo_t` that the kernel stores.
pub const QUEUED_INFO: usize = 48;
/// The maximum size of the buffer of a [`RemoteCall`].
pub const MAX_BUFFER: usize = super::BULK;
/// The maximum CPU time of a thread in nanoseconds: more than two years.
pub const MAX_CPU_NS: u64 = 1 << 56;
/// The maximum number of layers in a Landlock domain.
pub const MAX_LAYERS: usize = 16;

record! {
    /// The progress of a call that the thread restarts: see `process/restart.rs`.
    pub struct CallProgress {
        /// One of `CallProgress::…`.
        kind: u32,
        /// The number of the call.
        nr: u32,
        /// The program's arguments.
        args: [u64; 6],
        /// A count, a time or a result, depending on `kind`.
        value: i64,
    }
}

impl CallProgress {
    /// There is no such call.
    pub const NONE: u32 = 0;
    /// The call has done nothing.
    pub const NOTHING: u32 = 1;
    /// The call has transferred `value` bytes or messages.
    pub const PART: u32 = 2;
    /// The call has waited for `value` nanoseconds.
    pub const WAITED: u32 = 3;
    /// Like `WAITED`, for a call that starts over after a job control stop.
    pub const RESTARTS: u32 = 4;
    /// A job control stop has ended the call with the result `value`.
    pub const ENDED: u32 = 5;
}

record! {
    /// The state with which `restart_syscall()` continues: `struct openmosix_restart` of C.
    pub struct RestartRecord {
        /// One of `RestartRecord::…`.
        kind: u32,
        /// The clock of a sleep, or the number of descriptors of a poll.
        number: u32,
        /// User address of the remaining time or of the descriptors, or 0.
        addr: u64,
        /// The remaining nanoseconds, or -1 without a timeout.
        left_ns: i64,
    }
}

impl RestartRecord {
    /// No call can be continued.
    pub const NONE: u32 = 0;
    /// A relative sleep.
    pub const SLEEP: u32 = 1;
    /// `poll()`.
    pub const POLL: u32 = 2;
    /// A call that cannot be continued in another task.
    pub const OTHER: u32 = 3;
}

record! {
    /// The owner of a sandbox: a thread, or an open file.
    pub struct SandboxOwner {
        /// The id of the thread in its pid namespace, or 0 for a file.
        thread: u32,
        /// The descriptor of the file.
        descriptor: u32,
    }
}

/// Queued signals, oldest first.
pub type QueuedSignals<'a> = Records<'a, [u8; QUEUED_INFO]>;

message! {
    /// Asks the process to stop all its threads.
    pub struct Freeze {
    }

    /// The threads have stopped, and the process serves requests.
    pub struct Frozen {
        /// [`INTERFACE`]. This field stays first in all versions.
        interface: u32,
        /// The node on which the process runs, or 0 at home.
        node: u32,
        /// 1 if job control has stopped the process, otherwise 0.
        stopped: u32,
        /// 1 if the process has disabled huge pages, otherwise 0.
        no_huge: u32,
    }

    /// Requests the state of the process other than its memory.
    pub struct HeadRequest {
    }

    /// The signals that are pending for the whole process.
    pub struct SharedSignals<'a> {
        /// The signals.
        queued: QueuedSignals<'a>,
    }

    /// The state of a thread that a migration leaves at home. Follows its `Thread` frame.
    pub struct HomeState<'a> {
        /// CPU time in nanoseconds.
        cpu_ns: u64,
        /// `PR_SET_TIMERSLACK`.
        timer_slack_ns: u64,
        /// `PR_SET_PDEATHSIG`.
        parent_death_signal: u32,
        /// The call that the thread resumes.
        progress: CallProgress,
        /// The call that `restart_syscall()` continues.
        restart: RestartRecord,
        /// The signals that are pending for the thread.
        queued: QueuedSignals<'a>,
    }

    /// Requests the attributes and part of the contents of a mapped file.
    pub struct BackingRequest {
        /// A user address in the mapping.
        addr: u64,
        /// The offset in the file at which to look for data.
        offset: u64,
        /// The offset at which to stop.
        end: u64,
    }

    /// The reply to [`BackingRequest`].
    pub struct BackingData<'a> {
        /// The device and the inode number, as `stat()` reports them.
        device: u64,
        inode: u64,
        /// The size in bytes.
        size: u64,
        /// The modification time in nanoseconds.
        modified_ns: i64,
        /// The type and the permissions.
        mode: u32,
        /// The number of hard links.
        links: u32,
        /// 1 if the mapping's current pages are on another node, otherwise 0.
        is_away: u32,
        /// The offset of `data` in the file. The bytes before it are a hole.
        offset: u64,
        /// Home's contents, or nothing at the end of the range.
        data: &'a [u8],
    }

    /// Has the process make a system call. The reply is [`CallResult`].
    pub struct RemoteCall<'a> {
        /// The number of the call.
        nr: u32,
        /// The arguments.
        args: [u64; 6],
        /// The words that are offsets in `buffer` and must become addresses: bits 0 to 5 for the
        /// arguments, and the further bits for the first words of `buffer`.
        pointers: u64,
        /// The input of the call, and the room for its output.
        buffer: &'a [u8],
    }

    /// The reply to [`RemoteCall`] and [`ForkRequest`].
    pub struct CallResult<'a> {
        /// The result, or a negative error number.
        result: i64,
        /// The buffer after the call.
        buffer: &'a [u8],
    }

    /// Has the process create a child, which waits for an image.
    pub struct ForkRequest {
        /// The signal that the parent receives when the child exits.
        exit_signal: u32,
        /// 1 if the new process is a sibling instead, otherwise 0.
        is_sibling: u32,
        /// The wait status with which the child exits at once, or -1.
        status: i32,
    }

    /// Sends the caller a signal for an event of the process, until the file is closed.
    pub struct Subscribe {
        /// The signal that the caller receives.
        notice: u32,
        /// The signal that the process no longer receives from `kill()`, or 0 to be notified when
        /// a descendant has lost its guest.
        diverted: u32,
    }

    /// The process no longer serves this file.
    pub struct Failure<'a> {
        /// The error number.
        errno: u32,
        /// A stay reason or another cause as in `/proc/PID/migration`, or nothing.
        reason: &'a [u8],
    }
}

message! {
    /// Requests a [`SandboxState`].
    pub struct SandboxRequest {
        /// The thread or the file.
        owner: SandboxOwner,
    }

    /// The sandbox of a thread or of an open file. Owners that share a layer or a filter report
    /// the same id for it.
    pub struct SandboxState<'a> {
        /// 1 if the thread has `PR_SET_NO_NEW_PRIVS`, otherwise 0.
        no_new_privs: u32,
        /// The number of the last layers that the thread has got since its last `execve()`.
        own_layers: u32,
        /// 1 if the thread has `LANDLOCK_RESTRICT_SELF_LOG_SUBDOMAINS_OFF`, otherwise 0.
        mutes_subdomains: u32,
        /// The `LANDLOCK_ACCESS_FS_…` rights that were denied to the file when it was opened.
        denied: u64,
        /// The ids of the Landlock layers of the thread or of a Unix socket, oldest first.
        layers: List<'a, u64, MAX_LAYERS>,
        /// The ids of the thread's seccomp filters, newest first.
        filters: Records<'a, u64>,
    }

    /// Requests a Landlock layer. The reply is a [`LayerRule`] for each rule, and [`LayerEnd`].
    pub struct LayerRequest {
        /// The thread or the socket.
        owner: SandboxOwner,
        /// The index in [`SandboxState::layers`].
        index: u32,
    }

    /// A rule of a Landlock layer.
    pub struct LayerRule<'a> {
        /// 1 for a network port, or 0 for a file.
        is_port: u32,
        /// The flags of `landlock_add_rule()`.
        flags: u32,
        /// The rights that the rule grants.
        access: u64,
        /// The port, or the inode number.
        object: u64,
        /// The device of the file system, as in `/proc/PID/mountinfo`.
        device: u64,
        /// Paths from the root of that file system, each with a NUL. They may be outdated.
        names: &'a [u8],
    }

    /// The properties of a Landlock layer other than its rules.
    pub struct LayerEnd {
        /// The fields of `struct landlock_ruleset_attr`.
        ruleset: [u64; 6],
        /// The flags of `landlock_restrict_self()`.
        flags: u32,
    }

    /// Requests a [`FilterProgram`].
    pub struct ProgramRequest {
        /// The id of the thread in its pid namespace.
        thread: u32,
        /// The index in [`SandboxState::filters`].
        index: u32,
    }

    /// A seccomp filter.
    pub struct FilterProgram<'a> {
        /// The flags of `seccomp()`.
        flags: u32,
        /// The instructions, each a `struct sock_filter`.
        program: &'a [u8],
    }

    /// Gives the thread of the next `Thread` frame the sandboxes of other tasks, which must
    /// continue its own.
    pub struct ConfineThread {
        /// The task whose Landlock domain the thread enters, or 0.
        domain_of: u32,
        /// The task whose seccomp filters the thread gets, or 0.
        filters_of: u32,
        /// As in [`SandboxState`].
        no_new_privs: u32,
        own_layers: u32,
        mutes_subdomains: u32,
    }

    /// Sets the sandbox of the files that later calls create, until the next such frame.
    pub struct ConfineFiles {
        /// The task in whose Landlock domain sockets are created, or 0.
        domain_of: u32,
        /// The `LANDLOCK_ACCESS_FS_…` rights that opened files lose.
        denied: u64,
    }
}

message! {
    /// Requests a [`HiddenState`].
    pub struct SocketRequest {
        /// The descriptor of the socket.
        descriptor: u32,
    }

    /// The state of a socket that `getsockopt()` does not report.
    pub struct HiddenState {
        /// 1 if a program selects among the sockets that share its port, otherwise 0.
        has_selector: u32,
        /// 1 if it holds an empty message, or an unfinished datagram.
        has_hidden_data: u32,
        /// 1 if `SO_PEERPIDFD` yields a process that has not been reaped, otherwise 0.
        has_peer_process: u32,
        /// `SO_INQ`.
        reports_queue: u32,
        /// `SO_RIGHTS_NOTRUNC`.
        keeps_rights: u32,
        /// `IPV6_MTU`, or 0.
        mtu: u32,
        /// `IPV6_PKTINFO`, or zeros.
        packet_info: [u8; 20],
    }

    /// Makes `SO_PEERPIDFD` yield the process in place of a reaped one with the same id. The reply
    /// is [`CallResult`].
    pub struct BecomePeer {
        /// The descriptor of the Unix socket.
        descriptor: u32,
    }

    /// Has the process create a child that begins a session and exits. The reply is [`CallResult`].
    pub struct ForkLeader {
        /// The signal that the parent receives.
        exit_signal: u32,
        /// The wait status of the child.
        status: u32,
    }
}
