// SPDX-License-Identifier: GPL-2.0-only

//! Forwards a system call to the deputy, unless the [name cache](super::names) has its answer.

use super::{
    direct::DirectOffer,
    dispatch::FAULT,
    names::{
        self,
        PendingLookup, //
    },
    thread::GuestThread, //
};
use crate::{
    sys::{
        self,
        cpu::{
            CodePlace,
            Regs, //
        },
        machine,
        signal,
        uaccess::User, //
    },
    syscall::{
        request::Broken,
        Args,
        Memory,
        Plan,
        Request,
        UserMemory, //
    },
    wire::{
        call::{
            Call,
            Reply, //
        },
        pages::FileRef,
        Kind,
        List, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*,
    sync::atomic::Relaxed, //
};

/// Writes the output of a call to the program's memory, and returns the result of the call.
fn copy_out(
    memory: &mut impl Memory,
    request: &Request<'_>,
    result: i64,
    data: &[u8],
) -> Result<i64> {
    match request.finish(result, data, memory) {
        Ok(()) => Ok(result),
        // The buffer was writable earlier, but its file may have been truncated.
        Err(Broken::Fault) => Ok(FAULT),
        Err(Broken::Malformed(_)) => Err(EPROTO),
    }
}

/// Copies the argument buffers of a call into `bytes`, if it has any and their layout is known.
fn encode<'a>(
    memory: &impl UserMemory,
    nr: u32,
    args: &Args,
    bytes: &'a mut KVVec<u8>,
) -> Option<Request<'a>> {
    // Without a request, home fetches the pages on demand.
    let plan = Plan::new(u64::from(nr), args, memory).ok()?;
    if plan.is_empty() {
        return None;
    }
    bytes.resize(plan.request_len(), 0, GFP_KERNEL).ok()?;
    plan.encode(memory, bytes).ok()
}

