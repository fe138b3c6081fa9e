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
            Handover,
            Reply, //
        },
        codec::Field,
        direct::DirectFile,
        List, //
    },
};
use kernel::prelude::*;

const FILE_LEN: usize = <Handover as Field<'_>>::MIN;
const DIRECT_LEN: usize = <DirectFile as Field<'_>>::MIN;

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
            wants_view: call.flags & Call::WANTS_VIEW != 0,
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
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut flags = flag(execution == CallExecution::Placed, Reply::ANSWERED)
            | flag(end.leaves, Reply::RECALL)
            | flag(end.restarts, Reply::RESTARTS)
            | flag(signal::is_quiet(), Reply::QUIET);
        let vma = self.new_mapping(call.nr, end.result).unwrap_or_default();
        flags |= u64::from(vma.kind) << Reply::MADE_SHIFT;
        if let Some(pidfd) = self.pidfd(call.nr, args, end.result) {
            flags |= u64::from(pidfd) << Reply::MADE_SHIFT;
        }
        let grant = self.local.grant(&self.home_side(process), call, args, end);
        flags |= grant.permit.flags() | flag(grant.is_direct, Reply::IS_DIRECT);
        let (mut encoded, mut file_len) = ([0; FILE_LEN], 0);
        if let Some(file) = grant.cached {
            file.put(&mut encoded.as_mut_slice())?;
            file_len = FILE_LEN;
        }
        let (mut encoded_direct, mut direct_len) = ([0; DIRECT_LEN], 0);
        if let Some(file) = grant.direct {
            self.state.lock().files.is_urgent = true;
            file.put(&mut encoded_direct.as_mut_slice())?;
            direct_len = DIRECT_LEN;
        }
        // Last, so that the notices cover every change of which the reply can tell the guest.
        let (latest_notice, notices) = grants::notices_after(call.notices_seen);
        if notices.is_none() {
            flags |= Reply::NOTICES_LOST;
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
            file_ref: vma.file_ref.into(),
            home_ns,
            limits: self.mirror.limits(),
            scope: grant.scope,
            latest_notice,
            notices: List::new(notices.as_deref().unwrap_or_default())?,
            steps: List::new(&grant.steps)?,
            free_descriptors: grant.free_descriptors,
            file: List::new(encoded.get(..file_len).unwrap_or_default())?,
            direct: List::new(encoded_direct.get(..direct_len).unwrap_or_default())?,
            data: &[],
        };
        self.stream.send_with(call.seq, &reply, &data)
    }
}
