// SPDX-License-Identifier: GPL-2.0-only

//! Receives the threads and the memory of a guest that leaves its node.
//!
//! A guest that cannot send a part sends `Abort` in its place. See [`crate::migrate::recall`].

use super::{
    usage,
    Deputy, //
};
use crate::{
    barrier::Vote,
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    image::{
        self,
        lanes::{
            self,
            Lanes, //
        },
        thread::ThreadImage, //
    },
    limits,
    link::{
        stream::Frame,
        Deadline, //
    },
    process::{
        error::MigrationError,
        group::threads::ThreadPart,
        thread::ThreadState,
        Process, //
    },
    sys::{
        boost::PriorityBoost,
        cpu::{
            self,
            Trap, //
        },
        mm::PAGE,
        signal,
        task, //
    },
    wire::{
        bypass::Lend,
        life::{
            Fault,
            HomeNeed,
            MemoryRequest,
            Quiesced, //
        },
        pages::{
            CancelMemory,
            Zeros, //
        },
        prepare::{
            Abort,
            Reason, //
        },
        Kind, //
    },
};
use kernel::{
    alloc::KVVec,
    prelude::*,
    sync::Arc,
    time::{
        Instant,
        Monotonic, //
    },
};

/// The most signals that a guest may have left undelivered.
const MAX_UNDELIVERED: usize = 4096;

/// A thread of the guest that has stopped, and waits for home's verdict.
pub(crate) struct QuiescedThread {
    /// The state of the thread, or the reason why home does not have it.
    pub(crate) image: Result<KBox<ReturnedThread>, MigrationError>,
    /// The destinations that the thread accepts.
    pub(crate) vote: Vote,
    /// The thread restarts a forwarded call first: see [`Deputy::await_restart`].
    pub(crate) restarts_at_home: bool,
    /// The time at which the thread stopped.
    pub(crate) since: Instant<Monotonic>,
    /// See [`Quiesced`].
    pub(crate) need: HomeNeed,
    pub(crate) needed_for: u64,
}

/// The state with which a thread continues at home.
pub(crate) struct ReturnedThread {
    thread: ThreadImage,
    fault: Option<Fault>,
    /// Home repeats the faulting access instead, because the limits have changed there.
    retries: bool,
    /// Signals that home has sent, and that the guest has not delivered.
    undelivered: KVVec<signal::Delivery>,
}

impl QuiescedThread {
    /// Receives the frames that follow `quiesced`.
    #[inline(never)]
    pub(super) fn receive(deputy: &Deputy, process: &Process, quiesced: Quiesced) -> Result<Self> {
        let since = Instant::now();
        // This only records the peak memory use, so the migration does not depend on it.
        let _ = usage::poll(deputy, process);
        deputy.charge(quiesced.cpu_ns);
        let for_call = quiesced.why == Reason::Stay;
        let was_recalled_home = deputy.dialogue(|it| it.quiesce(for_call));
        if quiesced.why == Reason::Processor {
            process.bar(deputy.node());
        }
        let mut restarts_at_home = false;
        let image = ReturnedThread::receive(deputy, |frame| {
            let is_alone = deputy.is_alone(process);
            restarts_at_home = image::thread::restarts_at_home(frame, is_alone)?;
            Ok(())
        })?;
        let needs_home =
            was_recalled_home || deputy.needs_home(process) || quiesced.why != Reason::Asked;
        let vote = match &image {
            Err(_) => Vote::Stay,
            Ok(it) if needs_home || it.needs_home() => Vote::Home,
            Ok(_) => Vote::Anywhere,
        };
        Ok(Self {
            image,
            vote,
            restarts_at_home,
            since,
            need: quiesced.need,
            needed_for: quiesced.needed_for,
        })
    }

    /// Ends the current process without a core dump, if this thread has stopped for a fatal signal.
    /// Returns whether it has.
    pub(crate) fn die_without_core(&self) -> bool {
        match self.image.as_ref().ok().and_then(|it| it.fault.as_ref()) {
            Some(fault) => signal::die_without_core(signal::number(&fault.info)),
            // A tracer may still discard the signal.
            None => !task::traced() && signal::die_without_core(0),
        }
    }

    /// Returns whether the thread restarts a futex wait.
    pub(crate) fn awaits_futex(&self) -> bool {
        self.image
            .as_ref()
            .is_ok_and(|image| image.thread.cpu.await_futex_next())
    }
}

