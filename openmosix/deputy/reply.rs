// SPDX-License-Identifier: GPL-2.0-only

//! Builds the reply to a call: its result, and the state of the home node that follows the call.

use super::{
    execute::CallExecution,
    Deputy, //
};
use crate::{
    dialogue::deputy::CallEnd,
    grants,
    process::Process,
    sys::{
        machine,
        signal,
        task, //
    },
    syscall::Args,
    wire::{
        call::{
            Call,
            CallFlag,
            Reply,
            ReplyFlag, //
        },
        List, //
    }, //
};
use kernel::prelude::*;

/// The parts of a call that its reply needs, which outlive the frame.
pub(super) struct CallHeader {
    /// The request that the reply answers.
    pub(super) seq: u64,
    pub(super) nr: u32,
    pub(super) wants_view: bool,
    notices_seen: u64,
    data_len: usize,
    received_ns: i64,
    /// A signal may have cut the output short, so it must not be cached.
    pub(super) was_signalled: bool,
}

impl CallHeader {
    pub(super) fn new(seq: u64, call: &Call<'_>) -> Self {
        Self {
            seq,
            nr: call.nr,
            wants_view: call.flags.contains(CallFlag::WantsView),
            notices_seen: call.notices_seen,
            data_len: call.data.len(),
            received_ns: machine::now_ns(),
            was_signalled: false,
        }
    }
}

impl Deputy {
    /// Sends the reply to a call, with the data in the outbox.
    #[inline(never)]
    pub(super) fn reply(
        &self,
        process: &Process,
        call: &CallHeader,
        args: &Args,
        end: CallEnd,
        execution: CallExecution,
    ) -> Result {
        let home_ns = u64::try_from(machine::now_ns() - call.received_ns).unwrap_or(0);
        let mut flags = ReplyFlag::Answered.only_if(execution == CallExecution::Placed)
            | ReplyFlag::Recall.only_if(end.leaves)
            | ReplyFlag::Restarts.only_if(end.restarts)
            | ReplyFlag::Quiet.only_if(signal::is_quiet());
        let vma = self.new_mapping(call.nr, end.result).unwrap_or_default();
        let pidfd = self.pidfd(call.nr, args, end.result);
        let grant = self.local.grant(&self.home_side(process), call, args, end);
        flags |= grant.permit.flags() | ReplyFlag::IsDirect.only_if(grant.is_direct);
        if grant.direct.is_some() {
            self.state.lock().files.is_urgent = true;
        }
        // Last, so that the notices cover every change of which the reply can tell the guest.
        let (latest_notice, notices) = grants::notices_after(call.notices_seen);
        if notices.is_none() {
            flags |= ReplyFlag::NoticesLost;
        }
        if !grant.steps.is_empty() || grant.cached.is_some() {
            process.calls().add_fill();
        }
        let data = core::mem::take(&mut *self.outbox.lock());
        process.calls().add_forwarded(call.data_len + data.len());
        let reply = Reply {
            result: end.result,
            blocked: signal::blocked(),
            cpu_ns: task::process_cpu_ns(),
            flags,
            created: pidfd.unwrap_or(vma.kind),
            file_ref: vma.file_ref.into(),
            home_ns,
            limits: self.mirror.limits(),
            scope: grant.scope,
            latest_notice,
            notices: List::new(notices.as_deref().unwrap_or_default())?,
            steps: List::new(&grant.steps)?,
            free_descriptors: grant.free_descriptors,
            file: grant.cached,
            direct: grant.direct,
            data: &[],
        };
        self.stream.send_with(call.seq, &reply, &data)
    }
}
