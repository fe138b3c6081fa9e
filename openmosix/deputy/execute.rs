// SPDX-License-Identifier: GPL-2.0-only

//! Executes the guest's system calls at home.
//!
//! If the system call table describes a call, the deputy copies the argument data into a window in
//! its own user memory, rewrites the pointers, and runs the native system call. Any other call runs
//! with the program's own pointers, and faults in [copies](super::copies) of the guest's pages.

use super::{
    local::DirectOutcome,
    reply::CallHeader,
    serve::{
        self,
        ServeEnd, //
    },
    usage,
    Deputy, //
};
use crate::{
    dialogue::deputy::{
        CallEnd,
        DeputyDialogue,
        DeputyWait,
        EventDelivery, //
    },
    fault_inject::{
        self,
        Point, //
    },
    limits::RETURN_RETRY_MS,
    link::{
        stream::Frame,
        Deadline, //
    },
    local::cached::clear_padding,
    process::{
        restart::RESTART,
        Process, //
    },
    sys::{
        self,
        cpu::{
            is_restart,
            CodePlace,
            RESTART_BLOCK,
            RESTART_NOINTR, //
        },
        guest::Window,
        mm::{
            SharedSize,
            Vma, //
        },
        signal,
        uaccess::User,
        wait::poll_until, //
    },
    syscall::{
        self,
        request::{
            COUNT_LEN,
            LEN_LEN, //
        },
        Args,
        CallOp,
        Placed,
        Request,
        Route,
        Special, //
    },
    wire::{
        call::{
            Call,
            CallFlag, //
        },
        direct::{
            Declined,
            Redirect, //
        },
        journal::{
            Deferred,
            JournalEntries, //
        },
        life::HomeNeed, //
    }, //
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// Milliseconds for which a program that is behind a fast timer runs before the next signal.
const TURN_MS: u64 = 10;

fn is_exit(nr: u32) -> bool {
    syscall::special(nr) == Some(Special::Exit)
}

fn failure(error: Error) -> (i64, CallExecution) {
    (error.to_errno().into(), CallExecution::InPlace)
}

/// The way in which a call has got its result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallExecution {
    /// The call has run in the window, and the outbox holds its output.
    Placed,
    /// The call has no output, or has written it to the program's memory.
    InPlace,
    /// The call has not run. It is restarted after a return home.
    Deferred,
    /// The call has not run. It is restarted once the guest has waited for memory.
    Postponed,
    /// The call has not run, because the return for it has failed. It is restarted after the signals.
    Blocked,
}

impl Deputy {
    /// Executes a call and sends the reply. Returns the end of the deputy if `execve()` has started
    /// another program.
    #[inline(never)]
    pub(super) fn call(&self, process: &Process, frame: Frame) -> Result<Option<ServeEnd>> {
        fault_inject::hit(Point::Call)?;
        let call: Call<'_> = frame.read()?;
        let (nr, args) = (call.nr, call.args);
        if !syscall::is_forwarded(u64::from(nr), &args) {
            return Err(EPROTO);
        }
        let is_allowed = self.enforce_filters(&call)?;
        let mut header = CallHeader::new(frame.seq(), &call);
        self.catch_up(process, &call)?;
        if call.flags.contains(CallFlag::Starved) && !signal::pending() {
            let end = self.postpone(process)?;
            let replied = self.reply(process, &header, &args, end, CallExecution::Postponed);
            return replied.map(|()| None);
        }
        let transferred = match self.try_direct(process, &call, &mut header.seq)? {
            DirectOutcome::AtHome => None,
            DirectOutcome::Done(result) => Some(result),
            DirectOutcome::Declined => {
                self.dialogue(DeputyDialogue::decline_call);
                return self.stream.send(header.seq, &Declined {}).map(|()| None);
            }
        };
        let is_carried = call.flags.contains(CallFlag::Carried);
        header.is_repeated = !(self.local).before_call(&self.home_side(process), nr, &args)?;
        let preset = transferred.or(header.is_repeated.then_some(EAGAIN.to_errno().into()));
        let (result, execution) = match self.settle(process, &call, preset)? {
            Some(settled) => settled,
            None if syscall::route(nr.into(), &args) == Route::Special(Special::SetLimit) => {
                let run = || self.run(process, frame, nr, &args, is_carried);
                self.mirror.change_limits(run)?
            }
            None => self.run(process, frame, nr, &args, is_carried)?,
        };
        self.local.after_call(&self.home_side(process), nr, &args);
        if result == 0 && syscall::operation(nr) == CallOp::Exec {
            // The window of a `vfork()` child stays in the parent's address space, where the parent
            // unmaps it.
            let left = self.window.take().map(Window::leave);
            if let Some(left) = left.filter(|_| self.is_vfork_child()) {
                self.pages.keep_left(left);
            }
            return Ok(Some(ServeEnd::Replaced));
        }
        if is_allowed {
            self.permit_undo(nr, &args, result);
        }
        header.was_signalled = kernel::current!().signal_pending();
        let end = self.conclude(process, nr, result, execution)?;
        self.reply(process, &header, &args, end, execution)?;
        Ok(None)
    }

