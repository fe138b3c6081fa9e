// SPDX-License-Identifier: GPL-2.0-only
//! Translates the saved signal state and threads into frames.

use super::sandbox::Builders;
use super::tree::set_next_id;
use crate::error::{Context, Result};
use crate::image::{Arg, Image, call, unexpected, words};
use crate::manifest::{Bytes, Done, Process, Progress, Restart, Scheduling, Thread};
use pure::wire::Flags;
use pure::wire::checkpoint::{
    CallProgress, HeadRequest, HomeState, ProgressKind, RestartKind, RestartRecord, SharedSignals,
};
use pure::wire::image::{self, SIGNALS, Signals, TaskRecord};
use pure::wire::{Kind, Records, Table};

const IOPRIO_WHO_PROCESS: i32 = 1;

/// Returns the size of the extended registers on this node, which any frozen process shows.
pub(super) fn extended_size(image: &Image) -> Result<usize> {
    image.send(&HeadRequest {})?;
    let mut size = 0;
    loop {
        let frame = image.recv(Kind::HomeState.max_len())?;
        match frame.kind {
            Kind::Thread => size = frame.read::<image::Thread<'_>>()?.xstate.len(),
            Kind::ImageEnd => return Ok(size),
            _ => {}
        }
    }
}

fn queued(pending: &[Bytes]) -> Vec<u8> {
    pending.iter().flat_map(|info| &info.0).copied().collect()
}

/// Sends the signal actions, and the signals that are pending for the process.
pub(super) fn load_signals(image: &Image, process: &Process) -> Result<()> {
    let mut actions = [[0; 4]; SIGNALS];
    process.actions.iter().for_each(|it| actions[it.signal as usize - 1] = it.sigaction);
    let actions = words(actions.as_flattened());
    image
        .send(&Signals { blocked: 0, actions: Table::new(&actions).map_err(|_| unexpected())? })?;
    image.send(&SharedSignals {
        queued: Records::new(&queued(&process.pending)).map_err(|_| unexpected())?,
    })
}

/// Creates the threads. The existing one takes its state last, so the others do not inherit its
/// sandbox.
pub(super) fn load_all(
    image: &Image,
    process: &Process,
    extended_size: usize,
    builders: &mut Builders<'_>,
) -> Result<()> {
    let (own, others): (Vec<_>, Vec<_>) =
        process.threads.iter().partition(|it| it.id == process.identity.id);
    for thread in others.into_iter().chain(own) {
        let confined = builders.confine_thread(image, &thread.sandbox);
        confined
            .and_then(|()| load(image, thread, extended_size))
            .about(format_args!("thread {}", thread.id))?;
        schedule(image, thread.id, &thread.scheduling);
    }
    Ok(())
}

fn task_record(thread: &Thread) -> TaskRecord {
    let mut comm = [0; 16];
    comm.iter_mut().zip(thread.name.bytes()).for_each(|(to, byte)| *to = *byte);
    let [rseq_len, rseq_sig, rseq_cpu, rseq_cid, rseq_node] = thread.rseq_fields;
    let [altstack, altstack_size, altstack_flags] = thread.signal_stack;
    TaskRecord {
        comm,
        rseq: thread.rseq,
        rseq_len,
        rseq_sig,
        rseq_cpu,
        rseq_cid,
        rseq_node,
        robust: thread.robust_list,
        clear_child_tid: thread.clear_tid,
        altstack,
        altstack_size,
        altstack_flags,
        personality: thread.personality,
        waited_ns: thread.futex_waited,
        // The rest only concerns a guest.
        monotonic_ahead: 0,
        boottime_ahead: 0,
        realtime_ahead: 0,
        stack_soft: 0,
        stack_hard: 0,
        space: 0,
        space_pages: 0,
        cpus: 0,
        flags: Flags::none(),
    }
}

fn call_progress(progress: Option<&Progress>) -> CallProgress {
    let (kind, value) = match progress.map(|it| it.done) {
        None => (ProgressKind::None, 0),
        Some(Done::Nothing) => (ProgressKind::Nothing, 0),
        Some(Done::Transferred(count)) => (ProgressKind::Part, count),
        Some(Done::Waited(time)) => (ProgressKind::Waited, time),
        Some(Done::WaitedSinceStop(time)) => (ProgressKind::Restarts, time),
        Some(Done::Ended(result)) => (ProgressKind::Ended, result),
    };
    let (nr, args) = progress.map_or((0, [0; 6]), |it| (it.call, it.arguments));
    CallProgress { kind: kind.into(), nr, args, value }
}

fn restart_record(restart: Option<Restart>) -> RestartRecord {
    let (kind, number, addr, left_ns) = match restart {
        None => (RestartKind::None, 0, 0, 0),
        Some(Restart::Sleep { clock, remainder, left }) => {
            (RestartKind::Sleep, clock, remainder, left)
        }
        Some(Restart::Poll { descriptors, count, left }) => {
            (RestartKind::Poll, count, descriptors, left)
        }
    };
    RestartRecord { kind: kind.into(), number, addr, left_ns }
}

fn load(image: &Image, thread: &Thread, extended_size: usize) -> Result<()> {
    set_next_id(thread.id)?;
    image.send(&image::Thread {
        id: thread.id,
        blocked: thread.blocked,
        state: task_record(thread),
        registers: words(&thread.registers).try_into().map_err(|_| unexpected())?,
        xstate: &thread.extended.join(extended_size)?,
    })?;
    image.send(&HomeState {
        cpu_ns: thread.cpu_time,
        timer_slack_ns: thread.timer_slack,
        parent_death_signal: thread.parent_death_signal,
        progress: call_progress(thread.progress.as_ref()),
        restart: restart_record(thread.restart),
        queued: Records::new(&queued(&thread.pending)).map_err(|_| unexpected())?,
    })?;
    image.recv_result(0).map(drop)
}

/// Applies the parameters as far as the caller's rights and this node's CPUs allow.
fn schedule(image: &Image, id: u32, Scheduling { policy, nice, io_priority, cpus }: &Scheduling) {
    if *policy != 0 {
        let _ = call!(image, SYS_sched_setscheduler, id, *policy, Arg::Room(4));
    }
    let _ = call!(image, SYS_setpriority, libc::PRIO_PROCESS, id, *nice);
    if *io_priority != 0 {
        let _ = call!(image, SYS_ioprio_set, IOPRIO_WHO_PROCESS, id, *io_priority);
    }
    if let Some(Bytes(mask)) = cpus {
        let _ = call!(image, SYS_sched_setaffinity, id, mask.len(), Arg::Data(mask));
    }
}
