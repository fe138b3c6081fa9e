// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's side of [direct file access](crate::wire::direct).

use super::{
    permissible,
    HomeSide,
    LocalPermit, //
};
use crate::{
    link::fatal_signal_pending,
    local::direct::DataCall,
    syscall::{
        self,
        CallOp,
        SyncScope, //
    },
    wire::{
        call::{
            Call,
            CallFlag, //
        },
        direct::{
            DirectFile,
            Transferred, //
        }, //
    }, //
};
use kernel::prelude::*;

/// The outcome of [`LocalPermit::try_direct`].
pub(in crate::deputy) enum DirectOutcome {
    /// The deputy executes the call.
    AtHome,
    /// The guest has executed the call, with this result.
    Done(i64),
    /// The guest sends the call again. Signals and recalls wait for that.
    Declined,
}

impl HomeSide<'_> {
    /// Returns whether no mapped file is changing. A guest could otherwise learn of a change from a
    /// direct read, before the invalidation of its pages.
    pub(super) fn has_quiet_mappings(&self) -> bool {
        !self.files.is_open() && !self.files.has_events()
    }
}

impl LocalPermit {
    /// Has the guest execute a read or a write by `redirect`, if it offers to.
    pub(in crate::deputy) fn try_direct(
        &self,
        home: &HomeSide<'_>,
        call: &Call<'_>,
        mut redirect: impl FnMut(DirectFile) -> Result<Transferred>,
    ) -> Result<DirectOutcome> {
        if syscall::operation(call.nr) == CallOp::Sync(SyncScope::File) {
            self.shares.end_writes();
        }
        if call.direct_len == 0 {
            return Ok(DirectOutcome::AtHome);
        }
        let data_call = DataCall::parse(call.nr, &call.args).ok_or(EPROTO)?;
        let may_hand_over = || {
            call.flags.contains(CallFlag::WantsView)
                && permissible(home.process).journal
                && self.scope(home.process).view != 0
                && home.has_quiet_mappings()
        };
        let transfer = |file: DirectFile| {
            let done = redirect(file)?;
            done.check(call.direct_len, file.start(data_call.is_write))?;
            Ok(done)
        };
        match (self.shares).transfer(&data_call, call.direct_len, may_hand_over, transfer) {
            // The task dies before the reply.
            Err(_) if fatal_signal_pending() => Ok(DirectOutcome::Done(EINTR.to_errno().into())),
            Err(error) => Err(error),
            Ok(Some(result)) => Ok(DirectOutcome::Done(result)),
            Ok(None) if data_call.is_write => Ok(DirectOutcome::Declined),
            Ok(None) => Ok(DirectOutcome::AtHome),
        }
    }

    /// Ends the guest's access to the files that it reads and writes at their servers.
    pub(in crate::deputy) fn revoke_shares(&self) {
        self.shares.revoke_all();
    }
}
