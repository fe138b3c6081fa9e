// SPDX-License-Identifier: GPL-2.0-only

//! The receive loop of a deputy, which waits for frames from the guest and for events at home.
//!
//! The [state machine](crate::dialogue::deputy) says what the loop waits for, and which frames it
//! accepts meanwhile.

use super::{
    receive::QuiescedThread,
    usage,
    Deputy, //
};
use crate::{
    balance::decision::Why,
    dialogue::{
        deputy::{
            DeputyDialogue,
            DeputyWait,
            EventDelivery,
            PauseEnd,
            RecallReason, //
        },
        FrameUse, //
    },
    limits,
    link::{
        fatal_signal_pending,
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::{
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
    },
};

/// Milliseconds for which a return waits for a `vfork()` child before it recalls the child too.
const VFORK_MS: u32 = 1_000;

/// Milliseconds that a guest may take to restart a call before the deputy stops waiting for it.
const RESTART_MS: u32 = limits::PEER_TIMEOUT_MS;

/// The maximum milliseconds for which a pause defers the next one.
const MAX_PAUSE_DELAY_MS: u64 = 100;

/// Milliseconds that a guest may take to pause.
const PAUSE_MS: u32 = 20_000;

/// Milliseconds that a guest may take to pause while its node still responds.
const BUSY_PAUSE_MS: u32 = 3_600_000;

/// Milliseconds for which a killed task waits for a transfer, so that the position follows its data.
const KILLED_TRANSFER_MS: u32 = 250;

/// Milliseconds for which a killed process waits for the last writes of its guest.
const DRAIN_MS: u32 = 2_000;

/// The event that ends [`serve`].
pub(crate) enum ServeEnd {
    /// The guest's thread has stopped in order to leave its node.
    Quiesced(QuiescedThread),
    /// The current task runs another program.
    Replaced,
}

/// Serves the guest until it leaves its node, or fails because the guest is lost.
pub(crate) fn serve(deputy: &Deputy, process: &Process) -> Result<ServeEnd> {
    let end = ReceiveLoop::new(deputy, process, None).run();
    deputy.boost.end();
    match end? {
        LoopEnd::Served(end) => Ok(end),
        LoopEnd::Awaited(_) => Err(EPROTO),
    }
}

/// Serves the guest from within a call or an exit, and returns the frame that ends `wait`.
#[inline(never)]
pub(super) fn await_frame(deputy: &Deputy, process: &Process, wait: DeputyWait) -> Result<Frame> {
    match ReceiveLoop::new(deputy, process, Some(wait)).run()? {
        LoopEnd::Awaited(frame) => Ok(frame),
        LoopEnd::Served(_) => Err(EPROTO),
    }
}

/// Makes the last deferred writes of a process that has been killed and is exiting.
pub(super) fn drain_writes(deputy: &Deputy, process: &Process) -> Result {
    if deputy.local.resume_writes(Deadline::ms(DRAIN_MS))? {
        deputy.stream.send(0, &life::Pause {})?;
        await_frame(deputy, process, DeputyWait::LastWrites)?;
    }
    Ok(())
}

/// The result of [`ReceiveLoop::run`].
enum LoopEnd {
    Served(ServeEnd),
    Awaited(Frame),
}

/// One run of the receive loop.
struct ReceiveLoop<'a> {
    deputy: &'a Deputy,
    process: &'a Process,
    /// The wait of a run within a call or an exit. Neither admits a call, so runs do not nest further.
    nested: Option<DeputyWait>,
    /// The end of the current wait, if it spans several receives.
    limit: Option<Deadline>,
    /// The time at which the pending `Pause` was sent.
    pausing_since: Option<Instant<Monotonic>>,
}

impl<'a> ReceiveLoop<'a> {
    fn new(deputy: &'a Deputy, process: &'a Process, nested: Option<DeputyWait>) -> Self {
        Self {
            deputy,
            process,
            nested,
            limit: None,
            pausing_since: None,
        }
    }

