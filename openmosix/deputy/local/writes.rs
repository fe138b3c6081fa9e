// SPDX-License-Identifier: GPL-2.0-only

//! Replays the deferred writes to [private files](super::private).
//!
//! A task with a fatal signal cannot write to a file. The data then waits for the exit of the task,
//! which also fetches what the guest still has.

use super::LocalPermit;
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    link::{
        fatal_signal_pending,
        stream::Frame,
        Deadline, //
    },
    retry,
    sys::{
        private_file,
        signal, //
    },
    wire::private::{
        WriteHeader,
        Writes, //
    }, //
};
use kernel::{
    bindings,
    prelude::*, //
};

/// Milliseconds between two attempts to write to a full disk.
const FULL_DISK_MS: u32 = 100;

/// A [`Writes`] message whose replay has begun.
pub(super) struct PendingWrites {
    frame: Frame,
    /// The start of the current record, and the bytes of its data that are in the file.
    at: usize,
    done: usize,
}

fn lacks_space(error: Error) -> bool {
    error == ENOSPC || error.to_errno() == -(bindings::EDQUOT as i32)
}

impl LocalPermit {
    /// Makes the writes in `frame`, and waits for space until `deadline`. If that fails, the process
    /// must be killed. If it has been, the caller must let it exit before it handles another frame.
    #[inline(never)]
    pub(in crate::deputy) fn replay_writes(&self, frame: Frame, deadline: Deadline) -> Result {
        let (writes, mut at): (Writes<'_>, _) = (frame.read()?, 0);
        while at < writes.records.len() {
            let (write, data) = writes.record(at)?;
            if !self.private.lock().accept(&write) {
                return Err(EPROTO);
            }
            at += WriteHeader::LEN + data.len();
        }
        let (at, done) = (0, 0);
        self.write_pending(PendingWrites { frame, at, done }, deadline)
    }

    fn write_pending(&self, mut pending: PendingWrites, deadline: Deadline) -> Result {
        let PendingWrites { frame, at, done } = &mut pending;
        let writes: Writes<'_> = frame.read()?;
        while *at < writes.records.len() {
            let (write, data) = writes.record(*at)?;
            let Some(rest @ [_, ..]) = data.get(*done..) else {
                (*at, *done) = (*at + WriteHeader::LEN + data.len(), 0);
                continue;
            };
            match self.write(
                write.fd,
                write.offset.wrapping_add(*done as u64),
                rest,
                deadline,
            ) {
                Ok(len) => *done += len,
                Err(_) if fatal_signal_pending() => {
                    *self.pending_writes.lock() = Some(pending);
                    return Ok(());
                }
                Err(error) => {
                    let (pid, len) = (kernel::current!().pid(), writes.records.len() - *at - *done);
                    pr_warn!("process {pid}: lost {len} bytes of deferred writes: {error:?}\n");
                    // Later data must not follow a gap.
                    self.end();
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Writes part of `data`. On a full disk it uses the reserve, which another writer may take first.
    fn write(&self, fd: u32, offset: u64, data: &[u8], deadline: Deadline) -> Result<usize> {
        let mut attempts = 0u32;
        retry::on_error(deadline, FULL_DISK_MS, lacks_space, || {
            attempts += 1;
            if attempts == 10 {
                let pid = kernel::current!().pid();
                pr_warn!("process {pid}: its deferred writes wait for disk space\n");
                self.private.lock().stall();
            }
            let write = || {
                fault_inject::hit(Point::Replay).map_err(|_| ENOMEM)?;
                private_file::replay_write(fd, offset, data)
            };
            match retry::during_brief_shortage(write) {
                Err(error) if lacks_space(error) && self.private.lock().release_space(fd) => {
                    retry::during_brief_shortage(write)
                }
                written => written,
            }
        })
    }

    /// Records that the guest has sent all its deferred writes.
    pub(in crate::deputy) fn end_writes(&self) {
        self.private.lock().end();
    }

    /// Makes the writes that the death of the process has interrupted. The current task is exiting.
    /// Returns whether the guest may have more.
    pub(in crate::deputy) fn resume_writes(&self, deadline: Deadline) -> Result<bool> {
        let pending = self.pending_writes.lock().take();
        let may_have_more = self.private.lock().expects_writes();
        if pending.is_some() || may_have_more {
            signal::consume_kill();
        }
        pending.map_or(Ok(()), |pending| self.write_pending(pending, deadline))?;
        Ok(may_have_more)
    }
}
