// SPDX-License-Identifier: GPL-2.0-only

//! Deferred writes: the appends that a guest collects, if its home node has opted in.
//!
//! They precede every other part of the [journal](super::journal) on their way home.

use super::thread::GuestThread;
use crate::{
    sys::uaccess::User,
    syscall::{
        Args,
        Memory, //
    },
    wire::{
        call::Reply,
        journal::{
            Writes,
            MAX_DEFERRED_BYTES, //
        }, //
    }, //
};
use core::mem::take;
use kernel::{
    bindings,
    prelude::*, //
};

/// The appends of one thread.
#[derive(Default)]
pub(super) struct DeferredWrites {
    /// The descriptor for which the latest reply has permitted them, and the bytes that are left.
    fd: u32,
    room: usize,
    /// The calls that home does not have, and their data.
    calls: u32,
    data: KVVec<u8>,
}

impl GuestThread {
    /// Completes a `write()` without a round trip, if it may be deferred.
    #[inline(never)]
    pub(super) fn defer_write(&self, nr: u32, args: &Args) -> Option<i64> {
        let [fd, addr, count, ..] = *args;
        if nr != bindings::__NR_write || !self.may_defer(Reply::MAY_DEFER_WRITES) {
            return None;
        }
        let fits =
            |it: &DeferredWrites| it.fd == fd as u32 && (1..=it.room as u64).contains(&count);
        if !fits(&self.writes.lock()) {
            return None;
        }
        // Without the lock, because a page fault sends the journal.
        let mut data = KVVec::zeroed(count as usize, GFP_KERNEL).ok()?;
        User.read(addr, &mut data).ok()?;
        let mut writes = self.writes.lock();
        writes.data.extend_from_slice(&data, GFP_KERNEL).ok()?;
        writes.room -= data.len();
        writes.calls += 1;
        drop(writes);
        self.with_direct(|table| {
            table.set_ahead();
            Some(())
        });
        self.schedule_journal();
        Some(count as i64)
    }

    /// Starts a new series after a reply that permits one.
    pub(super) fn permit_writes(&self, args: &Args) {
        let mut writes = self.writes.lock();
        (writes.fd, writes.room) = (args[0] as u32, MAX_DEFERRED_BYTES);
    }

    /// Sends the deferred writes, if there are any.
    pub(super) fn send_writes(&self) -> Result {
        if !self.may_have_writes() {
            return Ok(());
        }
        let mut writes = self.writes.lock();
        let (fd, calls, data) = (writes.fd, take(&mut writes.calls), take(&mut writes.data));
        drop(writes);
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