    fn run(&mut self) -> Result<LoopEnd> {
        loop {
            let wait = (self.nested).unwrap_or_else(|| self.deputy.dialogue(|it| it.wait()));
            if let Some(since) = self.pausing_since.take_if(|_| wait != DeputyWait::Pause) {
                self.deputy.defer_pause(since);
            }
            let deputy = self.deputy;
            let Some(frame) = deputy.boost.during_wait(|| self.receive(wait))? else {
                continue;
            };
            if self.nested.is_none() {
                deputy.await_wake_up();
            }
            match wait.use_of(frame.kind()) {
                FrameUse::Handle => {
                    if let Some(end) = self.handle(wait, frame)? {
                        return Ok(LoopEnd::Served(end));
                    }
                }
                FrameUse::Ignore => {}
                FrameUse::End => return Ok(LoopEnd::Awaited(frame)),
                FrameUse::Refuse => return Err(EPROTO),
            }
        }
    }

    /// Returns the next frame, or `None` after it has handled an event at home instead.
    ///
    /// System calls run below [`Self::run`], so other work is kept in separate stack frames.
    #[inline(never)]
    fn receive(&mut self, wait: DeputyWait) -> Result<Option<Frame>> {
        match wait {
            DeputyWait::Anything => self.receive_or_pause(),
            DeputyWait::RestartedCall => {
                usage::poll_if_overdue(self.deputy, self.process)?;
                let received = self.recv_freezable(Deadline::ms(RESTART_MS));
                self.unless_idle(received.map(Some))
            }
            DeputyWait::Pause | DeputyWait::Image => self.receive_response(),
            // Like the native call, a transfer ends early only for a fatal signal.
            DeputyWait::Transfer if !fatal_signal_pending() => {
                match self.recv_killable(Deadline::NEVER) {
                    Err(_) if fatal_signal_pending() => Ok(None),
                    received => received.map(Some),
                }
            }
            DeputyWait::Transfer => self.receive_dying(KILLED_TRANSFER_MS),
            DeputyWait::LastWrites => self.receive_dying(DRAIN_MS),
        }
    }

    fn recv_killable(&self, deadline: Deadline) -> Result<Frame> {
        self.deputy.stream.recv(Wait::Killable, deadline)
    }

    /// Receives outside a call. This node must be able to sleep even if its network is down.
    fn recv_freezable(&self, deadline: Deadline) -> Result<Frame> {
        self.deputy.stream.recv(Wait::Freezable, deadline)
    }

    /// Receives from a running guest, unless an event at home requires a pause.
    fn receive_or_pause(&mut self) -> Result<Option<Frame>> {
        let (deputy, process) = (self.deputy, self.process);
        if deputy.requested_recall(process).is_some()
            || deputy.is_pause_due()
            || (usage::poll_if_overdue(deputy, process)? && deputy.is_over_quota())
        {
            return self.pause().map(|()| None);
        }
        let delay_ms = deputy.state.lock().timers.pause_delay_ms(now_ms());
        if delay_ms > 0 {
            return match self.recv_killable(Deadline::ms(delay_ms)) {
                Err(error) if error == ETIMEDOUT => Ok(None),
                received => self.unless_idle(received.map(Some)),
            };
        }
        let limit_ms = deputy.bandwidth_poll_ms().unwrap_or(u32::MAX);
        let poll_ms = usage::poll_interval_ms(deputy, process).min(limit_ms);
        self.unless_idle(deputy.recv_or_file_event(poll_ms))
    }

    /// Handles a wait for a running guest that a signal, a kick or its timeout has ended.
    fn unless_idle(&mut self, received: Result<Option<Frame>>) -> Result<Option<Frame>> {
        match received {
            Err(error) if error == ERESTARTSYS || error == EINTR => self.pause()?,
            Err(error) if error == ETIMEDOUT => {
                self.deputy.dialogue(DeputyDialogue::time_out);
                usage::review(self.deputy, self.process)?;
                sys::task::after_call();
            }
            received => return received,
        }
        Ok(None)
    }

