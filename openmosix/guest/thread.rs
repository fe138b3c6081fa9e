// SPDX-License-Identifier: GPL-2.0-only

//! One task of a guest: its line to home, and what home and its program have asked it to do next.

use super::{
    clocks::HomeClocks,
    rpc::HomeRpc,
    Guest, //
};
use crate::{
    image::cpu::Registers,
    process::{
        thread::ThreadState,
        Process, //
    },
    sys::{
        signal,
        task::Jiffy, //
    },
    wire::pages::FileRef, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};
use kernel::{
    alloc::KVVec,
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};

/// See the module.
#[pin_data]
pub(crate) struct GuestThread {
    pub(super) guest: Arc<Guest>,
    pub(super) process: Arc<Process>,
    pub(super) thread: Arc<ThreadState>,
    pub(super) task: ARef<Task>,
    /// The call stream.
    pub(super) line: Arc<HomeRpc>,
    /// Registers to be installed on the first way to user mode.
    #[pin]
    pub(super) cpu: Mutex<Option<Registers>>,
    /// Signals to be delivered, in home's order.
    #[pin]
    pub(super) waiting: Mutex<KVVec<signal::Delivery>>,
    /// A fault of the program that is home's to judge.
    #[pin]
    pub(super) fault: SpinLock<Option<[u8; signal::INFO]>>,
    /// The program needs memory that is [kept](super::kept) at home.
    pub(super) touched: Atomic<bool>,
    /// Home wants the process back, once its signals are delivered.
    pub(super) recalled: Atomic<bool>,
    /// Home wants it to stand still, once its signals are delivered.
    pub(super) paused: Atomic<bool>,
    /// How often in a row it was in the middle of a vDSO function when it should have been elsewhere.
    pub(super) dodged: Atomic<u32>,
    /// Until when it gets on without being looked at again for that reason: [`Jiffy`].
    pub(super) dodges_until: Atomic<usize>,
    /// Where that function is that a handler has interrupted, or 0: [`StackPlace`](crate::sys::cpu::StackPlace).
    pub(super) covered: Atomic<usize>,
    /// Where the frame of that handler is, or 0 until it has been made.
    pub(super) cover: Atomic<usize>,
    /// The call that was done last was interrupted: its result is a restart code.
    pub(super) restarts: Atomic<bool>,
    /// Home said with its last answer that no signal waits there, nor a timer that sends one.
    pub(super) quiet: Atomic<bool>,
    /// The actions of signals are here what they are at home.
    pub(super) knows_actions: Atomic<bool>,
    /// Home must hear of a new signal mask.
    pub(super) tell_mask: Atomic<bool>,
    /// How many handlers in a row have returned only to find another timer signal.
    pub(super) timer_streak: Atomic<u32>,
    pub(super) clocks: HomeClocks,
    /// The results of `getpid` and `gettid`, or 0 until home has told them.
    pub(super) pid: Atomic<i64>,
    pub(super) tid: Atomic<i64>,
    /// The process is home again, or over.
    pub(super) gone: Atomic<bool>,
    /// The process is a child that uses the memory of its parent, which waits until it ends or begins another program.
    /// Until then the child can only return home, after its parent.
    pub(super) borrows: bool,
}

impl GuestThread {
    /// The current task, which is to go on with these registers if they are not its own.
    pub(crate) fn new(
        guest: Arc<Guest>,
        process: Arc<Process>,
        thread: Arc<ThreadState>,
        line: Arc<HomeRpc>,
        cpu: Option<Registers>,
        borrows: bool,
    ) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                            guest,
                            process,
                            thread,
                            task: crate::sys::task::current(),
                            line,
                            cpu <- new_mutex!(cpu),
                            waiting <- new_mutex!(KVVec::new()),
                            fault <- new_spinlock!(None),
                            touched: Atomic::new(false),
                            recalled: Atomic::new(false),
                            paused: Atomic::new(false),
                            dodged: Atomic::new(0),
                            dodges_until: Atomic::new(Jiffy::now().0),
                            covered: Atomic::new(0),
                            cover: Atomic::new(0),
                            restarts: Atomic::new(false),
                            quiet: Atomic::new(false),
                            knows_actions: Atomic::new(true),
                            tell_mask: Atomic::new(false),
            timer_streak: Atomic::new(0),
                            clocks: HomeClocks::new(),
                            pid: Atomic::new(0),
                            tid: Atomic::new(0),
                            gone: Atomic::new(false),
                            borrows,
                        }),
            GFP_KERNEL,
        )
    }

    /// A fault of the program, judged at home; asks for no sleep.
    pub(crate) fn set_fault(&self, info: [u8; signal::INFO]) {
        *self.fault.lock() = Some(info);
        crate::sys::task::raise_resume();
    }

    /// Its program knows it by that id, and its process by the other one; 0 if only home knows.
    pub(crate) fn has_ids(&self, tid: u32, pid: u32) {
        self.tid.store(i64::from(tid), Relaxed);
        self.pid.store(i64::from(pid), Relaxed);
    }

    /// Its process.
    pub(crate) fn guest(&self) -> &Arc<Guest> {
        &self.guest
    }

    /// Whether nobody hears of what its program does but by home.
    pub(super) fn is_unseen(&self) -> bool {
        self.is_alone() && !self.guest.joins()
    }

    /// Whether it is the only thread of its process.
    pub(super) fn is_alone(&self) -> bool {
        self.process.threads().count() < 2
    }

    /// Reads pages of a file that the process maps; returns how many there are.
    pub(crate) fn read_files(
        &self,
        addr: u64,
        file_ref: FileRef,
        pages: &mut [&mut [u8]],
    ) -> Result<usize> {
        self.line.read_files(addr, file_ref, pages)
    }

    /// Its task ends: whatever the reason, home hears of it.
    pub(crate) fn ended(&self, is_last: bool) {
        let is_over = self.line.end();
        self.guest.lines.remove(&self.line);
        self.guest.threads.ended();
        if is_last {
            self.guest.release(is_over);
        }
    }

    /// Ends the task: home is lost, or has said that the process is over, which may be unread yet.
    pub(super) fn lost(&self, error: Error) {
        if error != EINTR && !self.line.is_over() {
            pr_warn!(
                "guest {} of node {}: lost its home, which was silent for {} s: {:?}\n",
                self.guest.origin.pid,
                self.guest.origin.node,
                self.line.stream().connection().silence_s(),
                error
            );
        }
        self.vanish();
    }

    /// Ends the task without a word: the process is home, or over, or home is lost.
    pub(super) fn vanish(&self) {
        self.gone.store(true, Relaxed);
        signal::kill_self();
    }
}
