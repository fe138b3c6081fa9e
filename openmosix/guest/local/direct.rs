// SPDX-License-Identifier: GPL-2.0-only

//! The guest's side of [direct file access](crate::wire::direct).

use super::LocalCalls;
use crate::{
    link::stream::ReplyFrame,
    local::direct::{
        DataCall,
        MIN_TRANSFER, //
    },
    syscall::Args,
    wire::{
        call::Reply,
        direct::{
            DirectFile,
            Redirect, //
        },
        Kind, //
    }, //
};
use kernel::prelude::*;

/// A call that the guest offers to execute at the file's server.
#[derive(Clone, Copy)]
pub(super) struct DirectOffer {
    pub(super) call: DataCall,
    pub(super) len: u64,
}

impl LocalCalls {
    /// Executes a call on a direct descriptor. Returns `None` if the call is to be forwarded.
    #[inline(never)]
    pub(super) fn transfer(&self, call: &DataCall, file: &DirectFile) -> Option<i64> {
        let done = self.direct.transfer(self.home(), file, call, u64::MAX);
        if done.falls_back() {
            return None;
        }
        self.change_table(|table| table.add_transfer(call, &done));
        if !call.is_write {
            // The data may tell of a change at home whose notice has not arrived.
            self.drop_view();
        }
        Some(done.call_result())
    }

    /// Returns the offer for a call that is about to be forwarded.
    ///
    /// An offered write is sent without its data, so a wrong guess costs a round trip.
    pub(super) fn offer(&self, nr: u32, args: &Args) -> Option<DirectOffer> {
        let call = DataCall::parse(nr, args)?;
        if call.is_write && self.state.lock().hints.get(call.fd) == Some(false) {
            return None;
        }
        let least = if call.is_write { MIN_TRANSFER } else { 1 };
        let len = self.direct.measure(&call).filter(|len| *len >= least)?;
        Some(DirectOffer { call, len })
    }

    /// Acts on home's `answer` to an offer. See [`Self::await_reply`].
    #[inline(never)]
    pub(super) fn accept(
        &self,
        offer: &DirectOffer,
        mut answer: ReplyFrame<Reply<'static>>,
    ) -> Result<Option<ReplyFrame<Reply<'static>>>> {
        if let Some(Redirect { file }) = answer.alternative()? {
            let done = (self.direct).transfer(self.home(), &file, &offer.call, offer.len);
            answer = self.rpc.call(&done, &[])?;
        }
        let is_declined = offer.call.is_write && answer.kind() == Kind::Declined;
        Ok((!is_declined).then_some(answer))
    }
}
