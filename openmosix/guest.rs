// SPDX-License-Identifier: GPL-2.0-only

//! The guest: the half of a migrated process that runs user code away from the home node.
//!
//! A process has one [`Guest`], and one [`GuestThread`](thread::GuestThread) per task. The guest
//! holds the registers and the pages. A system call that needs anything else is forwarded to the
//! home node over the task's private [RPC channel](rpc). Work items serve the [page stream](pages),
//! because the home node requests memory while the task waits for a reply.
//!
//! Locks: see Documentation/openmosix/internals/locking.rst. Only `Guest::layout` and the killable
//! mutexes of connections are held across network I/O.

mod access;
pub(crate) mod binding;
mod clocks;
pub(crate) mod clone;
mod dispatch;
pub(crate) mod eviction;
mod forward;
mod futex;
pub(crate) mod ids;
mod layout_lock;
mod leave;
pub(crate) mod local;
pub(crate) mod mmap;
mod outflow;
pub(crate) mod pages;
mod parking;
pub(crate) mod proc;
pub(crate) mod resume;
mod robust;
pub(crate) mod rpc;
mod seccomp;
pub(crate) mod shares;
pub(crate) mod shmem;
mod shortage;
mod slice;
mod state;
mod stub;
pub(crate) mod table;
pub(crate) mod thread;
pub(crate) mod thread_table;

use crate::{
    balance::isa::features::FeatureSet,
    cluster, grants,
    link::receiver::Receiver,
    process::{
        target::Token,
        Process, //
    },
    sys::{
        family,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        machine,
        mm::{
            AddressSpace,
            Claim,
            Statm,
            WeakAddressSpace, //
        },
    },
    wire::{
        call::CallTotals,
        id::NodeId,
        Message, //
    },
};
use binding::CpuBinding;
pub(crate) use clocks::stop_clocks;
use clocks::HomeCpuClock;
use core::ops::Range;
use eviction::Residency;
use kernel::{
    alloc::KVec,
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        atomic::{
            Acquire,
            Atomic,
            Full,
            Relaxed, //
        },
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};
use outflow::MemoryOutflow;
use pages::PageServer;
use rpc::RpcChannels;
use thread_table::GuestThreads;

/// The identity of a guest on its home node.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// The home node.
    pub(crate) node: NodeId,
    /// The pid on the home node.
    pub(crate) pid: u32,
    /// The command name at the time of arrival.
    pub(crate) comm: [u8; 16],
}

/// The ways in which the home node differs from this one.
#[derive(Clone, Copy)]
pub(crate) struct HomeTraits {
    /// The number of CPUs that the program may know of: those of home, or of its job.
    pub(crate) cpus: u32,
    /// A thread of the process has seccomp filters at home.
    pub(crate) has_seccomp: bool,
    /// The pages by which the address space is larger here.
    pub(crate) extra_pages: i64,
    /// The features that `CPUID` hides from the program, because home does not report them.
    pub(crate) filtered: FeatureSet,
}

/// The state of a guest's page stream.
enum PageLink {
    /// Home has not opened the stream yet.
    Awaited,
    /// The stream is being served.
    Open(Arc<Receiver<PageServer>>),
    /// The guest has exited, or home has released the stream.
    Closed,
}

/// The state that the tasks of a guest share.
#[pin_data]
pub(crate) struct Guest {
    origin: Origin,
    /// The secret with which home attaches streams to this guest.
    token: Token,
    id_holder: Arc<ids::IdHolder>,
    /// The first task.
    task: ARef<Task>,
    /// The other tasks.
    threads: Arc<GuestThreads>,
    /// The RPC channels of all tasks.
    channels: Arc<RpcChannels>,
    /// Serializes calls that change the address space layout, signal actions or resource limits,
    /// which run first at home and then here.
    #[pin]
    layout: KillableMutex<()>,
    #[pin]
    stub_gate: stub::StubGate,
    /// The CPU time of the process.
    cpu_clock: HomeCpuClock,
    home: HomeTraits,
    fs_version: local::FsVersion,
    /// Distinguishes the file contents that only the threads of this process may use.
    content_part: u64,
    /// The only thread sleeps on a local pipe.
    awaits_pipe: Atomic<bool>,
    /// The fields of [`CallTotals`].
    local_calls: Atomic<u64>,
    overhead_ns: Atomic<u64>,
    #[pin]
    binding: CpuBinding,
    /// The number of processes that use this guest: the process itself, a `vfork()` child, and
    /// forked children that do not have their own `Guest` yet.
    users: Atomic<u32>,
    memory: WeakAddressSpace,
    /// The number of threads that are quiesced and wait for home's verdict on a migration.
    quiesced: Atomic<u32>,
    #[pin]
    outflow: MemoryOutflow,
    /// The process maps [home-resident shared memory](shmem).
    has_home_shmem: Atomic<bool>,
    /// The process maps memory that is [shared](shmem) with other guests on this node.
    has_family_shmem: Atomic<bool>,
    /// Covers all shared memory that the process has accessed on this node.
    #[pin]
    touched: SpinLock<Option<Range<u64>>>,
    /// The page stream, which ends when the guest exits.
    #[pin]
    pages: Mutex<PageLink>,
    /// The mark on the address space. Removed before the address space is freed.
    #[pin]
    claim: Mutex<Option<Claim>>,
    /// The end and start of each grows-down mapping, as last reported to home.
    #[pin]
    grown: Mutex<KVec<(usize, usize)>>,
    /// The number of pages in those mappings at the last report or layout change.
    stack_pages: Atomic<usize>,
    /// The time of arrival, in milliseconds since boot.
    since_ms: u64,
    #[pin]
    residency: SpinLock<Residency>,
}

