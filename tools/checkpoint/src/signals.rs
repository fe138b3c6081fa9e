// SPDX-License-Identifier: GPL-2.0-only
//! Signal handling for the programs that stand in for a job, or wait beside it.

use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::process::{Pid, Resource, Rlimit};

use crate::error::Result;

/// The signals with which a terminal stops a job.
pub(crate) const TERMINAL_STOPS: [Signal; 3] = [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU];

/// The signals with which a user asks a job to end.
pub(crate) const ENDING: [Signal; 3] = [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM];

/// A signal that has arrived.
#[derive(Clone, Copy)]
pub(crate) struct Arrived {
    pub(crate) signal: Signal,
    /// Whether the kernel has sent it, as it does for a terminal, and not a process.
    pub(crate) is_from_kernel: bool,
    /// Whether the current process has caused it, as a write beyond its file size limit does.
    pub(crate) is_own: bool,
}

/// The signals of the current process, which are blocked and read from a descriptor.
pub(crate) struct Signals(SignalFd);

impl Signals {
    /// Blocks all signals but those in `except`. Must be called before there are other threads.
    pub(crate) fn block(except: &[Signal]) -> Result<Self> {
        let mut set = SigSet::all();
        except.iter().for_each(|signal| set.remove(*signal));
        set.thread_block()?;
        // The caller may have ignored this signal, which would discard the status of each child.
        signal_hook::flag::register(libc::SIGCHLD, Arc::new(AtomicBool::new(false)))?;
        Ok(Self(SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?))
    }

    /// Takes the next pending signal. Real-time signals are discarded.
    pub(crate) fn next(&self) -> Option<Arrived> {
        std::iter::from_fn(|| self.0.read_signal().ok()?).find_map(|info| {
            let signal = Signal::try_from(info.ssi_signo as i32).ok()?;
            let is_own = info.ssi_pid == std::process::id();
            Some(Arrived { signal, is_from_kernel: info.ssi_code > 0, is_own })
        })
    }

    /// Waits for a signal, for one of `others` to be readable, or for the timeout. Returns whether the
    /// first of those is readable.
    pub(crate) fn wait<'a>(
        &'a self,
        others: impl IntoIterator<Item = BorrowedFd<'a>>,
        timeout: Option<Duration>,
    ) -> bool {
        let sources = [self.0.as_fd()].into_iter().chain(others);
        let mut fds: Vec<_> =
            sources.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)).collect();
        let timeout = timeout.and_then(|it| Timespec::try_from(it).ok());
        let _ = rustix::event::poll(&mut fds, timeout.as_ref());
        fds.get(1).is_some_and(|fd| !fd.revents().is_empty())
    }
}

/// Calls `work` while all signals are blocked.
pub(crate) fn blocked<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let result = work();
    mask.thread_set_mask()?;
    result
}

/// Sleeps while the [`ENDING`] signals are unblocked. A supervised restart has inherited a mask that
/// keeps them for its job.
pub(crate) fn sleep_interruptibly(time: Duration) -> Result<()> {
    let mask = SigSet::from_iter(ENDING).thread_swap_mask(SigmaskHow::SIG_UNBLOCK)?;
    std::thread::sleep(time);
    Ok(mask.thread_set_mask()?)
}

/// Sends a signal to a process, or to a group if `target` is negative. It may have exited.
pub(crate) fn send(target: i32, signal: Signal) {
    let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(target), signal);
}

/// Returns a descriptor that is readable when a process has exited.
pub(crate) fn exit_event(pid: u32) -> Result<std::os::fd::OwnedFd> {
    let pid = Pid::from_raw(pid as i32).ok_or(rustix::io::Errno::SRCH)?;
    Ok(rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty())?)
}

/// Waits for the event of [`exit_event`].
pub(crate) fn await_exit(event: &std::os::fd::OwnedFd) {
    let mut fds = [PollFd::new(event, PollFlags::IN)];
    while rustix::event::poll(&mut fds, None) == Err(rustix::io::Errno::INTR) {}
}

/// Waits at most `time` for the event of [`exit_event`]. Returns whether the process has exited.
pub(crate) fn exits_within(event: &std::os::fd::OwnedFd, time: Duration) -> bool {
    let (end, mut fds) = (Instant::now() + time, [PollFd::new(event, PollFlags::IN)]);
    loop {
        let left = Timespec::try_from(end.saturating_duration_since(Instant::now())).ok();
        match rustix::event::poll(&mut fds, left.as_ref()) {
            Err(rustix::io::Errno::INTR) => {}
            polled => return polled == Ok(1),
        }
    }
}

/// Ends the current process like a job that has ended with `status`: with the same exit code, or
/// by the same signal.
pub fn exit_like(status: ExitStatus) -> ! {
    if let Some(signal) = status.signal().and_then(|number| Signal::try_from(number).ok()) {
        // The job has dumped its own core.
        let _ = rustix::process::setrlimit(
            Resource::Core,
            Rlimit { current: Some(0), maximum: Some(0) },
        );
        let _ = nix::sys::signal::raise(signal);
        let _ = SigSet::from(signal).thread_unblock();
    }
    std::process::exit(status.code().unwrap_or(128 + status.signal().unwrap_or(0)))
}
