// SPDX-License-Identifier: GPL-2.0-only

//! The return to user mode: signal delivery, requests from home, and leaving this node.

use super::{
    rpc::{
        queue,
        HomeEvent, //
    },
    state::{
        TimerStreak,
        VdsoDeferral, //
    },
    thread::GuestThread, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    image::{
        self,
        thread::ThreadImage, //
    },
    link::{
        stream::Stream,
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        self,
        cpu::{
            self,
            CodePlace,
            Regs, //
        },
        mm::{
            AddressSpace,
            PageScope, //
        },
        signal,
        task::PriorityBoost, //
    },
    wire::{
        journal::Deferred,
        life,
        prepare::{
            Abort,
            Reason, //
        },
        Kind, //
    }, //
};
use core::mem::take;
use kernel::{
    prelude::*,
    sync::atomic::Relaxed,
    time::Delta, //
};

/// Milliseconds for which a return after a fault is retried while home is out of memory.
const FAULT_MS: u32 = 60_000;

/// Microseconds by which each deferral in the vDSO is longer than the previous one.
const DEFERRAL_STEP_US: i64 = 25;

/// Microseconds of the longest deferral.
const MAX_DEFERRAL_US: i64 = 32_000;

impl GuestThread {
    /// Called on the way to user mode, after signals and restarts.
    pub(crate) fn resume(&self, regs: &mut Regs<'_>) {
        if self.state().exiting {
            return;
        }
        if let Err(error) = self.try_resume(regs) {
            self.lost(error);
        }
    }

    fn try_resume(&self, regs: &mut Regs<'_>) -> Result {
        self.send_due_journal()?;
        let connection = self.rpc.stream().connection();
        // A thread in the vDSO must run. The futex waiters may be quiesced and waiting for it.
        let is_cancelled = || self.state().vdso.count > 0 || connection.is_readable();
        self.process
            .threads()
            .await_requeue(&self.thread, is_cancelled);
        let cpu = self.cpu.lock().take();
        if let Some(cpu) = cpu {
            cpu.install()?;
            if cpu.is_interrupted() {
                // First restart the call that the migration interrupted.
                signal::raise_restart();
                return Ok(());
            }
        }
        let fault = self.fault.lock().take();
        if fault.is_some() {
            return self.leave_for_fault(Reason::Failed, fault);
        }
        let entry = self.state();
        if entry.pending.home_shmem_fault {
            self.update(|state| state.pending.home_shmem_fault = false);
            return self.leave_for_fault(Reason::Failed, None);
        }
        if entry.pending.invalid_opcode {
            self.update(|state| state.pending.invalid_opcode = false);
            return self.leave_for_fault(Reason::Processor, None);
        }
        let is_due = entry.pending.signals || entry.pending.recall || entry.pending.pause;
        if !is_due && regs.awaits_futex_next() {
            // The thread restarts a futex wait that a migration interrupted. Leave home's messages
            // for that call: a signal must interrupt the wait, not precede it.
            return Ok(());
        }
        while let Some(event) = self.rpc.poll_event()? {
            self.handle_event(event)?;
        }
        if self.has_signals() {
            // Set up the signal frames first. The task then passes here again.
            return self.deliver_outside_vdso(regs);
        }
        let (report_mask, pause, timers) = self.update(|state| {
            let pending = &mut state.pending;
            (
                take(&mut pending.report_mask),
                take(&mut pending.pause),
                state.timers,
            )
        });
        if report_mask && !pause && timers.is_turn_due() {
            // The timer is faster than a round trip. Let the program run; home interrupts it for
            // the next signal.
            self.update(|state| state.timers = TimerStreak::ProgramTurn);
            let blocked = signal::blocked();
            self.send_signal_state(Deferred::Mask { blocked })?;
        } else if report_mask || pause {
            // Signals that the new mask unblocks must be delivered before the program continues.
            self.pause(regs)?;
            let is_timer = signal::Delivery::is_from_timer;
            let continues = report_mask && self.signals.lock().iter().any(is_timer);
            self.update(|state| state.timers.record_pause(continues));
            if self.has_signals() {
                return self.deliver_outside_vdso(regs);
            }
        }
        if !self.state().pending.recall {
            return Ok(());
        }
        if regs.in_vdso() {
            self.defer();
            return Ok(());
        }
        self.update(|state| state.pending.recall = false);
        self.leave(Reason::Asked, None)
    }

