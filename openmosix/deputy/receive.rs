// SPDX-License-Identifier: GPL-2.0-only

//! The user part comes home.
//!
//! ```text
//! guest                         deputy
//!   ComeHome, image…  ─────▶    pages go where they belong, the rest is kept
//!                     ◀─────    Commit: the process is home's. Or Abort: go on where you are
//!   ends
//! ```
//!
//! A guest that cannot send all of it says `Abort` instead of the rest, and gets that verdict.
//!
//! Once the guest has sent the whole image it only waits for the verdict, so home may go on at once.

use super::{
    family,
    table,
    Deputy, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    image::{
        self,
        cpu::Registers,
        task::ArrivedTask, //
    },
    limits,
    link::{
        stream::Frame,
        Deadline, //
    },
    process::{
        halt::Homecoming,
        record::{
            Stage,
            Timer, //
        },
        thread::ThreadState,
        Process, //
    },
    sys::{
        cpu::{
            self,
            Trap, //
        },
        family::KINDS,
        mm::PAGE,
        signal,
        task::Hurry,
        wait::sleep_ms, //
    },
    wire::{
        life::{
            Fault,
            MemoryAsked, //
        },
        prepare,
        Kind, //
    }, //
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// The most signals that a guest has yet to deliver.
const WAITING: usize = 4096;

/// Milliseconds by which the parent of a `vfork()` child may exit later at home than on its node.
const ORPHAN_MS: u32 = 1_000;

/// A user part that has come home, complete but for what the current task has to take over.
pub(crate) struct Arrived {
    cpu: Registers,
    task: ArrivedTask,
    fault: Option<Fault>,
    /// Signals that home has sent and that have not been delivered.
    waiting: KVVec<signal::Delivery>,
    /// How long it took, up to here; with one thread of several.
    pub(crate) timer: Option<Timer>,
}

/// Takes in the image that follows; `None` when that failed and the guest goes on where it is.
#[inline(never)]
pub(super) fn take_in(deputy: &Deputy, process: &Process) -> Result<Option<KBox<Arrived>>> {
    let _hurry = Hurry::begin();
    let mut timer = Timer::start(process.next_epoch(), deputy.node().get(), 0);
    timer.enter(Stage::Copy);
    process.moves_on(timer.record());
    if process.threads() < 2 && !deputy.borrows() {
        // The memory that comes counts once.
        deputy.claim().hide();
    }
    let mut parts = ReturnedParts {
        alone: process.is_lonely() && !deputy.borrows(),
        ..ReturnedParts::default()
    };
    parts.receive(deputy)?;
    let (interrupted, stands, pages) = (parts.interrupted, parts.stands, parts.pages);
    let part = parts.join(deputy)?;
    let rejoins = part.as_ref().is_ok_and(|part| part.cpu.await_futex_next());
    if stands && rejoins {
        process.rejoins(&deputy.thread);
    }
    let part = if deputy.borrows() {
        after_parent(deputy, process, part, timer)?
    } else if stands {
        with_others(deputy, process, part, timer)?
    } else {
        let part = settle(deputy, process, part.map(|part| (part, pages)), timer)?;
        // Others that were to come have ended.
        process.settle_home(part.is_ok());
        part
    };
    match part {
        Ok(arrived) => {
            // The image is whole: the guest waits for nothing but this.
            let _ = deputy.stream.say(0, &prepare::Commit {});
            Ok(Some(arrived))
        }
        Err(failure) => {
            process.rejoined(&deputy.thread);
            if interrupted {
                // It makes that call again where it is, as if home had never wanted it.
                deputy.hold();
            }
            signal::end_call_mask();
            let reason = failure as u16;
            deputy
                .stream
                .say(0, &prepare::Abort { reason, text: &[] })?;
            Ok(None)
        }
    }
}

/// A part of a process that has come home, or why it cannot stay.
type Part = Result<KBox<Arrived>, prepare::Reason>;

/// Takes in a `vfork()` child. Its parent has brought the memory home, has failed to, or is dead.
fn after_parent(deputy: &Deputy, process: &Process, part: Part, timer: Timer) -> Result<Part> {
    let mm = deputy.mm();
    let deadline = Deadline::ms(ORPHAN_MS);
    while table::is_away(mm.id()) {
        if table::has_one_user(mm) && !mm.range_has(0, u64::MAX, KINDS) {
            return with_others(deputy, process, part, timer);
        }
        if deadline.is_over() {
            process.failed(timer.failed(prepare::Reason::Failed.words()));
            return Ok(Err(prepare::Reason::Failed));
        }
        sleep_ms(10)?;
    }
    // The guest cannot continue on its stale copy of the memory.
    let mut arrived = part.map_err(|_| ENOMEM)?;
    arrived.timer = Some(timer);
    Ok(Ok(arrived))
}

/// One of several threads has come home: waits for the others. The last one fetches the memory.
fn with_others(deputy: &Deputy, process: &Process, part: Part, timer: Timer) -> Result<Part> {
    let all = match process.come_home(part.is_ok())? {
        Homecoming::Settled(true) => return Ok(part),
        Homecoming::Settled(false) => return Ok(part.and(Err(prepare::Reason::Failed))),
        Homecoming::Settles(all) => all,
    };
    let settled = settle_for_all(deputy, process, part, all, timer);
    // The other threads wait for the outcome even if they are killed.
    process.settle_home(matches!(settled, Ok(Ok(_))));
    settled
}

/// Completes the return in the last thread to arrive. `all` says that every thread can stay.
fn settle_for_all(
    deputy: &Deputy,
    process: &Process,
    part: Part,
    all: bool,
    timer: Timer,
) -> Result<Part> {
    let whole = match part {
        Ok(part) if all => take_memory(deputy)?.map(|pages| (part, pages)),
        part => Err(part.err().unwrap_or(prepare::Reason::Failed)),
    };
    let settled = settle(deputy, process, whole, timer)?.map(|mut part| {
        // Before one of the others goes on, perhaps to another node.
        if let Some(timer) = part.timer.take() {
            process.arrived(timer.done());
        }
        part
    });
    Ok(settled)
}

/// Has the guest's node send the memory of a process all of whose threads stand; returns how many pages there were.
fn take_memory(deputy: &Deputy) -> Result<Result<u64, prepare::Reason>> {
    let mut memory = ReturnedParts::default();
    deputy.claim().hide();
    deputy.stream.say(0, &MemoryAsked {})?;
    memory.receive(deputy)?;
    Ok(memory.failure.map_or(Ok(memory.pages), Err))
}

/// All of a process is here, with so many pages, or it cannot stay.
fn settle(
    deputy: &Deputy,
    process: &Process,
    whole: Result<(KBox<Arrived>, u64), prepare::Reason>,
    mut timer: Timer,
) -> Result<Part> {
    let mut whole = whole.and_then(|whole| {
        // A guest that goes on has yet to hear of them.
        deputy.heed_news().map_err(|_| prepare::Reason::Memory)?;
        Ok(whole)
    });
    if let Some(kin) = process.family() {
        whole = family::rejoin(&kin, whole)?;
        if whole.is_ok() {
            process.leave(&kin);
            let (_, stood_us) = timer.clone().done().copied();
            process.has_used_familys(stood_us / 1_000);
        }
    }
    let settled = whole.map(|(mut arrived, pages)| {
        timer.add_pages(pages);
        timer.enter(Stage::Commit);
        arrived.timer = Some(timer.clone());
        // A task that is reading the memory of the guest has its answer, or finds it at home.
        deputy.let_go();
        arrived
    });
    Ok(settled.inspect_err(|failure| {
        if !process.is_lonely() {
            // It was yet to be carried out.
            let _ = process.take_order();
        }
        process.failed(timer.failed(failure.words()));
        deputy.mm().release();
    }))
}

/// The image of a guest that leaves its node, as it comes.
pub(crate) struct ImageReader<'a> {
    deputy: &'a Deputy,
    /// Where the pages end that are here.
    end: u64,
    /// When there has to be more.
    until: Deadline,
}

