// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of deferred writes: replays them.
//!
//! A task with a fatal signal cannot write to a file. The data then waits for the exit of the task,
//! which also fetches what the guest still has.

use super::LocalPermit;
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
        stream::Frame, //
    },
    retry,
    sys::{
        descriptors,
        recorder::is_recorded,
        signal, //
    },
    wire::journal::Writes, //
};
use kernel::prelude::*;

/// A [`Writes`] message, and the number of its bytes that are in the file.
pub(super) struct PendingWrites(Frame, usize);

/// Returns whether the guest may defer its appends to `fd`.
pub(super) fn may_defer(fd: u32) -> bool {
    caching::mode() == CacheMode::Defer && !is_recorded() && descriptors::may_defer_writes(fd)
}

impl LocalPermit {
    /// Makes the writes in `frame`. If that fails, the process must be killed. If it has been, the
    /// caller must let it exit before it handles another frame.
    #[inline(never)]
    pub(in crate::deputy) fn replay_writes(&self, frame: Frame) -> Result {
        let writes: Writes<'_> = frame.read()?;
        let (fd, room) = self.granted.lock().appends.ok_or(EPROTO)?;
        let room = room
            .checked_sub(writes.data.len())
            .filter(|_| fd == writes.fd);
        self.granted.lock().appends = Some((fd, room.ok_or(EPROTO)?));
        self.write_pending(PendingWrites(frame, 0))
    }

    fn write_pending(&self, mut pending: PendingWrites) -> Result {
        let PendingWrites(frame, done) = &mut pending;
        let writes: Writes<'_> = frame.read()?;
        while let Some(rest @ [_, ..]) = writes.data.get(*done..) {
            let written = retry::during_brief_shortage(|| {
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
                    self.end();
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Records that the guest has sent all its deferred writes.
    pub(in crate::deputy) fn end_writes(&self) {
        self.granted.lock().appends = None;
    }

    /// Makes the writes that the death of the process has interrupted. The current task is exiting.
    /// Returns whether the guest may have more.
    pub(in crate::deputy) fn resume_writes(&self) -> Result<bool> {
        let pending = self.pending_writes.lock().take();
        let may_have_more = self.granted.lock().appends.is_some();
        if pending.is_some() || may_have_more {
            signal::consume_kill();
        }
        pending.map_or(Ok(()), |pending| self.write_pending(pending))?;
        Ok(may_have_more)
    }
}
