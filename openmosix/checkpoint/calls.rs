// SPDX-License-Identifier: GPL-2.0-only

//! System calls that a frozen process makes for a tool.
//!
//! Most state of a process can be read and set with ordinary calls, but only by the process
//! itself. The kernel checks each of these calls as usual, so a restart grants no new right. The
//! seccomp filters that apply are those of the tool: see [`super::sandbox`].

use super::sandbox::FileConfinement;
use crate::{
    link::{
        channel::Channel,
        stream::{
            Frame,
            ImageSink, //
        },
    },
    process::freeze::FreezeRequest,
    queries::is_query,
    sys::{
        cpu,
        guest::Window,
        mm::PAGE,
        signal,
        task,
        uaccess::User, //
    },
    syscall::{
        Args,
        Memory, //
    },
    wire::checkpoint::{
        CallResult,
        RemoteCall,
        MAX_BUFFER, //
    },
};
use kernel::{
    alloc::KVVec,
    bindings::*,
    prelude::{
        Result,
        EFAULT,
        EINVAL,
        EPERM,
        GFP_KERNEL, //
    },
};

/// The calls that a process at home makes besides [queries](crate::queries). Each of them returns,
/// leaves the registers alone and creates no task.
const SETUP: &[u32] = &[
    __NR_accept,
    __NR_bind,
    __NR_capset,
    __NR_chdir,
    __NR_close,
    __NR_close_range,
    __NR_connect,
    __NR_dup3,
    __NR_epoll_create1,
    __NR_epoll_ctl,
    __NR_eventfd2,
    __NR_fcntl,
    __NR_flock,
    __NR_inotify_add_watch,
    __NR_inotify_init1,
    __NR_ioctl,
    __NR_ioprio_set,
    __NR_landlock_add_rule,
    __NR_landlock_create_ruleset,
    __NR_landlock_restrict_self,
    __NR_listen,
    __NR_lseek,
    __NR_madvise,
    __NR_membarrier,
    __NR_mmap,
    __NR_mprotect,
    __NR_mremap,
    __NR_msgctl,
    __NR_msgget,
    __NR_msgsnd,
    __NR_munmap,
    __NR_openat,
    __NR_openat2,
    __NR_pidfd_getfd,
    __NR_pidfd_open,
    __NR_prctl,
    __NR_prlimit64,
    __NR_rt_sigtimedwait,
    __NR_sched_setaffinity,
    __NR_sched_setscheduler,
    __NR_seccomp,
    __NR_semctl,
    __NR_semget,
    __NR_semop,
    __NR_sendto,
    __NR_setitimer,
    __NR_setns,
    __NR_setpgid,
    __NR_setpriority,
    __NR_setsid,
    __NR_setsockopt,
    __NR_shmat,
    __NR_shmctl,
    __NR_shmdt,
    __NR_shmget,
    __NR_shutdown,
    __NR_signalfd4,
    __NR_socket,
    __NR_socketpair,
    __NR_timer_create,
    __NR_timer_settime,
    __NR_timerfd_create,
    __NR_timerfd_settime,
    __NR_umask,
    __NR_waitid,
    __NR_write,
];

fn is_allowed(call: &RemoteCall<'_>, may_set_up: bool) -> bool {
    is_query(call) || (may_set_up && SETUP.contains(&call.nr))
}

/// Makes the call in `frame`, and sends the result. Only with `setup` may it be one of [`SETUP`].
pub(super) fn run(
    request: &FreezeRequest,
    frame: &Frame,
    setup: Option<&FileConfinement>,
) -> Result {
    let FreezeRequest { channel, tool, .. } = request;
    let call: RemoteCall<'_> = frame.read()?;
    if !is_allowed(&call, setup.is_some()) {
        return Err(EPERM);
    }
    // These calls could unmap the window, whose address the tool does not know.
    let changes_layout =
        [__NR_mmap, __NR_mremap, __NR_munmap, __NR_shmat, __NR_shmdt].contains(&call.nr);
    if call.buffer.len() > MAX_BUFFER || (changes_layout && !call.buffer.is_empty()) {
        return Err(EINVAL);
    }
    let mut buffer = KVVec::new();
    buffer.extend_from_slice(call.buffer, GFP_KERNEL)?;
    let make = |args: &Args| {
        let plain = || cpu::call(call.nr, args);
        repeat_if_interrupted(channel, || match setup {
            _ if !tool.filters.permit(call.nr, args) => EPERM.to_errno().into(),
            // A Landlock domain would hide the other processes of the job.
            _ if call.nr == __NR_kcmp => tool.credentials.act_as(plain),
            Some(files) => files.apply(call.nr, plain),
            None => plain(),
        })
    };
    let result = match buffer.is_empty() {
        true => make(&call.args)?,
        false => run_with_buffer(&call, &mut buffer, make)?,
    };
    // A closed file must be released before the tool's next step.
    task::run_work();
    channel.send_part(&CallResult {
        result,
        buffer: &buffer,
    })
}

/// Repeats `call` until its result is not a restart code. Fails if the tool ends the session or the
/// process is killed meanwhile.
///
/// A frozen process does not return to user mode, where the kernel would clear the cause of the
/// interruption and restart the call. That cause is a kick, `SIGSTOP` or a freezer.
pub(super) fn repeat_if_interrupted(channel: &Channel, call: impl Fn() -> i64) -> Result<i64> {
    loop {
        let result = call();
        if !cpu::is_restart(result) {
            return Ok(result);
        }
        signal::forget_kick();
        if signal::pending() {
            channel.pause()?;
            signal::recalculate_pending();
        }
    }
}

/// Makes a call with `buffer` in user memory, and reads the buffer back.
fn run_with_buffer(
    call: &RemoteCall<'_>,
    buffer: &mut [u8],
    make: impl FnOnce(&Args) -> Result<i64>,
) -> Result<i64> {
    let window = Window::new(buffer.len().next_multiple_of(PAGE))?;
    let is_pointer = |bit: usize| call.pointers >> bit & 1 != 0;
    let mut args = call.args;
    for (_, arg) in args
        .iter_mut()
        .enumerate()
        .filter(|(at, _)| is_pointer(*at))
    {
        *arg = arg.wrapping_add(window.addr());
    }
    let (words, _) = buffer.as_chunks_mut::<8>();
    for (bit, word) in (args.len()..u64::BITS as usize).zip(words) {
        if is_pointer(bit) {
            *word = u64::from_le_bytes(*word)
                .wrapping_add(window.addr())
                .to_le_bytes();
        }
    }
    User.write(window.addr(), buffer).map_err(|_| EFAULT)?;
    let result = make(&args)?;
    User.read(window.addr(), buffer).map_err(|_| EFAULT)?;
    Ok(result)
}
