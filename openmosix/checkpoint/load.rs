// SPDX-License-Identifier: GPL-2.0-only

//! Replaces the state of the current process with an image from a tool.
//!
//! The tool creates the mappings and all other resources with [`calls`]. The frames
//! are those of a save. A `HomeState` frame follows each `Thread` frame, and the current thread's
//! pair is the last one. New tasks get the next free id, which the owner of the pid namespace can
//! set. A child that is created during a load shares the pages that have arrived so far.

use super::{
    calls, identity,
    sandbox::{
        self,
        FileConfinement, //
    },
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
        channel::Channel,
        stream::{
            Frame,
            ImageSink, //
        },
    },
    process::{
        freeze::{
            FreezeRequest,
            LoadedThread, //
        },
        log,
        thread::ThreadState,
        Process, //
    },
    sys::{
        self,
        checkpoint::{
            self as raw,
            RawHomeState, //
        },
        guest::{
            start_child,
            start_thread,
            FirstStep, //
        },
        mm::AddressSpace,
        signal,
        task::{
            self,
            Registrations, //
        },
    },
    task_state::attach_process,
    wire::{
        checkpoint::{
            CallResult,
            ForkRequest,
            HomeState,
            QueuedSignals,
            SharedSignals,
            MAX_CPU_NS, //
        },
        image::THREADS,
        Kind, //
    },
};
use kernel::{
    bindings,
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Release, //
        },
        Arc, //
    },
    task::Task, //
};

/// The initialization of openMosix has succeeded.
static IS_STARTED: Atomic<bool> = Atomic::new(false);

/// Initializes this module. Until then, no tool can open a process.
pub(crate) fn start() {
    IS_STARTED.store(true, Release);
}

/// Returns the process of a task, and enables the hooks if the node has never been configured.
pub(super) fn attach(task: &Task) -> Result<Arc<Process>> {
    if !IS_STARTED.load(Acquire) {
        return Err(ENODEV);
    }
    sys::activate();
    attach_process(task)
}

/// A child that is held until a tool has loaded an image into it, or that exits at once.
struct EmptyChild {
    status: Option<u16>,
}

impl FirstStep for EmptyChild {
    fn take(&self) -> Result {
        if self.status.is_some() {
            return Err(ECANCELED);
        }
        attach(&task::current())?.set_held(true);
        task::raise_resume();
        Ok(())
    }

    fn exit_status(&self) -> u16 {
        self.status.unwrap_or(bindings::SIGKILL as u16)
    }
}

/// A thread that installs its state on its way to user mode.
struct EmptyThread;

impl FirstStep for EmptyThread {
    fn take(&self) -> Result {
        attach(&task::current())?;
        task::raise_resume();
        Ok(())
    }

    fn exit_status(&self) -> u16 {
        bindings::SIGKILL as u16
    }
}

/// Creates the child that `frame` requests, and sends its id.
pub(super) fn fork(FreezeRequest { channel, tool, .. }: &FreezeRequest, frame: &Frame) -> Result {
    let request: ForkRequest = frame.read()?;
    let status = match request.status {
        -1 => None,
        // The low bits are the signal that has ended the child, or 0.
        status if status & 0x7f <= signal::COUNT as i32 => Some(u16::try_from(status)?),
        _ => return Err(EINVAL),
    };
    if request.exit_signal > signal::COUNT as u32 {
        return Err(EINVAL);
    }
    let flags = u64::from(request.is_sibling != 0) * u64::from(bindings::CLONE_PARENT);
    let start = || {
        sandbox::check_clone(tool, flags | u64::from(request.exit_signal))?;
        start_child(flags, request.exit_signal, 0, EmptyChild { status })
    };
    channel.send_part(&CallResult {
        result: create_task(channel, start)?,
        buffer: &[],
    })
}

/// Returns the id of the task that `start` creates, or a negative error number.
fn create_task(channel: &Channel, start: impl Fn() -> Result<u32>) -> Result<i64> {
    let call = || start().map_or_else(|error| i64::from(error.to_errno()), i64::from);
    calls::repeat_if_interrupted(channel, call)
}

