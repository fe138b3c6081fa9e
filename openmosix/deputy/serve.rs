// SPDX-License-Identifier: GPL-2.0-only

//! The main loop of a deputy, which waits for frames from the guest and for events at home.
//!
//! ```text
//!  guest: Call ───────────▶ execute, handle signals ──▶ Signal…, Reply
//!  guest: Journal, Writes ▶ replay
//!  guest: FilterQuery ────▶ evaluate seccomp filters ─▶ FilterReply
//!  guest: FetchFile ──────▶ read the file ────────────▶ Pages
//!  guest: Quiesced, … ────▶ end the loop; the thread's group returns home or is relayed
//!  guest's node: Evict ───▶ request a migration
//!  signal, migration request, file event or exhausted CPU quota
//!      ──▶ Pause ──▶ Paused ──▶ Stale…, handle signals ──▶ Signal…, Resume or Recall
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
        log,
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
        journal::Journal,
        life,
        prepare::Reason,
        Kind, //
    },
};
use kernel::{
    prelude::*,
    time::{
        Instant,
        Monotonic, //
    }, //
};

/// The maximum and minimum milliseconds between polls of a guest that makes no calls.
const MAX_POLL_MS: u32 = 500;
const MIN_POLL_MS: u32 = 10;

/// Milliseconds per thread between polls of a sleeping thread. This bounds the polls of a process,
/// which share one page stream.
const SLEEPER_MS: u32 = 20;

/// Milliseconds for which a return waits for a `vfork()` child before it recalls the child too.
const VFORK_MS: u32 = 1_000;

/// Milliseconds after which the guest's usage is polled even if the call stream is never idle.
const BUSY_POLL_MS: u32 = 1_000;

/// Milliseconds for which a killed process waits for the final usage of its guest.
const LAST_POLL_MS: u32 = 250;

/// Milliseconds that a guest may take to restart a call before [`Deputy::hold`] expires.
const HOLD_MS: u32 = limits::PEER_TIMEOUT_MS;

/// The maximum milliseconds for which a pause defers the next one.
const MAX_PAUSE_DELAY_MS: u64 = 100;

/// Milliseconds that a guest may take to pause.
const PAUSE_MS: u32 = 20_000;

/// Milliseconds that a guest may take to pause while its node still responds.
const BUSY_PAUSE_MS: u32 = 3_600_000;

/// The event that ends [`serve`].
pub(crate) enum ServeEnd {
    /// The guest's thread has stopped in order to leave its node.
    Quiesced(QuiescedThread),
    /// The current task runs another program.
    Replaced,
}

