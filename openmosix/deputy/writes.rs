// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of deferred writes: permits them, and replays them.
//!
//! A task with a fatal signal cannot write to a file. The data then waits for the exit of the task,
//! which also fetches what the guest still has.

use super::Deputy;
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    fault_inject::{
        self,
        Point, //
    },
    link::{
        fatal_signal_pending,
        stream::Frame,
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        descriptors,
        recorder::is_recorded,
        signal, //
    },
    wire::{
        call::Reply,
        journal::{
            Writes,
            MAX_DEFERRED_BYTES, //
        },
        life::Pause,
        Kind, //
    }, //
};
use kernel::prelude::*;

/// Milliseconds for which a killed process waits for the last writes of its guest.
const DRAIN_MS: u32 = 2_000;

/// A [`Writes`] message, and the number of its bytes that are in the file.
pub(super) struct PendingWrites(Frame, usize);

/// Returns whether the guest may defer its appends to `fd`.
pub(super) fn may_defer(fd: u32) -> bool {
    caching::mode() == CacheMode::Defer && !is_recorded() && descriptors::may_defer_writes(fd)
}

impl Deputy {
    /// Adds deferred writes to a new permit, after a write to `fd`. Returns the bit for the reply.
    pub(super) fn permit_writes(&self, fd: u32) -> u64 {
        if !may_defer(fd) {
            return 0;
        }
        self.state.lock().permit.writes = Some((fd, MAX_DEFERRED_BYTES));
        Reply::MAY_DEFER_WRITES
    }

    /// Makes the writes in `frame`. If that fails, the process must be killed. If it has been, the
    /// caller must let it exit before it handles another frame.
    #[inline(never)]
    pub(super) fn replay_writes(&self, frame: Frame) -> Result {
        let writes: Writes<'_> = frame.read()?;
        let (fd, room) = self.state.lock().permit.writes.ok_or(EPROTO)?;
        let room = room
            .checked_sub(writes.data.len())
            .filter(|_| fd == writes.fd);
        self.state.lock().permit.writes = Some((fd, room.ok_or(EPROTO)?));
        self.write_pending(PendingWrites(frame, 0))
    }

    fn write_pending(&self, mut pending: PendingWrites) -> Result {
        let PendingWrites(frame, done) = &mut pending;
        let writes: Writes<'_> = frame.read()?;
        while let Some(rest @ [_, ..]) = writes.data.get(*done..) {
            let written = retry::during_shortage(|| {
                fault_inject::hit(Point::Replay).map_err(|_| ENOMEM)?;
                descriptors::replay_write(
                    writes.fd,
                    rest,
                    if *done == 0 { writes.calls } else { 0 },
                )
            });
            match written {
                Ok(len) => *done += len,
                Err(_) if fatal_signal_pending() => {
                    *self.pending_writes.lock() = Some(pending);
                    return Ok(());
                }
                Err(error) => {
                    let (pid, len) = (kernel::current!().pid(), rest.len());
                    pr_warn!("process {pid}: lost {len} bytes of deferred writes: {error:?}\n");
                    // Later data must not follow a gap.
                    self.end_journal();
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Makes the last deferred writes of a process that has been killed and is exiting.
    pub(super) fn drain_writes(&self) -> Result {
        let pending = self.pending_writes.lock().take();
        let may_have_more = self.state.lock().permit.writes.is_some();
        if pending.is_none() && !may_have_more {
            return Ok(());
        }
        signal::consume_kill();
        pending.map_or(Ok(()), |pending| self.write_pending(pending))?;
        self.stream.send(0, &Pause {})?;
        let deadline = Deadline::ms(DRAIN_MS);
        while may_have_more && !deadline.is_over() {
            let frame = self.stream.recv(Wait::Uninterruptible, deadline)?;
            match frame.kind() {
                Kind::Writes => self.replay_writes(frame)?,
                Kind::Journal | Kind::Evict => {}
                // The guest has sent its writes before anything that it waits for.
                _ => break,
            }
        }
        Ok(())
    }
}