    /// Brings home up to date with what the guest has done before `call`.
    #[inline(never)]
    fn catch_up(&self, process: &Process, call: &Call<'_>) -> Result {
        self.report(process, call.totals);
        self.replay(process, call.journal)?;
        self.local.end();
        if call.done != 0 {
            self.thread.continue_after(call.nr, &call.args, call.done);
        }
        self.pages.close_left();
        self.flush_unused_copies(process)?;
        self.charge(call.cpu_ns);
        let (operation, exits) = (syscall::operation(call.nr), is_exit(call.nr));
        // Short programs would otherwise run entirely on credit.
        if exits || operation == CallOp::Exec || self.is_over_quota() {
            self.repay_debt(process);
        }
        if process.is_leader() && !self.is_vfork_child() {
            usage::account_memory(self, call.resident);
        }
        if !call.flags.contains(CallFlag::HasSignals) {
            signal::set_blocked(call.blocked);
        }
        let (ip, sp) = (call.ip, call.sp);
        CodePlace { ip, sp }.show();
        if let Some(memory) = call.memory {
            self.charge_faults(memory.minor_faults, memory.major_faults);
            sys::task::update_max_rss(memory.peak);
        }
        Ok(())
    }

    /// Makes the changes in a journal, and runs the work that follows a system call.
    #[inline(never)]
    pub(super) fn replay(&self, process: &Process, entries: JournalEntries<'_>) -> Result {
        if entries.is_empty() {
            return Ok(());
        }
        self.pages.close_left();
        self.local.replay(&self.home_side(process), entries)?;
        let is_mask = |it| matches!(it, Ok(Deferred::Mask { .. }));
        if signal::pending() && entries.try_iter().any(is_mask) {
            self.defer_pause_for(TURN_MS);
        }
        sys::task::after_call();
        Ok(())
    }

    /// Ends a call that has not run. The guest may be recalled, but signals wait for the restart.
    #[inline(never)]
    fn postpone(&self, process: &Process) -> Result<CallEnd> {
        let delivery = EventDelivery::send(&mut self.stopped_guest(process), false)?;
        Ok(self.dialogue(|it| it.end_call(RESTART_NOINTR, true, &delivery)))
    }

    /// Has the guest execute a read or a write, if it offers to. `seq` follows the guest's requests.
    #[inline(never)]
    fn try_direct(
        &self,
        process: &Process,
        call: &Call<'_>,
        seq: &mut u64,
    ) -> Result<DirectOutcome> {
        self.local
            .try_direct(&self.home_side(process), call, |file| {
                self.stream.send(*seq, &Redirect { file })?;
                let frame = serve::await_frame(self, process, DeputyWait::Transfer)?;
                *seq = frame.seq();
                frame.read()
            })
    }

    /// Returns the result of a call that does not run here, such as the `preset` one of a direct
    /// transfer.
    fn settle(
        &self,
        process: &Process,
        call: &Call<'_>,
        preset: Option<i64>,
    ) -> Result<Option<(i64, CallExecution)>> {
        // If the return for this call has failed, the call runs here unless that is unsafe.
        let is_retry = self.dialogue(DeputyDialogue::begin_call);
        if let Some(result) = preset {
            return Ok(Some((result, CallExecution::InPlace)));
        }
        let is_unwanted = !is_retry && self.call_prefers_home(process, call);
        if !is_unwanted && !self.is_unsafe_remotely(process, call)? {
            let error = self.sync_for(process, call.nr, &call.args).err();
            return Ok(error.map(|error| failure(if error == ENOSPC { error } else { EIO })));
        }
        if is_retry {
            return Ok(Some(self.decline(process, call)));
        }
        self.dialogue(DeputyDialogue::defer_call);
        Ok(Some((RESTART_NOINTR, CallExecution::Deferred)))
    }

    /// Ends a call that can run only at home, after a failed return.
    #[inline(never)]
    fn decline(&self, process: &Process, call: &Call<'_>) -> (i64, CallExecution) {
        if syscall::is_refusable(call.nr, &call.args) {
            process.note_unmet(HomeNeed::RefusedCall, call.nr.into());
            return failure(ENOMEM);
        }
        process.note_unmet(HomeNeed::Call, call.nr.into());
        let has_event = || signal::pending() || self.requested_recall(process).is_some();
        // A fatal signal ends the wait too, and is handled like the others.
        let _ = poll_until(Deadline::ms(RETURN_RETRY_MS), 20, has_event);
        (RESTART_NOINTR, CallExecution::Blocked)
    }

