// SPDX-License-Identifier: GPL-2.0-only

//! System call dispatch: a call of a guest runs locally, at home, or on both nodes.

use super::{
    clocks::{
        HomeSecond,
        SECOND, //
    },
    leave::LeaveCause,
    stub::StubPhase,
    thread::GuestThread, //
};
use crate::{
    dialogue::guest::PendingWork,
    sys::{
        self,
        cpu::{
            self,
            Regs, //
        },
        machine,
        signal,
        uaccess::User, //
    },
    syscall::{
        self,
        nr,
        route::REALTIME_COARSE,
        Args,
        CallOp,
        ClockRead,
        Memory,
        Route,
        Special, //
    },
    wire::{
        call::Reply,
        journal::Deferred,
        life::HomeNeed,
        prepare::Reason, //
    },
};
use core::num::NonZeroI64;
use kernel::{
    bindings,
    prelude::*,
    sync::atomic::Relaxed, //
};

/// Signals that cannot be blocked.
const UNBLOCKED: u64 = 1 << (bindings::SIGKILL - 1) | 1 << (bindings::SIGSTOP - 1);

/// Returns the signal mask after an `rt_sigprocmask()`, or `None` if the call will fail.
fn mask_after(now: u64, args: &Args) -> Option<u64> {
    let [how, set, _, size, ..] = *args;
    let mut wanted = [0; size_of::<u64>()];
    if size != wanted.len() as u64 {
        return None;
    }
    if set == 0 {
        return Some(now);
    }
    User.read(set, &mut wanted).ok()?;
    let wanted = u64::from_ne_bytes(wanted) & !UNBLOCKED;
    match how as u32 {
        bindings::SIG_BLOCK => Some(now | wanted),
        bindings::SIG_UNBLOCK => Some(now & !wanted),
        bindings::SIG_SETMASK => Some(wanted),
        _ => None,
    }
}

/// `-EFAULT`.
pub(super) const FAULT: i64 = -14;

/// Writes `ns` to user memory as a `struct timespec`.
fn put_timespec(addr: u64, ns: u64) -> CallOutcome {
    let time = u128::from(ns / SECOND) | u128::from(ns % SECOND) << 64;
    let written = User.write(addr, &time.to_le_bytes());
    CallOutcome::Result(written.map_or(FAULT, |()| 0))
}

/// The outcome of a call.
pub(super) enum CallOutcome {
    /// The call runs natively on this node.
    Native,
    /// The call has completed with this result.
    Result(i64),
    /// The process must return home and repeat the call there.
    HomeFirst,
    /// The call is repeated: it waits for memory, or a signal has arrived with a reply and gets its
    /// frame first.
    Repeat,
}

impl GuestThread {
    /// Handles the current system call. Returns `false` if the call is to run natively.
    pub(crate) fn syscall(&self, mut regs: Regs<'_>) -> bool {
        let entry = self.state();
        if entry.exiting {
            return true;
        }
        if entry.stub == StubPhase::Running {
            // This call only marks the end of the stub. The rewind restores RAX.
            regs.rewind();
            return self.stop_stub(StubPhase::Completed);
        }
        if entry.dialogue.is_overdue() && !regs.calls_from_vdso() {
            // The recall or signal was deferred in a vDSO function, and precedes this call. A call of
            // the vDSO itself completes first, because it may be valid only in a guest.
            regs.rewind();
            sys::task::raise_resume();
            return true;
        }
        let (nr, args) = regs.call();
        let round_trips = self.rpc.round_trips();
        let outcome = self.resolve(nr, &args, &mut regs);
        let is_made = !matches!(outcome, Ok(CallOutcome::HomeFirst | CallOutcome::Repeat));
        if self.rpc.round_trips() == round_trips && is_made {
            self.guest.local_calls.add(1, Relaxed);
        }
        let is_native = matches!(outcome, Ok(CallOutcome::Native));
        if let Err(error) = outcome.and_then(|outcome| self.finish(outcome, &mut regs)) {
            self.lost(error);
        }
        !is_native
    }

    fn finish(&self, outcome: CallOutcome, regs: &mut Regs<'_>) -> Result {
        match outcome {
            CallOutcome::Native if self.state().dialogue.is_overdue() => sys::task::raise_resume(),
            CallOutcome::Native => {}
            CallOutcome::Result(result) => {
                regs.set_result(result);
                let awaits_frame = signal::pending();
                self.take_step(self.dialogue(|it| it.after_call(awaits_frame)), regs)?;
            }
            CallOutcome::HomeFirst if !signal::pending() => self.call_at_home(regs)?,
            CallOutcome::HomeFirst | CallOutcome::Repeat => drop(regs.rewind()),
        }
        Ok(())
    }

