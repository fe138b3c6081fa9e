// SPDX-License-Identifier: GPL-2.0-only

//! Forwards a system call to the deputy, and applies the reply.

use super::{
    dispatch::CallOutcome,
    local::{
        CallPreamble,
        Completion,
        LocalAttempt,
        OutgoingCall, //
    },
    thread::GuestThread, //
};
use crate::{
    link::stream::ReplyFrame,
    sys::{
        self,
        cpu::{
            CodePlace,
            Regs, //
        },
        lazy_vec::LazyVec,
        machine,
        signal, //
    },
    syscall::{
        self,
        Args,
        CallOp,
        Special, //
    },
    wire::call::{
        Call,
        CallFlag,
        MemoryUsage,
        Reply,
        ReplyFlag, //
    }, //
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// The state of the guest when it sent a call.
struct SentCall {
    preamble: CallPreamble,
    /// The CPU time of the process, and the monotonic clock.
    process_ns: u64,
    at_ns: i64,
}

impl GuestThread {
    /// Handles a call that runs at home, unless the guest can complete it on its own.
    pub(super) fn call_home(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        let mut buffer = LazyVec::default();
        let call = match self.local.try_call(nr, args, &mut buffer)? {
            LocalAttempt::Done(result) => return Ok(CallOutcome::Result(result)),
            LocalAttempt::Forward(call) if call.done == 0 && signal::pending() => {
                return Ok(CallOutcome::Repeat)
            }
            LocalAttempt::Forward(call) => call,
        };
        let mut answer = Ok(Completion::Forward);
        self.round_trip(&call, regs, |reply, _| {
            answer = self.local.complete(&call, reply);
            reply.result
        })?;
        match answer? {
            Completion::Done(result) => Ok(CallOutcome::Result(result)),
            Completion::Forward if !signal::pending() => {
                self.forward(nr, args, regs).map(CallOutcome::Result)
            }
            Completion::Forward | Completion::Repeat => Ok(CallOutcome::Repeat),
        }
    }

    /// Handles a call that runs at home, and for whose output this node has no memory. The call may
    /// block, so no handler must run before it.
    pub(super) fn call_starved(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        if signal::pending() {
            return Ok(CallOutcome::Repeat);
        }
        let mut buffer = LazyVec::default();
        let mut call = OutgoingCall::new(nr, args, &mut buffer);
        call.is_starved = true;
        let result = self.round_trip(&call, regs, |reply, _| reply.result)?;
        Ok(CallOutcome::Result(result))
    }

    /// Runs a call at home. The request carries the argument buffers if their layout is known.
    pub(super) fn forward(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<i64> {
        self.forward_with(nr, args, regs, |reply, _| reply.result)
    }

    /// Like [`Self::forward`]. `finish` runs the local part of the call before signals are handled,
    /// and may replace the result. It receives home's description of a new mapping or child.
    pub(super) fn forward_with(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
        finish: impl FnOnce(&Reply<'_>, u32) -> i64,
    ) -> Result<i64> {
        let mut buffer = LazyVec::default();
        self.round_trip(&OutgoingCall::new(nr, args, &mut buffer), regs, finish)
    }

    fn round_trip(
        &self,
        call: &OutgoingCall<'_>,
        regs: &mut Regs<'_>,
        finish: impl FnOnce(&Reply<'_>, u32) -> i64,
    ) -> Result<i64> {
        let Some((frame, sent)) = self.exchange(call, regs.place())? else {
            return self.forward_with(call.nr, &call.args, regs, finish);
        };
        let waited_ns = u64::try_from(machine::now_ns() - sent.at_ns).unwrap_or(0);
        // The reply satisfies earlier pause requests. A request that arrives from now on, while the
        // reply is copied out, remains pending.
        self.rpc.discard_pauses();
        let mut reply = frame.read()?;
        let content = reply.take_content()?;
        self.local
            .after_reply(call, &sent.preamble, &reply, content)?;
        let overhead_ns = waited_ns.saturating_sub(reply.home_ns);
        self.guest.overhead_ns.add(overhead_ns, Relaxed);
        self.guest
            .cpu_clock
            .record_cpu(sent.process_ns, reply.cpu_ns);
        // Invalidate before writing to user memory, or copy-on-write could preserve stale data.
        while let Some(stale) = self.rpc.pop_invalidation() {
            self.invalidate(&stale);
        }
        reply.result = call.copy_out(&reply)?;
        reply.result = finish(&reply, reply.created);
        if matches!(syscall::operation(call.nr), CallOp::Clone(_)) {
            // Before signals: a `vfork()` child is using the stack.
            self.await_vfork_child(reply.result, regs)?;
        }
        self.conclude(&reply, regs)?;
        Ok(reply.result)
    }

    /// Sends a call, and returns its reply. Returns `None` if home needs the call again with its
    /// data.
    fn exchange(
        &self,
        call: &OutgoingCall<'_>,
        place: CodePlace,
    ) -> Result<Option<(ReplyFrame<Reply<'static>>, SentCall)>> {
        // Home now handles the next `restart_syscall()`, and any wait that the migration
        // interrupted.
        signal::end_restart();
        let _ = self.thread.end_unfinished();
        self.sync_stacks()?;
        let mut preamble = self.local.before_send(call)?;
        let message = Call {
            nr: call.nr,
            flags: CallFlag::Carried.only_if(call.data().is_some())
                | CallFlag::WantsView.only_if(preamble.wants_view)
                | CallFlag::WantsContent.only_if(preamble.wants_content)
                | CallFlag::Starved.only_if(call.is_starved)
                | CallFlag::PipeReady.only_if(call.is_pipe_ready())
                | CallFlag::HasSignals.only_if(self.has_signals()),
            args: call.args,
            blocked: signal::blocked(),
            cpu_ns: sys::task::cpu_time(&self.task),
            ip: place.ip,
            sp: place.sp,
            resident: self.guest.resident(),
            totals: self.guest.totals(),
            notices_seen: preamble.notices_seen(),
            direct_len: call.direct_len(),
            done: call.done,
            memory: self.memory_usage(call.nr),
            journal: preamble.journal()?,
            data: &[],
        };
        let (process_ns, at_ns) = (sys::task::process_cpu_ns(), machine::now_ns());
        let answer = self.rpc.call(&message, call.data().unwrap_or_default())?;
        let frame = self.local.await_reply(call, &mut preamble, answer)?;
        let sent = SentCall {
            preamble,
            process_ns,
            at_ns,
        };
        Ok(frame.map(|frame| (frame, sent)))
    }

    /// Returns the usage of memory, if call `nr` reads it or is the last chance to report it.
    fn memory_usage(&self, nr: u32) -> Option<MemoryUsage> {
        let is_needed = matches!(syscall::operation(nr), CallOp::Usage | CallOp::Exec)
            || syscall::special(nr) == Some(Special::Exit);
        let mm = is_needed.then(|| self.guest.memory.get())??;
        let (minor_faults, major_faults) = sys::task::faults(&self.task);
        Some(MemoryUsage {
            peak: mm.peak(),
            minor_faults,
            major_faults,
        })
    }

    /// Handles the signals, restart and recall that accompany a reply.
    fn conclude(&self, reply: &Reply<'_>, regs: &mut Regs<'_>) -> Result {
        regs.set_result(reply.result);
        self.update(|state| state.quiet = reply.flags.contains(ReplyFlag::Quiet));
        let restarts = reply.flags.contains(ReplyFlag::Restarts);
        if !restarts {
            regs.keep_result();
        }
        self.handle_queued()?;
        if !self.has_signals() {
            signal::set_blocked(reply.blocked);
        }
        let recalls = reply.flags.contains(ReplyFlag::Recall);
        self.take_step(self.dialogue(|it| it.after_reply(restarts, recalls)), regs)
    }
}