    /// Does all that the kernel leaves to the return from a call: task work, signals and restarts.
    /// The process may stop or die in here.
    fn conclude(
        &self,
        process: &Process,
        nr: u32,
        result: i64,
        execution: CallExecution,
    ) -> Result<CallEnd> {
        let is_interrupted = || kernel::current!().signal_pending();
        let is_deferred = execution == CallExecution::Deferred;
        // The result alone does not imply a restart: `F_GETOWN` returns a process group as a
        // negative number.
        let ended_early =
            is_restart(result) && (result != RESTART_BLOCK || signal::restarts_here());
        let is_blocked = execution == CallExecution::Blocked;
        let restarts = is_deferred || is_blocked || (ended_early && is_interrupted());
        sys::task::after_call();
        self.flush_unused_copies(process)?;
        let guest = &mut self.stopped_guest(process);
        let delivery = if is_deferred || self.must_stay(nr, result) {
            EventDelivery::recall_for_call(guest)?
        } else {
            EventDelivery::send(guest, restarts || is_interrupted())?
        };
        Ok(self.dialogue(|it| it.end_call(result, restarts, &delivery)))
    }

    /// Returns whether a call has created a mapping that cannot migrate.
    fn must_stay(&self, nr: u32, result: i64) -> bool {
        let Some(vma) = self.new_mapping(nr, result) else {
            return false;
        };
        let (start, end) = (vma.start as u64, vma.end as u64);
        // The mark keeps the guest from faulting in pages.
        if sys::guest::mark_new_shared(start) {
            return vma.stay != 0 || SharedSize::of(end - start) == SharedSize::Large;
        }
        // Add the watch before the check, so that a later open generates an event.
        self.files.cover(self.mm(), start, end).is_err()
            || self
                .new_mapping(nr, result)
                .is_none_or(|vma| vma.stay | vma.shares != 0)
    }

    /// Returns the mapping that a call has created.
    pub(super) fn new_mapping(&self, nr: u32, result: i64) -> Option<Vma> {
        if syscall::operation(nr) != CallOp::Map || result <= 0 {
            return None;
        }
        self.mm().next_vma(result as u64)
    }

    /// Runs the call in `frame` at home.
    fn run(
        &self,
        process: &Process,
        frame: Frame,
        nr: u32,
        &args: &Args,
        is_carried: bool,
    ) -> Result<(i64, CallExecution)> {
        if is_exit(nr) && sys::task::traced() {
            // A tracer reads the registers at `PTRACE_EVENT_EXIT`, so the thread exits at home.
            signal::raise_restart();
            return Ok((RESTART, CallExecution::InPlace));
        }
        if matches!(syscall::operation(nr), CallOp::Clone(_)) {
            let _ = self.thread.end_unfinished();
            return Ok((self.clone_task(&args)?, CallExecution::InPlace));
        }
        if is_carried {
            let call: Call<'_> = frame.read()?;
            let request = Request::parse(u64::from(nr), &args, call.data).map_err(|_| EPROTO)?;
            match self.place(nr, request) {
                Ok(placed) => {
                    self.local
                        .walk(process, &request, call.flags.contains(CallFlag::WantsView));
                    return Ok((
                        self.run_placed(process, nr, &args, &placed)?,
                        CallExecution::Placed,
                    ));
                }
                // Without memory for the window, the call uses the program's own pointers.
                Err(error) if error == ENOMEM => {}
                Err(error) => return Err(error),
            }
        }
        // Some calls never return.
        drop(frame);
        self.window.close_for(nr, &args);
        let run = || self.native(process, nr, &args, &args);
        let is_restarted = syscall::special(nr) == Some(Special::Restart);
        let result = match is_restarted || syscall::may_touch(nr.into(), &args) {
            true => self.with_copies(|| {
                self.announce_buffers(nr, &args);
                run()
            })?,
            false => run(),
        };
        Ok((result, CallExecution::InPlace))
    }

    /// Copies the arguments of a call into the window, and allocates the reply. An allocation
    /// failure after the call could not be handled.
    #[inline(never)]
    fn place<'a>(&self, nr: u32, request: Request<'a>) -> Result<Placed<'a>> {
        let args = *request.args();
        let len = request.window_len().map_err(|_| EPROTO)?;
        // Treat any limit that prevents the mapping as a lack of memory.
        let base = self.window.reserve(len).map_err(|_| ENOMEM)?;
        let placed = request.place(base, &mut User).map_err(|_| ENOMEM)?;
        let placed = placed.within(sys::task::fd_room());
        if let Some(done) = self.thread.done_of(nr, &args) {
            let take_up = || placed.take_up(done, &User, &mut User);
            self.with_copies(take_up)?.map_err(|_| ENOMEM)?;
        }
        let room = placed.reply_room().map_err(|_| EPROTO)?;
        let room = KVVec::with_capacity(room, GFP_KERNEL)?;
        *self.outbox.lock() = room.into();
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
        if syscall::operation(nr) == CallOp::List {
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
        self.kicks.turn_on();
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
        let run = || self.thread.run_call(nr, program, args);
        let result = match syscall::operation(nr) {
            // The guest dies with the other threads, and releases the robust futexes itself.
            CallOp::Exec if process.threads().count() > 1 => {
                sys::task::exec_without_robust_list(run)
            }
            _ => run(),
        };
        self.kicks.turn_off();
        if sys::task::lost_fd() && is_restart(result) && !signal::pending() {
            // A restart by number could reach another file.
            return self
                .thread
                .end_unfinished()
                .unwrap_or(i64::from(EBADF.to_errno()));
        }
        result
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
}
