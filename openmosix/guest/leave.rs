// SPDX-License-Identifier: GPL-2.0-only

//! A guest's thread leaves its node. [`crate::migrate::recall`] is the other side.

use super::thread::GuestThread;
use crate::{
    dialogue::guest::GuestWait,
    fault_inject::{
        self,
        Point, //
    },
    image::{
        self,
        loan::Loan,
        thread::ThreadImage, //
    },
    limits::RETURN_RETRY_MS,
    link::{
        stream::Stream,
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        self,
        boost::PriorityBoost,
        cpu,
        mm::AddressSpace,
        signal,
        wait::{
            ignore_timeout,
            poll_until, //
        },
    },
    wire::{
        bypass::Lend,
        image::ImageEnd,
        life::{
            self,
            HomeNeed, //
        },
        prepare::{
            Abort,
            Reason, //
        },
        Kind, //
    },
};
use core::mem::take;
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// Milliseconds for which a return after a fault is retried while home is out of memory.
const FAULT_MS: u32 = 60_000;

/// The cause for which a thread stops to leave its node: see [`life::Quiesced`].
#[derive(Clone, Copy)]
pub(super) struct LeaveCause {
    pub(super) why: Reason,
    pub(super) need: HomeNeed,
    pub(super) needed_for: u64,
}

impl From<Reason> for LeaveCause {
    fn from(why: Reason) -> Self {
        Self {
            why,
            need: HomeNeed::None,
            needed_for: 0,
        }
    }
}

impl GuestThread {
    /// Returns home because of a fatal fault. The thread cannot continue here, so the return is
    /// retried while home is out of memory.
    pub(super) fn leave_for_fault(&self, fault: Option<[u8; signal::INFO]>) -> Result {
        retry::on_enomem(Deadline::ms(FAULT_MS), || {
            self.leave(Reason::Failed.into(), fault)?
                .then_some(())
                .ok_or(ENOMEM)
        })
    }

    /// Returns home for a call or an instruction that only works there. The program is healthy, so
    /// until home has room, it handles its signals and tries again. Returns whether it has left.
    pub(super) fn leave_to_repeat(&self, cause: LeaveCause) -> Result<bool> {
        let has_left = self.leave(cause, None)?;
        if !has_left {
            let has_event = || self.rpc.has_event();
            ignore_timeout(poll_until(Deadline::ms(RETURN_RETRY_MS), 20, has_event))?;
            sys::task::raise_resume();
        }
        Ok(has_left)
    }

    /// Quiesces the thread and sends its state home. Returns whether the process has migrated, home
    /// or to another node; the task then exits.
    pub(super) fn leave(
        &self,
        cause: LeaveCause,
        fault: Option<[u8; signal::INFO]>,
    ) -> Result<bool> {
        if self.is_vfork_child {
            self.process.vfork().park()?;
        }
        self.update(|state| state.vdso.count = 0);
        self.guest.quiesced.fetch_add(1, Relaxed);
        let boost = PriorityBoost::begin();
        let left = self
            .send_thread(cause, fault)
            .and_then(|()| self.await_verdict());
        drop(boost);
        self.guest.outflow.end();
        self.guest.quiesced.fetch_sub(1, Relaxed);
        left
    }

    /// Sends the thread's image, and the undelivered signals, which home has already dequeued.
    fn send_thread(&self, cause: LeaveCause, fault: Option<[u8; signal::INFO]>) -> Result {
        let stream = self.rpc.stream();
        let cpu_ns = sys::task::cpu_time(&self.task);
        let together = stream.connection().together();
        self.local.end()?;
        stream.send(
            0,
            &life::Quiesced {
                why: cause.why.into(),
                cpu_ns,
                need: cause.need,
                needed_for: cause.needed_for,
            },
        )?;
        if let Some(info) = fault {
            self.send_fault(info, cpu_ns)?;
        }
        let signals = take(&mut *self.signals.lock());
        let sent = signals
            .iter()
            .try_for_each(|delivery| image::signals::send(stream, delivery))
            .and_then(|()| ThreadImage::capture(&self.thread)?.send(stream));
        drop(together);
        // If the migration is aborted, the signals are delivered here.
        *self.signals.lock() = signals;
        sent.or_else(|error| abort_image(stream, error))
    }

    fn send_fault(&self, info: [u8; signal::INFO], cpu_ns: u64) -> Result {
        let trap = cpu::trap();
        self.rpc.stream().send(
            0,
            &life::Fault {
                info,
                cpu_ns,
                trap: trap.number,
                error: trap.error,
                address: trap.address,
            },
        )
    }

    /// Sends the memory if home asks for it, and returns whether home commits the migration.
    fn await_verdict(&self) -> Result<bool> {
        let stream = self.rpc.stream();
        let handle = |event| {
            sys::task::raise_resume();
            self.handle_event(event)
        };
        loop {
            // No timeout: the memory of the group may take arbitrarily long. Home aborts a transfer
            // that stalls, and the connection closes if home is lost.
            let frame = self
                .rpc
                .receive(GuestWait::Verdict, Wait::Killable, handle)?;
            match frame.kind() {
                Kind::MemoryRequest => self
                    .send_memory(stream)
                    .or_else(|error| abort_image(stream, error))?,
                Kind::Lend => self
                    .lend_memory(stream, frame.read()?)
                    .or_else(|error| abort_image(stream, error))?,
                Kind::Commit => {
                    self.rpc.set_ended();
                    self.exit_silently();
                    return Ok(true);
                }
                Kind::Abort => return Ok(false),
                // The process has exited in the meantime.
                _ => return Err(EINTR),
            }
        }
    }

    /// Sends the memory of the process, all of whose threads have stopped or are exiting.
    fn send_memory(&self, stream: &Stream) -> Result {
        self.await_exits()?;
        // Home reads only this stream now, and must learn of an eviction.
        self.guest.channels.prefer(&self.rpc);
        let sent = AddressSpace::current().and_then(|mm| self.guest.outflow.send(stream, &mm));
        // A checkpoint may keep the guest frozen for long after this.
        self.guest.outflow.end();
        sent
    }

    /// Lets the node in `lend` read that memory instead.
    fn lend_memory(&self, stream: &Stream, lend: Lend) -> Result {
        self.await_exits()?;
        let loan = Loan::new(&AddressSpace::current()?, lend)?;
        self.guest.outflow.lend(loan);
        stream.send(0, &ImageEnd { pages: 0 })
    }

    fn await_exits(&self) -> Result {
        let quiesced = || self.guest.quiesced.load(Relaxed);
        self.process.threads().await_exits(&self.task, quiesced)?;
        fault_inject::hit(Point::LeaveCopy)?;
        self.guest.outflow.begin();
        Ok(())
    }
}

/// Sends `Abort` in place of the rest of an image; home then lets the guest continue. Fails if the
/// original error was a failure of the link.
fn abort_image(stream: &Stream, error: Error) -> Result {
    let reason = if error == ENOMEM {
        Reason::Memory
    } else {
        Reason::Failed
    };
    stream.send(
        0,
        &Abort {
            reason: reason.into(),
            text: &[],
        },
    )
}
