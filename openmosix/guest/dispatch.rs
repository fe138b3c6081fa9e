// SPDX-License-Identifier: GPL-2.0-only

//! System calls of a guest: here, at home, or both.

use super::{
    clocks::SECOND,
    thread::GuestThread, //
};
use crate::{
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        self,
        cpu::{
            self,
            CodePlace,
            Regs, //
        },
        machine,
        signal,
        uaccess::User, //
    },
    syscall::{
        self,
        request::Broken,
        route::REALTIME_COARSE,
        Args,
        Memory,
        Plan,
        Request,
        Route,
        Special, //
    },
    wire::{
        call::{
            Call,
            Reply, //
        },
        life::{
            Masked, //
            SignalAction,
        },
        pages::FileRef,
        prepare::Reason, //
    },
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*, //
};

/// Signals that cannot be blocked.
const UNBLOCKED: u64 = 1 << (bindings::SIGKILL - 1) | 1 << (bindings::SIGSTOP - 1);

/// The signal mask after an `rt_sigprocmask`; none if it fails.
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
const FAULT: i64 = -14;

/// Tells the program a time as a `struct timespec`.
fn tell_time(addr: u64, ns: u64) -> CallOutcome {
    let time = u128::from(ns / SECOND) | u128::from(ns % SECOND) << 64;
    let told = User.write(addr, &time.to_le_bytes());
    CallOutcome::Result(told.map_or(FAULT, |()| 0))
}

/// The outcome of a call.
pub(super) enum CallOutcome {
    /// It runs natively on this node.
    Native,
    /// It has this result.
    Result(i64),
    /// The process comes home and calls again there.
    HomeFirst,
}

impl GuestThread {
    /// Resolves the system call that the current task is in; false to run it natively.
    pub(crate) fn syscall(&self, mut regs: Regs<'_>) -> bool {
        if self.gone.load(Relaxed) {
            return true;
        }
        // A handler that keeps it from leaving has to get on.
        let leaves = self.recalled.load(Relaxed) && !self.is_covering(&regs);
        if (leaves || self.has_waiting()) && !regs.in_vdso() {
            // It was in a vDSO function when home asked for that. It comes before the call.
            regs.rewind();
            sys::task::raise_resume();
            return true;
        }
        let (nr, args) = regs.call();
        match self.resolve(nr, &args, &mut regs) {
            Ok(CallOutcome::Native) => {
                if self.recalled.load(Relaxed) {
                    sys::task::raise_resume();
                }
                false
            }
            Ok(CallOutcome::Result(result)) => {
                regs.set_result(result);
                self.finish(&regs);
                true
            }
            Ok(CallOutcome::HomeFirst) if signal::pending() => {
                // It came with an answer of home and gets its frame here. Then the call is made once more.
                regs.rewind();
                true
            }
            Ok(CallOutcome::HomeFirst) => {
                self.call_at_home(&mut regs);
                true
            }
            Err(error) => {
                self.lost(error);
                true
            }
        }
    }

    /// A call is done with: if home has said so, the process leaves with the raw result, because home has
    /// the signal that may have interrupted it.
    fn finish(&self, regs: &Regs<'_>) {
        let restarts = self.restarts.xchg(false, Relaxed);
        if signal::pending() {
            // One that came with the answer gets its frame here. Then the process leaves.
            sys::task::raise_resume();
            return;
        }
        if self.has_waiting() {
            // It came with the answer, too.
            if let Err(error) = self.deliver() {
                self.lost(error);
            }
            return;
        }
        if self.is_covering(regs) {
            // The handler that it is in has to be over first.
            sys::task::raise_resume();
            if restarts {
                signal::raise_restart();
            }
            return;
        }
        if !self.recalled.xchg(false, Relaxed) {
            return;
        }
        match self.leave(Reason::Asked, None) {
            Ok(()) if self.gone.load(Relaxed) => {}
            Ok(()) if restarts => signal::raise_restart(),
            Ok(()) => {}
            Err(error) => self.lost(error),
        }
    }

    /// Has the process come home and call again there. It fails as any call may if home lacks memory.
    fn call_at_home(&self, regs: &mut Regs<'_>) {
        let before = regs.rewind();
        match self.leave(Reason::Stay, None) {
            Ok(()) if self.gone.load(Relaxed) => {}
            Ok(()) => {
                regs.restore(before);
                regs.set_result(i64::from(ENOMEM.to_errno()));
            }
            Err(error) => self.lost(error),
        }
    }

    fn resolve(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        if regs.is_compat() {
            return Ok(CallOutcome::HomeFirst);
        }
        if !self.is_alone() || self.borrows || self.guest.joins() {
            if let Some(outcome) = self.share(nr, args, regs)? {
                return Ok(outcome);
            }
        }
        let route = syscall::route(u64::from(nr), args);
        if !matches!(route, Route::Home) && self.may_need_kept(args)? {
            return Ok(CallOutcome::HomeFirst);
        }
        match route {
            Route::Guest => Ok(CallOutcome::Native),
            Route::Home => self.forward(nr, args, regs).map(CallOutcome::Result),
            Route::Both => self.both(nr, args, regs),
            Route::HomeFirst => {
                pr_debug!("{} brings a process home\n", syscall::name(u64::from(nr)));
                Ok(CallOutcome::HomeFirst)
            }
            Route::Special(special) => self.special(special, nr, args, regs),
        }
    }

