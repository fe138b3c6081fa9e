// SPDX-License-Identifier: GPL-2.0-only

//! The half of a migrated process that computes, away from its home.
//!
//! There is one [`Guest`] per process that came here, and one [`GuestThread`](thread::GuestThread) per task of it. Tasks
//! hold registers and pages; every system call that is not about these alone goes home over the [line](rpc) of its task,
//! which nobody else uses. Work items serve the [page stream](pages) beside them, because home asks for memory while a
//! task waits.
//!
//! Locks: those of `Guest`, `GuestThread` and `HomeRpc` are leaves. Nothing is held across the network but the gates of
//! connections.

mod clocks;
pub(crate) mod clone;
pub(crate) mod dispatch;
mod futex;
pub(crate) mod ids;
mod kept;
pub(crate) mod mmap;
pub(crate) mod pages;
pub(crate) mod proc;
pub(crate) mod resume;
pub(crate) mod rpc;
pub(crate) mod shmem;
pub(crate) mod table;
pub(crate) mod thread;
pub(crate) mod thread_table;

use crate::{
    balance::decision::Why,
    cluster,
    link::receiver::Receiver,
    process::target::Token,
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
        id::NodeId,
        Message, //
    },
};
use clocks::HomeClocks;
use core::{
    ops::Range, //
};
use kernel::sync::atomic::{
    Acquire,
    Atomic,
    Full,
    Relaxed, //
};
use kernel::{
    alloc::KVec,
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task,
};
use pages::PageServer;
use rpc::HomeLines;
use thread_table::GuestThreads;

/// How often its home is told that a guest has to leave, as long as that asks for nothing: a process that is stopped
/// there reads none of it, and what is not read must not fill the stream, which would be the end of it.
const UNHEARD: u32 = 256;

/// Where a guest comes from.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// Its home node.
    pub(crate) node: NodeId,
    /// Its pid there.
    pub(crate) pid: u32,
    /// Its name when it came.
    pub(crate) comm: [u8; 16],
}

/// The page stream of a guest.
enum PageLink {
    /// Home has not opened it yet.
    Awaited,
    /// It is there.
    Open(Arc<Receiver<PageServer>>),
    /// The guest has ended.
    Over,
}

/// It has to leave this node.
#[derive(Clone, Copy)]
struct Pushed {
    why: Why,
    /// Since when, in milliseconds since boot.
    since_ms: u64,
    /// When its home was told so last; none if it has yet to be.
    told_ms: Option<u64>,
}

/// See the module.
#[pin_data]
pub(crate) struct Guest {
    origin: Origin,
    /// By which its page stream finds it.
    token: Token,
    member: Arc<ids::IdHolder>,
    /// Its first task.
    task: ARef<Task>,
    /// Its other tasks.
    threads: Arc<GuestThreads>,
    /// The lines of all of them.
    lines: Arc<HomeLines>,
    /// One call at a time changes the layout of the address space, or what signals do: at home, and then here.
    #[pin]
    layout: KillableMutex<()>,
    /// The processor time of the process, and how far the time of day at home is ahead of that here.
    clocks: HomeClocks,
    realtime_ahead: i64,
    /// Processors of its home.
    cpus: u32,
    /// The set of CPUs for its threads, counted from 1; 0 until it has several threads.
    cpu_set: Atomic<u32>,
    /// Processes that use its memory: itself, a child that borrows it, and children that have yet to part from it.
    users: Atomic<u32>,
    memory: WeakAddressSpace,
    /// Threads that stand until home has decided whether they have left.
    standing: Atomic<u32>,
    /// Some of the memory that the process maps is [`kept`] at home.
    keeps: Atomic<bool>,
    /// Some of it is [shared](objects) with others here.
    joins: Atomic<bool>,
    /// Covers all shared memory that the process has accessed on this node.
    #[pin]
    touched: SpinLock<Option<Range<u64>>>,
    /// The page stream, which ends with the task.
    #[pin]
    pages: Mutex<PageLink>,
    /// Taken away before the address space goes.
    #[pin]
    claim: Mutex<Option<Claim>>,
    /// End and begin of each mapping that grows down, as home knows them.
    #[pin]
    grown: Mutex<KVec<(usize, usize)>>,
    /// Pages in them when a call last changed the layout.
    stack_pages: Atomic<usize>,
    /// When it came, in milliseconds since boot.
    since_ms: u64,
    #[pin]
    pushed: SpinLock<Option<Pushed>>,
    /// How often home was told so since it asked for something.
    unheard: Atomic<u32>,
    /// Hundredths of a process that it counts as since it is this node's; 0 before.
    share: Atomic<u32>,
}

