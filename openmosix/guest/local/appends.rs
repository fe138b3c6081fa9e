// SPDX-License-Identifier: GPL-2.0-only

//! Deferred writes: the appends that a guest collects, if its home node has opted in.
//!
//! They precede every other part of the [journal](super::journal) on their way home.

use super::LocalCalls;
use crate::{
    sys::{
        lazy_vec::LazyVec,
        uaccess::User, //
    },
    syscall::{
        Args,
        Memory, //
    },
    wire::journal::Writes, //
};
use core::mem::take;
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// The appends of one thread that home does not have.
#[derive(Default)]
pub(super) struct DeferredAppends {
    fd: u32,
    calls: u32,
    data: LazyVec<u8>,
}

impl LocalCalls {
    /// Defers a `write()` for which the descriptor table has room. Returns `None` if the call is to
    /// be forwarded.
    #[inline(never)]
    pub(super) fn append(&self, args: &Args) -> Option<i64> {
        let [fd, addr, count, ..] = *args;
        if !self.permit().appends {
            return None;
        }
        // Without the lock, because a page fault sends the journal.
        let mut data = KVVec::zeroed(count as usize, GFP_KERNEL).ok()?;
        User.read(addr, &mut data).ok()?;
        let mut appends = self.appends.lock();
        appends.data.extend_from_slice(&data, GFP_KERNEL).ok()?;
        (appends.fd, appends.calls) = (fd as u32, appends.calls + 1);
        drop(appends);
        self.change_table(|table| table.add_append(fd as u32, data.len()));
        Some(count as i64)
    }

    /// Sends the deferred writes, if there are any. Home expects them before any request that
    /// blocks the guest.
    pub(in crate::guest) fn send_appends(&self) -> Result {
        let DeferredAppends { fd, calls, data } = take(&mut *self.appends.lock());
        if calls == 0 {
            return Ok(());
        }
        let head = Writes {
            fd,
            calls,
            data: &[],
        };
        self.rpc.stream().send_with(0, &head, &data)
    }
}
