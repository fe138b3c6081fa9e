// SPDX-License-Identifier: GPL-2.0-only

//! A system call of the guest, done at home.
//!
//! The bytes of a described call are put into a window of the deputy's own user memory, its pointers are
//! rewritten, and the *native* system call runs. Any other call runs with the program's own pointers,
//! and its faults get [copies](super::copies) of the guest's pages.

use super::{
    recall::RecallReason,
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
    process::{
        restart::{
            begins_program,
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
        Args,
        Placed,
        Request, //
    },
    wire::call::{
        Call,
        Reply, //
    }, //
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*, //
};

/// The smallest window.
const WINDOW: usize = 128 << 10;

/// The most signals that a guest gets at once. Those that are left are seen to when it has delivered these; it keeps no
/// more than a few times as many.
const SIGNALS: usize = 1024;

/// The next step of the guest after the answer to its call.
pub(super) enum AfterCall {
    /// It goes on.
    Computes,
    /// It leaves its node.
    Leaves,
    /// Another program has begun, at home.
    Replaced,
}

impl Deputy {
    /// Does a call and answers it.
    #[inline(never)]
    pub(super) fn call(&self, process: &Process, frame: Frame) -> Result<AfterCall> {
        fault_inject::hit(Point::Call)?;
        let seq = frame.seq();
        let call: Call<'_> = frame.read()?;
        let (nr, args) = (call.nr, call.args);
        if !syscall::is_forwarded(u64::from(nr), &args) {
            return Err(EPROTO);
        }
        let asked = call.data.len();
        self.pages.close_left();
        // Copies made for another thread's call may be out of date.
        self.return_loans()?;
        self.charge(call.cpu_ns);
        if process.is_leader() && !self.borrows() {
            serve::show(self, call.resident);
        }
        signal::set_blocked(call.blocked);
        let (ip, sp) = (call.ip, call.sp);
        CodePlace { ip, sp }.show();
        if matches!(
            nr,
            bindings::__NR_getrusage | bindings::__NR_exit | bindings::__NR_exit_group
        ) {
            // How much memory it has had at most is told now, or never. The call does not depend on it.
            let _ = serve::poll(self, process);
        }
        // If the return for this call has failed, the call runs here, or fails if that is unsafe.
        let again = self.awaited.xchg(false, Relaxed);
        self.holding.store(false, Relaxed);
        let awaits = !again && self.needs_whole(process, &call);
        let (mut result, answered) = if awaits {
            self.awaited.store(true, Relaxed);
            self.hold();
            (RESTART_NOINTR, false)
        } else if again && self.is_wrong_away(process, &call) {
            (i64::from(ENOMEM.to_errno()), false)
        } else if let Err(error) = self.sync_for(process, nr, &args) {
            (
                i64::from(if error == ENOSPC { error } else { EIO }.to_errno()),
                false,
            )
        } else {
            self.run(process, frame)?
        };
        if result == 0 && begins_program(nr) {
            self.leave_window();
            return Ok(AfterCall::Replaced);
        }
        // Nothing else restarts a call, whatever number it returns: F_GETOWN tells a process group by a negative one.
        let ended_early =
            is_restart(result) && (result != RESTART_BLOCK || signal::restarts_here());
        let mut restarts = awaits || (ended_early && kernel::current!().signal_pending());
        sys::task::after_call();
        self.return_loans()?;
        let (handles, recall) = if awaits || self.must_stay(nr, result) {
            // Signals and restarts are handled at home.
            self.tell_news(process)?;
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
        if signal::is_quiet() {
            flags |= Reply::QUIET;
        }
        if leaves {
            flags |= Reply::RECALL;
        }
        if restarts {
            flags |= Reply::RESTARTS;
        }
        let vma = self.new_mapping(nr, result).unwrap_or_default();
        flags |= u64::from(vma.kind) << Reply::MADE_SHIFT;
        if let Some(descriptor) = self.descriptor(nr, &args, result) {
            flags |= u64::from(descriptor) << Reply::MADE_SHIFT;
        }
        let data = core::mem::take(&mut *self.outbox.lock());
        process.count_call(asked + data.len());
        let reply = Reply {
            result,
            blocked: signal::blocked(),
            cpu_ns: sys::task::process_cpu_ns(),
            flags,
            file_ref: vma.file_ref.into(),
            data: &[],
        };
        self.stream.send_with(seq, &reply, &data)?;
        Ok(if leaves {
            AfterCall::Leaves
        } else {
            AfterCall::Computes
        })
    }

    /// Has a call given the process a mapping that cannot be elsewhere?
    fn must_stay(&self, nr: u32, result: i64) -> bool {
        let Some(vma) = self.new_mapping(nr, result) else {
            return false;
        };
        let (start, end) = (vma.start as u64, vma.end as u64);
        // Its guest finds no pages there, however long it takes to come home.
        if sys::guest::mark_new_shared(start) {
            return true;
        }
        // Watched first: who opens the file after that is heard of.
        self.files.cover(self.mm(), start, end).is_err()
            || self
                .new_mapping(nr, result)
                .is_none_or(|vma| vma.stay | vma.shares != 0)
    }

    /// The mapping that a call has made.
    fn new_mapping(&self, nr: u32, result: i64) -> Option<Vma> {
        if nr != bindings::__NR_mmap || result <= 0 {
            return None;
        }
        self.mm().next_vma(result as u64)
    }

    /// Runs a call; what it returns to memory is in the outbox if it says so.
    fn run(&self, process: &Process, frame: Frame) -> Result<(i64, bool)> {
        let call: Call<'_> = frame.read()?;
        let (nr, args) = (call.nr, call.args);
        if matches!(nr, bindings::__NR_exit | bindings::__NR_exit_group) && sys::task::traced() {
            // A tracer looks at the registers of who exits (PTRACE_EVENT_EXIT). It comes home, and exits there.
            signal::raise_restart();
            return Ok((RESTART, false));
        }
        if nr == bindings::__NR_clone {
            let _ = self.thread.end_unfinished();
            return Ok((self.bear(&args)?, false));
        }
        if call.flags & Call::CARRIED != 0 {
            let request = Request::parse(u64::from(nr), &args, call.data).map_err(|_| EPROTO)?;
            match self.place(nr, request) {
                Ok(placed) => return Ok((self.run_placed(process, nr, &args, &placed)?, true)),
                // Without memory for them here, the call takes its arguments where they are.
                Err(error) if error == ENOMEM => {}
                Err(error) => return Err(error),
            }
        }
        // Some calls never return.
        drop(frame);
        self.make_way(nr, &args);
        Ok((self.native(process, nr, &args, &args), false))
    }

    /// Puts the arguments of a call into the window, and makes room for the answer: when the call is done, it is too
    /// late to have no memory.
    #[inline(never)]
    fn place<'a>(&self, nr: u32, request: Request<'a>) -> Result<Placed<'a>> {
        let args = *request.args();
        let len = request.window_len().map_err(|_| EPROTO)?;
        // Any limit that keeps the window from being there counts as a lack of memory.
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
        // The part that is done belongs to the program, even if the call is to go on.
        let done = self.thread.done_of(nr, args).unwrap_or(result);
        let len = placed.reply_len(done, &User).map_err(|_| EFAULT)?;
        let mut reply = core::mem::take(&mut *self.outbox.lock());
        reply.resize(len, 0, GFP_KERNEL)?;
        placed.reply(done, &User, &mut reply).map_err(|_| EFAULT)?;
        *self.outbox.lock() = reply;
        Ok(result)
    }

    /// Runs a native call; an order and the loss of the guest interrupt it as a signal would.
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
        // An event before this has woken nobody: mostly it is the end of the guest.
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

    /// A call that changes the layout, or looks at it, must not meet the window; nor must one that may touch memory which
    /// is not mapped, and has to fail for that.
    fn make_way(&self, nr: u32, args: &Args) {
        let len = self.window_len.load(Relaxed);
        if len == 0 {
            return;
        }
        let start = self.window_start.load(Relaxed);
        let meets = |at: u64, size: u64| at < start + len && start < at.saturating_add(size);
        let [addr, size, new_size, _, new_addr, _] = *args;
        let in_way = match nr {
            bindings::__NR_mmap
            | bindings::__NR_munmap
            | bindings::__NR_mprotect
            | bindings::__NR_msync
            | bindings::__NR_madvise => meets(addr, size),
            bindings::__NR_mremap => meets(addr, size.max(new_size)) || meets(new_addr, new_size),
            bindings::__NR_brk => meets(addr, 1),
            _ => syscall::may_touch(u64::from(nr), args),
        };
        if in_way {
            self.close_window();
        }
    }

    /// Unmaps the window, if there is one.
    pub(crate) fn close_window(&self) {
        self.window_len.store(0, Relaxed);
        let old = self.window.lock().take();
        drop(old);
    }

    /// The current task has another address space. That of its parent has to get rid of the window.
    fn leave_window(&self) {
        self.window_len.store(0, Relaxed);
        let left = self.window.lock().take().map(Window::leave);
        if let Some(left) = left.filter(|_| self.borrows()) {
            self.pages.keep_left(left);
        }
    }

    /// The window will hold something else by the time that an interrupted call goes on.
    #[inline(never)]
    fn restart_on_guest(&self, nr: u32, placed: &Placed<'_>) {
        let pointer = signal::restart_pointer(nr);
        if let Some(addr) = placed.user_address(pointer) {
            signal::set_restart_pointer(nr, addr);
        }
    }

    /// Where `len` bytes of window are.
    pub(super) fn window_for(&self, len: usize) -> Result<u64> {
        if (len as u64) > self.window_len.load(Relaxed) {
            self.close_window();
            let window = Window::new(len.next_multiple_of(WINDOW))?;
            self.window_start.store(window.addr(), Relaxed);
            self.window_len.store(window.len() as u64, Relaxed);
            *self.window.lock() = Some(window);
        }
        Ok(self.window_start.load(Relaxed))
    }

    /// Looks at signals while the guest stands still: default actions happen in here, and what has a
    /// handler goes to the guest. The process may stop or die in here. Was any sent?
    pub(super) fn signals(&self) -> Result<bool> {
        for sent in 0..SIGNALS {
            let Some(delivery) = signal::next() else {
                return Ok(sent > 0);
            };
            image::signals::send(&self.stream, &delivery)?;
            // The handler's return ends what restart_syscall() would go on with.
            signal::end_restart();
        }
        Ok(true)
    }
}