impl ReturnedThread {
    /// Receives frames up to the `Thread` frame, which `inspect` sees even if memory is short.
    fn receive(
        deputy: &Deputy,
        inspect: impl FnOnce(&Frame) -> Result,
    ) -> Result<Result<KBox<Self>, MigrationError>> {
        let (mut fault, mut undelivered, mut is_complete) = (None, KVVec::new(), true);
        let mut reader = ImageReader::new(deputy);
        let frame = loop {
            let frame = reader.next_part()?;
            match frame.kind() {
                Kind::Fault => fault = Some(frame.read::<Fault>()?),
                Kind::Signal if undelivered.len() < MAX_UNDELIVERED => {
                    let delivery = image::signals::read(&frame)?;
                    is_complete &= undelivered.push(delivery, GFP_KERNEL).is_ok();
                }
                Kind::Abort => return refusal(&frame).map(Err),
                Kind::Thread => break frame,
                _ => return Err(EPROTO),
            }
        };
        inspect(&frame)?;
        let thread = match ThreadImage::decode(frame.payload()) {
            Err(error) if error == ENOMEM => return Ok(Err(MigrationError::NoMemory)),
            thread => thread?,
        };
        // The guest has never had the temporary mask of a call that was interrupted at home.
        if !signal::has_call_mask() {
            signal::set_blocked(thread.blocked);
        }
        let is_unmapped = fault.is_some_and(|it| signal::is_unmapped(&it.info));
        let returned = Self {
            thread,
            fault,
            retries: is_unmapped && deputy.mirror.is_outdated(),
            undelivered,
        };
        let boxed = KBox::new(returned, GFP_KERNEL).ok().filter(|_| is_complete);
        Ok(boxed.ok_or(MigrationError::NoMemory))
    }

    /// Returns whether the thread has signal state that a new guest could not continue with.
    fn needs_home(&self) -> bool {
        // The signal that has ended this call is unblocked only by the call's temporary mask.
        let ended_by_signal = signal::has_call_mask() && !self.thread.cpu.is_interrupted();
        // The guest of a stopped thread would restart its call, which might succeed.
        let is_stopped = signal::stop_pending();
        self.fault.is_some() || !self.undelivered.is_empty() || ended_by_signal || is_stopped
    }

    /// Returns whether a signal must be handled before the program continues on a guest: the thread
    /// may have sent the signal itself. A call that is restarted meets the signal anyway.
    pub(crate) fn is_signalled(&self) -> bool {
        let cpu = &self.thread.cpu;
        signal::pending() && !cpu.is_interrupted() && !cpu.await_futex_next()
    }

    /// Encodes the thread for its migration to another node. The guest of a process that `is_held`
    /// asks home before it enters user mode.
    pub(crate) fn encode(
        &mut self,
        thread: &Arc<ThreadState>,
        is_held: bool,
    ) -> Result<ThreadPart> {
        let is_signalled = is_held || self.is_signalled();
        self.thread.task.set_signalled(is_signalled);
        self.thread.to_part(thread)
    }

    /// Makes this the state of the current task, whose address space is an ordinary one again.
    pub(crate) fn install(&self, state: &ThreadState) -> Result {
        let ThreadImage { task, cpu, .. } = &self.thread;
        task.continue_wait(state, cpu);
        task.install_registrations()?;
        cpu.install()?;
        if let Some(fault) = self.fault.as_ref().filter(|_| !self.retries) {
            cpu::set_trap(&Trap {
                number: fault.trap,
                error: fault.error,
                address: fault.address,
            });
            signal::force(&fault.info);
        }
        self.queue_undelivered()?;
        // An interrupted call is restarted here, or ended by a signal.
        signal::raise_restart();
        Ok(())
    }

    /// Queues the signals that the guest has not delivered.
    ///
    /// Each was sent with the mask of the handlers before it. None of these has run, so the mask
    /// stays as it is, or is the temporary mask of the call that the first signal has ended.
    fn queue_undelivered(&self) -> Result {
        let Some(first) = self.undelivered.first() else {
            return Ok(());
        };
        let mask = first.saved.map_or(signal::blocked(), |_| first.blocked);
        self.undelivered
            .iter()
            .rev()
            .try_for_each(image::signals::deliver)?;
        signal::set_blocked(mask);
        Ok(())
    }
}