    /// Asks the guest to pause for a signal, a migration request or a file event.
    fn pause(&mut self) -> Result {
        // The guest keeps running while this node sleeps.
        sys::clocks::freeze_for_sleep();
        let (deputy, since) = (self.deputy, Instant::now());
        sys::task::after_call();
        let wanted = deputy.recall_reason(self.process).is_some() || deputy.is_pause_due();
        if !wanted && !signal::pending() {
            // Only a kick. A signal that races with this check is handled at the next pause.
            signal::forget_kick();
            return Ok(());
        }
        self.die_if_killed()?;
        self.pausing_since = Some(since);
        deputy.dialogue(DeputyDialogue::begin_pause);
        deputy.stream.send(0, &life::Pause {})
    }

    fn die_if_killed(&self) -> Result {
        if fatal_signal_pending() {
            // The task dies in this call.
            self.deputy.signals()?;
            return Err(EINTR);
        }
        Ok(())
    }

    /// Receives a frame that the guest must send soon. The timeout is extended while the guest's node
    /// responds.
    fn receive_response(&mut self) -> Result<Option<Frame>> {
        let deputy = self.deputy;
        if let Some(child) = deputy.thread.vfork_child() {
            return self.receive_in_vfork(&child);
        }
        let limit = *self
            .limit
            .get_or_insert_with(|| Deadline::ms(BUSY_PAUSE_MS));
        match self.recv_freezable(Deadline::ms(PAUSE_MS)) {
            received if fatal_signal_pending() => {
                received.map_or(Ok(()), |frame| self.keep_writes(frame))?;
                self.die_if_killed().and(Err(EINTR))
            }
            Err(error) if error == ETIMEDOUT && deputy.stream.connection().is_patient() => {
                self.limit = None;
                Ok(None)
            }
            // The guest is in a long local system call, or its node is overloaded.
            Err(error) if error == ETIMEDOUT && !limit.is_over() && deputy.node_responds() => {
                pr_info!(
                    "process {}: guest on node {} has not paused for {} s, still waiting\n",
                    kernel::current!().pid(),
                    deputy.node(),
                    PAUSE_MS / 1_000
                );
                // Resend `Pause` in case the guest missed the request.
                deputy.stream.send(0, &life::Pause {}).map(|()| None)
            }
            received => {
                self.limit = None;
                received.map(Some)
            }
        }
    }

    /// Receives from a thread in `vfork()`, which cannot respond until `child` releases it.
    fn receive_in_vfork(&self, child: &Process) -> Result<Option<Frame>> {
        match self.recv_freezable(Deadline::ms(VFORK_MS)) {
            Err(error) if error == ETIMEDOUT => {}
            received => return received.map(Some),
        }
        if self.deputy.requested_recall(self.process) == Some(RecallReason::Group)
            || self.process.destination() == Some(Destination::Home)
        {
            child.request(MigrationRequest::HOME);
        }
        Ok(None)
    }

    /// Does with the last frame before the death of the process what its exit would do.
    fn keep_writes(&self, frame: Frame) -> Result {
        match DeputyWait::LastWrites.use_of(frame.kind()) {
            FrameUse::Handle => return self.deputy.local.replay_writes(frame, Deadline::NEVER),
            FrameUse::End => self.deputy.local.end_writes(),
            FrameUse::Ignore | FrameUse::Refuse => {}
        }
        Ok(())
    }

    /// Receives for a task that has been killed, which waits for `total_ms` in all.
    fn receive_dying(&mut self, total_ms: u32) -> Result<Option<Frame>> {
        let limit = *self.limit.get_or_insert_with(|| Deadline::ms(total_ms));
        // A receive that need not wait does not check its deadline.
        if limit.is_over() {
            return Err(ETIMEDOUT);
        }
        self.deputy
            .stream
            .recv(Wait::Uninterruptible, limit)
            .map(Some)
    }

    /// Handles a frame that `wait` admits.
    fn handle(&self, wait: DeputyWait, frame: Frame) -> Result<Option<ServeEnd>> {
        sys::task::set_asleep(false);
        match frame.kind() {
            Kind::Call => self.deputy.call(self.process, frame),
            Kind::Quiesced => {
                self.deputy.local.end();
                let stopped = QuiescedThread::receive(self.deputy, self.process, frame.read()?)?;
                Ok(Some(ServeEnd::Quiesced(stopped)))
            }
            _ => self.handle_other(wait, frame).map(|()| None),
        }
    }

