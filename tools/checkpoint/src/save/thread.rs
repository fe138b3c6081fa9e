// SPDX-License-Identifier: GPL-2.0-only
//! Translates the frames of a thread.

use crate::error::{Result, refuse};
use crate::image::{Arg, Image, call, word_at};
use crate::manifest::{Bytes, Done, ExtendedState, Progress, Restart, Scheduling, Thread};
use pure::wire::checkpoint::{
    CallProgress, HomeState, ProgressKind, QueuedSignals, RestartKind, RestartRecord,
};
use pure::wire::image;

/// The kernel's codes for a call that must be restarted, and the one for `restart_syscall()`.
const RESTART_CODES: std::ops::RangeInclusive<i64> = -516..=-512;
const RESTART_BLOCK: i64 = -516;
/// The size of an affinity mask for the largest kernels.
const MASK_SIZE: usize = 1024;
const IOPRIO_WHO_PROCESS: i32 = 1;

/// Returns the signals without `SIGSTOP`, which cannot wait in a process that is being loaded.
/// `Process::is_stopped` stands for it.
pub(super) fn pending(queued: QueuedSignals<'_>) -> Vec<Bytes> {
    let is_stop = |info: &[u8]| info.starts_with(&libc::SIGSTOP.to_le_bytes());
    queued.iter().flatten().filter(|info| !is_stop(info)).map(|info| Bytes(info.into())).collect()
}

/// Makes the registers repeat an interrupted call. The kernel has done so for a thread at home.
fn rewind(registers: &mut [u64; 27]) {
    let (result, call) = (registers[Thread::RAX] as i64, registers[Thread::ORIG_RAX]);
    if call as i64 >= 0 && RESTART_CODES.contains(&result) {
        registers[Thread::RAX] =
            if result == RESTART_BLOCK { libc::SYS_restart_syscall as u64 } else { call };
        registers[Thread::RIP] = registers[Thread::RIP].wrapping_sub(2);
    }
}

fn progress(CallProgress { kind, nr, args, value }: CallProgress) -> Option<Progress> {
    let done = match kind.variant()? {
        ProgressKind::Nothing => Done::Nothing,
        ProgressKind::Part => Done::Transferred(value),
        ProgressKind::Waited => Done::Waited(value),
        ProgressKind::Restarts => Done::WaitedSinceStop(value),
        ProgressKind::Ended => Done::Ended(value),
        ProgressKind::None => return None,
    };
    Some(Progress { call: nr, arguments: args, done })
}

fn restart(record: RestartRecord, registers: &[u64; 27]) -> Result<Option<Restart>> {
    let RestartRecord { kind, number, addr, left_ns: left } = record;
    let is_needed = registers[Thread::ORIG_RAX] as i64 >= 0
        && registers[Thread::RAX] == libc::SYS_restart_syscall as u64;
    Ok(match kind.variant() {
        Some(RestartKind::Sleep) => Some(Restart::Sleep { clock: number, remainder: addr, left }),
        Some(RestartKind::Poll) => Some(Restart::Poll { descriptors: addr, count: number, left }),
        Some(RestartKind::Other) if is_needed && is_sleep(registers[Thread::ORIG_RAX]) => {
            refuse!("one of its threads sleeps on a CPU-time or alarm clock")
        }
        _ => None,
    })
}

fn is_sleep(call: u64) -> bool {
    [libc::SYS_clock_nanosleep, libc::SYS_restart_syscall].contains(&(call as i64))
}

/// Combines the two frames of a thread.
pub(super) fn translate(frame: &image::Thread<'_>, home: &HomeState<'_>) -> Result<Thread> {
    let mut registers = std::array::from_fn(|index| word_at(&frame.registers, index));
    rewind(&mut registers);
    let state = &frame.state;
    Ok(Thread {
        id: frame.id,
        name: state.comm.into_iter().take_while(|byte| *byte != 0).collect::<Vec<u8>>().into(),
        registers,
        extended: ExtendedState::split(frame.xstate)?,
        blocked: frame.blocked,
        pending: pending(home.queued),
        signal_stack: [state.altstack, state.altstack_size, state.altstack_flags],
        rseq: state.rseq,
        rseq_fields: [
            state.rseq_len,
            state.rseq_sig,
            state.rseq_cpu,
            state.rseq_cid,
            state.rseq_node,
        ],
        robust_list: state.robust,
        clear_tid: state.clear_child_tid,
        personality: state.personality,
        cpu_time: home.cpu_ns,
        timer_slack: home.timer_slack_ns,
        parent_death_signal: home.parent_death_signal,
        futex_waited: state.waited_ns,
        progress: progress(home.progress),
        restart: restart(home.restart, &registers)?,
        ..Thread::default()
    })
}

/// Reads the scheduling parameters of thread `id`.
pub(super) fn scheduling(image: &Image, id: u32) -> Result<Scheduling> {
    let affinity = |id: u32| -> Result<Vec<u8>> {
        let mut reply = call!(image, SYS_sched_getaffinity, id, MASK_SIZE, Arg::Room(MASK_SIZE))?;
        Ok(reply.buffers.swap_remove(0)[..reply.value as usize].into())
    };
    let cpus = affinity(id)?;
    let count: u32 = cpus.iter().map(|byte| byte.count_ones()).sum();
    let online = nix::unistd::sysconf(nix::unistd::SysconfVar::_NPROCESSORS_ONLN)?.unwrap_or(0);
    Ok(Scheduling {
        policy: call!(image, SYS_sched_getscheduler, id)?.value as u32,
        nice: 20 - call!(image, SYS_getpriority, libc::PRIO_PROCESS, id)?.value as i32,
        io_priority: call!(image, SYS_ioprio_get, IOPRIO_WHO_PROCESS, id)
            .map_or(0, |it| it.value as u32),
        cpus: (i64::from(count) < online).then_some(Bytes(cpus)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewound(call: i64, result: i64) -> (i64, u64) {
        let mut registers = [100; 27];
        (registers[Thread::ORIG_RAX], registers[Thread::RAX]) = (call as u64, result as u64);
        rewind(&mut registers);
        (registers[Thread::RAX] as i64, registers[Thread::RIP])
    }

    #[test]
    fn only_interrupted_calls_are_rewound() {
        assert_eq!(rewound(libc::SYS_wait4, -512), (libc::SYS_wait4, 98));
        assert_eq!(rewound(libc::SYS_poll, -516), (libc::SYS_restart_syscall, 98));
        assert_eq!(rewound(libc::SYS_read, -4), (-4, 100));
        assert_eq!(rewound(-1, -512), (-512, 100));
    }
}