/// Returns the reason in an `Abort` frame.
fn refusal(frame: &Frame) -> Result<MigrationError> {
    Ok(MigrationError::from_peer(frame.read::<Abort<'_>>()?.reason))
}

impl Deputy {
    /// Requests the memory of a quiesced process, and passes each frame to `sink`. Returns the sum
    /// of the page counts that `sink` returns.
    ///
    /// After a failure the guest is asked to stop, and the frames on their way are dropped. The
    /// caller holds a [`PriorityBoost`].
    pub(crate) fn recv_memory(
        &self,
        mut sink: impl FnMut(Frame) -> Result<u64, MigrationError>,
    ) -> Result<u64, MigrationError> {
        let lost = MigrationError::GuestLost;
        self.stream.send(0, &MemoryRequest {}).map_err(lost)?;
        let mut reader = ImageReader::new(self);
        let mut pages = Ok(0);
        loop {
            let frame = reader.next_part().map_err(lost)?;
            // A node that is being drained waits for only so long.
            if reader.is_evicted || cluster::settings().bring {
                PriorityBoost::raise();
            }
            match frame.kind() {
                Kind::Pages | Kind::Zeros if pages.is_err() => {}
                Kind::Pages | Kind::Zeros => {
                    pages = pages.and_then(|sum| Ok(sum + sink(frame)?));
                    if pages.is_err_and(|it| !matches!(it, MigrationError::GuestLost(_))) {
                        // If this fails, the guest sends everything.
                        let _ = self.pages.ask(&CancelMemory {});
                    }
                }
                Kind::ImageEnd => return pages,
                Kind::Abort => return pages.and(Err(refusal(&frame).map_err(lost)?)),
                _ => return Err(lost(EPROTO)),
            }
            if let Err(MigrationError::GuestLost(_)) = pages {
                return pages;
            }
        }
    }

    /// Lets another node read the memory of a quiesced process.
    pub(crate) fn lend_memory(&self, lend: &Lend) -> Result<(), MigrationError> {
        let lost = MigrationError::GuestLost;
        self.stream.send(0, lend).map_err(lost)?;
        let frame = ImageReader::new(self).next_part().map_err(lost)?;
        match frame.kind() {
            Kind::ImageEnd => Ok(()),
            Kind::Abort => Err(refusal(&frame).map_err(lost)?),
            _ => Err(lost(EPROTO)),
        }
    }

    /// Like [`Self::recv_memory`], but on several lanes if the process is large enough.
    fn collect_memory(
        &self,
        mut sink: impl FnMut(Frame) -> Result<u64, MigrationError>,
    ) -> Result<u64, MigrationError> {
        let home = cluster::id_self().unwrap_or(self.node);
        let (lend, collect) = lanes::plan(self.pages.size.needed(), self.node, home);
        if collect.lanes == 1 {
            return self.recv_memory(sink);
        }
        self.lend_memory(&lend)?;
        let Ok(mut lanes) = Lanes::open(&self.stream, collect) else {
            return self.recv_memory(sink);
        };
        let failure = |error| match self.stream.connection().is_open() {
            true => MigrationError::from(error),
            false => MigrationError::GuestLost(error),
        };
        // Each frame covers at least a page. The stack may have grown since the last call.
        let (mut pages, most_frames) = (0, self.mm().statm().size.saturating_mul(2));
        for _ in 0..most_frames {
            let Some(frame) = lanes.next().map_err(failure)? else {
                return Ok(pages);
            };
            if cluster::settings().bring {
                PriorityBoost::raise();
            }
            pages += sink(frame)?;
        }
        Err(MigrationError::Protocol)
    }

    /// Installs the private memory of a quiesced process at home. Returns the number of pages.
    pub(crate) fn fetch_memory(&self) -> Result<u64, MigrationError> {
        let injected = fault_inject::hit(Point::ReturnMemory).map_err(|_| MigrationError::NoMemory);
        let mut room = self.pages.size.take_room();
        let room = room.as_mut().ok_or(MigrationError::NoMemory)?;
        // The pages must not be charged twice.
        self.claim.hide();
        let pages = self.collect_memory(|frame| {
            injected?;
            let count = match frame.read::<Zeros>() {
                Ok(zeros) => zeros.place().map_or(0, |(_, count)| count),
                Err(_) => frame.place().map_or(0, |(_, count)| count),
            };
            if !room.install((count * PAGE) as u64) {
                return Err(MigrationError::NoMemory);
            }
            image::memory::install(frame, self.mm()).map_err(|error| {
                if error == ENOSPC {
                    self.note_full(kernel::current!());
                } else if error != ENOMEM {
                    return MigrationError::GuestLost(error);
                }
                // The guest keeps its pages until home has room for them.
                MigrationError::NoMemory
            })
        })?;
        self.apply_truncations()?;
        Ok(pages)
    }
}

/// Receives the frames of an image, and detects a guest that makes no progress.
struct ImageReader<'a> {
    deputy: &'a Deputy,
    /// The end of the pages received so far. They arrive in ascending order.
    end: u64,
    /// The time by which more pages must have arrived.
    stalls: Deadline,
    /// The guest's node has asked the guest to leave.
    is_evicted: bool,
}

impl<'a> ImageReader<'a> {
    fn new(deputy: &'a Deputy) -> Self {
        Self {
            deputy,
            end: 0,
            stalls: Deadline::ms(limits::IMAGE_STALLS_MS),
            is_evicted: false,
        }
    }

    /// Returns the next frame. It may be late as long as the guest's node responds: that node may
    /// have to read pages from swap.
    fn next_part(&mut self) -> Result<Frame> {
        loop {
            let received = self
                .deputy
                .stream
                .recv_part(Deadline::ms(limits::IMAGE_PART_MS));
            let is_patient = self.deputy.stream.connection().is_patient();
            if received.as_ref().is_ok_and(|frame| self.advances(frame)) || is_patient {
                self.stalls = Deadline::ms(limits::IMAGE_STALLS_MS);
            } else if self.stalls.is_over() {
                return Err(ETIMEDOUT);
            }
            match received {
                Err(error) if error == ETIMEDOUT && (is_patient || self.deputy.node_responds()) => {
                }
                // The guest is already leaving the node that wants to evict it.
                Ok(frame) if frame.kind() == Kind::Evict => self.is_evicted = true,
                received => return received,
            }
        }
    }

    fn advances(&mut self, frame: &Frame) -> bool {
        let end = frame
            .place()
            .map_or(0, |(addr, count)| addr + (count * PAGE) as u64);
        let advances = end > self.end;
        self.end = self.end.max(end);
        advances
    }
}