    /// Returns the process home to repeat the call there. If home lacks the memory, the call
    /// [fails or waits](syscall::is_refusable).
    fn call_at_home(&self, regs: &mut Regs<'_>) -> Result {
        let (nr, args) = regs.call();
        let is_native = !regs.is_compat();
        let cause = |need| LeaveCause {
            why: Reason::Stay,
            need,
            needed_for: if is_native { nr.into() } else { u64::MAX },
        };
        let before = regs.rewind();
        if !(is_native && syscall::is_refusable(nr, &args)) {
            self.leave_to_repeat(cause(HomeNeed::Call))?;
        } else if !self.leave(cause(HomeNeed::RefusedCall), None)? {
            regs.restore(before);
            regs.set_result(i64::from(ENOMEM.to_errno()));
        }
        Ok(())
    }

    fn resolve(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        if regs.is_compat() {
            return Ok(CallOutcome::HomeFirst);
        }
        if let Some(outcome) = self.apply_filters(nr, args, regs)? {
            return Ok(outcome);
        }
        if self.works_on_home_shmem(nr, args)? {
            return self.forward(nr, args, regs).map(CallOutcome::Result);
        }
        if !self.is_single_threaded() || self.is_vfork_child || self.guest.has_family_shmem() {
            if let Some(outcome) = self.shared_memory_call(nr, args, regs)? {
                return Ok(outcome);
            }
        }
        let route = syscall::route(u64::from(nr), args);
        // Home cannot repeat the call of `time()`, which is valid only in a guest.
        let is_exempt = matches!(route, Route::Home | Route::Special(Special::Second));
        if !is_exempt && self.may_need_home_shmem(nr, args)? {
            return Ok(CallOutcome::HomeFirst);
        }
        let is_starved = self.guest.await_room(nr, args);
        match route {
            Route::Home if is_starved => self.call_starved(nr, args, regs),
            _ if is_starved => Ok(CallOutcome::Repeat),
            Route::Guest => Ok(CallOutcome::Native),
            Route::Home => self.call_home(nr, args, regs),
            Route::Both => self.both(nr, args, regs),
            Route::HomeFirst => {
                pr_debug!(
                    "{} forces a process to return home\n",
                    syscall::name(u64::from(nr))
                );
                Ok(CallOutcome::HomeFirst)
            }
            Route::Special(special) => self.special(special, nr, args, regs),
        }
    }

    /// Runs a call at home and, if it succeeds there, also locally.
    fn both(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        // Both nodes accept the same arguments.
        if syscall::operation(nr) == CallOp::RobustList && self.local.try_robust_list(args)? {
            return Ok(CallOutcome::Native);
        }
        let result = self.forward(nr, args, regs)?;
        if result < 0 {
            return Ok(CallOutcome::Result(result));
        }
        Ok(CallOutcome::Native)
    }

    fn special(
        &self,
        special: Special,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        match special {
            Special::Mmap => self.change_layout(nr, args, || self.mmap(nr, args, regs)),
            Special::Munmap => self.change_layout(nr, args, || self.munmap(nr, args, regs)),
            Special::Mprotect => self.change_layout(nr, args, || self.mprotect(nr, args, regs)),
            Special::Mremap => self.change_layout(nr, args, || self.mremap(nr, args, regs)),
            // `brk(0)` only queries the end of the heap.
            Special::Brk if args[0] == 0 => Ok(CallOutcome::Result(sys::guest::brk().1 as i64)),
            Special::Brk => self.change_layout(nr, args, || self.brk(nr, args, regs)),
            Special::Madvise => self.madvise(nr, args, regs),
            Special::Mincore => self.mincore(nr, args, regs),
            Special::SigAction => self.with_layout(|| self.sigaction(nr, args, regs)),
            // Otherwise two threads could apply their replies in the opposite order.
            Special::SetLimit => self.with_layout(|| self.set_limit(nr, args, regs)),
            Special::OwnId => self.own_id(nr, args, regs),
            Special::SigProcMask => self.sigprocmask(nr, args, regs),
            Special::Msync => self.forward(nr, args, regs).map(CallOutcome::Result),
            Special::Exit if !self.unlink_home_mutexes()? => Ok(CallOutcome::HomeFirst),
            Special::Exit => match self.forward(nr, args, regs) {
                // The thread has exited at home. Local threads may be waiting for its exit.
                Err(_) if self.rpc.has_ended() => Ok(CallOutcome::Native),
                exited => exited.map(CallOutcome::Result),
            },
            Special::SigReturn => {
                self.add_work(PendingWork::Mask);
                Ok(CallOutcome::Native)
            }
            Special::SetTidAddress => {
                cpu::call(nr, args);
                self.own_id(nr!(gettid), &[0; 6], regs)
            }
            Special::Restart if signal::restarts_here() => Ok(CallOutcome::Native),
            Special::Restart => self.forward(nr, args, regs).map(CallOutcome::Result),
            Special::Clock if sys::clocks::are_stopped(&self.task) => {
                self.forward(nr, args, regs).map(CallOutcome::Result)
            }
            Special::Clock => Ok(CallOutcome::Native),
            Special::CpuClock => self.cpu_clock(nr, args, regs),
            Special::Second => self.second(nr, args, regs),
            Special::Clone => self.clone_task(nr, args, regs),
        }
    }

