// SPDX-License-Identifier: GPL-2.0-only

//! The half of a migrated process that stays at its home node.
//!
//! There is one [`Deputy`] per departed process: the process's own task, which lives inside
//! [`serve::serve`] and never returns to user mode until its user part comes home. It resolves system
//! calls, takes signals, and keeps the layout of the address space, whose pages are the guest's.
//!
//! It may die inside any system call and inside [`signal::next`](crate::sys::signal::next), from where nothing returns. So it
//! owns all that it needs (the process's role owns the deputy), and keeps nothing on its stack there
//! that would have to be dropped.
//!
//! Locks: only killable mutexes are held while the deputy waits for its guest.

pub(crate) mod clone;
mod copies;
pub(crate) mod execute;
mod mapped_files;
pub(crate) mod memory;
mod needs_home;
mod recall;
pub(crate) mod receive;
pub(crate) mod serve;
pub(crate) mod shmem;
pub(crate) mod table;
mod writeback;

use crate::{
    limits::PEER_TIMEOUT_MS,
    link::{
        pool,
        stream::Stream,
        Deadline, //
    },
    process::{
        thread::ThreadState,
        Process, //
    },
    sys::{
        atomic::fetch_max,
        fsnotify::FileWatch,
        guest::Window,
        machine,
        mm::{
            AddressSpace,
            Claim, //
        },
        task::{
            self,
            ResourceLimits, //
        }, //
    },
    wire::{
        id::NodeId,
        life::Kill, //
    }, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};
use kernel::{
    alloc::KVVec,
    new_mutex,
    prelude::*,
    sync::{
        Arc,
        Mutex, //
    },
};
use memory::PageStream;

/// The least nanoseconds that a page fault takes.
const FAULT_NS: u64 = 100;

/// See the module.
#[pin_data]
pub(crate) struct Deputy {
    /// The thread that it is.
    thread: Arc<ThreadState>,
    /// Where the guest is.
    node: NodeId,
    /// The call stream.
    stream: Stream,
    /// The page stream.
    pages: Arc<PageStream>,
    /// The mark on the home address space.
    claim: Arc<Claim>,
    files: Arc<FileWatch>,
    /// Those that the guest was given.
    limits: ResourceLimits,
    /// `CLOCK_REALTIME` minus `CLOCK_MONOTONIC` at home when the clocks of the guest were set, in nanoseconds. Another
    /// value means that somebody has set the clock at home: the process is recalled then.
    realtime_offset_ns: i64,
    /// When the guest was last told of files, in milliseconds since boot.
    told_ms: Atomic<u64>,
    /// A file calls the process home.
    file_calls: Atomic<bool>,
    /// The guest is left alone, because it restarts a call at once.
    holding: Atomic<bool>,
    /// The process was to come home for the call that the guest makes next.
    awaited: Atomic<bool>,
    /// See [`Deputy::borrows`].
    borrows: Atomic<bool>,
    /// The guest has been recalled for a reason that only a return home satisfies.
    needs_home: Atomic<bool>,
    /// When it was made, by the monotonic clock.
    since_ns: i64,
    /// CPU time of the guest that is charged already, in nanoseconds.
    charged: Atomic<u64>,
    /// The same of its page faults.
    minor_faults: Atomic<u64>,
    major_faults: Atomic<u64>,
    /// When home has asked what it uses, in milliseconds.
    looked_ms: Atomic<u64>,
    /// Until when the guest is left to compute, in milliseconds.
    computes_until_ms: Atomic<u64>,
    /// Memory for the arguments of calls, and where it is.
    #[pin]
    window: Mutex<Option<Window>>,
    window_start: Atomic<u64>,
    window_len: Atomic<u64>,
    /// The answer to the call in hand, while signals are looked at.
    #[pin]
    outbox: Mutex<KVVec<u8>>,
}

impl Deputy {
    /// The deputy of a process whose user part is at the other end of `stream`.
    pub(crate) fn new(
        thread: Arc<ThreadState>,
        stream: Stream,
        pages: Arc<PageStream>,
        claim: Arc<Claim>,
        files: Arc<FileWatch>,
        limits: ResourceLimits,
        realtime_offset_ns: i64,
    ) -> Result<Arc<Self>> {
        let node = stream.connection().peer();
        Arc::pin_init(
            pin_init!(Self {
                thread,
                node,
                stream,
                pages,
                claim,
                files,
                limits,
                realtime_offset_ns,
                told_ms: Atomic::new(0),
                file_calls: Atomic::new(false),
                holding: Atomic::new(false),
                awaited: Atomic::new(false),
                borrows: Atomic::new(false),
                needs_home: Atomic::new(false),
                since_ns: machine::now_ns(),
                charged: Atomic::new(0),
                minor_faults: Atomic::new(0),
                major_faults: Atomic::new(0),
                looked_ms: Atomic::new(machine::now_ms()),
                computes_until_ms: Atomic::new(0),
                window <- new_mutex!(None),
                window_start: Atomic::new(0),
                window_len: Atomic::new(0),
                outbox <- new_mutex!(KVVec::new()),
            }),
            GFP_KERNEL,
        )
    }