impl Guest {
    /// Creates a guest for the current task, whose address space must be complete.
    pub(crate) fn new(
        origin: Origin,
        token: Token,
        id_holder: Arc<ids::IdHolder>,
        threads: Arc<GuestThreads>,
        channels: Arc<RpcChannels>,
        home: HomeTraits,
    ) -> Result<Arc<Self>> {
        let mm = AddressSpace::current()?;
        let memory = mm.weak();
        let has_home_shmem = Atomic::new(shmem::maps_home_shmem(&mm));
        let has_family_shmem = Atomic::new(mm.range_has(0, u64::MAX, family::KINDS));
        let claim = mm.claim_as_guest();
        Arc::pin_init(
            pin_init!(Self {
                origin,
                token,
                id_holder,
                task: crate::sys::task::current(),
                threads,
                channels,
                layout <- new_killable_mutex!((), "Guest::layout"),
                stub_gate <- stub::StubGate::new(),
                cpu_clock: HomeCpuClock::new(),
                home,
                fs_version: local::FsVersion::new(),
                content_part: grants::next_id(),
                awaits_pipe: Atomic::new(false),
                local_calls: Atomic::new(0),
                overhead_ns: Atomic::new(0),
                binding <- CpuBinding::new(),
                users: Atomic::new(1),
                quiesced: Atomic::new(0),
                outflow <- MemoryOutflow::new(),
                memory,
                has_home_shmem,
                has_family_shmem,
                touched <- new_spinlock!(None, "Guest::touched"),
                pages <- new_mutex!(PageLink::Awaited),
                claim <- new_mutex!(Some(claim)),
                grown <- new_mutex!(KVec::new()),
                stack_pages: Atomic::new(0),
                since_ms: machine::now_ms(),
                residency <- new_spinlock!(Residency::default(), "Guest::residency"),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the identity of the guest on its home node.
    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the number of CPUs that the program may know of.
    pub(crate) fn cpus(&self) -> u32 {
        self.home.cpus
    }

    /// Returns the statistics of the process's system calls since its arrival.
    fn totals(&self) -> CallTotals {
        CallTotals {
            local_calls: self.local_calls.load(Relaxed),
            overhead_ns: self.overhead_ns.load(Relaxed),
        }
    }

    /// Returns the tasks other than the first.
    pub(crate) fn threads(&self) -> &GuestThreads {
        &self.threads
    }

    /// Returns the RPC channels of all tasks.
    pub(crate) fn channels(&self) -> &RpcChannels {
        &self.channels
    }

    /// Returns the first task.
    pub(crate) fn task(&self) -> &Task {
        &self.task
    }

    /// Returns the time of arrival, in milliseconds since boot.
    pub(crate) fn since_ms(&self) -> u64 {
        self.since_ms
    }

    /// Records a page fault in shared memory, which may map neighbours in the same page table.
    pub(crate) fn touch(&self, addr: u64) {
        const TABLE: u64 = 2 << 20;

        let start = addr - addr % TABLE;
        let mut touched = self.touched.lock();
        let range = touched.get_or_insert(start..start);
        *range = range.start.min(start)..range.end.max(start + TABLE);
    }

    /// Returns whether the process shares memory with other guests.
    fn has_family_shmem(&self) -> bool {
        self.has_family_shmem.load(Relaxed)
    }

    /// Returns whether other tasks can observe `process`, which uses this guest, only through the
    /// home node.
    fn is_isolated(&self, process: &Process) -> bool {
        process.threads().count() < 2 && !self.has_family_shmem()
    }

    /// Returns the resident size in bytes. Memory shared with other guests is excluded, because
    /// every member of the family would count it.
    pub(crate) fn resident(&self) -> u64 {
        let count = |mm: AddressSpace| {
            if self.has_family_shmem() {
                mm.private()
            } else {
                mm.resident()
            }
        };
        self.memory.get().map_or(0, count)
    }

    /// Returns the bytes that would migrate. They include swap, and the mapped shared memory.
    pub(crate) fn needed(&self) -> u64 {
        self.memory.get().map_or(0, |mm| mm.dirty())
    }

    /// Returns the features that `CPUID` hides from this guest only.
    pub(crate) fn filtered(&self) -> FeatureSet {
        self.home.filtered
    }

    /// Returns the page counts of the address space, or zeros if it has been freed.
    pub(crate) fn statm(&self) -> Statm {
        self.memory.get().map(|mm| mm.statm()).unwrap_or_default()
    }

    /// Sends an unsolicited message to the home node.
    pub(crate) fn send_home<'a, M: Message<'a>>(&self, message: &M) -> Result {
        let rpc = self.channels.any().ok_or(ENOTCONN)?;
        rpc.stream().send(0, message)
    }

    /// Marks the guest as arrived, with a load of `share` hundredths of a process.
    pub(crate) fn set_arrived(&self, share: u32) {
        self.residency.lock().share = Some(share.max(1));
    }

    /// Returns whether the migration to this node has completed.
    pub(crate) fn has_arrived(&self) -> bool {
        self.residency.lock().share.is_some()
    }

    /// Attaches the page stream. Fails if the guest already has one, or has exited.
    fn attach_page_stream(&self, server: Arc<Receiver<PageServer>>) -> Result {
        let mut pages = self.pages.lock();
        if !matches!(*pages, PageLink::Awaited) {
            return Err(EBUSY);
        }
        *pages = PageLink::Open(server);
        Ok(())
    }

    /// Detaches the page stream that home has released. The connection will be reused, so the exit
    /// of the guest must not close it.
    fn detach_page_stream(&self) {
        *self.pages.lock() = PageLink::Closed;
        if self.has_ended() {
            self.free();
        }
    }

    /// Counts one more process that uses this guest.
    fn add_user(&self) {
        self.users.fetch_add(1, Relaxed);
    }

    /// Drops a user: a process has exited, or now has its own `Guest`. `ended_at_home` is true if
    /// the home node initiated the exit.
    pub(crate) fn release(&self, ended_at_home: bool) {
        if self.users.fetch_sub(1, Full) == 1 {
            self.ended(ended_at_home);
        }
    }

    /// Returns whether the address space has not been freed yet.
    fn has_memory(&self) -> bool {
        self.claim.lock().is_some()
    }

    /// Returns whether the last user is gone.
    fn has_ended(&self) -> bool {
        self.users.load(Acquire) == 0
    }

    /// Cleans up after the last user. Home learns of the exit whatever its cause.
    fn ended(&self, ended_at_home: bool) {
        let delegated = self
            .memory
            .get()
            .is_some_and(|mm| mm.range_has(0, u64::MAX, family::DELEGATED));
        let mut link = self.pages.lock();
        if let (PageLink::Open(server), true) = (&*link, delegated) {
            // Home may still have to write back. The end of the page stream frees the guest.
            return server.run_soon();
        }
        let before = core::mem::replace(&mut *link, PageLink::Closed);
        if let PageLink::Open(server) = &before {
            // Done under the lock, because the connection is reused after `detach_page_stream()`.
            // If the process ended at home, home also ends the stream; the server enforces a
            // timeout for that.
            if ended_at_home {
                server.run_soon();
            } else {
                server.stream().close();
            }
        }
        drop(link);
        drop(before);
        self.free();
    }

    /// Frees the address space of an exited guest, and releases its slot on this node.
    fn free(&self) {
        let Some(claim) = self.claim.lock().take() else {
            return;
        };
        // Late accesses to the address space must fail rather than find zeros.
        claim.keep();
        drop(claim);
        // Not earlier: this waits, without a bound, for readers of the guest's `/proc` files.
        table::remove(self);
        let share = self.residency.lock().share;
        if let Some(share) = share {
            cluster::with(|balancer| balancer.guest_left(share));
        }
    }
}
