// SPDX-License-Identifier: GPL-2.0-only

//! Builds the reply to a call: its result, and the state of the home node that follows the call.

use super::Deputy;
use crate::{
    grants,
    names::{
        descriptors,
        direct::{
            self,
            DataCall, //
        }, //
    },
    process::Process,
    sys::{
        self,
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
    }, //
};
use kernel::{
    bindings,
    prelude::*, //
};

const FILE_LEN: usize = <Handover as Field<'_>>::MIN;
const DIRECT_LEN: usize = <DirectFile as Field<'_>>::MIN;

/// The parts of a call that its reply needs, which outlive the frame.
pub(super) struct CallHeader {
    /// The request that the reply answers.
    pub(super) seq: u64,
    nr: u32,
    wants_view: bool,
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
        result: i64,
        mut flags: u64,
    ) -> Result {
        let home_ns = u64::try_from(machine::now_ns() - call.received_ns).unwrap_or(0);
        if signal::is_quiet() {
            flags |= Reply::QUIET;
        }
        let vma = self.new_mapping(call.nr, result).unwrap_or_default();
        flags |= u64::from(vma.kind) << Reply::MADE_SHIFT;
        if let Some(pidfd) = self.pidfd(call.nr, args, result) {
            flags |= u64::from(pidfd) << Reply::MADE_SHIFT;
        }
        let (scope, steps) = self.finish_walk(process, call.wants_view, result);
        // The guest's next step must be the restarted call, the migration, or a new task.
        let runs_on =
            flags & (Reply::RESTARTS | Reply::RECALL) == 0 && call.nr != bindings::__NR_clone;
        flags |= self.permit_journal(process, if runs_on { scope.view } else { 0 });
        let (mut free_descriptors, mut encoded, mut file_len) = (0, [0; FILE_LEN], 0);
        if flags & Reply::MAY_DEFER != 0 {
            free_descriptors = sys::descriptors::free_numbers();
            let is_cached_open = !steps.is_empty() && free_descriptors != 0;
            let fd =
                descriptors::handed_over(call.nr, args, result).filter(|_| !call.was_signalled);
            if let Some(file) =
                fd.and_then(|fd| self.hand_over(fd, is_cached_open.then_some(scope.view)))
            {
                file.put(&mut encoded.as_mut_slice())?;
                file_len = FILE_LEN;
            }
        }
        if flags & Reply::MAY_DEFER != 0 && call.nr == bindings::__NR_write && result > 0 {
            flags |= self.permit_writes(args[0] as u32);
        }
        let (mut encoded_direct, mut direct_len) = ([0; DIRECT_LEN], 0);
        if direct::described(call.nr, args, result).is_some_and(|fd| self.shares.is_direct(fd)) {
            flags |= Reply::IS_DIRECT;
            let used = DataCall::parse(call.nr, args).filter(|_| flags & Reply::MAY_DEFER != 0);
            if let Some(file) = used.and_then(|it| self.hand_over_direct(&it)) {
                file.put(&mut encoded_direct.as_mut_slice())?;
                direct_len = DIRECT_LEN;
            }
        }
        // Last, so that the notices cover every change of which the reply can tell the guest.
        let (latest_notice, notices) = grants::notices_after(call.notices_seen);
        if notices.is_none() {
            flags |= Reply::NOTICES_LOST;
        }
        if !steps.is_empty() || file_len > 0 {
            process.calls().add_fill();
        }
        let data = core::mem::take(&mut *self.outbox.lock());
        process.calls().add_forwarded(call.data_len + data.len());
        let reply = Reply {
            result,
            blocked: signal::blocked(),
            cpu_ns: task::process_cpu_ns(),
            flags,
            file_ref: vma.file_ref.into(),
            home_ns,
            limits: self.mirror.limits(),
            scope,
            latest_notice,
            notices: List::new(notices.as_deref().unwrap_or_default())?,
            steps: List::new(&steps)?,
            free_descriptors,
            file: List::new(encoded.get(..file_len).unwrap_or_default())?,
            direct: List::new(encoded_direct.get(..direct_len).unwrap_or_default())?,
            data: &[],
        };
        self.stream.send_with(call.seq, &reply, &data)
    }
}
