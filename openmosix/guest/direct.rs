// SPDX-License-Identifier: GPL-2.0-only

//! The guest's side of [direct file access](crate::wire::direct).

use super::thread::GuestThread;
use crate::{
    link::stream::Frame,
    names::direct::{
        DataCall,
        MIN_TRANSFER, //
    },
    sys::machine::now_ms,
    syscall::Args,
    wire::{
        direct::Redirect,
        Kind, //
    }, //
};
use kernel::{
    bindings,
    prelude::*, //
};

/// A call that the guest offers to execute at the file's server.
#[derive(Clone, Copy)]
pub(super) struct DirectOffer {
    pub(super) call: DataCall,
    pub(super) len: u64,
}

impl GuestThread {
    /// Completes a call on a direct descriptor. Returns `None` if the call is to be forwarded.
    #[inline(never)]
    pub(super) fn direct_call(&self, nr: u32, args: &Args) -> Option<i64> {
        if nr == bindings::__NR_lseek {
            let [fd, offset, whence, ..] = *args;
            let position =
                self.with_direct(|it| it.seek(fd as u32, offset as i64, whence as u32))?;
            self.schedule_journal();
            return Some(position as i64);
        }
        let call = DataCall::parse(nr, args)?;
        let file = self.with_direct(|table| table.begin(&call, now_ms()))?;
        let home = self.guest.origin.node;
        let done = self.direct.transfer(home, &file, &call, u64::MAX);
        if done.falls_back() {
            return None;
        }
        self.with_direct(|table| {
            table.complete(&call, &done);
            Some(())
        });
        if !call.is_write {
            // The data may tell of a change at home whose notice has not arrived.
            *self.view.lock() = None;
        }
        self.schedule_journal();
        Some(done.call_result())
    }

    /// Returns the offer for a call that is about to be forwarded.
    ///
    /// An offered write is sent without its data, so a wrong guess costs a round trip.
    pub(super) fn direct_offer(&self, nr: u32, args: &Args) -> Option<DirectOffer> {
        let call = DataCall::parse(nr, args)?;
        if call.is_write && self.state().direct_hints.get(call.fd) == Some(false) {
            return None;
        }
        let least = if call.is_write { MIN_TRANSFER } else { 1 };
        let len = self.direct.measure(&call).filter(|len| *len >= least)?;
        Some(DirectOffer { call, len })
    }

    /// Executes the transfer that `answer` asks for, if it does. Returns the answer to the call.
    #[inline(never)]
    pub(super) fn accept_transfer(&self, offer: &DirectOffer, answer: Frame) -> Result<Frame> {
        if answer.kind() != Kind::Redirect {
            return Ok(answer);
        }
        let Redirect { file } = answer.read()?;
        let home = self.guest.origin.node;
        let done = self.direct.transfer(home, &file, &offer.call, offer.len);
        self.rpc.call(&done, &[])
    }
}