impl<'a> ImageReader<'a> {
    /// Nothing of it is here yet.
    pub(crate) fn new(deputy: &'a Deputy) -> Self {
        Self {
            deputy,
            end: 0,
            until: Deadline::ms(limits::IMAGE_STALLS_MS),
        }
    }

    /// The next part. It may be late as long as that node answers: there may be pages to be brought in from swap. But
    /// whatever else it says, there have to be more pages now and then, or the end.
    pub(crate) fn next_part(&mut self) -> Result<Frame> {
        loop {
            let deadline = Deadline::ms(limits::IMAGE_PART_MS);
            let heard = self.deputy.stream.hear_part(deadline);
            if heard.as_ref().is_ok_and(|frame| self.gets_on(frame)) {
                self.until = Deadline::ms(limits::IMAGE_STALLS_MS);
            } else if self.until.is_over() {
                return Err(ETIMEDOUT);
            }
            match heard {
                Err(error) if error == ETIMEDOUT && self.deputy.is_answered_for() => {}
                heard => return heard,
            }
        }
    }

    /// Does a frame bring pages behind those that are here? They come in order.
    fn gets_on(&mut self, frame: &Frame) -> bool {
        let end = frame
            .place()
            .map_or(0, |(addr, count)| addr + (count * PAGE) as u64);
        let more = end > self.end;
        self.end = self.end.max(end);
        more
    }
}