impl Guest {
    /// A guest whose address space, the current task's, is complete.
    pub(crate) fn new(
        origin: Origin,
        token: Token,
        member: Arc<ids::IdHolder>,
        threads: Arc<GuestThreads>,
        lines: Arc<HomeLines>,
        realtime_ahead: i64,
        cpus: u32,
    ) -> Result<Arc<Self>> {
        let mm = AddressSpace::current()?;
        let memory = mm.weak();
        let keeps = Atomic::new(kept::has_any(&mm));
        let joins = Atomic::new(mm.range_has(0, u64::MAX, family::KINDS));
        let claim = mm.claim();
        Arc::pin_init(
            pin_init!(Self {
                           origin,
                           token,
                           member,
                           task: crate::sys::task::current(),
                           threads,
                           lines,
                           layout <- new_killable_mutex!((), "Guest::layout"),
                           clocks: HomeClocks::new(),
                           realtime_ahead,
                           cpus,
                           cpu_set: Atomic::new(0),
                           users: Atomic::new(1),
                           standing: Atomic::new(0),
                           memory,
                           keeps,
                           joins,
            touched <- new_spinlock!(None, "Guest::touched"),
                           pages <- new_mutex!(PageLink::Awaited),
                           claim <- new_mutex!(Some(claim)),
                           grown <- new_mutex!(KVec::new()),
                           stack_pages: Atomic::new(0),
                           since_ms: machine::now_ms(),
                           pushed <- new_spinlock!(None),
                           unheard: Atomic::new(0),
                           share: Atomic::new(0),
                       }),
            GFP_KERNEL,
        )
    }

    /// Where it comes from.
    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Processors of its home.
    pub(crate) fn cpus(&self) -> u32 {
        self.cpus
    }

    /// Binds the current thread, one of several, to as many CPUs as home has.
    pub(crate) fn confine(&self) {
        crate::sys::task::confine(table::cpu_set(self) - 1);
    }

    /// Its other tasks.
    pub(crate) fn threads(&self) -> &GuestThreads {
        &self.threads
    }

    /// The lines of all its tasks.
    pub(crate) fn lines(&self) -> &HomeLines {
        &self.lines
    }

    /// Its first task here.
    pub(crate) fn task(&self) -> &Task {
        &self.task
    }

    /// When it came, in milliseconds since boot.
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

    /// Whether it shares memory with other guests.
    fn joins(&self) -> bool {
        self.joins.load(Relaxed)
    }

    /// Bytes of memory that it uses. Those that it shares here would count for each who does.
    pub(crate) fn resident(&self) -> u64 {
        let count = |mm: AddressSpace| {
            if self.joins() {
                mm.private()
            } else {
                mm.resident()
            }
        };
        self.memory.get().map_or(0, count)
    }

    /// The pages of its address space; none if that is gone.
    pub(crate) fn statm(&self) -> Statm {
        self.memory.get().map(|mm| mm.statm()).unwrap_or_default()
    }

    /// Why it has to leave this node, if so.
    pub(crate) fn pushed(&self) -> Option<Why> {
        self.pushed.lock().map(|pushed| pushed.why)
    }

    /// Milliseconds for which it has had to leave.
    pub(crate) fn pushed_for(&self, now_ms: u64) -> u64 {
        let pushed = *self.pushed.lock();
        pushed.map_or(0, |pushed| now_ms.saturating_sub(pushed.since_ms))
    }

