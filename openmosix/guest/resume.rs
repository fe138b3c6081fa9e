// SPDX-License-Identifier: GPL-2.0-only

//! The return to user mode: the steps of the [dialogue](crate::dialogue::guest) with home.

use super::{
    leave::LeaveCause,
    rpc::{
        queue,
        HomeEvent, //
    },
    state::VdsoDeferral,
    stub::StubPhase,
    thread::GuestThread, //
};
use crate::{
    dialogue::guest::{
        GuestStep,
        GuestWait,
        PendingWork,
        ProgramPlace, //
    },
    image,
    link::Wait,
    sys::{
        self,
        cpu::{
            CodePlace,
            Regs, //
        },
        signal, //
    },
    wire::{
        journal::Deferred,
        life::{
            self,
            HomeNeed, //
        },
        prepare::Reason,
        Kind, //
    },
};
use kernel::{
    prelude::*,
    time::Delta, //
};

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
        self.guest.binding.await_change();
        match self.state().stub {
            StubPhase::None => {}
            StubPhase::Running => return Ok(()),
            stopped => return self.end_access(stopped, regs),
        }
        self.local.flush_if_due()?;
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
            return self.leave_for_fault(fault);
        }
        let place = ProgramPlace {
            in_vdso: regs.in_vdso(),
            awaits_futex: regs.awaits_futex_next(),
        };
        self.dialogue(|it| it.add(PendingWork::Messages));
        loop {
            let step = self.dialogue(|it| it.next(place));
            self.take_step(step, regs)?;
            if step.is_last() {
                return Ok(());
            }
        }
    }

    /// Does what the state machine has decided.
    pub(super) fn take_step(&self, step: GuestStep, regs: &mut Regs<'_>) -> Result {
        match step {
            GuestStep::Run => {}
            GuestStep::RunBriefly => self.defer(),
            GuestStep::Restart => signal::raise_restart(),
            GuestStep::Revisit => sys::task::raise_resume(),
            GuestStep::Poll => self.poll_home()?,
            GuestStep::Deliver => self.deliver()?,
            GuestStep::ReportMask => {
                let blocked = signal::blocked();
                self.local.send_signal_state(Deferred::Mask { blocked })?;
            }
            GuestStep::Pause { for_mask } => {
                self.pause(regs)?;
                let is_timer = signal::Delivery::is_from_timer;
                let continues = for_mask && self.signals.lock().iter().any(is_timer);
                self.dialogue(|it| it.end_pause(continues));
            }
            GuestStep::Leave { restarts } => {
                if !self.leave(Reason::Asked.into(), None)? && restarts {
                    signal::raise_restart();
                }
            }
            GuestStep::AccessHome => self.begin_access(regs)?,
            GuestStep::ReturnHome => drop(self.leave_to_repeat(LeaveCause {
                why: Reason::Processor,
                need: HomeNeed::Instruction,
                needed_for: regs.place().ip,
            })?),
        }
        Ok(())
    }

    /// Handles the events that have arrived during requests.
    pub(super) fn handle_queued(&self) -> Result {
        core::iter::from_fn(|| self.rpc.pop_event()).try_for_each(|event| self.handle_event(event))
    }

    /// Handles all events that have arrived.
    pub(super) fn poll_home(&self) -> Result {
        self.handle_queued()?;
        self.rpc.poll(|event| self.handle_event(event))
    }

    /// Records an event from home, to be acted on before the return to user mode.
    pub(super) fn handle_event(&self, event: HomeEvent) -> Result {
        let work = match event {
            HomeEvent::Signal(delivery) => {
                queue(&mut self.signals.lock(), delivery)?;
                PendingWork::Signals
            }
            HomeEvent::Pause => PendingWork::Pause,
            HomeEvent::Recall => PendingWork::Recall,
            HomeEvent::Stale(stale) => {
                self.invalidate(&stale);
                return Ok(());
            }
        };
        self.dialogue(|it| it.add(work));
        Ok(())
    }

    /// Reports the thread's state, and waits until home resumes or recalls it.
    pub(super) fn pause(&self, regs: &Regs<'_>) -> Result {
        self.local.end_permit()?;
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
        // No timeout: the process may be stopped indefinitely.
        let handle = |event| self.handle_event(event);
        let answer = self
            .rpc
            .receive(GuestWait::Resume, Wait::Freezable, handle)?;
        if answer.kind() == Kind::Recall {
            self.handle_event(HomeEvent::Recall)?;
        }
        Ok(())
    }

    /// Returns whether signals from home are queued for delivery.
    pub(super) fn has_signals(&self) -> bool {
        self.dialogue(|it| it.has(PendingWork::Signals))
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
    fn deliver(&self) -> Result {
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
            state.dialogue.end_delivery(has_more);
            state.vdso.count = 0;
        });
        image::signals::deliver(&next)?;
        // Another thread may discard the signal; a restart code must be resolved regardless.
        signal::raise_restart();
        sys::task::raise_resume();
        Ok(())
    }

    /// Makes the thread ask home for signals before it enters user mode.
    pub(crate) fn request_pause(&self) {
        self.add_work(PendingWork::Pause);
    }
}
