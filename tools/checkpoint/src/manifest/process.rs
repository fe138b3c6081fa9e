// SPDX-License-Identifier: GPL-2.0-only
//! Saved processes and threads. Numbers have the meaning that they have in the x86-64 Linux ABI.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Bytes, Content, Declaration, Inheritance, Name, ThreadSandbox};

/// The parent of a process.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum Parent {
    /// The process that started the job.
    #[default]
    Caller,
    /// Init, because the parent has exited.
    Init,
    /// The process of the job with this id.
    Process(u32),
}

/// The place of a process in the tree.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug)]
pub struct Identity {
    /// The process id, as the job sees it.
    pub id: u32,
    /// The parent.
    pub parent: Parent,
    /// The process group, or 0 for that of the caller.
    pub group: u32,
    /// The session, or 0 for that of the caller.
    pub session: u32,
    /// The signal that the parent receives when the process exits.
    pub exit_signal: u32,
}

/// A process that has exited.
#[derive(Serialize, Deserialize, Debug)]
pub struct Zombie {
    /// Its place in the tree.
    pub identity: Identity,
    /// Its wait status.
    pub status: u16,
}

/// A live process.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Process {
    /// Its place in the tree.
    pub identity: Identity,
    /// The beginning of its command line, for people.
    pub command: String,
    /// Whether job control has stopped it.
    pub is_stopped: bool,
    /// Where it runs, and where it may run.
    pub placement: Placement,
    /// The processors and the memory that it sees, if it has declared any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Declaration>,
    /// The working directory.
    pub directory: Name,
    /// The index of the program in the list of files.
    pub program: usize,
    /// The fields of the address space other than its mappings.
    pub layout: Layout,
    /// The mappings in ascending order, without the vDSO.
    pub mappings: Vec<Mapping>,
    /// The start and the end of each guard region, which lies within one anonymous mapping.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<[u64; 2]>,
    /// The pages of the private mappings that differ from their file, or from zeros.
    pub memory: Content,
    /// The further such pages, which it shares with another process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<Inheritance>,
    /// The file descriptors in ascending order.
    pub descriptors: Vec<Descriptor>,
    /// The signal actions other than the default one.
    pub actions: Vec<Action>,
    /// The `siginfo_t` of each signal that is pending for the process, oldest first.
    pub pending: Vec<Bytes>,
    /// The three timers of `setitimer()`.
    pub interval_timers: [Countdown; 3],
    /// The timers of `timer_create()`.
    pub timers: Vec<Timer>,
    /// Limits, capabilities and other settings.
    pub settings: Settings,
    /// The threads. One of them has the id of the process.
    pub threads: Vec<Thread>,
}

impl std::fmt::Display for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let leader = self.threads.iter().find(|thread| thread.id == self.identity.id);
        let name = leader.map(|thread| thread.name.clone()).unwrap_or_default();
        write!(f, "process {} ({name})", self.identity.id)
    }
}

/// The placement of a process, as the files in `/proc/PID` show it.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Placement {
    /// The node on which it runs, or 0 at home.
    pub node: u16,
    /// Whether a user has chosen that node.
    pub is_ordered: bool,
    /// The contents of `lock`, `mignodes`, `migpolicy` and `migfilter`.
    pub rules: [String; 4],
}

impl Placement {
    /// The files of [`Self::rules`].
    pub(crate) const RULES: [&str; 4] = ["lock", "mignodes", "migpolicy", "migfilter"];
}

/// Addresses that the kernel keeps for an address space.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Layout {
    /// The first eleven fields of `struct prctl_mm_map`: code, data, heap, stack and arguments.
    pub bounds: [u64; 11],
    /// The address below which new mappings are placed.
    pub mmap_base: u64,
    /// The address of the data pages of the vDSO, or 0.
    pub vdso: u64,
    /// The auxiliary vector.
    pub auxv: Bytes,
}

/// A mapping.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Mapping {
    /// The first address.
    pub start: u64,
    /// The end address, exclusive.
    pub end: u64,
    /// Its properties, in the two-letter codes of `VmFlags` in `/proc/PID/smaps`.
    pub flags: String,
    /// The index of the mapped file, unless the mapping is private memory.
    pub file: Option<usize>,
    /// The offset in that file.
    pub offset: u64,
}