    /// Handles the messages that have arrived from home, and pauses if home requested that.
    pub(super) fn poll_home(&self, regs: &Regs<'_>) -> Result {
        while let Some(event) = self.rpc.poll_event()? {
            self.handle_event(event)?;
        }
        if self.update(|state| take(&mut state.pending.pause)) {
            self.pause(regs)?;
        }
        Ok(())
    }

    /// Returns home because of a fault, or to access home-resident memory. The thread cannot
    /// continue here, so the return is retried while home is out of memory.
    fn leave_for_fault(&self, why: Reason, fault: Option<[u8; signal::INFO]>) -> Result {
        // After an invalid opcode the program is healthy, and can wait for any time.
        let deadline = match why {
            Reason::Processor => Deadline::NEVER,
            _ => Deadline::ms(FAULT_MS),
        };
        retry::on_enomem(deadline, || {
            self.leave(why, fault)?;
            self.state().exiting.then_some(()).ok_or(ENOMEM)
        })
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

    /// Records an event from home, to be acted on before the return to user mode.
    pub(super) fn handle_event(&self, event: HomeEvent) -> Result {
        match event {
            HomeEvent::Signal(delivery) => self.queue_signal(delivery)?,
            HomeEvent::Pause => self.update(|state| state.pending.pause = true),
            HomeEvent::Recall => self.update(|state| state.pending.recall = true),
            HomeEvent::Stale(stale) => self.invalidate(&stale),
            HomeEvent::Resume => {}
        }
        Ok(())
    }

    /// Reports the thread's state, and waits until home resumes or recalls it.
    fn pause(&self, regs: &Regs<'_>) -> Result {
        self.end_journal()?;
        let CodePlace { ip, sp } = regs.place();
        self.rpc.stream().send(
            0,
            &life::Paused {
                blocked: signal::blocked(),
                cpu_ns: sys::task::cpu_time(&self.task),
                ip,
                sp,
            },
        )?;
        loop {
            match self.rpc.wait_event()? {
                HomeEvent::Signal(delivery) => self.queue_signal(delivery)?,
                HomeEvent::Resume => return Ok(()),
                HomeEvent::Recall => {
                    self.update(|state| state.pending.recall = true);
                    return Ok(());
                }
                HomeEvent::Stale(stale) => self.invalidate(&stale),
                HomeEvent::Pause => {}
            }
        }
    }

    /// Returns whether signals from home are queued for delivery.
    pub(super) fn has_signals(&self) -> bool {
        self.state().pending.signals
    }

    fn queue_signal(&self, delivery: signal::Delivery) -> Result {
        queue(&mut self.signals.lock(), delivery)?;
        self.update(|state| state.pending.signals = true);
        Ok(())
    }

    /// Delivers the next signal, unless the program is inside a vDSO function. The handler could
    /// migrate, and the function would then continue with a partial reading of this node's clock.
    fn deliver_outside_vdso(&self, regs: &Regs<'_>) -> Result {
        if regs.in_vdso() {
            self.defer();
            return Ok(());
        }
        self.deliver()
    }

    /// Lets a program in the vDSO run briefly, and then checks its position again.
    ///
    /// A program that polls the clock is almost always in the vDSO, and needs many short attempts.
    /// The delays grow, so that the thread reaches user mode on a machine of any speed.
    fn defer(&self) {
        let vdso = self.state().vdso;
        if vdso.is_active() {
            return;
        }
        let count = vdso.count.saturating_add(1);
        let delay_us = MAX_DEFERRAL_US.min(i64::from(count) * DEFERRAL_STEP_US);
        let until = Some(sys::task::kick_later(Delta::from_micros(delay_us)));
        self.update(|state| state.vdso = VdsoDeferral { count, until });
    }

    /// Delivers the next queued signal. The one after it follows once this one has its frame.
    pub(super) fn deliver(&self) -> Result {
        if signal::pending() {
            // The pending signal gets its frame first. The task then passes here again.
            sys::task::raise_resume();
            return Ok(());
        }
        let (next, has_more) = {
            let mut signals = self.signals.lock();
            if signals.is_empty() {
                return Ok(());
            }
            (signals.remove(0).map_err(|_| EINVAL)?, !signals.is_empty())
        };
        self.update(|state| {
            state.pending.signals = has_more;
            state.vdso.count = 0;
            state.timers.end_turn();
        });
        image::signals::deliver(&next)?;
        // Another thread may discard the signal; a restart code must be resolved regardless.
        signal::raise_restart();
        sys::task::raise_resume();
        Ok(())
    }

    /// Quiesces the thread and sends its state home, including undelivered signals, which home has
    /// already dequeued. The task exits if the process migrates, home or to another node, and
    /// continues otherwise.
    pub(super) fn leave(&self, why: Reason, fault: Option<[u8; signal::INFO]>) -> Result {
        if self.is_vfork_child {
            self.process.vfork().park()?;
        }
        self.update(|state| state.vdso.count = 0);
        self.guest.quiesced.fetch_add(1, Relaxed);
        let left = self.try_leave(why, fault);
        // A save changes the view.
        *self.view.lock() = None;
        self.guest.quiesced.fetch_sub(1, Relaxed);
        left
    }

    fn try_leave(&self, why: Reason, fault: Option<[u8; signal::INFO]>) -> Result {
        let _boost = PriorityBoost::begin();
        let stream = self.rpc.stream();
        let cpu_ns = sys::task::cpu_time(&self.task);
        let together = stream.connection().together();
        self.end_journal()?;
        stream.send(
            0,
            &life::Quiesced {
                why: why as u64,
                cpu_ns,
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
        if let Err(error) = sent {
            abort_image(stream, error)?;
        }
        loop {
            // No timeout: the memory of the group may take arbitrarily long. Home aborts a transfer
            // that stalls, and the connection closes if home is lost.
            let frame = stream.recv(Wait::Killable, Deadline::NEVER)?;
            match frame.kind() {
                Kind::Commit => {
                    self.rpc.set_ended();
                    self.exit_silently();
                    return Ok(());
                }
                Kind::Abort => return Ok(()),
                Kind::MemoryRequest => {
                    let sent = self.send_memory(stream);
                    if let Err(error) = sent {
                        abort_image(stream, error)?;
                    }
                }
                // If the thread stays, a signal is waiting at home.
                Kind::Pause => self.request_pause(),
                // Home sent this before it received `Quiesced`.
                Kind::Recall => {}
                // The process has exited in the meantime.
                Kind::Kill => return Err(EINTR),
                _ => return Err(EPROTO),
            }
        }
    }

    /// Makes the thread ask home for signals before it enters user mode.
    pub(crate) fn request_pause(&self) {
        self.update(|state| state.pending.pause = true);
        sys::task::raise_resume();
    }

    /// Sends the memory of the process, all of whose threads have stopped or are exiting.
    fn send_memory(&self, stream: &Stream) -> Result {
        let quiesced = || self.guest.quiesced.load(Relaxed);
        self.process.threads().await_exits(&self.task, quiesced)?;
        fault_inject::hit(Point::LeaveCopy)?;
        let _together = stream.connection().together();
        image::send_memory(stream, &AddressSpace::current()?, PageScope::Own).map(drop)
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
            reason: reason as u16,
            text: &[],
        },
    )
}
