// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's side of [direct file access](crate::wire::direct).

use super::{
    serve,
    Deputy, //
};
use crate::{
    link::{
        fatal_signal_pending,
        Deadline,
        Wait, //
    },
    names::direct::DataCall,
    process::Process,
    wire::{
        call::Call,
        direct::{
            Declined,
            DirectFile,
            Redirect,
            Transferred, //
        },
        journal::{
            Deferred,
            Journal, //
        },
        Kind, //
    }, //
};
use kernel::{
    bindings,
    prelude::*, //
};

/// Milliseconds for which a killed task waits for a transfer, so that the position follows its data.
const KILLED_MS: u32 = 250;

/// The outcome of [`Deputy::try_direct`].
pub(super) enum DirectOutcome {
    /// The deputy executes the call.
    AtHome,
    /// The guest has executed the call, with this result.
    Done(i64),
    /// The guest sends the call again. Signals and recalls wait for that.
    Declined,
}

impl Deputy {
    /// Has the guest execute a read or a write, if it offers to. `seq` follows the guest's requests.
    #[inline(never)]
    pub(super) fn try_direct(
        &self,
        process: &Process,
        call: &Call<'_>,
        seq: &mut u64,
    ) -> Result<DirectOutcome> {
        if matches!(call.nr, bindings::__NR_fsync | bindings::__NR_fdatasync) {
            self.shares.end_writes();
        }
        if call.direct_len == 0 {
            return Ok(DirectOutcome::AtHome);
        }
        let data_call = DataCall::parse(call.nr, &call.args).ok_or(EPROTO)?;
        let done = self.shares.transfer(
            &data_call,
            call.direct_len,
            || {
                call.flags & Call::WANTS_VIEW != 0
                    && self.may_keep_journal(process)
                    && self.has_quiet_mappings()
            },
            |file| {
                let done = self.await_transfer(process, file, seq)?;
                done.check(call.direct_len, file.start(data_call.is_write))?;
                Ok(done)
            },
        );
        match done {
            // The task dies before the reply.
            Err(_) if fatal_signal_pending() => Ok(DirectOutcome::Done(EINTR.to_errno().into())),
            Err(error) => Err(error),
            Ok(Some(result)) => Ok(DirectOutcome::Done(result)),
            Ok(None) if data_call.is_write => {
                self.stream.send(*seq, &Declined {})?;
                Ok(DirectOutcome::Declined)
            }
            Ok(None) => Ok(DirectOutcome::AtHome),
        }
    }

    /// Returns whether no mapped file is changing. A guest could otherwise learn of a change from a
    /// direct read, before the invalidation of its pages.
    fn has_quiet_mappings(&self) -> bool {
        !self.files.is_open() && !self.files.has_events()
    }

    /// Describes the file of `call`, if the guest, which has a permit, may use it on its own.
    pub(super) fn hand_over_direct(&self, call: &DataCall) -> Option<DirectFile> {
        let file = self
            .has_quiet_mappings()
            .then(|| self.shares.hand_over(call))??;
        self.state.lock().files.is_urgent = true;
        Some(file)
    }

    /// Starts a transfer, and serves the guest's page faults until it is over. Like the native
    /// call, this ends early only for a fatal signal.
    fn await_transfer(
        &self,
        process: &Process,
        file: DirectFile,
        seq: &mut u64,
    ) -> Result<Transferred> {
        self.stream.send(*seq, &Redirect { file })?;
        let mut grace = None;
        loop {
            // A receive that need not wait does not check its deadline.
            if grace.is_none() && fatal_signal_pending() {
                grace = Some(Deadline::ms(KILLED_MS));
            }
            let frame = match grace {
                None => self.stream.recv(Wait::Killable, Deadline::NEVER),
                Some(deadline) if deadline.is_over() => return Err(ETIMEDOUT),
                Some(deadline) => self.stream.recv(Wait::Uninterruptible, deadline),
            };
            if frame.is_err() && grace.is_none() && fatal_signal_pending() {
                continue;
            }
            let frame = frame?;
            match frame.kind() {
                Kind::FetchFile => self.send_file_pages(&frame)?,
                Kind::Evict => serve::handle_evict(process, &frame)?,
                Kind::Journal => {
                    // Any other entry could close the file, or wait for its position.
                    let entries = frame.read::<Journal<'_>>()?.entries;
                    let is_growth =
                        |it| matches!(Deferred::try_from(it), Ok(Deferred::Grown { .. }));
                    if !entries.iter().all(is_growth) {
                        return Err(EPROTO);
                    }
                    self.apply_all(entries)?;
                }
                _ => {
                    *seq = frame.seq();
                    return frame.read();
                }
            }
        }
    }
}
