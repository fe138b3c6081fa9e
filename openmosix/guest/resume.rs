// SPDX-License-Identifier: GPL-2.0-only

//! On the way to user mode: what home has said, and the way home.

use super::{
    rpc::{
        queue,
        Note, //
    },
    thread::GuestThread, //
};
use crate::{
    fault_inject::{self, Point},
    image::{
        self,
        thread::ThreadImage, //
    },
    limits,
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
            Regs,
            StackPlace, //
        },
        mm::AddressSpace,
        signal,
        task::{
            Jiffy, //
            PriorityBoost,
        },
    },
    wire::{
        life,
        prepare::{
            Abort,
            Reason, //
        },
        Kind, //
    },
};
use kernel::prelude::*;
use kernel::sync::atomic::{
    Relaxed, //
};

/// Milliseconds for which home may have no memory for a process that comes with a fault.
const FAULT_MS: u32 = 60_000;

/// How often in a row a signal waits for the end of a vDSO function: an eighth of a second in all.
const PATIENCE: u32 = 6;

/// The most jiffies until it is looked again: a power of two.
const LATEST: u32 = 3;

/// Timer signals whose handlers may run back to back before the program gets a turn.
const TIMER_STREAK: u32 = 4;

/// The value of the streak during that turn. The turn lasts until the next signal is delivered, so
/// that the handlers of several timers, which are nested, can all return.
const TIMER_TURN: u32 = u32::MAX;

impl GuestThread {
    /// Called on the way to user mode, after signals and restarts.
    pub(crate) fn attend(&self, regs: &mut Regs<'_>) {
        if self.gone.load(Relaxed) {
            return;
        }
        if let Err(error) = self.try_attend(regs) {
            self.lost(error);
        }
    }

    fn try_attend(&self, regs: &mut Regs<'_>) -> Result {
        let connection = self.line.stream().connection();
        self.process
            .threads()
            .await_requeue(&self.thread, || connection.is_readable());
        let cpu = self.cpu.lock().take();
        if let Some(cpu) = cpu {
            cpu.install()?;
            if cpu.is_interrupted() {
                // The call that it came with is restarted first of all.
                signal::raise_restart();
                return Ok(());
            }
        }
        let fault = self.fault.lock().take();
        if fault.is_some() || self.touched.xchg(false, Relaxed) {
            return self.leave_with(fault);
        }
        if self.covered.load(Relaxed) != 0 && self.cover.load(Relaxed) == 0 {
            // The handler begins here, at its frame.
            let frame = regs.place().sp as usize;
            self.cover.store(frame, Relaxed);
        }
        if self.resumes_futex_wait(regs) {
            return Ok(());
        }
        while let Some(note) = self.line.note()? {
            self.heed(note)?;
        }
        if self.has_waiting() {
            // Their frames come first; then it passes here again.
            return self.deliver_outside(regs);
        }
        let tell_mask = self.tell_mask.xchg(false, Relaxed);
        let told = self.paused.xchg(false, Relaxed);
        if tell_mask && !told && self.timer_streak.load(Relaxed) >= TIMER_STREAK {
            // The timer is faster than a round trip. Home interrupts the program for the next signal.
            self.timer_streak.store(TIMER_TURN, Relaxed);
            let blocked = signal::blocked();
            self.line.stream().send(0, &life::Masked { blocked })?;
        } else if tell_mask || told {
            // Signals that a new mask lets through come before anything else that the program does.
            self.pause(regs)?;
            if tell_mask
                && self
                    .waiting
                    .lock()
                    .iter()
                    .any(signal::Delivery::is_from_timer)
            {
                self.timer_streak.fetch_add(1, Relaxed);
            } else {
                self.timer_streak.store(0, Relaxed);
            }
            if self.has_waiting() {
                return self.deliver_outside(regs);
            }
        }
        if !self.recalled.load(Relaxed) {
            return Ok(());
        }
        if regs.in_vdso() || self.is_covering(regs) {
            return self.come_later(regs);
        }
        self.dodged.store(0, Relaxed);
        self.recalled.store(false, Relaxed);
        self.leave(Reason::Asked, None)
    }