    /// Another one, whose guest has been given the same as that of this one.
    fn like(
        &self,
        thread: Arc<ThreadState>,
        stream: Stream,
        pages: Arc<PageStream>,
        claim: Arc<Claim>,
        files: Arc<FileWatch>,
    ) -> Result<Arc<Self>> {
        let (limits, offset_ns) = (self.limits, self.realtime_offset_ns);
        Self::new(thread, stream, pages, claim, files, limits, offset_ns)
    }

    /// Where the user part is.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// The call stream.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The mark on the home address space.
    pub(crate) fn claim(&self) -> &Arc<Claim> {
        &self.claim
    }

    /// Leaves the guest alone until it has made its next call: it restarts one that was interrupted. A
    /// signal that waits has to interrupt that call. Were its handler run before, a program that waits for
    /// the signal in the call would wait for ever.
    pub(crate) fn hold(&self) {
        self.holding.store(true, Relaxed);
    }

    /// The home address space.
    pub(crate) fn mm(&self) -> &AddressSpace {
        self.claim.mm()
    }

    /// Has somebody changed limits that the guest has, or set the clock by which it tells the time?
    fn is_outdated(&self) -> bool {
        self.limits != ResourceLimits::now()
            || self.realtime_offset_ns != task::realtime_offset_ns()
    }

    /// The page stream, for whoever looks at the memory from outside.
    pub(crate) fn pages(&self) -> &Arc<PageStream> {
        &self.pages
    }

    /// Returns the bytes of memory that the process has on its node.
    pub(crate) fn resident(&self, process: &Process) -> Result<u64> {
        Ok(self.pages.usage(&process.leader())?.resident)
    }

    /// Does the guest's node answer this deputy, the current task, in place of the guest? That node may have no time for
    /// a while.
    fn is_answered_for(&self) -> bool {
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        self.pages.usage_by(deadline).is_ok()
    }

    /// Charges CPU time that the guest has used in all so far, which is no more than has passed.
    fn charge(&self, total_ns: u64) {
        let total_ns = total_ns.min(self.passed_ns());
        let before = self.charged.load(Relaxed);
        if total_ns > before {
            self.charged.store(total_ns, Relaxed);
            crate::sys::task::charge(total_ns - before);
        }
    }

    /// Lets the memory go: all of it is at home. The mark goes first, as who meets it looks for the entry of the list.
    pub(crate) fn let_go(&self) {
        self.claim.end();
        table::remove(self);
    }

    /// Ends the guest after a successful `execve()` at home.
    ///
    /// # Errors
    ///
    /// As [`Self::terminate`]. The process must be killed; its exit tries again.
    pub(crate) fn give_up(&self, process: &Process) -> Result {
        if !self.borrows() {
            self.terminate(process)?;
        }
        table::leave(self.mm());
        self.dismiss_thread();
        Ok(())
    }

    /// Charges page faults that the guest has taken in all so far, which took it some time each.
    fn charge_faults(&self, minor: u64, major: u64) {
        let most = self.passed_ns() / FAULT_NS;
        let more = |charged: &Atomic<u64>, total: u64| {
            let total = total.min(most);
            total.saturating_sub(fetch_max(charged, total))
        };
        crate::sys::task::charge_faults(
            more(&self.minor_faults, minor),
            more(&self.major_faults, major),
        );
    }

    /// Nanoseconds for which there has been a guest.
    fn passed_ns(&self) -> u64 {
        let passed = machine::now_ns().saturating_sub(self.since_ns);
        u64::try_from(passed).unwrap_or(0)
    }

    /// Lets the guest go: the process is over, or has come home.
    pub(crate) fn dismiss(&self) {
        self.dismiss_thread();
        self.pages.close_left();
        self.pages.retire();
    }

    /// Lets a guest go with which something is wrong: there may be anything on its stream.
    pub(crate) fn abandon(&self) {
        self.stream.close();
        self.dismiss();
    }

    /// Lets one thread of the guest go.
    pub(crate) fn dismiss_thread(&self) {
        match self.stream.send(0, &Kill {}) {
            Ok(()) => pool::keep(&self.stream),
            // The end of the stream says the same.
            Err(_) => self.stream.close(),
        }
        self.close_window();
    }
}