    /// At home first; here too when it succeeded there.
    fn both(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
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
            Special::Mmap => self.change(|| self.mmap(nr, args, regs)),
            Special::Munmap => self.change(|| self.munmap(nr, args, regs)),
            Special::Mprotect => self.change(|| self.mprotect(nr, args, regs)),
            Special::Mremap => self.change(|| self.mremap(nr, args, regs)),
            // That only asks where the heap ends.
            Special::Brk if args[0] == 0 => Ok(CallOutcome::Result(sys::guest::brk().1 as i64)),
            Special::Brk => self.change(|| self.brk(nr, args, regs)),
            Special::Madvise => self.madvise(nr, args, regs),
            Special::Mincore => self.mincore(nr, args, regs),
            Special::SigAction => {
                let _one = self.guest.layout.enter(Wait::Killable, Deadline::NEVER)?;
                self.sigaction(nr, args, regs)
            }
            Special::OwnId => self.own_id(nr, args, regs),
            Special::SigProcMask => self.sigprocmask(nr, args, regs),
            Special::Msync => self.forward(nr, args, regs).map(CallOutcome::Result),
            Special::Exit => match self.forward(nr, args, regs) {
                // It is over at home. Here others may wait for the end of this thread.
                Err(_) if self.line.is_over() => Ok(CallOutcome::Native),
                exited => exited.map(CallOutcome::Result),
            },
            Special::SigReturn => {
                self.tell_mask.store(true, Relaxed);
                sys::task::raise_resume();
                Ok(CallOutcome::Native)
            }
            Special::SetTidAddress => {
                cpu::call(nr, args);
                self.own_id(bindings::__NR_gettid, &[0; 6], regs)
            }
            Special::Restart if signal::restarts_here() => Ok(CallOutcome::Native),
            Special::Restart => self.forward(nr, args, regs).map(CallOutcome::Result),
            Special::Clock => Ok(CallOutcome::Native),
            Special::CpuClock => self.cpu_clock(nr, args, regs),
            Special::Second => self.second(nr, args, regs),
            Special::Clone => self.give_birth(nr, args, regs),
        }
    }

    /// The process keeps its ids as long as it is away.
    fn own_id(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let id = if nr == bindings::__NR_gettid {
            &self.tid
        } else {
            &self.pid
        };
        let known = id.load(Relaxed);
        if known != 0 {
            return Ok(CallOutcome::Result(known));
        }
        let result = self.forward(nr, args, regs)?;
        id.store(result, Relaxed);
        Ok(CallOutcome::Result(result))
    }

    /// Home knows the CPU time of the process so far, and this node the time that is used here.
    fn cpu_clock(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        match self.guest.clocks.cpu(sys::task::process_cpu_ns()) {
            Some(ns) if nr == bindings::__NR_clock_gettime => Ok(tell_time(args[1], ns)),
            _ => self.forward(nr, args, regs).map(CallOutcome::Result),
        }
    }

    /// Time stamps of home's files must not seem to come from another time.
    fn second(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let now = || u64::try_from(machine::now_ns()).unwrap_or(0);
        let asked = now();
        if let Some(second) = self.clocks.second(asked) {
            return Ok(tell_time(args[1], second.saturating_mul(SECOND)));
        }
        let mut clock = *args;
        clock[0] = REALTIME_COARSE;
        let result = self.forward(nr, &clock, regs)?;
        let mut time = [0; 16];
        if result == 0 && User.read(args[1], &mut time).is_ok() {
            let time = u128::from_le_bytes(time);
            self.clocks
                .told_day(asked, time as u64, (time >> 64) as u64);
        }
        Ok(CallOutcome::Result(result))
    }

    /// Only what lets signals through needs an answer of home, if some wait there. One of several threads may have heard of a
    /// signal from another one, and so may a process that shares memory.
    fn sigprocmask(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let now = signal::blocked();
        let quiet = self.is_unseen() && !self.has_waiting() && self.quiet.load(Relaxed);
        let blocked = mask_after(now, args).filter(|blocked| quiet || now & !blocked == 0);
        let Some(blocked) = blocked else {
            return self.forward(nr, args, regs).map(CallOutcome::Result);
        };
        if blocked != now {
            self.line.stream().send(0, &Masked { blocked })?;
        }
        Ok(CallOutcome::Native)
    }

    /// Home has to know the action of a signal, and so has this node, which makes the frames. Home looks at actions only
    /// when it has heard all that the guest has said; but another thread may say something there before.
    fn sigaction(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let [signal, action, old, size, ..] = *args;
        if self.has_waiting() {
            // They come with the actions that they had.
            self.knows_actions.store(false, Relaxed);
        }
        if self.is_unseen() && self.knows_actions.load(Relaxed) {
            let result = cpu::call(nr, args);
            // It is set even if the old one cannot be written.
            if action != 0 && (result == 0 || result == FAULT) {
                let action = signal::action(signal as usize).into();
                let number = signal;
                self.line
                    .stream()
                    .send(0, &SignalAction { number, action })?;
            }
            return Ok(CallOutcome::Result(result));
        }
        let mut wanted = [0; size_of::<[u64; 4]>()];
        let known = User.read(action, &mut wanted);
        let result = self.forward(nr, args, regs)?;
        // It is set even if the old action cannot be written.
        if action != 0 && (result == 0 || result == FAULT) {
            if old != 0 && action.abs_diff(old) < wanted.len() as u64 && known.is_ok() {
                // The old one is there now.
                signal::set_action(signal as usize, signal::Action::from_bytes(&wanted));
            } else {
                cpu::call(nr, &[signal, action, 0, size, 0, 0]);
            }
        }
        Ok(CallOutcome::Result(result))
    }

    /// Has home do a call, with its arguments in the request where they can be described.
    pub(super) fn forward(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<i64> {
        Ok(self.forward_for_made(nr, args, regs)?.0)
    }

    /// The same, with what home tells of a mapping or a child that the call has made.
    pub(super) fn forward_for_made(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<(i64, (u32, FileRef))> {
        self.forward_and(nr, args, regs, |result, _| result)
    }

    /// The same; `finish` sees that first, and does the part of the call that is done here.
    pub(super) fn forward_and(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
        finish: impl FnOnce(i64, u32) -> i64,
    ) -> Result<(i64, (u32, FileRef))> {
        let mut bytes = KVVec::new();
        let request = match Plan::new(u64::from(nr), args, &User) {
            // Nothing to carry: the numbers are in the arguments.
            Ok(plan) if plan.is_empty() => None,
            Ok(plan) if bytes.resize(plan.request_len(), 0, GFP_KERNEL).is_ok() => {
                plan.encode(&User, &mut bytes).ok()
            }
            // Without memory for it here, home fetches the pages.
            _ => None,
        };
        // The next restart_syscall() is home's, and so is a wait that the process came with.
        signal::end_restart();
        let _ = self.thread.end_unfinished();
        self.tell_of_stacks()?;
        let CodePlace { ip, sp } = regs.place();
        let call = Call {
            nr,
            flags: if request.is_some() { Call::CARRIED } else { 0 },
            args: *args,
            blocked: signal::blocked(),
            cpu_ns: sys::task::cpu_time(&self.task),
            ip,
            sp,
            resident: self.guest.resident(),
            data: &[],
        };
        let process_ns = sys::task::process_cpu_ns();
        let data: &[u8] = request.as_ref().map_or(&[], Request::bytes);
        let frame = self.line.ask(&call, data)?;
        // An answer is as good as standing still. A message that comes from here on, while the answer is put in place,
        // is not answered yet.
        self.line.forget_pauses();
        let mut reply: Reply<'_> = frame.read()?;
        self.guest.clocks.told_cpu(process_ns, reply.cpu_ns);
        // Before anything is written to memory: a page must not become the process's own with old bytes.
        while let Some(stale) = self.line.kept_stale() {
            self.forget(&stale);
        }
        if let (Some(request), true) = (request, reply.flags & Reply::ANSWERED != 0) {
            match request.finish(reply.result, reply.data, &mut User) {
                Ok(()) => {}
                // It was writable when the request was made. A file may have been cut off since.
                Err(Broken::Fault) => reply.result = FAULT,
                Err(Broken::Malformed(_)) => return Err(EPROTO),
            }
        }
        let made = u32::try_from(reply.flags >> Reply::MADE_SHIFT).map_err(|_| EPROTO)?;
        reply.result = finish(reply.result, made);
        if nr == bindings::__NR_clone {
            // Before signals: a `vfork()` child is using the stack.
            self.await_vfork_child(reply.result, regs)?;
        }
        self.conclude(&reply, regs)?;
        Ok((reply.result, (made, reply.file_ref)))
    }

    /// Sees to what comes with the end of a call: signals, a restart, the way home.
    fn conclude(&self, reply: &Reply<'_>, regs: &mut Regs<'_>) -> Result {
        let quiet = reply.flags & Reply::QUIET != 0;
        self.quiet.store(quiet, Relaxed);
        regs.set_result(reply.result);
        let restarts = reply.flags & Reply::RESTARTS != 0;
        self.restarts.store(restarts, Relaxed);
        if !restarts {
            regs.keep_result();
        }
        while let Some(note) = self.line.kept() {
            self.heed(note)?;
        }
        if !self.has_waiting() {
            signal::set_blocked(reply.blocked);
        }
        if reply.flags & Reply::RECALL != 0 {
            // Not before the call is done with on this side too.
            self.recalled.store(true, Relaxed);
            return Ok(());
        }
        if self.has_waiting() {
            self.deliver()?;
        } else if restarts {
            signal::raise_restart();
        }
        Ok(())
    }
}