/// Receives the frames that follow `ImageStart`. The current task is the only thread so far.
pub(super) fn receive_image(
    process: &Process,
    thread_state: &ThreadState,
    request: &FreezeRequest,
) -> Result {
    let FreezeRequest { channel, tool, .. } = request;
    sandbox::check_image(tool)?;
    process.set_held(true);
    process.assume_all_features();
    // These addresses are about to be unmapped.
    task::set_registrations(&Registrations::default());
    // The new threads inherit this mask, so no handler runs before their registers are complete.
    signal::set_blocked(u64::MAX);
    let (mm, (_, own_id)) = (AddressSpace::current()?, task::id(&task::current()));
    let (mut has_registers, mut confinement) = (false, None);
    let files = FileConfinement::default();
    let next = || channel.recv(|| Ok(()));
    loop {
        let frame = next()?;
        match frame.kind() {
            Kind::RemoteCall => calls::run(request, &frame, Some(&files))?,
            Kind::ForkRequest if process.threads().count() == 1 => fork(request, &frame)?,
            Kind::ForkLeader if process.threads().count() == 1 => {
                identity::fork_leader(request, &frame)?
            }
            Kind::ConfineThread => confinement = Some(sandbox::for_thread(tool, &frame)?),
            Kind::Mm => image::vmas::install_numbers(&frame).map(drop)?,
            Kind::Signals => {
                image::signals::install(&frame)?;
                signal::set_blocked(u64::MAX);
            }
            Kind::SharedSignals => queue(frame.read::<SharedSignals<'_>>()?.queued, true)?,
            Kind::Pages => {
                fault_inject::hit(Point::RestartCopy)?;
                image::memory::install(frame, &mm)?;
            }
            Kind::Thread => {
                let id = image::thread::id(&frame)?;
                sandbox::check_thread(tool, &frame, id != own_id)?;
                let (thread, home, confinement) = (frame, next()?, confinement.take());
                let loaded = KBox::new(
                    LoadedThread {
                        id,
                        thread,
                        home,
                        confinement,
                    },
                    GFP_KERNEL,
                )?;
                if id == own_id && !has_registers {
                    install(thread_state, &loaded)?;
                    has_registers = true;
                } else if !has_registers && process.threads().count() as usize <= THREADS {
                    process.load_thread(loaded, || start_thread_as(channel, id))?;
                } else {
                    return Err(EPROTO);
                }
                let (result, buffer) = (id.into(), &[]);
                channel.send_part(&CallResult { result, buffer })?;
            }
            Kind::ImageEnd if has_registers => break,
            _ => return Err(EPROTO),
        }
    }
    sys::huge::collapse(&mm);
    // The tool may have requested a migration, which precedes the next freeze.
    process.await_reservation()
}

/// Adds a thread to the current process. Fails with `EEXIST` unless it gets the id `id`.
fn start_thread_as(channel: &Channel, id: u32) -> Result<u32> {
    match create_task(channel, || start_thread(0, EmptyThread))? {
        started if started == i64::from(id) => Ok(id),
        errno if errno < 0 => Err(Error::from_errno(errno as i32)),
        _ => Err(EEXIST),
    }
}

fn queue(queued: QueuedSignals<'_>, shared: bool) -> Result {
    queued
        .iter()
        .try_for_each(|info| raw::queue_signal(&info?, shared))
}

/// Installs the state that a tool has sent for the current thread, if there is any. The process
/// dies if that state is invalid.
pub(crate) fn install_thread(process: &Process, thread: &ThreadState) {
    process.take_loaded(|loaded| {
        if let Err(error) = install(thread, loaded) {
            log::kill_current(fmt!("its checkpoint has an invalid thread: {error:?}"));
        }
    });
}

fn install(thread: &ThreadState, loaded: &LoadedThread) -> Result {
    let image = ThreadImage::decode(loaded.thread.payload())?;
    let home: HomeState<'_> = loaded.home.read()?;
    // A kick has interrupted the call of the tool's process, not one of the program.
    let _ = task::take_kick();
    image.task.install_name();
    image.task.install_personality();
    image.task.install_registrations()?;
    image.cpu.install()?;
    thread.set_progress(&home.progress)?;
    image.task.continue_wait(thread, &image.cpu);
    raw::set_home_state(&RawHomeState {
        cpu_ns: home.cpu_ns.min(MAX_CPU_NS),
        timer_slack_ns: home.timer_slack_ns,
        parent_death_signal: home.parent_death_signal,
        restart: home.restart.into(),
    })?;
    queue(home.queued, false)?;
    if let Some(confinement) = &loaded.confinement {
        confinement.enter()?;
    }
    signal::set_blocked(image.blocked);
    Ok(())
}
