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
        descriptors,
        machine,
        signal,
        task, //
    },
    syscall::Args,
    wire::{
        call::{
            Call,
            CallFlag,
            Handover,
            HandoverFlag,
            Reply,
            ReplyFlag,
            MAX_CONTENT, //
        },
        codec::Field,
        pipes::{
            PipeEnd,
            MAX_PIPES, //
        },
        private::{
            PrivateFile,
            MAX_PRIVATE_FILES, //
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
    wants_content: bool,
    notices_seen: u64,
    data_len: usize,
    received_ns: i64,
    /// A signal may have cut the output short, so it must not be cached.
    pub(super) was_signalled: bool,
    pub(super) is_pipe_ready: bool,
    /// The call has not run, because its pipe has been lent.
    pub(super) is_repeated: bool,
}

impl CallHeader {
    pub(super) fn new(seq: u64, call: &Call<'_>) -> Self {
        Self {
            seq,
            nr: call.nr,
            wants_view: call.flags.contains(CallFlag::WantsView),
            wants_content: call.flags.contains(CallFlag::WantsContent),
            notices_seen: call.notices_seen,
            data_len: call.data.len(),
            received_ns: machine::now_ns(),
            was_signalled: false,
            is_pipe_ready: call.flags.contains(CallFlag::PipeReady),
            is_repeated: false,
        }
    }
}

/// Appends the content of `file`, which a call has opened as `fd`, if it is small. Returns the
/// number of bytes.
fn append_content(fd: i64, file: &Handover, to: &mut KVVec<u8>) -> u32 {
    let size = file.size();
    let is_small = (1..=MAX_CONTENT).contains(&size) && !file.has(HandoverFlag::Directory);
    match is_small && descriptors::append_content(fd as u32, size as usize, to) {
        true => size as u32,
        false => 0,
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
        let mut data = core::mem::take(&mut *self.outbox.lock());
        let grant = (self.local).grant(&self.home_side(process), call, args, end, &mut data);
        flags |= grant.permit.flags()
            | ReplyFlag::IsDirect.only_if(grant.is_direct)
            | ReplyFlag::DescriptorsLost.only_if(grant.has_lost_descriptors)
            | ReplyFlag::Repeat.only_if(call.is_repeated);
        if grant.direct.is_some() {
            self.state.lock().files.is_urgent = true;
        }
        process.calls().add_forwarded(call.data_len + data.len());
        let opened = grant.cached.as_ref().filter(|_| call.wants_content);
        let content_len = match opened {
            Some(file) => append_content(end.result, file, &mut data),
            None => grant.pipes.content_len as u32,
        };
        let mut private = [0; MAX_PRIVATE_FILES * <PrivateFile as Field<'_>>::MIN];
        let mut pipes = [0; MAX_PIPES * <PipeEnd as Field<'_>>::MIN];
        // Last, so that the notices cover every change of which the reply can tell the guest.
        let (latest_notice, notices) = grants::notices_after(call.notices_seen);
        if notices.is_none() {
            flags |= ReplyFlag::NoticesLost;
        }
        if !grant.facts.steps.is_empty() || grant.cached.is_some() {
            process.calls().add_fill();
        }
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
            notices: List::new(notices.as_ref().map_or(&[], |it| it))?,
            steps: List::new(&grant.facts.steps)?,
            filter: List::new(&grant.facts.filter)?,
            siblings: List::new(&grant.facts.siblings)?,
            free_descriptors: grant.free_descriptors,
            file: grant.cached,
            direct: grant.direct,
            private: List::encode(grant.private.iter().flatten(), &mut private)?,
            pipes: List::encode(grant.pipes.ends.iter().flatten(), &mut pipes)?,
            content_len,
            data: &[],
        };
        self.stream.send_with(call.seq, &reply, &data)?;
        if let Some((transfer, len)) = grant.relayed {
            self.count_relayed(&transfer, len);
        }
        Ok(())
    }
}
