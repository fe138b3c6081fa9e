// SPDX-License-Identifier: GPL-2.0-only

//! Applies the seccomp filters of a guest thread, which only its deputy can evaluate.
//!
//! The filters cannot change while the process is away, because `seccomp()` returns it home first.

use super::{
    dispatch::CallOutcome,
    thread::GuestThread, //
};
use crate::{
    sys::{
        cpu::{
            CodePlace,
            Regs, //
        },
        machine,
        signal,
        task, //
    },
    syscall::{
        self,
        filter::{
            self,
            CallSet, //
        },
        Args,
        Special, //
    },
    wire::seccomp::{
        FilterAction,
        FilterQuery, //
    }, //
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

impl GuestThread {
    /// Returns the outcome of a call that the filters do not allow, or `None` if the call may run.
    pub(super) fn apply_filters(
        &self,
        nr: u32,
        args: &Args,
        regs: &Regs<'_>,
    ) -> Result<Option<CallOutcome>> {
        if !self.guest.home.has_seccomp || self.needs_no_query(nr, args, regs) {
            return Ok(None);
        }
        Ok(match self.query_filters(nr, args, regs.place())? {
            FilterAction::Allow => None,
            FilterAction::Fail(errno) => Some(CallOutcome::Result(-i64::from(errno))),
            FilterAction::ReturnHome => Some(CallOutcome::HomeFirst),
        })
    }

    /// Returns whether a call is always allowed, or is one that only the migration has caused.
    fn needs_no_query(&self, nr: u32, args: &Args, regs: &Regs<'_>) -> bool {
        self.allowed_calls
            .as_ref()
            .is_some_and(|it| it.contains(nr))
            || (filter::is_vdso_clock(nr, args) && regs.calls_from_vdso())
            || (syscall::special(nr) == Some(Special::Restart) && signal::restarts_here())
    }

    #[inline(never)]
    fn query_filters(&self, nr: u32, args: &Args, place: CodePlace) -> Result<FilterAction> {
        self.local.send_writes()?;
        let (args, CodePlace { ip, sp }) = (*args, place);
        let sent_ns = machine::now_ns();
        let frame = self.rpc.call(&FilterQuery { nr, args, ip, sp }, &[])?;
        let waited_ns = u64::try_from(machine::now_ns() - sent_ns).unwrap_or(0);
        self.guest.overhead_ns.add(waited_ns, Relaxed);
        let reply = frame.read()?;
        self.allowed_calls.populate(CallSet(reply.allowed));
        if self.rpc.has_event() {
            // The call may complete on this node, without another look at home's messages.
            task::raise_resume();
        }
        Ok(reply.action.try_into()?)
    }
}
