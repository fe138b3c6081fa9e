// SPDX-License-Identifier: GPL-2.0-only

//! Enforces the seccomp filters of a migrated thread, which stay with its deputy.
//!
//! The guest sends a query before each call that the filters do not always allow. The deputy does
//! not rely on that, and evaluates the filters again for each call that it executes.

use super::Deputy;
use crate::{
    link::stream::Frame,
    process::Process,
    sys::{
        cpu::CodePlace,
        seccomp, //
    },
    syscall::{
        filter,
        Args, //
    },
    wire::{
        call::Call,
        seccomp::{
            FilterAction,
            FilterQuery,
            FilterReply, //
        }, //
    }, //
};
use kernel::prelude::*;

impl Deputy {
    /// Answers a [`FilterQuery`].
    #[inline(never)]
    pub(super) fn answer_query(&self, process: &Process, frame: &Frame) -> Result {
        let FilterQuery { nr, args, ip, sp } = frame.read()?;
        // The audit record takes the instruction pointer from the registers.
        CodePlace { ip, sp }.show();
        let action = seccomp::run(nr, &args, ip);
        self.state.lock().allowed_call = (action == FilterAction::Allow).then_some((nr, args));
        process.calls().add_forwarded(0);
        let reply = FilterReply {
            action: action.into(),
            allowed: seccomp::always_allowed().without_query().0,
        };
        self.stream.send(frame.seq(), &reply)
    }

    /// Fails with `EPROTO` if the filters forbid `call`, which a correct guest would not have sent.
    /// Returns whether they allow the call itself, so that it needs no exception.
    #[inline(never)]
    pub(super) fn enforce_filters(&self, call: &Call<'_>) -> Result<bool> {
        let (nr, args) = (call.nr, &call.args);
        if filter::is_auxiliary(nr, args) {
            return Ok(false);
        }
        let undo = self.state.lock().undo_call.take();
        if seccomp::permits(nr, args, call.ip) {
            return Ok(true);
        }
        let allowed = self.state.lock().allowed_call;
        if undo == Some((nr, *args))
            || allowed.is_some_and(|it| filter::implements((it.0, &it.1), (nr, args)))
        {
            return Ok(false);
        }
        pr_warn!(
            "process {}: node {} sent system call {nr}, which seccomp forbids\n",
            kernel::current!().pid(),
            self.node
        );
        Err(EPROTO)
    }

    /// Lets the guest's next call undo an allowed call that has returned `result`.
    pub(super) fn permit_undo(&self, nr: u32, args: &Args, result: i64) {
        if let Some(undo) = filter::undo_of(nr, args, result) {
            self.state.lock().undo_call = Some((nr, undo));
        }
    }
}