/// The parts of an image that are here.
#[derive(Default)]
struct ReturnedParts {
    cpu: Option<Registers>,
    task: Option<ArrivedTask>,
    fault: Option<Fault>,
    waiting: KVVec<signal::Delivery>,
    pages: u64,
    /// Why it stays where it is.
    failure: Option<prepare::Reason>,
    /// The process has no other threads.
    alone: bool,
    /// Other threads are yet to come, and the memory.
    stands: bool,
    /// The process comes with a call that was interrupted, and has yet to be restarted.
    interrupted: bool,
}

impl ReturnedParts {
    /// Receives all of them. A failure is told at the end, when the guest listens again.
    fn receive(&mut self, deputy: &Deputy) -> Result {
        self.failure = fault_inject::hit(Point::ReturnMemory)
            .err()
            .map(|_| prepare::Reason::Memory);
        let mut coming = ImageReader::new(deputy);
        loop {
            let frame = coming.next_part()?;
            let kind = frame.kind();
            if self.failure.is_some() && matches!(kind, Kind::Pages | Kind::Zeros) {
                continue;
            }
            match self.take(deputy, frame) {
                // The guest keeps its pages until home has room for them.
                Err(error) if error == ENOMEM || error == ENOSPC => {
                    if error == ENOSPC {
                        deputy.note_full(kernel::current!());
                    }
                    self.failure = Some(prepare::Reason::Memory)
                }
                taken => taken?,
            }
            if matches!(kind, Kind::ImageEnd | Kind::Abort | Kind::Stands) {
                return Ok(());
            }
        }
    }

    /// Takes one of them.
    fn take(&mut self, deputy: &Deputy, frame: Frame) -> Result {
        match frame.kind() {
            Kind::ImageStart | Kind::ImageEnd => {}
            Kind::Task => self.task = Some(ArrivedTask::read(&frame)?),
            Kind::Pages | Kind::Zeros => {
                self.pages += image::memory::install(frame, deputy.mm())?;
            }
            Kind::Cpu => {
                self.interrupted = Registers::comes_interrupted(&frame, self.alone)?;
                self.cpu = Some(Registers::read(&frame)?);
            }
            Kind::Signals => image::signals::install_mask(&frame)?,
            Kind::Fault => self.fault = Some(frame.read()?),
            Kind::Signal if self.waiting.len() < WAITING => {
                let delivery = image::signals::read(&frame)?;
                self.waiting.push(delivery, GFP_KERNEL)?;
            }
            Kind::Abort => {
                let reason =
                    prepare::Reason::from_number(frame.read::<prepare::Abort<'_>>()?.reason);
                self.failure = Some(reason.unwrap_or(prepare::Reason::Failed));
            }
            Kind::Stands => self.stands = true,
            // It leaves that node already.
            Kind::Evict => {}
            _ => return Err(EPROTO),
        }
        Ok(())
    }

    /// Makes a user part of them.
    fn join(self, deputy: &Deputy) -> Result<Part> {
        if let Some(failure) = self.failure {
            return Ok(Err(failure));
        }
        // An access that limits did not allow is tried once more if the limits have changed.
        let again = |fault: &Fault| deputy.is_outdated() && signal::is_unmapped(&fault.info);
        let arrived = Arrived {
            cpu: self.cpu.ok_or(EPROTO)?,
            task: self.task.ok_or(EPROTO)?,
            fault: self.fault.filter(|fault| !again(fault)),
            waiting: self.waiting,
            timer: None,
        };
        Ok(KBox::new(arrived, GFP_KERNEL).map_err(|_| prepare::Reason::Memory))
    }
}

impl Arrived {
    /// Has the current thread go on with a wait that has begun where it was.
    pub(crate) fn go_on_waiting(&self, thread: &ThreadState) {
        self.task.go_on_waiting(thread, &self.cpu);
    }

    /// Makes the current task whole, once its address space is an ordinary one again.
    pub(crate) fn install(&self) -> Result {
        self.task.install_registrations()?;
        self.cpu.install()?;
        if let Some(fault) = &self.fault {
            cpu::set_trap(&Trap {
                number: fault.trap,
                error: fault.error,
                address: fault.address,
            });
            signal::force(&fault.info);
        }
        self.deliver_again()?;
        // A call that was interrupted is restarted here, or ended by a signal.
        signal::raise_restart();
        Ok(())
    }

    /// Queues the signals that the guest has yet to deliver.
    ///
    /// Each was sent with what the handlers of those before it block. None of them runs yet, so the mask stays what it
    /// is; or what a call had made it for a while, if one that is among them has ended that.
    fn deliver_again(&self) -> Result {
        let Some(first) = self.waiting.first() else {
            return Ok(());
        };
        let mask = first.saved.map_or(signal::blocked(), |_| first.blocked);
        for delivery in self.waiting.iter().rev() {
            image::signals::deliver(delivery)?;
        }
        signal::set_blocked(mask);
        Ok(())
    }
}