/// The next step of the guest after the deputy has handled its frame.
enum AfterFrame {
    /// The guest continues to run.
    Runs,
    /// The guest has been recalled, and sends its image next.
    Leaves,
    /// The guest has stopped or has been replaced.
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
    let (holding, timers) = {
        let state = deputy.state.lock();
        (state.recall.is_held, state.timers)
    };
    if !holding && (deputy.requested_recall(process).is_some() || deputy.is_pause_due()) {
        return handle_event(deputy, process);
    }
    let limit_ms = deputy.bandwidth_poll_ms().unwrap_or(u32::MAX);
    if now_ms().saturating_sub(timers.polled_ms) >= u64::from(BUSY_POLL_MS.min(limit_ms)) {
        // The guest makes calls so often that the timeout below never expires.
        poll(deputy, process)?;
        check_stay_reasons(deputy, process);
        if !holding && deputy.is_over_quota() {
            return handle_event(deputy, process);
        }
    }
    let pause_delay_ms = timers.pause_delay_ms(now_ms());
    let received = if holding {
        let deadline = Deadline::ms(HOLD_MS);
        deputy.stream.recv(Wait::Killable, deadline).map(Some)
    } else if pause_delay_ms > 0 {
        let deadline = Deadline::ms(pause_delay_ms);
        match deputy.stream.recv(Wait::Killable, deadline) {
            Err(error) if error == ETIMEDOUT => Ok(None),
            received => received.map(Some),
        }
    } else {
        deputy.recv_or_file_event(poll_interval_ms(process).min(limit_ms))
    };
    match received {
        Ok(Some(frame)) => dispatch(deputy, process, frame),
        Ok(None) => Ok(None),
        Err(error) if error == ERESTARTSYS || error == EINTR => handle_event(deputy, process),
        Err(error) if error == ETIMEDOUT => {
            deputy.end_hold();
            poll(deputy, process)?;
            check_stay_reasons(deputy, process);
            sys::task::after_call();
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Returns the milliseconds until the next poll of the guest's CPU time. No CPU timer can expire
/// earlier.
fn poll_interval_ms(process: &Process) -> u32 {
    let period_ms = process.threads().count().saturating_mul(SLEEPER_MS);
    if period_ms > MAX_POLL_MS && sys::task::is_asleep() && !process.is_leader() {
        // Threads that migrated together must not poll together.
        return MAX_POLL_MS + u32::from_ne_bytes(sys::crypto::random()) % period_ms;
    }
    let due_ms = u32::try_from(sys::task::cpu_time_left() / 1_000_000);
    due_ms.map_or(MAX_POLL_MS, |ms| ms.clamp(MIN_POLL_MS, MAX_POLL_MS))
}

/// Handles a frame, and waits for the guest's image if that leads to a recall.
fn dispatch(deputy: &Deputy, process: &Process, frame: Frame) -> Result<Option<ServeEnd>> {
    match handle_frame(deputy, process, frame)? {
        AfterFrame::Runs => Ok(None),
        AfterFrame::Leaves => await_image(deputy, process),
        AfterFrame::Left(left) => Ok(Some(left)),
    }
}

/// Polls and charges the guest's resource usage, then checks the mapped files.
pub(super) fn poll(deputy: &Deputy, process: &Process) -> Result {
    deputy.state.lock().timers.polled_ms = now_ms();
    let deadline = Deadline::ms(limits::USAGE_POLL_MS);
    let usage = match deputy.pages.usage_by(deadline) {
        // A busy guest or node is not a lost one.
        Err(error) if error == ETIMEDOUT => return Ok(()),
        // The parent of this `vfork()` child has returned, and the child follows.
        Err(_) if deputy.is_vfork_child() && deputy.pages.is_over() => return Ok(()),
        usage => usage?,
    };
    sys::task::set_asleep(usage.asleep != 0);
    charge(deputy, &usage);
    deputy.report(process, usage.totals);
    if process.is_leader() && !deputy.is_vfork_child() {
        process.set_guest_usage(usage.resident, u32::try_from(usage.running).unwrap_or(0));
        account_memory(deputy, usage.resident);
    }
    deputy.poll_files()
}

/// Accounts the guest's memory at home. Kills a process that exceeds the limit of its control
/// group, as would happen without migration.
pub(super) fn account_memory(deputy: &Deputy, resident: u64) {
    if deputy.claim().show_or_oom(resident).is_err() {
        log::kill_current(fmt!(
            "{} MiB on node {} exceed its cgroup memory limit",
            resident >> 20,
            deputy.node()
        ));
    }
}

/// Requests a return home if the process has acquired a stay reason. Other processes can trace it,
/// attach performance counters, give it a real-time policy, change its limits or set the clock
/// while it is away.
fn check_stay_reasons(deputy: &Deputy, process: &Process) {
    if deputy.is_vfork_child() {
        return;
    }
    deputy.check_permit(process);
    let stays = Stay::of(&process.leader(), None).needs_home() || deputy.mirror.is_outdated();
    if stays && process.destination() != Some(Destination::Home) {
        process.request(MigrationRequest::HOME);
    }
}

/// Fetches the guest's deferred writes and its usage, before a fatal signal ends the process.
pub(crate) fn last_poll(deputy: &Deputy) {
    if let Err(error) = deputy.drain_writes() {
        let pid = kernel::current!().pid();
        pr_warn!("process {pid}: may have lost deferred writes: {error:?}\n");
    }
    let deadline = Deadline::ms(LAST_POLL_MS);
    if let Ok(usage) = deputy.pages.usage_by(deadline) {
        charge(deputy, &usage);
    }
}

/// Charges the guest's accumulated usage to the current task.
fn charge(deputy: &Deputy, usage: &life::Usage) {
    deputy.charge(usage.cpu_ns);
    deputy.charge_faults(usage.minor_faults, usage.major_faults);
    sys::task::update_max_rss(usage.peak);
}

/// Handles one frame from the guest.
///
/// System calls run below this function, so other work is kept in separate stack frames.
fn handle_frame(deputy: &Deputy, process: &Process, frame: Frame) -> Result<AfterFrame> {
    sys::task::set_asleep(false);
    match frame.kind() {
        Kind::Call => Ok(match deputy.call(process, frame)? {
            execute::AfterCall::Runs => AfterFrame::Runs,
            execute::AfterCall::Leaves => AfterFrame::Leaves,
            execute::AfterCall::Replaced => AfterFrame::Left(ServeEnd::Replaced),
        }),
        Kind::FilterQuery => {
            deputy.answer_query(process, &frame)?;
            Ok(AfterFrame::Runs)
        }
        Kind::FetchFile => {
            process.calls().add_fill();
            deputy.send_file_pages(&frame).map(|()| AfterFrame::Runs)
        }
        Kind::Journal => {
            deputy.replay(frame.read::<Journal<'_>>()?.entries)?;
            Ok(AfterFrame::Runs)
        }
        Kind::Writes => {
            deputy.replay_writes(frame)?;
            if crate::link::fatal_signal_pending() {
                // The task dies in this call.
                deputy.signals()?;
            }
            Ok(AfterFrame::Runs)
        }
        // The guest has changed its mask, and waits for the signals that are now unblocked.
        Kind::Paused => {
            let paused = frame.read()?;
            drop(frame);
            handle_paused(deputy, process, &paused)
        }
        Kind::Quiesced => {
            deputy.end_journal();
            let stopped = QuiescedThread::receive(deputy, process, frame.read()?)?;
            Ok(AfterFrame::Left(ServeEnd::Quiesced(stopped)))
        }
        Kind::Evict => {
            handle_evict(process, &frame)?;
            Ok(AfterFrame::Runs)
        }
        _ => Err(EPROTO),
    }
}

/// Handles an eviction by the guest's node. The balancer picks another node or the home node.
pub(super) fn handle_evict(process: &Process, frame: &Frame) -> Result {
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

/// Waits for the image of a recalled guest, and handles the frames that precede it. This loops
/// instead of recursing, so that a guest that never leaves cannot overflow the stack.
#[inline(never)]
fn await_image(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    loop {
        let frame = recv_response(deputy, process)?;
        if let AfterFrame::Left(left) = handle_frame(deputy, process, frame)? {
            return Ok(Some(left));
        }
    }
}

/// Receives a frame that the guest must send soon. The timeout is extended while the guest's node
/// responds.
fn recv_response(deputy: &Deputy, process: &Process) -> Result<Frame> {
    // A thread in `vfork()` cannot respond until its child releases it.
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
    let busy_deadline = Deadline::ms(BUSY_PAUSE_MS);
    loop {
        let frame = deputy.stream.recv(Wait::Killable, Deadline::ms(PAUSE_MS));
        if crate::link::fatal_signal_pending() {
            match frame {
                Ok(frame) if frame.kind() == Kind::Writes => deputy.replay_writes(frame)?,
                Ok(frame) if !matches!(frame.kind(), Kind::Journal | Kind::Evict) => {
                    // The guest waits for an answer, and has sent all its writes.
                    deputy.state.lock().permit.writes = None;
                }
                frame => drop(frame),
            }
            // The task dies in this call.
            deputy.signals()?;
            return Err(EINTR);
        }
        match frame {
            // The guest is in a long local system call, or its node is overloaded.
            Err(error)
                if error == ETIMEDOUT && !busy_deadline.is_over() && deputy.node_responds() =>
            {
                pr_info!(
                    "process {}: guest on node {} has not paused for {} s, still waiting\n",
                    kernel::current!().pid(),
                    deputy.node(),
                    PAUSE_MS / 1_000
                );
                // Resend `Pause` in case the guest missed the request.
                deputy.stream.send(0, &life::Pause {})?;
            }
            frame => return frame,
        }
    }
}

impl Deputy {
    /// Lets the guest, which was stopped at `since`, run for as long as it was stopped. Otherwise
    /// signals that arrive faster than they can be forwarded would starve the program.
    pub(crate) fn defer_pause(&self, since: Instant<Monotonic>) {
        self.defer_pause_for(u64::try_from(since.elapsed().as_millis()).unwrap_or(0));
    }

    /// Returns whether the guest must be paused for a mapped file, its journal or its CPU quota.
    fn is_pause_due(&self) -> bool {
        self.is_invalidation_due() || self.is_journal_due() || self.is_over_quota()
    }

    /// Lets the guest run for `ms` before the next pause.
    pub(super) fn defer_pause_for(&self, ms: u64) {
        let until_ms = now_ms().saturating_add(ms.min(MAX_PAUSE_DELAY_MS));
        self.state.lock().timers.next_pause_ms = until_ms;
    }
}

/// Pauses the guest to handle a signal, a migration request or a file event.
#[inline(never)]
fn handle_event(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    let since = Instant::now();
    let left = pause_guest(deputy, process)?;
    deputy.defer_pause(since);
    Ok(left)
}

fn pause_guest(deputy: &Deputy, process: &Process) -> Result<Option<ServeEnd>> {
    sys::task::after_call();
    let wanted = deputy.recall_reason(process).is_some() || deputy.is_pause_due();
    if !wanted && !signal::pending() {
        // Only a kick. A signal that races with this check is handled at the next pause.
        signal::forget_kick();
        return Ok(None);
    }
    if crate::link::fatal_signal_pending() {
        // The task dies in this call.
        deputy.signals()?;
    }
    deputy.stream.send(0, &life::Pause {})?;
    loop {
        let frame = recv_response(deputy, process)?;
        match frame.kind() {
            // The guest has stopped, or sent a call before it received `Pause`. In that case it
            // waits for the reply, which also handles signals and migration requests.
            Kind::Paused | Kind::Call | Kind::Quiesced => return dispatch(deputy, process, frame),
            _ => {
                handle_frame(deputy, process, frame)?;
            }
        }
    }
}

/// Handles signals and recalls for a guest that has paused on its way to user mode.
#[inline(never)]
fn handle_paused(deputy: &Deputy, process: &Process, paused: &life::Paused) -> Result<AfterFrame> {
    deputy.end_journal();
    deputy.state.lock().files.is_urgent = false;
    deputy.charge(paused.cpu_ns);
    signal::set_blocked(paused.blocked);
    let (ip, sp) = (paused.ip, paused.sp);
    CodePlace { ip, sp }.show();
    let holding = deputy.state.lock().recall.is_held;
    if holding && !process.is_held() {
        // The pause is for a file invalidation. Signals and recalls must meet the restarted call.
        deputy.send_invalidations(process)?;
        deputy.stream.send(0, &life::Resume {})?;
        return Ok(AfterFrame::Runs);
    }
    if deputy.is_over_quota() {
        deputy.repay_debt(process);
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
        return Ok(AfterFrame::Leaves);
    }
    deputy.stream.send(0, &life::Resume {})?;
    Ok(AfterFrame::Runs)
}
