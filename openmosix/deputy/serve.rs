// SPDX-License-Identifier: GPL-2.0-only

//! The life of a deputy: wait for the guest or for a signal, and do what is asked.
//!
//! ```text
//!  guest: Call ───▶ run it, look at signals ───▶ Signal…, Reply
//!  guest: FetchFile ──▶ read the file ─────────▶ Pages
//!  guest: Quiesced, image… ──▶ take it in ─────▶ Commit; the deputy is a whole process again
//!                          or  pass it on ─────▶ Commit; the deputy has another guest
//!  guest's node: Evict ──▶ it is wanted elsewhere
//!  signal, order, or a file has changed ──▶ Pause ──▶ Paused ──▶ Stale…, look at signals ──▶ Signal…, Resume or Recall
//! ```

use super::{
    execute,
    recall::RecallReason,
    receive::QuiescedThread,
    Deputy, //
};
use crate::{
    balance::decision::Why,
    limits,
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::{
        stay::Stay,
        Destination,
        MigrationRequest,
        Process, //
    },
    sys::{
        self,
        cpu::CodePlace,
        machine::now_ms,
        signal, //
    },
    wire::{
        life,
        prepare::Reason,
        Kind, //
    },
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    prelude::*,
    time::{
        Instant,
        Monotonic, //
    }, //
};

/// The most and the least milliseconds between looks at the guest's CPU time.
const PULSE_MS: u32 = 500;
const FAST_PULSE_MS: u32 = 10;

/// Milliseconds per thread between polls of a sleeping thread. This bounds the polls of a process,
/// which share one page stream.
const SLEEPER_MS: u32 = 20;

/// Milliseconds for which a return waits for a `vfork()` child before it recalls the child too.
const VFORK_MS: u32 = 1_000;

/// Milliseconds after which home looks at what the guest uses, even if there is no pause.
const LOOK_MS: u32 = 1_000;

/// Milliseconds for which the end of a process that is killed may wait for what its guest has used.
const LAST_MS: u32 = 250;

/// Milliseconds that a guest may take to restart a call, after which it is disturbed all the same.
const HOLD_MS: u32 = limits::PEER_TIMEOUT_MS;

/// The most milliseconds for which a guest computes undisturbed after it stood still.
const UNDISTURBED_MS: u64 = 100;

/// Milliseconds that a guest may take to pause.
const PAUSE_MS: u32 = 20_000;

/// Milliseconds that a guest may take to pause as long as its node goes on answering for it.
const BUSY_PAUSE_MS: u32 = 3_600_000;

/// The event that ends [`serve`].
pub(crate) enum ServeEnd {
    /// The guest's thread has stopped in order to leave its node.
    Quiesced(QuiescedThread),
    /// The current task runs another program.
    Replaced,
}

/// The next step of the guest after it was answered.
enum AfterAnswer {
    /// It goes on.
    Computes,
    /// It leaves its node: its image has to come.
    Leaves,
    /// It has left.
    Left(ServeEnd),
}

/// Serves the guest until it leaves its node, or fails because the guest is lost.
pub(crate) fn serve(deputy: &Deputy, process: &Process) -> Result<ServeEnd> {
    loop {
        if let Some(left) = step(deputy, process)? {
            return Ok(left);
        }
    }
}