    /// Whether the thread is about to restart a futex wait that a migration interrupted. Home's
    /// messages are then left for that call: a signal must interrupt the wait, not precede it.
    fn resumes_futex_wait(&self, regs: &mut Regs<'_>) -> bool {
        let is_due = self.has_waiting() || self.recalled.load(Relaxed) || self.paused.load(Relaxed);
        !is_due && regs.awaits_futex_next()
    }

    /// Heeds what home has said, and stands still if it has to.
    pub(super) fn hear_home(&self, regs: &Regs<'_>) -> Result {
        while let Some(note) = self.line.note()? {
            self.heed(note)?;
        }
        if self.paused.xchg(false, Relaxed) {
            self.pause(regs)?;
        }
        Ok(())
    }

    /// It cannot leave where it is. Home is told now and then that it is yet to come.
    fn come_later(&self, regs: &Regs<'_>) -> Result {
        if self.is_dodging() {
            return Ok(());
        }
        if self.dodged.load(Relaxed) >= PATIENCE {
            self.pause(regs)?;
        }
        self.dodge();
        Ok(())
    }

    /// Goes home with a fault, or for memory that is there: it cannot go on where it is, so want of memory at home is
    /// outlasted.
    fn leave_with(&self, fault: Option<[u8; signal::INFO]>) -> Result {
        retry::on_enomem(Deadline::ms(FAULT_MS), || {
            self.leave(Reason::Failed, fault)?;
            let gone = self.gone.load(Relaxed);
            gone.then_some(()).ok_or(ENOMEM)
        })
    }