impl Mapping {
    /// Returns whether [`Self::flags`] has this code.
    pub(crate) fn has(&self, code: &str) -> bool {
        self.flags.split(' ').any(|it| it == code)
    }

    /// Returns whether stores reach the file, now or after `mprotect()`.
    pub(crate) fn may_write_file(&self) -> bool {
        self.has("sh")
    }
}

/// A file descriptor.
#[derive(Serialize, Deserialize, Debug)]
pub struct Descriptor {
    /// Its number.
    pub number: u32,
    /// The index of the open file description.
    pub open: usize,
    /// `FD_CLOEXEC`.
    pub close_on_exec: bool,
    /// The locks that the process holds through it.
    pub locks: Vec<Lock>,
    /// The registrations that this process restores, if the descriptor is an epoll instance.
    pub watches: Vec<Watch>,
}

/// The call that has taken a lock.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum LockKind {
    /// `flock()`.
    Flock,
    /// `F_SETLK`.
    Posix,
    /// `F_OFD_SETLK`.
    Description,
}

/// A file lock.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The call that has taken it.
    pub kind: LockKind,
    /// Whether it is a write lock.
    pub is_exclusive: bool,
    /// The first byte.
    pub start: u64,
    /// The number of bytes, or 0 for the rest of the file.
    pub length: u64,
}

/// A registration in an epoll instance.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq)]
pub struct Watch {
    /// The watched descriptor.
    pub number: u32,
    /// `EPOLL…`.
    pub events: u32,
    /// The program's own value.
    pub data: u64,
}

/// The action of a signal.
#[derive(Serialize, Deserialize, Debug)]
pub struct Action {
    /// The signal.
    pub signal: u32,
    /// Handler, flags, restorer and mask, as for `rt_sigaction()`.
    pub sigaction: [u64; 4],
}

/// The setting of a timer in nanoseconds.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Countdown {
    /// The time until it expires, or 0 if it is disarmed.
    pub left: u64,
    /// The period, or 0.
    pub interval: u64,
}

/// A POSIX timer.
#[derive(Serialize, Deserialize, Default, Debug, PartialEq, Eq)]
pub struct Timer {
    /// Its id.
    pub id: u32,
    /// Its clock.
    pub clock: i32,
    /// `sigev_notify`.
    pub notify: u32,
    /// `sigev_signo`.
    pub signal: u32,
    /// `sigev_value`.
    pub value: u64,
    /// The thread that it notifies, or 0.
    pub thread: u32,
    /// Its setting.
    pub countdown: Countdown,
}

/// Per-process settings. A restart applies them as far as the caller's rights allow.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Settings {
    /// The file mode creation mask.
    pub umask: u32,
    /// The soft and hard value of each resource limit, in the order of their numbers.
    pub limits: Vec<[u64; 2]>,
    /// The inheritable, permitted, effective, bounding and ambient capabilities.
    pub capabilities: [u64; 5],
    /// `PR_SET_SECUREBITS`.
    pub securebits: u64,
    /// Whether all threads have `PR_SET_NO_NEW_PRIVS`.
    pub no_new_privs: bool,
    /// `PR_SET_DUMPABLE`.
    pub is_dumpable: bool,
    /// `PR_SET_CHILD_SUBREAPER`.
    pub is_subreaper: bool,
    /// `PR_SET_THP_DISABLE`.
    pub no_huge_pages: bool,
    /// `PR_SET_MDWE`.
    pub deny_write_execute: u64,
    /// The `MEMBARRIER_CMD_REGISTER_…` commands that are in effect.
    pub membarrier: u64,
    /// `/proc/PID/oom_score_adj`.
    pub oom_score_adj: i32,
    /// Whether a Landlock domain that the checkpoint lacks restricted any thread. Only a release
    /// without the feature `sandboxes` sets this.
    #[serde(default)]
    pub is_landlocked: bool,
    /// The AppArmor profiles or SELinux contexts of its threads. A restart cannot restore them.
    #[serde(default)]
    pub security_labels: BTreeSet<String>,
}

impl Settings {
    /// Returns whether the process would lose confinement in a restart by a caller with the
    /// security labels `inherited`.
    pub(crate) fn is_confined_beyond(&self, inherited: &BTreeSet<String>) -> bool {
        self.is_landlocked || !self.security_labels.is_subset(inherited)
    }
}