    /// Sets a limit at home, and applies home's limits here.
    fn set_limit(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let apply = |reply: &Reply<'_>, _| {
            let limits = &reply.limits;
            sys::task::set_stack_limit(limits.stack_soft, limits.stack_hard);
            sys::task::set_space_limit(limits.space, self.guest.home.extra_pages);
            reply.result
        };
        self.forward_with(nr, args, regs, apply)
            .map(CallOutcome::Result)
    }

    /// Handles `getpid()` and `gettid()`. The ids cannot change while the process is away.
    fn own_id(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let is_tid = syscall::operation(nr) == CallOp::ThreadId;
        let state = self.state();
        if let Some(id) = if is_tid { state.tid } else { state.pid } {
            return Ok(CallOutcome::Result(id.get()));
        }
        let result = self.forward(nr, args, regs)?;
        let id = NonZeroI64::new(result);
        self.update(|state| {
            if is_tid {
                state.tid = id
            } else {
                state.pid = id
            }
        });
        Ok(CallOutcome::Result(result))
    }

    /// Reads the process CPU clock: home's last report plus the time used here since.
    fn cpu_clock(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        match self.guest.cpu_clock.cpu(sys::task::process_cpu_ns()) {
            Some(ns) if syscall::operation(nr) == CallOp::Clock(ClockRead::Time) => {
                Ok(put_timespec(args[1], ns))
            }
            _ => self.forward(nr, args, regs).map(CallOutcome::Result),
        }
    }

    /// Returns home's time in seconds, which must be consistent with the timestamps of its files.
    fn second(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let now = || u64::try_from(machine::now_ns()).unwrap_or(0);
        let sent = now();
        if let Some(second) = self.state().second.get(sent) {
            return Ok(put_timespec(args[1], second.saturating_mul(SECOND)));
        }
        let mut clock = *args;
        clock[0] = REALTIME_COARSE;
        let result = self.forward(nr, &clock, regs)?;
        let mut time = [0; 16];
        if result == 0 && User.read(args[1], &mut time).is_ok() {
            let time = u128::from_le_bytes(time);
            let second = HomeSecond::new(sent, time as u64, (time >> 64) as u64);
            self.update(|state| state.second = second);
        }
        Ok(CallOutcome::Result(result))
    }

    /// Handles `rt_sigprocmask()`. A reply is needed only if the call unblocks signals and one may
    /// be pending at home. That is always possible with other threads or shared memory, through
    /// which the program may have learned of a signal.
    fn sigprocmask(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let now = signal::blocked();
        let quiet = self.is_isolated() && !self.has_signals() && self.state().quiet;
        let blocked = mask_after(now, args).filter(|blocked| quiet || now & !blocked == 0);
        let Some(blocked) = blocked else {
            return self.forward(nr, args, regs).map(CallOutcome::Result);
        };
        if blocked != now {
            self.local.send_signal_state(Deferred::Mask { blocked })?;
        }
        Ok(CallOutcome::Native)
    }

    /// Handles `rt_sigaction()`. Both nodes need the action, because signal frames are built here.
    /// Home reads actions only after all earlier messages of this thread, so no reply is needed,
    /// unless another task could send a signal first.
    fn sigaction(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let [signal, action, old, size, ..] = *args;
        if self.has_signals() {
            // Queued signals carry the actions that they had when home dequeued them.
            self.update(|state| state.stale_actions = true);
        }
        if self.is_isolated() && !self.state().stale_actions {
            let result = cpu::call(nr, args);
            // The action is set even if the old one cannot be written.
            if action != 0 && (result == 0 || result == FAULT) {
                let action = signal::action(signal as usize).into();
                self.local.send_signal_state(Deferred::Action {
                    signal: signal as u32,
                    action,
                })?;
            }
            return Ok(CallOutcome::Result(result));
        }
        let mut wanted = [0; size_of::<[u64; 4]>()];
        let known = User.read(action, &mut wanted);
        let result = self.forward(nr, args, regs)?;
        // The action is set even if the old one cannot be written.
        if action != 0 && (result == 0 || result == FAULT) {
            if old != 0 && action.abs_diff(old) < wanted.len() as u64 && known.is_ok() {
                // Home has overwritten the new action in user memory with the old one.
                signal::set_action(signal as usize, signal::Action::from_bytes(&wanted));
            } else {
                cpu::call(nr, &[signal, action, 0, size, 0, 0]);
            }
        }
        Ok(CallOutcome::Result(result))
    }
}