    fn say_fault(&self, info: [u8; signal::INFO], cpu_ns: u64) -> Result {
        let trap = cpu::trap();
        self.line.stream().send(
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

    /// Notes what home has said, to be done on the way to user mode.
    pub(super) fn heed(&self, note: Note) -> Result {
        match note {
            Note::Signal(delivery) => queue(&mut self.waiting.lock(), delivery)?,
            Note::Pause => self.paused.store(true, Relaxed),
            Note::Recall => self.recalled.store(true, Relaxed),
            Note::Stale(stale) => self.forget(&stale),
            Note::Resume => {}
        }
        Ok(())
    }

    /// Stands still until home says what next.
    fn pause(&self, regs: &Regs<'_>) -> Result {
        let CodePlace { ip, sp } = regs.place();
        self.line.stream().send(
            0,
            &life::Paused {
                blocked: signal::blocked(),
                cpu_ns: sys::task::cpu_time(&self.task),
                ip,
                sp,
            },
        )?;
        loop {
            match self.line.next_note()? {
                Note::Signal(delivery) => queue(&mut self.waiting.lock(), delivery)?,
                Note::Resume => return Ok(()),
                Note::Recall => {
                    self.recalled.store(true, Relaxed);
                    return Ok(());
                }
                Note::Stale(stale) => self.forget(&stale),
                Note::Pause => {}
            }
        }
    }

    /// Are there signals that have yet to be delivered?
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.lock().is_empty()
    }

    /// Delivers the next signal, unless the program is in the middle of a vDSO function: its handler might
    /// move, and the function would go on with half of this node's time. A program that does nothing but ask for the
    /// time is there whenever somebody looks; its handler has to be over before it moves.
    fn deliver_outside(&self, regs: &Regs<'_>) -> Result {
        if regs.in_vdso() {
            if self.is_dodging() {
                return Ok(());
            }
            if self.dodged.load(Relaxed) < PATIENCE {
                self.dodge();
                return Ok(());
            }
            if !self.is_covering(regs) {
                self.covered.store(regs.stack_place().0, Relaxed);
                self.cover.store(0, Relaxed);
            }
        }
        self.dodged.store(0, Relaxed);
        self.deliver()
    }

    /// Looks again later, after twice as long: the program has to get on meanwhile.
    fn dodge(&self) {
        let times = self.dodged.load(Relaxed);
        self.dodged.store(times.saturating_add(1), Relaxed);
        let until = sys::task::kick_later(1 << times.min(LATEST));
        self.dodges_until.store(until.0, Relaxed);
    }

    /// Whether the program has yet to get on since it was looked at. Messages of home make it pass here again and again:
    /// without this it would never be in user mode.
    fn is_dodging(&self) -> bool {
        Jiffy(self.dodges_until.load(Relaxed)).is_ahead()
    }

    /// Is the program in a handler that has interrupted a vDSO function?
    pub(super) fn is_covering(&self, regs: &Regs<'_>) -> bool {
        let covered = self.covered.load(Relaxed);
        let covering = covered != 0
            && StackPlace(covered).is_covered_by(regs.stack_place())
            && cpu::returns_to_vdso(self.cover.load(Relaxed));
        if !covering {
            self.covered.store(0, Relaxed);
        }
        covering
    }

    /// Delivers the next signal; the one after it when this has got its frame.
    pub(super) fn deliver(&self) -> Result {
        if signal::pending() {
            // That one gets its frame first; then it passes here again.
            sys::task::raise_resume();
            return Ok(());
        }
        let next = {
            let mut waiting = self.waiting.lock();
            if waiting.is_empty() {
                return Ok(());
            }
            waiting.remove(0).map_err(|_| EINVAL)?
        };
        if self.timer_streak.load(Relaxed) == TIMER_TURN {
            self.timer_streak.store(0, Relaxed);
        }
        image::signals::deliver(&next)?;
        // Another thread may discard the signal; a restart code must be resolved regardless.
        signal::raise_restart();
        sys::task::raise_resume();
        Ok(())
    }

    /// Sends everything home, signals too that have yet to be delivered: home has forgotten them. The task ends if home
    /// takes it, or another node by way of home, and goes on otherwise.
    pub(super) fn leave(&self, why: Reason, fault: Option<[u8; signal::INFO]>) -> Result {
        if self.borrows {
            self.process.vfork().park()?;
        }
        self.guest.standing.fetch_add(1, Relaxed);
        let left = self.try_leave(why, fault);
        self.guest.standing.fetch_sub(1, Relaxed);
        left
    }

    fn try_leave(&self, why: Reason, fault: Option<[u8; signal::INFO]>) -> Result {
        let _hurry = PriorityBoost::begin();
        let stream = self.line.stream();
        let cpu_ns = sys::task::cpu_time(&self.task);
        let together = stream.connection().together();
        stream.send(
            0,
            &life::Quiesced {
                why: why as u64,
                cpu_ns,
            },
        )?;
        if let Some(info) = fault {
            self.say_fault(info, cpu_ns)?;
        }
        let waiting = core::mem::take(&mut *self.waiting.lock());
        let sent = waiting
            .iter()
            .try_for_each(|delivery| image::signals::send(stream, delivery))
            .and_then(|()| ThreadImage::capture(&self.thread)?.send(stream));
        drop(together);
        // If it goes on here, they are delivered here.
        *self.waiting.lock() = waiting;
        if let Err(error) = sent {
            call_off(stream, error)?;
        }
        loop {
            let frame = stream.recv(Wait::Killable, Deadline::ms(limits::VERDICT_MS))?;
            match frame.kind() {
                Kind::Commit => {
                    self.line.came_home();
                    self.vanish();
                    return Ok(());
                }
                Kind::Abort => return Ok(()),
                Kind::MemoryRequest => {
                    let sent = self.send_memory(stream);
                    if let Err(error) = sent {
                        call_off(stream, error)?;
                    }
                }
                // If the thread stays, a signal is waiting at home.
                Kind::Pause => self.pause_first(),
                // Home sent this before it received `Quiesced`.
                Kind::Recall => {}
                // The process has ended meanwhile.
                Kind::Kill => return Err(EINTR),
                _ => return Err(EPROTO),
            }
        }
    }

    /// Makes the thread ask home for signals before it enters user mode.
    pub(crate) fn pause_first(&self) {
        self.paused.store(true, Relaxed);
        sys::task::raise_resume();
    }

    /// Sends the memory of the process, all of whose threads have stopped or are exiting.
    fn send_memory(&self, stream: &Stream) -> Result {
        let standing = || self.guest.standing.load(Relaxed);
        self.process.threads().await_exits(&self.task, standing)?;
        fault_inject::hit(Point::LeaveCopy)?;
        let _together = stream.connection().together();
        image::send_memory(stream, &AddressSpace::current()?, false).map(drop)
    }
}

/// Says in place of the rest of an image that it does not come: what home answers then is to go on here. If it was the
/// link that failed, this fails too.
fn call_off(stream: &Stream, error: Error) -> Result {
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