/// A thread.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Thread {
    /// Its id, as the job sees it.
    pub id: u32,
    /// Its name.
    pub name: Name,
    /// `struct user_regs_struct`. An interrupted call has been rewound.
    pub registers: [u64; 27],
    /// The extended registers.
    pub extended: ExtendedState,
    /// The signal mask.
    pub blocked: u64,
    /// The `siginfo_t` of each signal that is pending for the thread, oldest first.
    pub pending: Vec<Bytes>,
    /// The address, size and flags of the alternate signal stack.
    pub signal_stack: [u64; 3],
    /// The address of the rseq area, or 0.
    pub rseq: u64,
    /// Its size and signature, and the CPU, concurrency id and NUMA node last written to it.
    pub rseq_fields: [u32; 5],
    /// The address of the robust futex list, or 0.
    pub robust_list: u64,
    /// The address of `set_tid_address()`, or 0.
    pub clear_tid: u64,
    /// `personality()`.
    pub personality: u32,
    /// CPU time in nanoseconds.
    pub cpu_time: u64,
    /// `PR_SET_TIMERSLACK`.
    pub timer_slack: u64,
    /// `PR_SET_PDEATHSIG`.
    pub parent_death_signal: u32,
    /// The nanoseconds already spent in the futex wait that the thread repeats, or 0.
    pub futex_waited: u64,
    /// The progress of the call that the thread repeats.
    pub progress: Option<Progress>,
    /// The call that `restart_syscall()` continues.
    pub restart: Option<Restart>,
    /// The scheduling parameters.
    pub scheduling: Scheduling,
    /// The Landlock domain and the seccomp filters.
    #[serde(default, skip_serializing_if = "ThreadSandbox::is_empty")]
    pub sandbox: ThreadSandbox,
}

impl Thread {
    /// The index in `registers` of a system call's result.
    pub(crate) const RAX: usize = 10;
    /// The index in `registers` of a system call's first argument.
    pub(crate) const RDI: usize = 14;
    /// The index in `registers` of a system call's number.
    pub(crate) const ORIG_RAX: usize = 15;
    /// The index in `registers` of the instruction pointer.
    pub(crate) const RIP: usize = 16;
    /// The index in `registers` of the stack pointer.
    pub(crate) const RSP: usize = 19;
}

/// The state that `XSAVE` stores, independent of one processor's layout.
#[derive(Serialize, Deserialize, Default, Debug, PartialEq, Eq)]
pub struct ExtendedState {
    /// The components that are not in their initial state: `XSTATE_BV`.
    pub in_use: u64,
    /// The x87 and SSE registers in the layout of `FXSAVE`.
    pub legacy: Bytes,
    /// The further components that are in use, by their numbers.
    pub components: BTreeMap<u32, Bytes>,
}

/// A call that has done part of its work.
#[derive(Serialize, Deserialize, Debug)]
pub struct Progress {
    /// Its number.
    pub call: u32,
    /// Its arguments.
    pub arguments: [u64; 6],
    /// The work done.
    pub done: Done,
}

/// The work that an interrupted call has done.
#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Done {
    /// None.
    Nothing,
    /// It has transferred this many bytes or messages.
    Transferred(i64),
    /// It has waited for this many nanoseconds.
    Waited(i64),
    /// Like `Waited`, for a call that starts over after a job control stop.
    WaitedSinceStop(i64),
    /// It has ended with this result.
    Ended(i64),
}

/// A call that continues through `restart_syscall()`.
#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// A relative sleep.
    Sleep {
        /// The clock.
        clock: u32,
        /// The address that receives the remaining time, or 0.
        remainder: u64,
        /// The remaining nanoseconds.
        left: i64,
    },
    /// `poll()`.
    Poll {
        /// The address of the descriptors.
        descriptors: u64,
        /// Their number.
        count: u32,
        /// The remaining nanoseconds, or -1 without a timeout.
        left: i64,
    },
}

/// The scheduling parameters of a thread.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Scheduling {
    /// `SCHED_…`.
    pub policy: u32,
    /// The nice value.
    pub nice: i32,
    /// `ioprio_set()`.
    pub io_priority: u32,
    /// The affinity mask, unless it allows all CPUs.
    pub cpus: Option<Bytes>,
}