fn step(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    let holding = deputy.holding.load(Relaxed);
    if !holding && (deputy.requested_recall(process).is_some() || deputy.has_due_news()) {
        return attend(deputy, process);
    }
    if now_ms().saturating_sub(deputy.looked_ms.load(Relaxed)) >= u64::from(LOOK_MS) {
        // It calls so often that there is no pause to do it in.
        poll(deputy, process)?;
        heed_reasons(deputy, process);
    }
    let undisturbed_ms = deputy.undisturbed_ms();
    let heard = if holding {
        let deadline = Deadline::ms(HOLD_MS);
        deputy.stream.recv(Wait::Killable, deadline).map(Some)
    } else if undisturbed_ms > 0 {
        let deadline = Deadline::ms(undisturbed_ms);
        match deputy.stream.recv(Wait::Killable, deadline) {
            Err(error) if error == ETIMEDOUT => Ok(None),
            heard => heard.map(Some),
        }
    } else {
        deputy.hear_or_news(pulse_ms(process))
    };
    match heard {
        Ok(Some(frame)) => follow(deputy, process, frame),
        Ok(None) => Ok(None),
        Err(error) if error == ERESTARTSYS || error == EINTR => attend(deputy, process),
        Err(error) if error == ETIMEDOUT => {
            deputy.holding.store(false, Relaxed);
            poll(deputy, process)?;
            heed_reasons(deputy, process);
            sys::task::after_call();
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Milliseconds until home looks again at the guest's CPU time: no timer on that can be due earlier.
fn pulse_ms(process: &Process) -> u32 {
    let period_ms = process.threads().count().saturating_mul(SLEEPER_MS);
    if period_ms > PULSE_MS && sys::task::is_asleep() && !process.is_leader() {
        // Threads that migrated together must not poll together.
        return PULSE_MS + u32::from_ne_bytes(sys::crypto::random()) % period_ms;
    }
    let due_ms = u32::try_from(sys::task::cpu_time_left() / 1_000_000);
    due_ms.map_or(PULSE_MS, |ms| ms.clamp(FAST_PULSE_MS, PULSE_MS))
}

/// Does what the guest asks, and awaits its image if it has to leave then.
fn follow(deputy: &Deputy, process: &Process, frame: Frame) -> Result<Option<ServeEnd>> {
    match answer(deputy, process, frame)? {
        AfterAnswer::Computes => Ok(None),
        AfterAnswer::Leaves => await_image(deputy, process),
        AfterAnswer::Left(left) => Ok(Some(left)),
    }
}

/// Asks what the guest has used, and what it uses now; and looks at files.
pub(super) fn poll(deputy: &Deputy, process: &Process) -> Result {
    deputy.looked_ms.store(now_ms(), Relaxed);
    let deadline = Deadline::ms(limits::LOOK_MS);
    let usage = match deputy.pages.usage_by(deadline) {
        // It is busy, or its node is. That is nothing to lose it for.
        Err(error) if error == ETIMEDOUT => return Ok(()),
        // The parent of this `vfork()` child has returned, and the child follows.
        Err(_) if deputy.borrows() && deputy.pages.is_over() => return Ok(()),
        usage => usage?,
    };
    sys::task::set_asleep(usage.asleep != 0);
    charge(deputy, &usage);
    if process.is_leader() && !deputy.borrows() {
        process.set_guest_usage(usage.resident, u32::try_from(usage.running).unwrap_or(0));
        show(deputy, usage.resident);
    }
    deputy.look_at_files()
}

/// Shows the memory of the guest at home. A process that has more than its control group allows is killed, as it would be
/// here.
pub(super) fn show(deputy: &Deputy, resident: u64) {
    if deputy.claim().show(resident).is_err() {
        pr_warn!(
            "process {}: has {} MiB on node {}, more than its control group allows here\n",
            kernel::current!().pid(),
            resident >> 20,
            deputy.node()
        );
        signal::kill_self();
    }
}

/// Has the process come home if it has got a reason to stay. It has asked for none, being away; but others do not ask
/// where it is before they trace it, count what it does, have it scheduled in real time, change its limits, or set
/// the clock.
fn heed_reasons(deputy: &Deputy, process: &Process) {
    if deputy.borrows() {
        return;
    }
    let stays = Stay::of(&process.leader(), None).needs_home() || deputy.is_outdated();
    if stays && process.destination() != Some(Destination::Home) {
        process.request(MigrationRequest::HOME);
    }
}

/// A signal has ended the process: what its guest has used since the last look is told now, or never.
pub(crate) fn last_poll(deputy: &Deputy) {
    let deadline = Deadline::ms(LAST_MS);
    if let Ok(usage) = deputy.pages.usage_by(deadline) {
        charge(deputy, &usage);
    }
}

/// Charges what the guest has used so far.
fn charge(deputy: &Deputy, usage: &life::Usage) {
    deputy.charge(usage.cpu_ns);
    deputy.charge_faults(usage.minor_faults, usage.major_faults);
    sys::task::update_max_rss(usage.peak);
}

/// Does what the guest asks.
///
/// System calls run below this: what they do not need has stack frames of its own.
fn answer(deputy: &Deputy, process: &Process, frame: Frame) -> Result<AfterAnswer> {
    sys::task::set_asleep(false);
    match frame.kind() {
        Kind::Call => Ok(match deputy.call(process, frame)? {
            execute::AfterCall::Computes => AfterAnswer::Computes,
            execute::AfterCall::Leaves => AfterAnswer::Leaves,
            execute::AfterCall::Replaced => AfterAnswer::Left(ServeEnd::Replaced),
        }),
        Kind::FetchFile => deputy.lend(&frame).map(|()| AfterAnswer::Computes),
        Kind::Grown => {
            deputy.mm().grow(frame.read::<life::Grown>()?.start);
            Ok(AfterAnswer::Computes)
        }
        Kind::Masked => {
            signal::set_blocked(frame.read::<life::Masked>()?.blocked);
            if signal::pending() {
                // The guest is behind a fast timer: let the program run before the next signal.
                deputy.leave_undisturbed_for(u64::from(FAST_PULSE_MS));
            }
            Ok(AfterAnswer::Computes)
        }
        Kind::SignalAction => {
            let acts: life::SignalAction = frame.read()?;
            // An action that the guest could not set has not changed.
            let _ = signal::take_action(acts.number, acts.action.into());
            Ok(AfterAnswer::Computes)
        }
        // Its mask has changed, and it waits for what that lets through.
        Kind::Paused => {
            let paused = frame.read()?;
            drop(frame);
            stands(deputy, process, &paused)
        }
        Kind::Quiesced => {
            let stopped = QuiescedThread::receive(deputy, process, frame.read()?)?;
            Ok(AfterAnswer::Left(ServeEnd::Quiesced(stopped)))
        }
        Kind::Evict => {
            unwelcome(process, &frame)?;
            Ok(AfterAnswer::Computes)
        }
        _ => Err(EPROTO),
    }
}

/// The guest's node cannot keep it: the balancer has to find another place for it, or takes it home.
fn unwelcome(process: &Process, frame: &Frame) -> Result {
    let evict: life::Evict = frame.read()?;
    let reason = u16::try_from(evict.why).ok().and_then(Reason::from_number);
    process.evict(match reason {
        Some(Reason::Memory) => Why::Memory,
        Some(Reason::Limit) => Why::Limit,
        Some(Reason::Expel) => Why::Expel,
        _ => return Err(EPROTO),
    });
    Ok(())
}

/// The guest was told to leave, and does. Other requests that it makes before are answered here, and it is not told
/// again by a call of this function: a guest that never leaves must not use up the stack.
#[inline(never)]
fn await_image(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    loop {
        let frame = hear(deputy, process)?;
        if let AfterAnswer::Left(left) = answer(deputy, process, frame)? {
            return Ok(Some(left));
        }
    }
}

/// Waits for a guest that has to answer soon; for longer only if its node goes on answering for it.
fn hear(deputy: &Deputy, process: &Process) -> Result<Frame> {
    // A thread in `vfork()` cannot answer before its child lets it.
    while let Some(child) = deputy.thread.vfork_child() {
        match deputy.stream.recv(Wait::Killable, Deadline::ms(VFORK_MS)) {
            Err(error) if error == ETIMEDOUT => {}
            frame => return frame,
        }
        if deputy.requested_recall(process) == Some(RecallReason::Group)
            || process.destination() == Some(Destination::Home)
        {
            child.request(MigrationRequest::HOME);
        }
    }
    let patience = Deadline::ms(BUSY_PAUSE_MS);
    loop {
        let frame = deputy.stream.recv(Wait::Killable, Deadline::ms(PAUSE_MS));
        if crate::link::fatal_signal_pending() {
            drop(frame);
            // Dies in here.
            deputy.signals()?;
            return Err(EINTR);
        }
        match frame {
            // It is in a long call of its own node, or that node has no time: no reason to lose it.
            Err(error) if error == ETIMEDOUT && !patience.is_over() && deputy.is_answered_for() => {
                pr_info!(
                    "process {}: guest on node {} has not paused for {} s, still waiting\n",
                    kernel::current!().pid(),
                    deputy.node(),
                    PAUSE_MS / 1_000
                );
                // Should it have missed what it was told, this has it look.
                deputy.stream.send(0, &life::Pause {})?;
            }
            frame => return frame,
        }
    }
}

impl Deputy {
    /// Milliseconds for which the guest is yet to be left to compute.
    fn undisturbed_ms(&self) -> u32 {
        let until_ms = self.computes_until_ms.load(Relaxed);
        u32::try_from(until_ms.saturating_sub(now_ms())).unwrap_or(0)
    }

    /// The guest has stood still since then. It computes for as long as that took before it has to do so again: signals
    /// that come more quickly than they can be sent would leave it no time for anything else.
    pub(crate) fn leave_undisturbed(&self, since: Instant<Monotonic>) {
        self.leave_undisturbed_for(u64::try_from(since.elapsed().as_millis()).unwrap_or(0));
    }

    fn leave_undisturbed_for(&self, ms: u64) {
        let until_ms = now_ms().saturating_add(ms.min(UNDISTURBED_MS));
        self.computes_until_ms.store(until_ms, Relaxed);
    }
}

/// A signal, an order, or news of a file: has the guest stand still, and sees to it.
#[inline(never)]
fn attend(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    let since = Instant::now();
    let left = disturb(deputy, process)?;
    deputy.leave_undisturbed(since);
    Ok(left)
}

fn disturb(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    sys::task::after_call();
    let wanted = deputy.recall_reason(process).is_some() || deputy.has_due_news();
    if !wanted && !signal::pending() {
        // A mere kick. A signal that comes just now is seen the next time, when the guest stands still.
        signal::forget_kick();
        return Ok(None);
    }
    if crate::link::fatal_signal_pending() {
        // Dies in here.
        deputy.signals()?;
    }
    deputy.stream.send(0, &life::Pause {})?;
    loop {
        let frame = hear(deputy, process)?;
        match frame.kind() {
            // It stands still; or it asked before it heard, and stands still until it is answered,
            // which looks at signals and orders too.
            Kind::Paused | Kind::Call | Kind::Quiesced => return follow(deputy, process, frame),
            _ => {
                answer(deputy, process, frame)?;
            }
        }
    }
}

/// The guest stands still on its way to user mode: signals and orders are seen to.
#[inline(never)]
fn stands(deputy: &Deputy, process: &Process, paused: &life::Paused) -> Result<AfterAnswer> {
    deputy.charge(paused.cpu_ns);
    signal::set_blocked(paused.blocked);
    let (ip, sp) = (paused.ip, paused.sp);
    CodePlace { ip, sp }.show();
    if deputy.holding.load(Relaxed) {
        // The pause is for a file invalidation. Signals and recalls must meet the restarted call.
        deputy.tell_news(process)?;
        deputy.stream.send(0, &life::Resume {})?;
        return Ok(AfterAnswer::Computes);
    }
    let (handles, recall) = deputy.signals_or_recall(process, true)?;
    if handles {
        // A handler ends the call that was to be restarted.
        let _ = deputy.thread.end_unfinished();
    }
    if let Some(reason) = recall {
        deputy.note_recall(reason);
        deputy.stream.send(
            0,
            &life::Recall {
                why: Reason::Asked as u64,
            },
        )?;
        return Ok(AfterAnswer::Leaves);
    }
    deputy.stream.send(0, &life::Resume {})?;
    Ok(AfterAnswer::Computes)
}