    #[inline(never)]
    fn handle_other(&self, wait: DeputyWait, frame: Frame) -> Result {
        let (deputy, process) = (self.deputy, self.process);
        match frame.kind() {
            Kind::FilterQuery => deputy.answer_query(process, &frame),
            Kind::Access => deputy.answer_access(process, &frame),
            Kind::FetchFile => {
                process.calls().add_fill();
                deputy.send_file_pages(&frame)
            }
            Kind::Journal => match frame.read::<Journal<'_>>()?.entries {
                entries if wait == DeputyWait::Transfer => {
                    (deputy.local).replay_growth(&deputy.home_side(process), entries)
                }
                entries => deputy.replay(process, entries),
            },
            Kind::Writes if wait == DeputyWait::LastWrites => {
                deputy.local.replay_writes(frame, Deadline::ms(DRAIN_MS))
            }
            Kind::Writes => {
                deputy.local.replay_writes(frame, Deadline::NEVER)?;
                self.die_if_killed()
            }
            Kind::PipeReturn => deputy.local.take_pipe(&frame.read()?),
            Kind::Paused => {
                let paused = frame.read()?;
                drop(frame);
                self.handle_paused(&paused)
            }
            Kind::Evict => handle_evict(process, &frame),
            _ => Err(EPROTO),
        }
    }

    /// Handles signals and recalls for a guest that has paused on its way to user mode.
    fn handle_paused(&self, paused: &life::Paused) -> Result {
        let (deputy, process) = (self.deputy, self.process);
        deputy.local.end();
        deputy.state.lock().files.is_urgent = false;
        deputy.charge(paused.cpu_ns);
        signal::set_blocked(paused.blocked);
        let (ip, sp) = (paused.ip, paused.sp);
        CodePlace { ip, sp }.show();
        let (guest, is_frozen) = (&mut deputy.stopped_guest(process), process.is_held());
        let delivery = if deputy.dialogue(|it| it.delivers_in_pause(is_frozen)) {
            if deputy.is_over_quota() {
                deputy.repay_debt(process);
            }
            EventDelivery::send(guest, true)?
        } else {
            EventDelivery::invalidate(guest)?
        };
        let why = Reason::Asked.into();
        match deputy.dialogue(|it| it.end_pause(&delivery)) {
            PauseEnd::Resume => deputy.stream.send(0, &life::Resume {}),
            PauseEnd::Recall => deputy.stream.send(0, &life::Recall { why }),
        }
    }
}

/// Handles an eviction by the guest's node. The balancer picks another node or the home node.
fn handle_evict(process: &Process, frame: &Frame) -> Result {
    let evict: life::Evict = frame.read()?;
    let reason = evict.why.variant();
    let why = match reason {
        Some(Reason::Oom) => Why::Oom,
        Some(Reason::Memory) => Why::Memory,
        Some(Reason::Limit) => Why::Limit,
        Some(Reason::Expel) => Why::Expel,
        _ => return Err(EPROTO),
    };
    process.evict(why, evict.needed);
    Ok(())
}

impl Deputy {
    /// Lets the guest, which was stopped at `since`, run for as long as it was stopped. Otherwise
    /// signals that arrive faster than they can be forwarded would starve the program.
    pub(crate) fn defer_pause(&self, since: Instant<Monotonic>) {
        self.defer_pause_for(u64::try_from(since.elapsed().as_millis()).unwrap_or(0));
    }

    /// Returns whether the guest must be paused for a mapped file, its permit or its CPU quota.
    fn is_pause_due(&self) -> bool {
        self.is_invalidation_due() || self.local.is_due() || self.is_over_quota()
    }

    /// Lets the guest run for `ms` before the next pause.
    pub(super) fn defer_pause_for(&self, ms: u64) {
        let until_ms = now_ms().saturating_add(ms.min(MAX_PAUSE_DELAY_MS));
        self.state.lock().timers.next_pause_ms = until_ms;
    }
}
