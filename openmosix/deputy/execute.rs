// SPDX-License-Identifier: GPL-2.0-only

//! Executes the guest's system calls at home.
//!
//! If the system call table describes a call, the deputy copies the argument data into a window in
//! its own user memory, rewrites the pointers, and runs the native system call. Any other call runs
//! with the program's own pointers, and faults in [copies](super::copies) of the guest's pages.

use super::{
    direct::DirectOutcome,
    recall::RecallReason,
    reply::CallHeader,
    serve,
    Deputy, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    image,
    link::stream::Frame,
    names::descriptors::clear_padding,
    process::{
        restart::{
            is_exec,
            RESTART, //
        },
        Process, //
    },
    sys::{
        self,
        cpu::{
            is_restart,
            CodePlace,
            RESTART_BLOCK, //
            RESTART_NOINTR,
        },
        guest::Window,
        mm::Vma,
        signal,
        uaccess::User, //
    },
    syscall::{
        self,
        request::{
            COUNT_LEN,
            LEN_LEN, //
        },
        Args,
        Placed,
        Request,
        Route,
        Special, //
    },
    wire::call::{
        Call,
        Reply, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*, //
};

/// The minimum size of a window in bytes.
const MIN_WINDOW: usize = 128 << 10;

/// The maximum number of signals in one batch. The rest follow after the guest has delivered these,
/// because the guest queues only a few batches.
const MAX_SIGNALS: usize = 1024;

/// The next step of the guest after the reply to its call.
pub(super) enum AfterCall {
    /// The guest continues to run.
    Runs,
    /// The guest leaves its node.
    Leaves,
    /// `execve()` has started another program at home.
    Replaced,
}

impl Deputy {
    /// Executes a call and sends the reply.
    #[inline(never)]
    pub(super) fn call(&self, process: &Process, frame: Frame) -> Result<AfterCall> {
        fault_inject::hit(Point::Call)?;
        let call: Call<'_> = frame.read()?;
        let (nr, args) = (call.nr, call.args);
        if !syscall::is_forwarded(u64::from(nr), &args) {
            return Err(EPROTO);
        }
        let is_allowed = self.enforce_filters(&call)?;
        let mut header = CallHeader::new(frame.seq(), &call);
        self.report(process, call.totals);
        self.replay(call.journal)?;
        self.end_journal();
        self.pages.close_left();
        // Copies made for another thread's call may be out of date.
        self.flush_copies()?;
        self.charge(call.cpu_ns);
        // Short programs would otherwise run entirely on credit.
        let is_last = is_exec(nr) || matches!(nr, bindings::__NR_exit | bindings::__NR_exit_group);
        if is_last || self.is_over_quota() {
            self.repay_debt(process);
        }
        if process.is_leader() && !self.is_vfork_child() {
            serve::account_memory(self, call.resident);
        }
        if call.flags & Call::HAS_SIGNALS == 0 {
            signal::set_blocked(call.blocked);
        }
        let (ip, sp) = (call.ip, call.sp);
        CodePlace { ip, sp }.show();
        if matches!(
            nr,
            bindings::__NR_getrusage | bindings::__NR_exit | bindings::__NR_exit_group
        ) {
            // This is the last chance to record the peak memory use. The call does not depend on
            // it.
            let _ = serve::poll(self, process);
        }
        let direct = match self.try_direct(process, &call, &mut header.seq)? {
            DirectOutcome::AtHome => None,
            DirectOutcome::Done(result) => Some(result),
            DirectOutcome::Declined => return Ok(AfterCall::Runs),
        };
        // If the return for this call has failed, the call runs here, or fails if that is unsafe.
        let is_retry = self.state.lock().recall.begin_call();
        let awaits = !is_retry && direct.is_none() && self.call_needs_home(process, &call);
        let (mut result, answered) = if let Some(result) = direct {
            drop(frame);
            (result, false)
        } else if awaits {
            self.state.lock().recall.defer_call();
            (RESTART_NOINTR, false)
        } else if is_retry && self.is_unsafe_remotely(process, &call) {
            (i64::from(ENOMEM.to_errno()), false)
        } else if let Err(error) = self.sync_for(process, nr, &args) {
            (
                i64::from(if error == ENOSPC { error } else { EIO }.to_errno()),
                false,
            )
        } else if syscall::route(nr.into(), &args) == Route::Special(Special::SetLimit) {
            self.mirror.change_limits(|| self.run(process, frame))?
        } else {
            self.run(process, frame)?
        };
        if result == 0 && is_exec(nr) {
            self.leave_window();
            return Ok(AfterCall::Replaced);
        }
        if is_allowed {
            self.permit_undo(nr, &args, result);
        }
        header.was_signalled = kernel::current!().signal_pending();
        // The result alone does not imply a restart: `F_GETOWN` returns a process group as a
        // negative number.
        let ended_early =
            is_restart(result) && (result != RESTART_BLOCK || signal::restarts_here());
        let mut restarts = awaits || (ended_early && kernel::current!().signal_pending());
        sys::task::after_call();
        self.flush_copies()?;
        let (handles, recall) = if awaits || self.must_stay(nr, result) {
            // Signals and restarts are handled at home.
            self.send_invalidations(process)?;
            (false, Some(RecallReason::Syscall))
        } else {
            self.signals_or_recall(process, restarts || kernel::current!().signal_pending())?
        };
        if handles {
            if let Some(done) = self.thread.end_unfinished() {
                (result, restarts) = (done, false);
            }
        } else if restarts && !recall.is_some_and(RecallReason::defers_signals) {
            self.hold();
        }
        let leaves = recall.inspect(|reason| self.note_recall(*reason)).is_some();
        let mut flags = if answered { Reply::ANSWERED } else { 0 };
        if leaves {
            flags |= Reply::RECALL;
        }
        if restarts {
            flags |= Reply::RESTARTS;
        }
        self.reply(process, &header, &args, result, flags)?;
        Ok(if leaves {
            AfterCall::Leaves
        } else {
            AfterCall::Runs
        })
    }

    /// Returns whether a call has created a mapping that cannot migrate.
    fn must_stay(&self, nr: u32, result: i64) -> bool {
        let Some(vma) = self.new_mapping(nr, result) else {
            return false;
        };
        let (start, end) = (vma.start as u64, vma.end as u64);
        // The mark keeps the guest from faulting in pages until the process has returned.
        if sys::guest::mark_new_shared(start) {
            return true;
        }
        // Add the watch before the check, so that a later open generates an event.
        self.files.cover(self.mm(), start, end).is_err()
            || self
                .new_mapping(nr, result)
                .is_none_or(|vma| vma.stay | vma.shares != 0)
    }

    /// Returns the mapping that a call has created.
    pub(super) fn new_mapping(&self, nr: u32, result: i64) -> Option<Vma> {
        if nr != bindings::__NR_mmap || result <= 0 {
            return None;
        }
        self.mm().next_vma(result as u64)
    }

    /// Runs a call. Returns its result, and whether the outbox holds its output data.
    fn run(&self, process: &Process, frame: Frame) -> Result<(i64, bool)> {
        let call: Call<'_> = frame.read()?;
        let (nr, args) = (call.nr, call.args);
        if matches!(nr, bindings::__NR_exit | bindings::__NR_exit_group) && sys::task::traced() {
            // A tracer reads the registers at `PTRACE_EVENT_EXIT`, so the thread exits at home.
            signal::raise_restart();
            return Ok((RESTART, false));
        }
        if nr == bindings::__NR_clone {
            let _ = self.thread.end_unfinished();
            return Ok((self.clone_task(&args)?, false));
        }
        if call.flags & Call::CARRIED != 0 {
            let request = Request::parse(u64::from(nr), &args, call.data).map_err(|_| EPROTO)?;
            match self.place(nr, request) {
                Ok(placed) => {
                    self.walk(process, &request, call.flags & Call::WANTS_VIEW != 0);
                    return Ok((self.run_placed(process, nr, &args, &placed)?, true));
                }
                // Without memory for the window, the call uses the program's own pointers.
                Err(error) if error == ENOMEM => {}
                Err(error) => return Err(error),
            }
        }
        // Some calls never return.
        drop(frame);
        self.close_window_for(nr, &args);
        Ok((self.native(process, nr, &args, &args), false))
    }

    /// Copies the arguments of a call into the window, and allocates the reply. An allocation
    /// failure after the call could not be handled.
    #[inline(never)]
    fn place<'a>(&self, nr: u32, request: Request<'a>) -> Result<Placed<'a>> {
        let args = *request.args();
        let len = request.window_len().map_err(|_| EPROTO)?;
        // Treat any limit that prevents the mapping as a lack of memory.
        let base = self.window_for(len).map_err(|_| ENOMEM)?;
        let placed = request.place(base, &mut User).map_err(|_| ENOMEM)?;
        let placed = placed.within(sys::task::fd_room());
        if let Some(done) = self.thread.done_of(nr, &args) {
            placed.take_up(done, &User, &mut User).map_err(|_| ENOMEM)?;
        }
        let room = placed.reply_room().map_err(|_| EPROTO)?;
        let room = KVVec::with_capacity(room, GFP_KERNEL)?;
        *self.outbox.lock() = room;
        Ok(placed)
    }

    /// Runs a call whose arguments are in the window, and fills the outbox.
    fn run_placed(
        &self,
        process: &Process,
        nr: u32,
        args: &Args,
        placed: &Placed<'_>,
    ) -> Result<i64> {
        let result = self.native(process, nr, args, placed.args());
        if result == RESTART_BLOCK {
            self.restart_on_guest(nr, placed);
        }
        // The program receives a partial result even if the call is restarted.
        let done = self.thread.done_of(nr, args).unwrap_or(result);
        let len = placed.reply_len(done, &User).map_err(|_| EFAULT)?;
        let mut reply = core::mem::take(&mut *self.outbox.lock());
        reply.resize(len, 0, GFP_KERNEL)?;
        placed.reply(done, &User, &mut reply).map_err(|_| EFAULT)?;
        if nr == bindings::__NR_getdents64 {
            clear_padding(reply.get_mut(COUNT_LEN + LEN_LEN..).unwrap_or_default());
        }
        *self.outbox.lock() = reply;
        Ok(result)
    }

    /// Runs a native call. A migration request or the loss of the guest interrupts it like a
    /// signal.
    #[inline(never)]
    fn native(&self, process: &Process, nr: u32, program: &Args, args: &Args) -> i64 {
        let connection = self.stream.connection();
        signal::forget_kick();
        connection.notify(Some(sys::task::current().into()));
        // A deputy that blocks in this call would never see a request that is deferred.
        let deferral_ms = process.deferral_ms();
        if deferral_ms > 0 && process.is_leader() && process.due_request().is_some() {
            process.kick_after(deferral_ms);
        }
        // An earlier event, usually the end of the guest, has not kicked this task.
        if self.requested_recall(process).is_some() || connection.is_readable() {
            sys::task::kick(&sys::task::current());
        }
        let _ = sys::task::lost_fd();
        let result = self.thread.run_call(nr, program, args);
        connection.notify(None);
        if sys::task::lost_fd() && is_restart(result) && !signal::pending() {
            // A restart by number could reach another file.
            return self
                .thread
                .end_unfinished()
                .unwrap_or(i64::from(EBADF.to_errno()));
        }
        result
    }

    /// Unmaps the window if a call would change or inspect its address range, or may touch unmapped
    /// memory and must fail with `EFAULT` there.
    pub(super) fn close_window_for(&self, nr: u32, args: &Args) {
        let (start, len) = self.state.lock().window.extent();
        if len == 0 {
            return;
        }
        let overlaps = |at: u64, size: u64| at < start + len && start < at.saturating_add(size);
        let [addr, size, new_size, _, new_addr, _] = *args;
        let conflicts = match nr {
            bindings::__NR_mmap
            | bindings::__NR_munmap
            | bindings::__NR_mprotect
            | bindings::__NR_msync
            | bindings::__NR_madvise => overlaps(addr, size),
            bindings::__NR_mremap => {
                overlaps(addr, size.max(new_size)) || overlaps(new_addr, new_size)
            }
            bindings::__NR_brk => overlaps(addr, 1),
            _ => syscall::may_touch(u64::from(nr), args),
        };
        if conflicts {
            self.close_window();
        }
    }

    /// Unmaps the window, if there is one.
    pub(crate) fn close_window(&self) {
        let old = self.state.lock().window.take();
        drop(old);
    }

    /// Detaches the window after `execve()`. The window of a `vfork()` child stays in the parent's
    /// address space, where the parent unmaps it.
    fn leave_window(&self) {
        let left = self.state.lock().window.take().map(Window::leave);
        if let Some(left) = left.filter(|_| self.is_vfork_child()) {
            self.pages.keep_left(left);
        }
    }

    /// Points the restart block at the program's memory, because the window is reused before the
    /// interrupted call restarts.
    #[inline(never)]
    fn restart_on_guest(&self, nr: u32, placed: &Placed<'_>) {
        let pointer = signal::restart_pointer(nr);
        if let Some(addr) = placed.user_address(pointer) {
            signal::set_restart_pointer(nr, addr);
        }
    }

    /// Returns the address of a window of at least `len` bytes.
    pub(super) fn window_for(&self, len: usize) -> Result<u64> {
        let (start, mapped) = self.state.lock().window.extent();
        if len as u64 <= mapped {
            return Ok(start);
        }
        self.close_window();
        let window = Window::new(len.next_multiple_of(MIN_WINDOW))?;
        let start = window.addr();
        let old = self.state.lock().window.replace(window);
        drop(old);
        Ok(start)
    }

    /// Dequeues signals while the guest is stopped. Default actions are taken here, so the process
    /// may stop or die. Signals with a handler go to the guest.
    ///
    /// Returns whether any signal was sent.
    pub(super) fn signals(&self) -> Result<bool> {
        for sent in 0..MAX_SIGNALS {
            let Some(delivery) = signal::next() else {
                return Ok(sent > 0);
            };
            image::signals::send(&self.stream, &delivery)?;
            // The return from the handler cancels a pending `restart_syscall()`.
            signal::end_restart();
        }
        Ok(true)
    }
}