impl GuestThread {
    /// Runs a call at home. The request carries the argument buffers if their layout is known.
    pub(super) fn forward(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<i64> {
        Ok(self.forward_for_created(nr, args, regs)?.0)
    }

    /// Like [`Self::forward`], but also returns home's description of a mapping or child that the
    /// call created.
    pub(super) fn forward_for_created(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<(i64, (u32, FileRef))> {
        self.forward_with(nr, args, regs, |reply, _| reply.result)
    }

    /// Like [`Self::forward_for_created`]. `finish` runs the local part of the call before signals
    /// are handled, and may replace the result.
    pub(super) fn forward_with(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
        finish: impl FnOnce(&Reply<'_>, u32) -> i64,
    ) -> Result<(i64, (u32, FileRef))> {
        let offer = self.direct_offer(nr, args);
        self.forward_from(&mut User, offer, nr, args, regs, finish)
    }

    /// Completes a lookup from the cache, if possible.
    fn answer_lookup(
        &self,
        request: &Request<'_>,
        lookup: &PendingLookup<'_>,
    ) -> Result<Option<i64>> {
        let Some(answer) = lookup.answer() else {
            return Ok(None);
        };
        let result = match lookup.open_flags().filter(|_| answer.result >= 0) {
            Some(flags) => self.open_locally(answer, flags)?.map(i64::from),
            None => Some(copy_out(&mut User, request, answer.result, answer.data())?),
        };
        Ok(result.inspect(|_| names::count_hit()))
    }

    /// Like [`Self::forward_with`], for a call whose arguments point into `memory`.
    pub(super) fn forward_from(
        &self,
        memory: &mut impl UserMemory,
        offer: Option<DirectOffer>,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
        finish: impl FnOnce(&Reply<'_>, u32) -> i64,
    ) -> Result<(i64, (u32, FileRef))> {
        let omits_data = offer.is_some_and(|it| it.call.is_write);
        let mut bytes = KVVec::new();
        let request = (!omits_data)
            .then(|| encode(memory, nr, args, &mut bytes))
            .flatten();
        let lookup = request.as_ref().and_then(|it| self.begin_lookup(it));
        if let (Some(request), Some(lookup)) = (&request, &lookup) {
            if let Some(result) = self.answer_lookup(request, lookup)? {
                return Ok((result, (0, FileRef::NONE)));
            }
        }
        // Home now handles the next `restart_syscall()`, and any wait that the migration
        // interrupted.
        signal::end_restart();
        let _ = self.thread.end_unfinished();
        self.send_writes()?;
        self.sync_stacks()?;
        let CodePlace { ip, sp } = regs.place();
        let mut flags = if request.is_some() { Call::CARRIED } else { 0 };
        if self.wants_view(nr, args, lookup.is_some()) {
            flags |= Call::WANTS_VIEW;
        }
        if self.has_signals() {
            flags |= Call::HAS_SIGNALS;
        }
        let ticket = self.cache_ticket()?;
        let entries = self.entries_for_call(nr, args);
        let call = Call {
            nr,
            flags,
            args: *args,
            blocked: signal::blocked(),
            cpu_ns: sys::task::cpu_time(&self.task),
            ip,
            sp,
            resident: self.guest.resident(),
            totals: self.guest.totals(),
            notices_seen: ticket.notices_seen(),
            direct_len: offer.map_or(0, |it| it.len),
            journal: List::new(entries.bytes())?,
            data: &[],
        };
        let process_ns = sys::task::process_cpu_ns();
        let data: &[u8] = request.as_ref().map_or(&[], Request::bytes);
        let sent_ns = machine::now_ns();
        let mut frame = self.rpc.call(&call, data)?;
        self.return_buffer(entries);
        if let Some(offer) = &offer {
            frame = self.accept_transfer(offer, frame)?;
        }
        if omits_data && frame.kind() == Kind::Declined {
            return self.forward_from(memory, None, nr, args, regs, finish);
        }
        let waited_ns = u64::try_from(machine::now_ns() - sent_ns).unwrap_or(0);
        // The reply satisfies earlier pause requests. A request that arrives from now on, while the
        // reply is copied out, remains pending.
        self.rpc.discard_pauses();
        let mut reply: Reply<'_> = frame.read()?;
        self.update_cache(&ticket, &reply, lookup.as_ref());
        self.renew_journal(&ticket, nr, args, &reply);
        let is_direct = reply.flags & Reply::IS_DIRECT != 0;
        self.update(|state| state.direct_hints.learn(nr, args, reply.result, is_direct));
        let overhead_ns = waited_ns.saturating_sub(reply.home_ns);
        self.guest.overhead_ns.add(overhead_ns, Relaxed);
        self.guest.cpu_clock.record_cpu(process_ns, reply.cpu_ns);
        // Invalidate before writing to user memory, or copy-on-write could preserve stale data.
        while let Some(stale) = self.rpc.pop_invalidation() {
            self.invalidate(&stale);
        }
        if let (Some(request), true) = (request, reply.flags & Reply::ANSWERED != 0) {
            reply.result = copy_out(memory, &request, reply.result, reply.data)?;
        }
        let created = u32::try_from(reply.flags >> Reply::MADE_SHIFT).map_err(|_| EPROTO)?;
        reply.result = finish(&reply, created);
        if nr == bindings::__NR_clone {
            // Before signals: a `vfork()` child is using the stack.
            self.await_vfork_child(reply.result, regs)?;
        }
        self.conclude(&reply, regs)?;
        Ok((reply.result, (created, reply.file_ref)))
    }

    /// Handles the signals, restart and recall that accompany a reply.
    fn conclude(&self, reply: &Reply<'_>, regs: &mut Regs<'_>) -> Result {
        regs.set_result(reply.result);
        let restarts = reply.flags & Reply::RESTARTS != 0;
        self.update(|state| {
            state.quiet = reply.flags & Reply::QUIET != 0;
            state.restarts = restarts;
        });
        if !restarts {
            regs.keep_result();
        }
        while let Some(event) = self.rpc.pop_event() {
            self.handle_event(event)?;
        }
        if !self.has_signals() {
            signal::set_blocked(reply.blocked);
        }
        if reply.flags & Reply::RECALL != 0 {
            // The process leaves only after the local part of the call has completed.
            self.update(|state| state.pending.recall = true);
            return Ok(());
        }
        if self.has_signals() {
            self.deliver()?;
        } else if restarts {
            signal::raise_restart();
        }
        Ok(())
    }
}