    /// Notes why it has to leave; whether it is time to tell its home. One that has not arrived waits.
    pub(crate) fn push(&self, why: Option<Why>, now_ms: u64, again_ms: u64) -> bool {
        let mut pushed = self.pushed.lock();
        let Some(why) = why else {
            *pushed = None;
            return false;
        };
        let before = pushed.filter(|pushed| pushed.why == why);
        let told_ms = before.and_then(|pushed| pushed.told_ms);
        let due = self.has_arrived()
            && self.unheard.load(Relaxed) < UNHEARD
            && told_ms.is_none_or(|told_ms| now_ms.saturating_sub(told_ms) >= again_ms);
        if due {
            self.unheard.fetch_add(1, Relaxed);
        }
        *pushed = Some(Pushed {
            why,
            since_ms: before.map_or(now_ms, |pushed| pushed.since_ms),
            told_ms: if due { Some(now_ms) } else { told_ms },
        });
        due
    }

    /// Its home attends to it.
    fn heard_home(&self) {
        self.unheard.store(0, Relaxed);
    }

    /// Tells its home something unasked.
    pub(crate) fn say_home<'a, M: Message<'a>>(&self, message: &M) -> Result {
        let line = self.lines.any().ok_or(ENOTCONN)?;
        line.stream().send(0, message)
    }

    /// It is this node's, and counts as so many hundredths of a process.
    pub(crate) fn settled(&self, share: u32) {
        self.share.store(share.max(1), Relaxed);
    }

    /// Whether it is this node's.
    pub(crate) fn has_arrived(&self) -> bool {
        self.share.load(Relaxed) > 0
    }

    /// Takes the page stream. There is one, and none after the end of the task.
    fn join(&self, server: Arc<Receiver<PageServer>>) -> Result {
        let mut pages = self.pages.lock();
        if !matches!(*pages, PageLink::Awaited) {
            return Err(EBUSY);
        }
        *pages = PageLink::Open(server);
        Ok(())
    }

    /// Home needs the page stream no more, which has another use soon: the end of the guest must not end it.
    fn part_with_pages(&self) {
        *self.pages.lock() = PageLink::Over;
        if self.has_ended() {
            self.free();
        }
    }

    /// One more process uses its memory.
    fn lend(&self) {
        self.users.fetch_add(1, Relaxed);
    }

    /// The last task of a process ends that uses its memory, or it has memory of its own. `is_over` says that home has
    /// ended it.
    pub(crate) fn release(&self, is_over: bool) {
        if self.users.fetch_sub(1, Full) == 1 {
            self.ended(is_over);
        }
    }

    /// Whether the address space has not been freed yet.
    fn has_memory(&self) -> bool {
        self.claim.lock().is_some()
    }

    /// Whether nobody uses its memory any more.
    fn has_ended(&self) -> bool {
        self.users.load(Acquire) == 0
    }

    /// Nobody uses its memory any more: whatever the reason, home hears of it.
    fn ended(&self, is_over: bool) {
        let delegated = self
            .memory
            .get()
            .is_some_and(|mm| mm.range_has(0, u64::MAX, family::DELEGATED));
        let mut link = self.pages.lock();
        if let (PageLink::Open(server), true) = (&*link, delegated) {
            // Home may have yet to write back. The end of the page stream frees the guest.
            return server.run_soon();
        }
        let before = core::mem::replace(&mut *link, PageLink::Over);
        if let PageLink::Open(server) = &before {
            // Under the lock, as `part_with_pages()` gives it another use. If the process is over, home ends that, too, and
            // the server looks whether it does.
            if is_over {
                server.run_soon();
            } else {
                server.stream().close();
            }
        }
        drop(link);
        drop(before);
        self.free();
    }

    /// Frees the address space of a guest that has ended, and its place on this node.
    fn free(&self) {
        let Some(claim) = self.claim.lock().take() else {
            return;
        };
        // Late accesses to the address space must fail rather than find zeros.
        claim.keep();
        drop(claim);
        // Not before: this waits for whoever reads the files of the guest, however long that takes.
        table::remove(self);
        let share = self.share.load(Relaxed);
        if share > 0 {
            cluster::with(|balancer| balancer.guest_left(share));
        }
    }
}
